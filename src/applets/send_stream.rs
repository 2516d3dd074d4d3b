//! `xen-drbd send-stream`: the transport of `xl migrate`, which runs ssh and feeds it.
//!
//! `xl` writes the guest's memory to the standard input of this process, which passes it on to ssh,
//! compressed and rate-limited as the options say. A `PauseGovernor` follows the stream. It may
//! slow the guest or cancel the migration to keep to `--max-pause`, and it checks the resources of
//! `--shared` before the stream ends.

use crate::cli::send_stream::SendStreamCli;
use crate::host::context::Context;
use crate::migration::governor::PauseGovernor;
use crate::peer::ssh::SSH_ERROR;
use crate::system::{Call, Input, StreamFollower, To};

/// Runs the transport. Returns the exit code of ssh, or 128 plus the number of its signal.
pub(super) fn run(context: Context<'_>, cli: &SendStreamCli) -> i32 {
    let Some((program, args)) = cli.command.split_first() else {
        return SSH_ERROR;
    };
    let mut ssh = Call::new(program, args).without_time_limit();
    ssh.stdin = Input::Inherited;
    let log = |line: &str| context.console.say(To::Err, line);
    let mut governor = PauseGovernor::new(context.system, &log, cli);
    let follower = StreamFollower {
        holds_round_ends: governor.has_limit(),
        holds_stream_end: !cli.shared.is_empty(),
        on_event: &mut |event| governor.on_event(event),
    };
    let sent = context.system.send_stream(&ssh, cli.wire.into(), follower);
    governor.finish();
    match sent {
        Ok(output) => output.status.shell_code(),
        Err(error) => {
            context.console.say(To::Err, &format!("Error: {error}"));
            SSH_ERROR
        }
    }
}
