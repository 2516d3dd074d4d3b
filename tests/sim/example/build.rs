//! The lab is started anew for each simulated tool. Half of such a start would go into relocating
//! the unoptimised code, so it is linked for a fixed address. The packaged lab is not built here.

fn main() {
    println!("cargo::rustc-link-arg-examples=-no-pie");
    println!("cargo::rerun-if-changed=build.rs");
}
