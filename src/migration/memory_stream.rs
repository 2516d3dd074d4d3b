//! Chooses how the memory of a domU goes to the target: the command for `xl migrate -s`.
//!
//! That command, the transport, has one of two forms:
//!
//! * `ssh … receive DOMU`: xl writes straight to ssh.
//! * `PROGRAM send-stream … -- ssh … receive DOMU`: the stream passes through this program,
//!   which can compress it, limit its bandwidth and keep a limit on the guest's pause. A compressed
//!   stream is sent in *frames*.
//!
//! The functions at the end warn of options that have no effect, and report how much was sent.

use crate::cli::send_stream;
use crate::core::action::ReceiveChecks;
use crate::core::memory_stream::WireTotals;
use crate::core::memory_stream::options::{Compression, WireOptions};
use crate::core::protocol;
use crate::core::report::event::Event;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::host::context::Context;
use crate::migration::pause::TransportPauseLimit;
use crate::msg;
use crate::peer::ssh;
use crate::system::To;
use crate::xen;

/// What it takes to build the transport of one migration, whose other end is `migrate2`.
pub struct XlTransport<'a> {
    pub from: &'a HostName,
    pub to: &'a HostName,
    pub domu: &'a DomuName,
    /// What the target checks.
    pub checks: &'a ReceiveChecks,
    /// The shared resources of the domU, which `send-stream` checks on this host before the
    /// handover.
    pub shared: &'a [&'a ResourceName],
    /// The target's processor has instructions for AES.
    pub target_has_aes: bool,
}

impl XlTransport<'_> {
    /// The argument of `xl migrate -s`. xl appends the host and its own command, which completes
    /// the request: `... receive DOMU` `HOST` `xl migrate-receive`.
    pub fn command(&self, context: Context<'_>, options: WireOptions) -> String {
        self.command_with_pause_limit(context, options, None)
    }

    /// Like `command`, with a limit on the pause that the transport keeps.
    pub(super) fn command_with_pause_limit(
        &self,
        context: Context<'_>,
        options: WireOptions,
        pause_limit: Option<TransportPauseLimit>,
    ) -> String {
        let system = context.system;
        let has_frames = options.compress != Some(Compression::Never);

        let mut words = Vec::new();
        // The stream passes through this program only if there is something to do with it, or to
        // check before the handover. Otherwise xl writes straight to ssh.
        let needs_send_stream = has_frames
            || options.limit().is_some()
            || pause_limit.is_some()
            || !self.shared.is_empty();
        if needs_send_stream {
            words.extend([system.own_executable(), send_stream::VERB.to_string()]);
            words.extend(options.arguments());
            words.extend(
                pause_limit
                    .iter()
                    .flat_map(|pause_limit| pause_limit.arguments(self.domu)),
            );
            words.extend(self.shared.iter().map(|name| format!("--shared={name}")));
            if !self.shared.is_empty() {
                words.push(format!("--target={}", self.to));
            }
            words.extend(context.common_options());
            words.push("--".to_string());
        }
        words.push("ssh".to_string());
        // Prefer an AES cipher if both processors have instructions for it.
        if system.has_aes() && self.target_has_aes {
            words.extend(ssh::prefer_aes(system, self.to));
        }
        let control_socket = None;
        words.extend(ssh::arguments(system, self.from, self.to, control_socket));
        words.extend(protocol::start_of_receive_request(
            self.from,
            self.domu,
            has_frames,
            self.checks,
        ));
        xen::argv::transport(words.iter().map(String::as_str))
    }
}

/// Warns of the options that cannot be kept, because the stream does not pass through this program.
pub(super) fn warn_of_options_needing_our_transport(
    context: Context<'_>,
    options: WireOptions,
    has_max_pause: bool,
) {
    if options.compress == Some(Compression::Always) {
        warn_that_option_has_no_effect(context, "compress");
    }
    if options.limit().is_some() {
        warn_that_option_has_no_effect(context, "bwlimit");
    }
    if has_max_pause {
        warn_that_option_has_no_effect(context, "max-pause");
    }
}

/// Warns of one such option. The operator sees that even if a peer has asked for the migration.
pub(super) fn warn_that_option_has_no_effect(context: Context<'_>, option: &str) {
    let text = msg!(
        "Warning: {} has no effect with xm, with xl's option -s, or without a migration key.",
        option
    );
    context.warn_asker(text);
}

/// Reports to `-v` and `--json` what went over the wire.
pub(super) fn print_totals(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    totals: WireTotals,
) {
    const MIB: u64 = 1 << 20;
    let sent_mib = totals.memory.div_ceil(MIB);
    let wire_mib = totals.wire.div_ceil(MIB);
    let text = msg!(
        "  {}: {} MiB of memory sent, {} MiB on the wire",
        us,
        sent_mib,
        wire_mib
    );
    let to = To::CopyTotals { sent_mib, wire_mib };
    context.console.print_message(to, &text);
    emit_totals_event(context, domu, sent_mib, wire_mib);
}

/// Reports the totals of a migration to `--json`.
pub(super) fn emit_totals_event(
    context: Context<'_>,
    domu: &DomuName,
    sent_mib: u64,
    wire_mib: u64,
) {
    context.emit(Event::Copied {
        domu: domu.clone(),
        sent_mib,
        wire_mib,
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::config::settings::SettingsFile;
    use crate::host::context::Environment;
    use crate::host::store::settings;
    use crate::system::Console;
    use crate::system::fake::FakeSystem;
    use std::cell::RefCell;

    #[derive(Default)]
    struct Text(RefCell<String>);

    impl Console for Text {
        fn say(&self, _: To, text: &str) {
            self.0.borrow_mut().push_str(text);
        }
    }

    /// The transport to such a target with these options, and the warnings.
    fn command(system: &FakeSystem, target_has_aes: bool, typed: &str) -> String {
        let text = Text::default();
        let environment = Environment::default();
        let context = Context::new(system, &text, &environment);
        let typed = SettingsFile::Migrate.parse(typed).0.wire;
        let transport = XlTransport {
            from: &"alpha".parse().unwrap(),
            to: &"beta".parse().unwrap(),
            domu: &"web".parse().unwrap(),
            checks: &ReceiveChecks::default(),
            shared: &[],
            target_has_aes,
        };
        let settings = settings::read(context, SettingsFile::Migrate);
        transport.command(context, typed.or(settings.wire))
    }

    #[test]
    fn only_a_compressed_stream_has_frames() {
        let system = FakeSystem::new();
        let framed = command(&system, true, "");
        assert!(
            framed.starts_with("xen-drbd send-stream -- ssh "),
            "{framed}"
        );
        assert!(framed.ends_with(" receive web stream=frames"), "{framed}");
        let plain = command(&system, true, "compress never");
        assert!(
            plain.starts_with("ssh ") && plain.ends_with(" receive web"),
            "{plain}"
        );
    }

    #[test]
    fn the_limit_of_the_settings_holds_without_compression_unless_it_is_lifted() {
        let system =
            FakeSystem::new().file(SettingsFile::Migrate.path(), "\u{feff}bwlimit = 50M\r\n");
        let limited = command(&system, true, "compress never");
        let sender = "xen-drbd send-stream --compress=never --bwlimit=50M -- ssh ";
        assert!(
            limited.starts_with(sender) && limited.ends_with(" receive web"),
            "{limited}"
        );
        assert!(command(&system, true, "compress never\nbwlimit 0").starts_with("ssh "));
    }

    #[test]
    fn aes_is_preferred_unless_the_target_lacks_it_or_the_operator_chooses() {
        let prefers = |system, target_has_aes| {
            command(&system, target_has_aes, "").contains("Ciphers=aes128-gcm")
        };
        assert!(prefers(FakeSystem::new(), true));
        assert!(!prefers(FakeSystem::new(), false));
        assert!(prefers(
            FakeSystem::new().file(ssh::SSH_CONFIG, "Port 2222\n"),
            true
        ));
        let with_config = |for_beta: &str| {
            let shown = |config: &str| format!("ssh -F {config} -l root -G -- beta");
            FakeSystem::new()
                .file(ssh::SSH_CONFIG, "Host some\n  Ciphers aes256-ctr\n")
                .answers(&shown(ssh::SSH_CONFIG), 0, for_beta, "")
                .answers(&shown("none"), 0, "ciphers a,b\n", "")
        };
        assert!(prefers(with_config("ciphers a,b\n"), true));
        assert!(!prefers(with_config("ciphers aes256-ctr\n"), true));
    }
}
