//! Names, messages and advice: the words in which the program talks to people and scripts.

pub(crate) mod advice;
pub mod check;
pub(crate) mod command;
pub(crate) mod event;
pub mod exit;
pub(crate) mod finding;
pub mod message;
pub mod names;
pub(crate) mod similar;
pub mod size;
pub mod stored_note;
pub(crate) mod table_cell;
pub mod xen;
