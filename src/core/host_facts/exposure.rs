//! The settings by which a guest and Dom0 reach into each other. Xen has both by default.

use crate::core::report::message::Message;
use crate::msg;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exposure {
    /// qemu offers the screen and the keyboard at a TCP port, without a password.
    OpenVnc,
    /// pygrub parses the guest's file system with root's rights, the subject of XSA-443.
    PygrubAsRoot,
}

impl Exposure {
    pub(crate) fn describe(self) -> Message {
        match self {
            Exposure::OpenVnc => msg!(
                "its VNC console has no password, so any account in Dom0 has its screen and keyboard"
            ),
            Exposure::PygrubAsRoot => {
                msg!("pygrub reads its disk as root, so the guest can attack Dom0 at each boot")
            }
        }
    }
}
