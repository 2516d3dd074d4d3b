//! The decisions of the commands that make, change and remove a whole guest: `create`, `disk add
//! --for`, `edit`, `migrate --make-home` and `remove`. They work on the same [`Survey`] as the disk
//! jobs, because they too write the operator's files, through root's own login.

pub(crate) mod edited;
pub(crate) mod hardening;
pub(crate) mod home;
pub(crate) mod new_guest;
pub(crate) mod placing;
pub(crate) mod removal;
