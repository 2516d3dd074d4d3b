//! `xen-migrate` and `xen-drbd-auto` as users and programs see them: on simulated hosts, as real
//! processes, and through a real sshd.

mod article;
mod bad_input;
mod batch;
mod block_drbd;
mod boot_folder;
mod burn_in;
mod completion;
mod drbd_conf_edits;
mod fence_agent;
mod french;
mod growth;
mod help;
mod lab;
mod lab_sandbox;
mod processes;
mod queries;
mod samples;
mod sshd;
mod symlinks;
