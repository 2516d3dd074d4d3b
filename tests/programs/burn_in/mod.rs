//! `debian/examples/burn-in` on simulated hosts. The tests are in Python, as the script is.

use sim::processes::Programs;
use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "needs Python"]
#[expect(
    clippy::disallowed_methods,
    reason = "the script is tested by its own interpreter"
)]
fn the_burn_in_passes_on_good_hosts_and_notices_bad_ones() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output = Command::new("python3")
        .arg("-B")
        .arg(top.join("tests/programs/burn_in/test_burn_in.py"))
        .env("LAB", Programs::lab_beside_test().unwrap())
        .env("TOOL", env!("CARGO_BIN_EXE_xen-drbd"))
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
}
