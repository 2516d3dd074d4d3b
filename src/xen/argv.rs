//! The calls of `xl`, `xm` and `xenstore-watch` that callers run themselves, in parallel with
//! others or while they watch the output.

use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::Toolstack;
use crate::system::{Call, Query, quoted};

/// The call that prints the hypervisor's version and the host's memory.
pub(crate) fn info(toolstack: Toolstack) -> Query {
    Query::new(toolstack.program(), ["info"])
}

/// The call that prints a line for each domain.
pub(crate) fn list(toolstack: Toolstack) -> Query {
    Query::new(toolstack.program(), ["list"])
}

/// The call that prints the stored configuration of one domain, or of all of them.
pub(crate) fn list_long(toolstack: Toolstack, domain: Option<&str>) -> Query {
    let long = match toolstack {
        Toolstack::Xl => "-l",
        // `-l` had another meaning before Xen 3.0.
        Toolstack::Xm => "--long",
    };
    Query::new(
        toolstack.program(),
        ["list", long].into_iter().chain(domain),
    )
}

/// The call that reads a config file and starts nothing. `xm` runs the file as a program for that.
pub(crate) fn create_dry_run(toolstack: Toolstack, config: &str) -> Query {
    Query::new(toolstack.program(), ["create", "-n", "-q", config])
}

/// `xl migrate [options] [-s TRANSPORT] DOMU HOST`, or `xm migrate [options] DOMU HOST`.
///
/// The options are those in migrate-tab.txt, checked by [`crate::core::config::migrate_options::check`].
/// The transport replaces `ssh`; `xm` has no such option. There is no time limit, because only the
/// caller knows how long the memory may take.
pub(crate) fn migrate(
    toolstack: Toolstack,
    options: &[String],
    transport: Option<&str>,
    domu: &DomuName,
    host: &HostName,
) -> Call {
    let mut args = vec!["migrate"];
    args.extend(options.iter().map(String::as_str));
    if let (Toolstack::Xl, Some(transport)) = (toolstack, transport) {
        args.extend(["-s", transport]);
    }
    args.extend([domu.as_str(), host.as_str()]);
    Call::new(toolstack.program(), args).without_time_limit()
}

/// The call that prints a line at once, and a second one when `xl` asks the guest to suspend.
/// `id` is the id of its domain.
pub(crate) fn watch_for_suspend(id: u32) -> Call {
    let key = format!("/local/domain/{id}/control/shutdown");
    let mut call = Call::new("xenstore-watch", ["-n", "2", &key]);
    call.dies_with_parent = true;
    call
}

/// The argument of `xl migrate -s`.
///
/// `xl` passes it to a shell: `sh -c "exec TRANSPORT HOST xl … migrate-receive …"` (`xl_migrate.c`,
/// `create_migration_child`). So every word with other than plain characters is quoted.
pub(crate) fn transport<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    words.into_iter().map(quoted).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_has_its_options_before_its_operands_and_no_limit() {
        let (domu, host) = ("web".parse().unwrap(), "beta".parse().unwrap());
        let words = vec!["--live".to_string()];
        let order = |toolstack| migrate(toolstack, &words, Some("ssh -i /k"), &domu, &host);
        let xl = order(Toolstack::Xl);
        assert_eq!(
            xl.args,
            ["migrate", "--live", "-s", "ssh -i /k", "web", "beta"]
        );
        assert_eq!(xl.limit, None);
        let xm = order(Toolstack::Xm).to_string();
        assert_eq!(xm, "xm migrate --live web beta");
    }

    #[test]
    fn a_transport_is_safe_in_a_shell() {
        assert_eq!(
            transport(["ssh", "-i", "/root/.ssh/k", "-o", "BatchMode=yes"]),
            "ssh -i /root/.ssh/k -o BatchMode=yes"
        );
        assert_eq!(
            transport(["ssh", "a b", "it's", "$(id)", ""]),
            r"ssh 'a b' 'it'\''s' '$(id)' ''"
        );
    }
}
