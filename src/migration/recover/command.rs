//! `xen-migrate recover` as an operator types it.

use super::missed_marks;
use crate::cli::xen_migrate::RecoverArgs;
use crate::core::report::exit::CommandResult;
use crate::host::context::Context;

pub(crate) fn run(context: Context<'_>, args: &RecoverArgs) -> CommandResult {
    if let (Some(first), Some(host)) = (&args.domu, &args.split.keep) {
        return super::keep::run(context, first, &args.split, host, args.verbosity);
    }
    let recovered = super::run(context, args.named_domu(), args.verbosity);
    // Also tell the hosts that have missed a `stop` or `start`.
    missed_marks::resend_missed(context, args.named_domu(), args.verbosity);
    recovered
}
