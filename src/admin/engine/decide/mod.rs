//! The plain data that all verbs of [`crate::admin`] decide from, and the rules that they share.

pub(crate) mod config_text;
pub(crate) mod file_change;
pub(crate) mod guest;
pub(crate) mod image_file;
pub(crate) mod job;
mod raw_length;
pub(crate) mod refusal;
pub(crate) mod resync_pace;
pub(crate) mod snapshots;
pub(crate) mod survey;
