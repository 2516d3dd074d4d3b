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

use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{Fencing, Options};
use std::collections::BTreeMap;

/// The output of `drbdsetup show` (8.4 and 9), for one resource or for all that are up.
#[derive(Debug, Clone, Default)]
pub struct ShowOutput(Vec<Section>);

impl ShowOutput {
    /// Parses the output. `None` if it is incomplete.
    pub fn parse(text: &str) -> Option<ShowOutput> {
        parse_sections(text).map(ShowOutput)
    }

    /// The options of one resource. Of several connections (9) or volumes (8.4) the weakest
    /// `fencing` counts, and two Primaries are allowed if any connection allows them. `None` if
    /// the resource is not up.
    ///
    /// `allowed_in_file` is whether drbd.conf allows two Primaries. It counts if the kernel has no
    /// net options: DRBD 8.x drops them with the connection, and reads drbd.conf when it connects.
    pub fn resource_options(&self, resource: &str, allowed_in_file: bool) -> Option<Options> {
        let resource = self.section(resource)?;
        let connections: Vec<&Section> = resource.subsections("connection").collect();
        if !connections.is_empty() {
            let mut nets = connections.iter().flat_map(|c| c.subsections("net"));
            return Some(Options {
                two_primaries: nets.any(Section::two_primaries),
                fencing: weakest(connections.iter().map(|c| fencing_of(c.subsections("net")))),
            });
        }
        // Without connections, as on 8.4, `fencing` is an option of each volume.
        let hosts = resource.subsections("_this_host");
        let volumes = hosts.flat_map(|host| host.subsections("volume"));
        let mut nets = resource.subsections("net").map(Section::two_primaries);
        Some(Options {
            two_primaries: nets.next().unwrap_or(allowed_in_file),
            fencing: weakest(volumes.map(|volume| fencing_of(volume.subsections("disk")))),
        })
    }

    /// DRBD 8.4: whether any volume has `resource-and-stonith`, which suspends the writes of all.
    pub(crate) fn has_volume_with_stonith(&self, resource: &str) -> bool {
        self.section(resource)
            .into_iter()
            .flat_map(|resource| resource.subsections("_this_host"))
            .flat_map(|host| host.subsections("volume"))
            .any(|volume| fencing_of(volume.subsections("disk")) == Fencing::Stonith)
    }

    /// DRBD 9: the options of each connection of a resource, by its name. Empty if one of them has
    /// no name.
    pub fn connection_options(&self, resource: &str) -> BTreeMap<String, Options> {
        self.connections(resource)
            .map(named_options)
            .collect::<Option<_>>()
            .unwrap_or_default()
    }

    /// DRBD 9: the `after-sb` policies of each connection that has any. DRBD 8 takes those of
    /// drbd.conf whenever it is told to connect.
    pub(crate) fn policies(&self, resource: &str) -> Vec<SplitBrainPolicies> {
        self.connections(resource)
            .flat_map(|connection| connection.subsections("net"))
            .map(|net| SplitBrainPolicies::read(|option| net.value(option)))
            .filter(|policies| !policies.is_default())
            .collect()
    }

    /// DRBD 9: the node id behind the connection of this name, or behind each one.
    pub(crate) fn peer_node_ids(&self, resource: &str, name: Option<&str>) -> Vec<&str> {
        let is_meant = |connection: &&Section| {
            let mut nets = connection.subsections("net");
            name.is_none() || nets.any(|net| net.value("_name") == name)
        };
        let meant = self.connections(resource).filter(is_meant);
        meant.filter_map(|it| it.value("_peer_node_id")).collect()
    }

    /// Whether the output has the resource, which means that it is up.
    pub fn has(&self, resource: &str) -> bool {
        self.section(resource).is_some()
    }

    /// The names of the resource's peers that have `tiebreaker no`.
    pub(crate) fn peers_that_break_no_tie(&self, resource: &str) -> Vec<&str> {
        let mut names = Vec::new();
        for connection in self.connections(resource) {
            let mut disks = connection
                .subsections("volume")
                .flat_map(|volume| volume.subsections("disk"));
            if disks.any(|disk| disk.value("peer-tiebreaker") == Some("no")) {
                names.extend(
                    connection
                        .subsections("net")
                        .find_map(|net| net.value("_name")),
                );
            }
        }
        names
    }

    fn connections(&self, resource: &str) -> impl Iterator<Item = &Section> {
        let section = self.section(resource).into_iter();
        section.flat_map(|it| it.subsections("connection"))
    }

    fn section(&self, resource: &str) -> Option<&Section> {
        self.0.iter().find(|s| s.words == ["resource", resource])
    }
}

/// The name and the options of a connection (9). `None` if it has no name.
fn named_options(connection: &Section) -> Option<(String, Options)> {
    let net = connection.subsections("net").next()?;
    let name = net.value("_name")?;
    let options = Options {
        two_primaries: net.two_primaries(),
        fencing: net.fencing().unwrap_or(Fencing::DontCare),
    };
    Some((name.to_string(), options))
}

/// The options of a resource from the output of `drbdsetup MINOR show` (8.3) for each of its
/// minors. `None`: it is not up, or an output is incomplete. `allowed_in_file`: see
/// [`ShowOutput::resource_options`].
pub(crate) fn options_of_minors(texts: &[String], allowed_in_file: bool) -> Option<Options> {
    if texts.is_empty() {
        return None;
    }
    let mut all_have_net_options = true;
    let mut allowed_in_kernel = false;
    let mut fencings = Vec::new();
    for text in texts {
        let minor = Section {
            sections: parse_sections(text)?,
            ..Section::default()
        };
        // A minor without this section is not up.
        minor.subsections("_this_host").next()?;
        match minor.subsections("net").next() {
            Some(net) => allowed_in_kernel |= net.two_primaries(),
            None => all_have_net_options = false,
        }
        fencings.push(fencing_of(minor.subsections("disk")));
    }
    Some(Options {
        two_primaries: if all_have_net_options {
            allowed_in_kernel
        } else {
            allowed_in_file
        },
        fencing: weakest(fencings),
    })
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

/// The first `fencing` option in these sections; `dont-care` if none has one.
fn fencing_of<'a>(mut sections: impl Iterator<Item = &'a Section>) -> Fencing {
    sections
        .find_map(Section::fencing)
        .unwrap_or(Fencing::DontCare)
}

/// One statement of the output: `words { sections }`, or `words;`.
#[derive(Debug, Clone, Default)]
struct Section {
    words: Vec<String>,
    sections: Vec<Section>,
}

impl Section {
    fn subsections<'a>(&'a self, name: &'static str) -> impl Iterator<Item = &'a Section> {
        self.sections
            .iter()
            .filter(move |s| s.words.first().is_some_and(|word| word == name))
    }

    fn value(&self, option: &'static str) -> Option<&str> {
        self.subsections(option)
            .next()?
            .words
            .get(1)
            .map(String::as_str)
    }

    fn fencing(&self) -> Option<Fencing> {
        self.value("fencing").map(Fencing::from)
    }

    /// Whether this section allows two Primaries. Any value but `no` does.
    fn two_primaries(&self) -> bool {
        let mut options = self.subsections("allow-two-primaries");
        options.any(|option| option.words.get(1).is_none_or(|word| word != "no"))
    }
}

/// How deep sections may be nested. DRBD needs five levels, and the limit keeps garbage from
/// growing the stack without end.
const MAX_DEPTH: usize = 20;

/// Parses the text, and returns its outermost sections. `None` if the text ends inside a section,
/// because an option may be missing.
fn parse_sections(text: &str) -> Option<Vec<Section>> {
    // The sections that have begun and not ended. The first stands for the whole text.
    let mut open = vec![Section::default()];
    // The words of the statement that is being read.
    let mut words = vec![];
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            _ if c.is_whitespace() => {}
            '#' => while chars.next().is_some_and(|c| c != '\n') {},
            '{' if open.len() > MAX_DEPTH => return None,
            '{' | ';' => {
                let words = std::mem::take(&mut words);
                let sections = vec![];
                let section = Section { words, sections };
                match c {
                    '{' => open.push(section),
                    _ => open.last_mut()?.sections.push(section),
                }
            }
            '}' => {
                // The last statement of the section lacks its `;`.
                if !words.is_empty() {
                    return None;
                }
                let closed = open.pop()?;
                open.last_mut()?.sections.push(closed);
            }
            '"' => {
                let mut word = String::new();
                loop {
                    match chars.next()? {
                        '"' => break,
                        '\\' => word.extend(chars.next()),
                        c => word.push(c),
                    }
                }
                words.push(word);
            }
            _ => {
                let mut word = String::from(c);
                while let Some(c) = chars.next_if(|c| !c.is_whitespace() && !"{};\"".contains(*c)) {
                    word.push(c);
                }
                words.push(word);
            }
        }
    }
    let top = open.pop()?;
    (open.is_empty() && words.is_empty()).then_some(top.sections)
}

#[cfg(test)]
mod tests {
    use super::*;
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

    fn of_minors(texts: &[&str]) -> InForce {
        let texts: Vec<String> = texts.iter().map(|text| text.to_string()).collect();
        in_force(|allowed_in_file| super::options_of_minors(&texts, allowed_in_file))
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
        assert_eq!(of_resource(&text, "r0"), options(true, Fencing::DontCare));
        assert_eq!(of_resource(&text, "r1"), None);
        let guarded = text
            .replace("disk {\n", "disk {\n fencing resource-only;\n")
            .replace("allow-two-primaries	yes;", "");
        assert_eq!(
            of_resource(&guarded, "r0"),
            options(false, Fencing::ResourceOnly)
        );
    }

    #[test]
    fn in_9_a_connection_that_stands_alone_keeps_both_options() {
        let text = recorded("drbdsetup-9.2-show-standalone-both-options.txt");
        assert_eq!(
            of_resource(&text, "r0"),
            options(true, Fencing::ResourceOnly)
        );
    }

    #[test]
    fn comments_and_the_disk_section_of_a_peer_are_passed_over() {
        let text = recorded("drbdsetup-9.2-show-comments-and-peer-disk.txt");
        assert_eq!(of_resource(&text, "r0"), options(true, Fencing::DontCare));
    }

    #[test]
    fn nothing_up_is_a_comment_and_exit_0() {
        assert_eq!(
            of_resource(&recorded("drbdsetup-9.2-show-none-up.txt"), "r0"),
            None
        );
        assert_eq!(of_resource("", "r0"), None);
    }

    #[test]
    fn of_several_connections_the_weakest_fencing_and_any_permission_count() {
        let text = "resource \"db\" { _this_host { node-id 0; }\n\
            connection { _peer_node_id 1; _cstate Connected; net { fencing resource-and-stonith; _name \"b\"; } }\n\
            connection { _peer_node_id 2; net { fencing resource-only; allow-two-primaries yes; _name \"c\"; } } }\n";
        assert_eq!(
            of_resource(text, "db"),
            options(true, Fencing::ResourceOnly)
        );
        let connections = ShowOutput::parse(text).unwrap().connection_options("db");
        assert_eq!(connections["b"].fencing, Fencing::Stonith);
        assert!(!connections["b"].two_primaries && connections["c"].two_primaries);
        let no_net = text.replace("net { fencing resource-and-stonith; _name \"b\"; }", "");
        assert_eq!(of_resource(&no_net, "db"), options(true, Fencing::DontCare));
        let unknown = text.replace("resource-and-stonith", "moat");
        assert_eq!(
            of_resource(&unknown, "db"),
            options(true, Fencing::Other("moat".to_string()))
        );
    }

    #[test]
    fn in_84_the_weakest_volume_counts() {
        let text = "resource db { options { }\nnet { }\n_this_host { address ipv4 10.0.0.1:7789;\n\
            volume 0 { device minor 10; disk { fencing resource-only; } }\n\
            volume 1 { device minor 11; disk \"/dev/x\"; disk { } } } }\n";
        assert_eq!(of_resource(text, "db"), options(false, Fencing::DontCare));
        let both = text.replace("disk { } }", "disk { fencing resource-and-stonith; } }");
        assert_eq!(
            of_resource(&both, "db"),
            options(false, Fencing::ResourceOnly)
        );
        let diskless = text.replace("disk \"/dev/x\"; disk { }", "");
        assert_eq!(
            of_resource(&diskless, "db"),
            options(false, Fencing::DontCare)
        );
    }

    #[test]
    fn in_84_without_a_connection_there_is_no_answer_about_two_primaries() {
        let text = "resource r0 { options { } _this_host { volume 0 { device minor 0; disk { fencing resource-only; } } } }";
        assert_eq!(of_resource(text, "r0"), unconnected(Fencing::ResourceOnly));
    }

    /// Written after the source of drbdsetup, not recorded on a host.
    const SHOW_83: &str = "disk {\n\tsize            \t0s _is_default; # bytes\n\ton-io-error     \tdetach;\n\
        \tfencing         \tresource-only;\n}\nnet {\n\ttimeout         \t60 _is_default; # 1/10 seconds\n\
        \tallow-two-primaries;\n}\nsyncer {\n\trate            \t250k _is_default; # bytes/second\n}\nprotocol C;\n\
        _this_host {\n\tdevice\t\t\tminor 1;\n\tdisk\t\t\t\"/dev/vg0/web\";\n\tmeta-disk\t\tinternal;\n\
        \taddress\t\t\tipv4 10.0.0.1:7789;\n}\n_remote_host {\n\taddress\t\t\tipv4 10.0.0.2:7789;\n}\n";

    #[test]
    fn in_83_an_option_that_is_on_has_no_value() {
        assert_eq!(of_minors(&[SHOW_83]), options(true, Fencing::ResourceOnly));
        let closed = SHOW_83
            .replace("\tallow-two-primaries;\n", "")
            .replace("resource-only", "dont-care _is_default");
        assert_eq!(of_minors(&[&closed]), options(false, Fencing::DontCare));
        assert_eq!(
            of_minors(&[SHOW_83, &closed]),
            options(true, Fencing::DontCare)
        );
    }

    #[test]
    fn in_83_a_minor_that_is_not_up_shows_nothing_but_its_syncer() {
        assert_eq!(
            of_minors(&["syncer {\n\trate 250k _is_default;\n}\n"]),
            None
        );
        assert_eq!(of_minors(&[]), None);
        let (before, after) = (
            SHOW_83.find("net {").unwrap(),
            SHOW_83.find("syncer {").unwrap(),
        );
        let alone = format!("{}{}", &SHOW_83[..before], &SHOW_83[after..]);
        assert_eq!(of_minors(&[&alone]), unconnected(Fencing::ResourceOnly));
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
        let text = |word: &str| {
            format!("resource r0 {{ connection {{ net {{ allow-two-primaries {word}; }} }} }}")
        };
        assert_eq!(
            of_resource(&text("no"), "r0"),
            options(false, Fencing::DontCare)
        );
        assert_eq!(
            of_resource(&text("maybe"), "r0"),
            options(true, Fencing::DontCare)
        );
        assert_eq!(
            of_resource(&text(""), "r0"),
            options(true, Fencing::DontCare)
        );
    }
}
