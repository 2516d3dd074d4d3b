//! The formats of the images from which a disk can be filled.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "lowercase")]
pub(crate) enum ImageFormat {
    #[default]
    Raw,
    /// A snapshot of a guest's disk. It is raw, whatever the guest has written to its first block.
    Snapshot,
    Qcow2,
    Vhd,
    Vmdk,
}

impl ImageFormat {
    pub(crate) fn is_raw(&self) -> bool {
        *self == ImageFormat::Raw
    }

    /// The driver of `qemu-img`, for a format that has to be converted.
    pub(crate) fn driver(self) -> Option<&'static str> {
        match self {
            ImageFormat::Raw | ImageFormat::Snapshot => None,
            ImageFormat::Qcow2 => Some("qcow2"),
            ImageFormat::Vhd => Some("vpc"),
            ImageFormat::Vmdk => Some("vmdk"),
        }
    }
}
