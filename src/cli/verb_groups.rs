//! What the help of each applet shows: its verbs grouped by task, and which options `-h` leaves out.

/// A heading, and the verbs below it.
pub(crate) type VerbGroup = (&'static str, &'static [&'static str]);

const XEN_MIGRATE: &[VerbGroup] = &[
    (
        "Inspect:",
        &["status", "where", "hosts", "check", "history"],
    ),
    (
        "Migrate:",
        &["migrate", "reverse", "rebalance", "maintenance"],
    ),
    (
        "Start and stop:",
        &["start", "stop", "restart", "console", "forget"],
    ),
    (
        "Change a domU:",
        &["create", "edit", "snapshot", "rollback", "remove"],
    ),
    ("After a failure:", &["recover", "failover", "power"]),
    ("Set up:", &["init", "setup", "disk", "ping"]),
    ("Internal:", &["migrate2"]),
];

const XEN_DRBD_AUTO: &[VerbGroup] = &[
    ("Inspect:", &["status", "explain"]),
    (
        "Start and stop:",
        &["start", "stop", "restart", "reload", "force-reload"],
    ),
];

/// The groups of an applet, unless it has too few verbs for that.
pub(crate) fn for_applet(applet: &str) -> Option<&'static [VerbGroup]> {
    match applet {
        "xen-migrate" => Some(XEN_MIGRATE),
        "xen-drbd-auto" => Some(XEN_DRBD_AUTO),
        _ => None,
    }
}

/// The options of a verb that only `--help` shows, so that `-h` fits a screen.
pub(crate) fn rare_options(verb: &str) -> &'static [&'static str] {
    match verb {
        "migrate" | "reverse" => &[
            "bwlimit",
            "compress",
            "deadline",
            "evacuated",
            "ignore",
            "jobs",
            "json",
            "make-home",
            "quiet",
            "reason",
            "shutdown",
            "timeout",
            "verbose",
            "yes",
        ],
        "create" => &["address", "bridge", "user-data", "vg"],
        "failover" => &["not-dead", "quiet", "verbose"],
        "setup" => &["key-type", "program"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::xen_drbd_auto::XenDrbdAutoCli;
    use crate::cli::xen_migrate::XenMigrateCli;
    use clap::CommandFactory;

    #[test]
    fn every_verb_is_in_one_group() {
        for command in [XenMigrateCli::command(), XenDrbdAutoCli::command()] {
            let groups = for_applet(command.get_name()).unwrap();
            let mut grouped: Vec<&str> = groups.iter().flat_map(|group| group.1).copied().collect();
            let shown = command.get_subcommands().filter(|verb| !verb.is_hide_set());
            let mut verbs: Vec<&str> = shown.map(|verb| verb.get_name()).collect();
            grouped.sort();
            verbs.sort();
            assert_eq!(grouped, verbs);
        }
    }
}
