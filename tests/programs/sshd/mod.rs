//! Tests through real OpenSSH: a real `sshd` for each simulated host, the real `ssh`, real keys,
//! and the real executable on both hosts.
//!
//! Only `hostname`, `getent` and a few others are replaced by small scripts. Migrations use the
//! lab's Xen and DRBD.
//!
//! Each test is marked `#[ignore = "needs root and OpenSSH"]`, and fails without them. To run them:
//! `cargo build --example lab && cargo test --test programs sshd -- --ignored`.

#![expect(
    clippy::disallowed_methods,
    reason = "the executable, ssh and sshd are run as an operator runs them"
)]

mod dom0;
mod hostile;
mod managed_site;
mod moves;
mod ping;
mod setup;
mod setup_all;
mod two_networks;
