//! Reads `drbdsetup show`: the options in force in the kernel.
//!
//! All versions print nested sections with the syntax of drbd.conf, and only options that are not
//! the default:
//!
//! * 9 (`drbdsetup show RES`): `resource "r0" { _this_host {…} connection { net {
//!   allow-two-primaries yes; fencing …; } } … }`, one `connection` for each peer; its net options
//!   are kept while it is StandAlone.
//! * 8.4 (`drbdsetup show RES`): `resource r0 { net {…} _this_host { volume 0 { disk { fencing …; }
//!   } } }`. The `net` section may be empty. It is missing only while StandAlone, when the kernel
//!   has no net options (user/v84/drbdsetup.c, `show_scmd`, `print_options`).
//! * 8.3 (`drbdsetup MINOR show`): the sections without a `resource`. An option that is on has no
//!   value, and `_is_default` may follow a value (user/v83/drbdsetup.c, `show_scmd`, `show_bit`).

use crate::core::drbd::conf_text::{Statement, complete_statements};
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{Fencing, Options};
use std::collections::BTreeMap;

/// The output of `drbdsetup show`, for one resource, or (8.4 and 9) for all that are up.
#[derive(Debug, Clone, Default)]
pub struct ShowOutput(BTreeMap<String, ShownResource>);

#[derive(Debug, Clone)]
struct ShownResource {
    /// Only DRBD 9 has connections.
    connections: Vec<ShownConnection>,
    /// DRBD 8. `None`: the kernel has no net options.
    two_primaries: Option<bool>,
    /// On DRBD 8, `fencing` is an option of each volume.
    fencing_of_volumes: Vec<Fencing>,
}

#[derive(Debug, Clone)]
struct ShownConnection {
    name: Option<String>,
    node_id: Option<String>,
    options: Options,
    policies: SplitBrainPolicies,
    /// The peer has `tiebreaker no`.
    breaks_no_tie: bool,
}

impl ShowOutput {
    /// Parses the output. `None` if it is incomplete, because an option may be missing.
    pub fn parse(text: &str) -> Option<ShowOutput> {
        let mut resources = BTreeMap::new();
        for section in complete_statements(text)? {
            if section.word(0) == "resource" {
                resources.insert(section.word(1).to_string(), resource(&section));
            }
        }
        Some(ShowOutput(resources))
    }

    /// Parses the output of DRBD 8.3 for the minor of this resource. `None` also if that is not up.
    pub(crate) fn parse_minor(resource: &str, text: &str) -> Option<ShowOutput> {
        let minor = Statement {
            words: Vec::new(),
            inner: complete_statements(text)?,
            place: 0..text.len(),
        };
        // A minor without this section is not up.
        minor.inner_named("_this_host").next()?;
        let shown = ShownResource {
            connections: Vec::new(),
            two_primaries: two_primaries(&minor),
            fencing_of_volumes: vec![fencing(&minor, "disk")],
        };
        Some(ShowOutput(BTreeMap::from([(resource.to_string(), shown)])))
    }

    /// The options of one resource. Of several connections (9) or volumes (8.4) the weakest
    /// `fencing` counts, and two Primaries are allowed if any connection allows them. `None` if
    /// the resource is not up.
    ///
    /// `allowed_in_file` is whether drbd.conf allows two Primaries. It counts if the kernel has no
    /// net options: DRBD 8.x drops them with the connection, and reads drbd.conf when it connects.
    pub fn resource_options(&self, resource: &str, allowed_in_file: bool) -> Option<Options> {
        let shown = self.0.get(resource)?;
        if shown.connections.is_empty() {
            return Some(Options {
                two_primaries: shown.two_primaries.unwrap_or(allowed_in_file),
                fencing: weakest(shown.fencing_of_volumes.clone()),
            });
        }
        let options = || shown.connections.iter().map(|it| &it.options);
        Some(Options {
            two_primaries: options().any(|it| it.two_primaries),
            fencing: weakest(options().map(|it| it.fencing.clone())),
        })
    }

    /// DRBD 8.4: whether any volume has `resource-and-stonith`, which suspends the writes of all.
    pub(crate) fn has_volume_with_stonith(&self, resource: &str) -> bool {
        let shown = self.0.get(resource);
        shown.is_some_and(|it| it.fencing_of_volumes.contains(&Fencing::Stonith))
    }

    /// DRBD 9: the options of each connection of a resource, by its name. Empty if one of them has
    /// no name.
    pub fn connection_options(&self, resource: &str) -> BTreeMap<String, Options> {
        self.connections(resource)
            .map(|it| Some((it.name.clone()?, it.options.clone())))
            .collect::<Option<_>>()
            .unwrap_or_default()
    }

    /// DRBD 9: the `after-sb` policies of each connection that has any. DRBD 8 takes those of
    /// drbd.conf whenever it is told to connect.
    pub(crate) fn policies(&self, resource: &str) -> Vec<SplitBrainPolicies> {
        let policies = self.connections(resource).map(|it| it.policies.clone());
        policies.filter(|it| !it.is_default()).collect()
    }

    /// DRBD 9: the node id behind the connection of this name, or behind each one.
    pub(crate) fn peer_node_ids(&self, resource: &str, name: Option<&str>) -> Vec<&str> {
        self.connections(resource)
            .filter(|it| name.is_none() || it.name.as_deref() == name)
            .filter_map(|it| it.node_id.as_deref())
            .collect()
    }

    /// Whether the output has the resource, which means that it is up.
    pub fn has(&self, resource: &str) -> bool {
        self.0.contains_key(resource)
    }

    /// The names of the resource's peers that have `tiebreaker no`.
    pub(crate) fn peers_that_break_no_tie(&self, resource: &str) -> Vec<&str> {
        let peers = self.connections(resource).filter(|it| it.breaks_no_tie);
        peers.filter_map(|it| it.name.as_deref()).collect()
    }

    fn connections(&self, resource: &str) -> impl Iterator<Item = &ShownConnection> {
        let shown = self.0.get(resource).into_iter();
        shown.flat_map(|it| &it.connections)
    }
}

fn resource(section: &Statement<'_>) -> ShownResource {
    let hosts = section.inner_named("_this_host");
    let volumes = hosts.flat_map(|host| host.inner_named("volume"));
    ShownResource {
        connections: section.inner_named("connection").map(connection).collect(),
        two_primaries: two_primaries(section),
        fencing_of_volumes: volumes.map(|volume| fencing(volume, "disk")).collect(),
    }
}

fn connection(section: &Statement<'_>) -> ShownConnection {
    let mut volumes = section.inner_named("volume");
    ShownConnection {
        name: option(section, "net", "_name").map(String::from),
        node_id: value(section, "_peer_node_id").map(String::from),
        options: Options {
            two_primaries: two_primaries(section) == Some(true),
            fencing: fencing(section, "net"),
        },
        policies: SplitBrainPolicies::read(|name| option(section, "net", name)),
        breaks_no_tie: volumes.any(|it| option(it, "disk", "peer-tiebreaker") == Some("no")),
    }
}

/// The weakest of several policies; `dont-care` if there is none.
pub(crate) fn weakest(fencings: impl IntoIterator<Item = Fencing>) -> Fencing {
    fencings
        .into_iter()
        .min_by_key(strength)
        .unwrap_or(Fencing::DontCare)
}

/// How much a policy protects. An unknown one counts as no protection.
pub(crate) fn strength(fencing: &Fencing) -> u8 {
    match fencing {
        Fencing::DontCare | Fencing::Other(_) => 0,
        Fencing::ResourceOnly => 1,
        Fencing::Stonith => 2,
    }
}

/// The word after `name` in a section.
fn value<'a>(section: &Statement<'a>, name: &str) -> Option<&'a str> {
    Some(section.inner_named(name).next()?.words.get(1)?.text)
}

/// An option in a `group` of the section, such as `net` or `disk`.
fn option<'a>(section: &Statement<'a>, group: &str, name: &str) -> Option<&'a str> {
    section.inner_named(group).find_map(|it| value(it, name))
}

fn fencing(section: &Statement<'_>, group: &str) -> Fencing {
    option(section, group, "fencing").map_or(Fencing::DontCare, Fencing::from)
}

/// Whether the section allows two Primaries. Any value but `no` does. `None`: it has no `net`.
fn two_primaries(section: &Statement<'_>) -> Option<bool> {
    let net = section.inner_named("net").next()?;
    let mut options = net.inner_named("allow-two-primaries");
    Some(options.any(|option| option.word(1) != "no"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::Fencing::{DontCare, Other, ResourceOnly, Stonith};
    use crate::drbd::testing::recorded;

    /// The options in force; `None` for the one that drbd.conf decides.
    type InForce = Option<(Option<bool>, Fencing)>;

    fn options(two_primaries: bool, fencing: Fencing) -> InForce {
        Some((Some(two_primaries), fencing))
    }

    fn unconnected(fencing: Fencing) -> InForce {
        Some((None, fencing))
    }

    fn in_force(options: impl Fn(bool) -> Option<Options>) -> InForce {
        let (closed, open) = (options(false)?, options(true)?);
        let is_same = closed.two_primaries == open.two_primaries;
        assert!(is_same || open.two_primaries);
        Some((is_same.then_some(open.two_primaries), open.fencing))
    }

    fn of_resource(text: &str, resource: &str) -> InForce {
        let shown = ShowOutput::parse(text).unwrap();
        in_force(|allowed_in_file| shown.resource_options(resource, allowed_in_file))
    }

    fn of_minor(text: &str) -> InForce {
        let shown = ShowOutput::parse_minor("r0", text)?;
        in_force(|allowed_in_file| shown.resource_options("r0", allowed_in_file))
    }

    #[test]
    fn the_policies_in_force_are_read() {
        let text = "resource r0 { connection { net { } } \
                    connection { net { after-sb-1pri discard-secondary; } } }";
        let policies = ShowOutput::parse(text).unwrap().policies("r0");
        assert_eq!(policies.len(), 1);
        assert_eq!(policies[0].get("after-sb-1pri"), "discard-secondary");
    }

    #[test]
    fn in_84_disk_is_both_a_line_and_a_section_and_fencing_is_not_printed_by_default() {
        let text = recorded("drbdsetup-8.4-show-two-primaries.txt");
        assert_eq!(of_resource(&text, "r0"), options(true, DontCare));
        assert_eq!(of_resource(&text, "r1"), None);
        let guarded = text
            .replace("disk {\n", "disk {\n fencing resource-only;\n")
            .replace("allow-two-primaries	yes;", "");
        assert_eq!(of_resource(&guarded, "r0"), options(false, ResourceOnly));
    }

    #[test]
    fn in_9_a_connection_that_stands_alone_keeps_both_options() {
        let text = recorded("drbdsetup-9.2-show-standalone-both-options.txt");
        assert_eq!(of_resource(&text, "r0"), options(true, ResourceOnly));
    }

    #[test]
    fn comments_and_the_disk_section_of_a_peer_are_passed_over() {
        let text = recorded("drbdsetup-9.2-show-comments-and-peer-disk.txt");
        assert_eq!(of_resource(&text, "r0"), options(true, DontCare));
    }

    #[test]
    fn nothing_up_is_a_comment_and_exit_0() {
        let text = recorded("drbdsetup-9.2-show-none-up.txt");
        assert_eq!(of_resource(&text, "r0"), None);
        assert_eq!(of_resource("", "r0"), None);
    }

    #[test]
    fn of_several_connections_the_weakest_fencing_and_any_permission_count() {
        let text = "resource \"db\" { _this_host { node-id 0; }\n\
            connection { _peer_node_id 1; _cstate Connected; net { fencing resource-and-stonith; _name \"b\"; } }\n\
            connection { _peer_node_id 2; net { fencing resource-only; allow-two-primaries yes; _name \"c\"; } } }\n";
        assert_eq!(of_resource(text, "db"), options(true, ResourceOnly));
        let connections = ShowOutput::parse(text).unwrap().connection_options("db");
        assert_eq!(connections["b"].fencing, Stonith);
        assert!(!connections["b"].two_primaries && connections["c"].two_primaries);
        let no_net = text.replace("net { fencing resource-and-stonith; _name \"b\"; }", "");
        assert_eq!(of_resource(&no_net, "db"), options(true, DontCare));
        let unknown = text.replace("resource-and-stonith", "moat");
        assert_eq!(
            of_resource(&unknown, "db"),
            options(true, Other("moat".to_string()))
        );
    }

    #[test]
    fn in_84_the_weakest_volume_counts() {
        let text = "resource db { options { }\nnet { }\n_this_host { address ipv4 10.0.0.1:7789;\n\
            volume 0 { device minor 10; disk { fencing resource-only; } }\n\
            volume 1 { device minor 11; disk \"/dev/x\"; disk { } } } }\n";
        assert_eq!(of_resource(text, "db"), options(false, DontCare));
        let both = text.replace("disk { } }", "disk { fencing resource-and-stonith; } }");
        assert_eq!(of_resource(&both, "db"), options(false, ResourceOnly));
        let diskless = text.replace("disk \"/dev/x\"; disk { }", "");
        assert_eq!(of_resource(&diskless, "db"), options(false, DontCare));
    }

    #[test]
    fn in_84_without_a_connection_there_is_no_answer_about_two_primaries() {
        let text = "resource r0 { options { } _this_host { volume 0 { device minor 0; disk { fencing resource-only; } } } }";
        assert_eq!(of_resource(text, "r0"), unconnected(ResourceOnly));
    }

    /// Written after the source of drbdsetup, not recorded on a host.
    const SHOW_83: &str = "disk {\n\tsize            \t0s _is_default; # bytes\n\ton-io-error     \tdetach;\n\
        \tfencing         \tresource-only;\n}\nnet {\n\ttimeout         \t60 _is_default; # 1/10 seconds\n\
        \tallow-two-primaries;\n}\nsyncer {\n\trate            \t250k _is_default; # bytes/second\n}\nprotocol C;\n\
        _this_host {\n\tdevice\t\t\tminor 1;\n\tdisk\t\t\t\"/dev/vg0/web\";\n\tmeta-disk\t\tinternal;\n\
        \taddress\t\t\tipv4 10.0.0.1:7789;\n}\n_remote_host {\n\taddress\t\t\tipv4 10.0.0.2:7789;\n}\n";

    #[test]
    fn in_83_an_option_that_is_on_has_no_value() {
        assert_eq!(of_minor(SHOW_83), options(true, ResourceOnly));
        let closed = SHOW_83
            .replace("\tallow-two-primaries;\n", "")
            .replace("resource-only", "dont-care _is_default");
        assert_eq!(of_minor(&closed), options(false, DontCare));
    }

    #[test]
    fn in_83_a_minor_that_is_not_up_shows_nothing_but_its_syncer() {
        assert_eq!(of_minor("syncer {\n\trate 250k _is_default;\n}\n"), None);
        let (before, after) = (
            SHOW_83.find("net {").unwrap(),
            SHOW_83.find("syncer {").unwrap(),
        );
        let alone = format!("{}{}", &SHOW_83[..before], &SHOW_83[after..]);
        assert_eq!(of_minor(&alone), unconnected(ResourceOnly));
    }

    #[test]
    fn half_an_answer_is_no_answer() {
        for text in [
            "resource r0 {",
            "resource r0 { net { }",
            "}",
            "a } b",
            "resource \"r0",
            "resource r0 { net { x } }",
            "word",
        ] {
            assert!(ShowOutput::parse(text).is_none(), "{text}");
        }
        assert!(ShowOutput::parse(&"{".repeat(100_000)).is_none());
    }

    #[test]
    fn only_no_means_no() {
        for (word, is_allowed) in [("no", false), ("maybe", true), ("", true)] {
            let text =
                format!("resource r0 {{ connection {{ net {{ allow-two-primaries {word}; }} }} }}");
            let expected = options(is_allowed, DontCare);
            assert_eq!(of_resource(&text, "r0"), expected, "{word}");
        }
    }
}
