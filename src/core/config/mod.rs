//! The files that the operator writes for this program, and how their text is read.

pub(crate) mod file_error;
pub(crate) mod migrate_options;
pub mod migrate_tab;
pub mod plain_text;
pub(crate) mod settings;
