//! The decisions of the guests' verbs. They read a survey of the hosts, and change nothing.
//!
//! * `create` and `disk add --for`: [`new_guest`], with [`placing`] for the choice of hosts.
//! * `edit`: [`edited`], and [`hardening`] for `--harden` and for new configs.
//! * `migrate --make-home`: [`home`].
//! * `remove`: [`removal`].

pub(crate) mod edited;
pub(crate) mod hardening;
pub(crate) mod home;
pub(crate) mod new_guest;
pub(crate) mod placing;
pub(crate) mod removal;
