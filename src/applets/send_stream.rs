//! `xen-drbd send-stream`: the transport of `xl migrate`, which runs ssh and feeds it.

use crate::cli::send_stream::SendStreamCli;
use crate::core::wire::frames::Packing;
use crate::host::context::Context;
use crate::system::{Call, ExitStatus, Input, To};

/// The exit code of ssh for its own errors.
const NOT_RUN: i32 = 255;

/// Returns the exit code of ssh, or 128 and its signal.
pub(super) fn run(context: Context<'_>, cli: &SendStreamCli) -> i32 {
    let Some((program, args)) = cli.command.split_first() else {
        return NOT_RUN;
    };
    let mut ssh = Call::new(program, args);
    ssh.stdin = Input::Inherited;
    ssh.limit = None;
    let strongest = if cli.zstd {
        Packing::Strong
    } else {
        Packing::Fast
    };
    match context.system.send_stream(&ssh, cli.wire.into(), strongest) {
        Ok(output) => match output.ended {
            ExitStatus::Exit(code) => code,
            ExitStatus::Signal(signal) => 128 + signal,
        },
        Err(error) => {
            context.console.say(To::Err, &format!("Error: {error}"));
            NOT_RUN
        }
    }
}
