//! Single changes to this host, each of which checks that it has worked.

pub mod actions;
pub mod add_lines;
pub mod login_scope;
pub mod outdate;
