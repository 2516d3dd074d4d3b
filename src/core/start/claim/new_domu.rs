//! Tells whether the domU that a claim has just created runs, still boots, or has died.

use crate::core::report::message::Message;
use crate::core::report::xen::{BlockDevice, Domain, ShutdownReason};
use crate::msg;

/// The state of a domU that was just created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NewDomuState {
    /// The domU runs, and its disks are connected.
    Running,
    /// The domU's disks are not connected yet. The guest connects them when its kernel has booted.
    Booting(Message),
    /// The domU has crashed or ended, or its disks failed. The claim is rolled back.
    Dead(Message),
}

/// Checks a domU that was just created. `disks` are its block devices as the toolstack lists them.
pub fn new_domu_state(domain: Option<&Domain>, disks: &[BlockDevice]) -> NewDomuState {
    let Some(domain) = domain else {
        return NewDomuState::Dead(msg!("ended at once"));
    };
    // A guest may reboot early (first boot, new kernel). The toolstack then starts it again.
    if domain.state.shutdown == Some(ShutdownReason::Reboot) {
        return NewDomuState::Booting(msg!("rebooting"));
    }
    if domain.state.shutdown.is_some() || domain.state.dying {
        return NewDomuState::Dead(msg!("{} at once", domain.state.to_message()));
    }
    let dead: Vec<Message> = disks
        .iter()
        .filter(|disk| disk.is_closed())
        .map(BlockDevice::describe)
        .collect();
    if !dead.is_empty() {
        let dead = Message::join(dead, ", ");
        NewDomuState::Dead(msg!("disks do not respond: {}", dead))
    } else if disks.iter().any(|disk| !disk.is_connected()) {
        NewDomuState::Booting(msg!("still booting, disks are not connected yet"))
    } else {
        NewDomuState::Running
    }
}
