//! Parses power-tab.txt. Each line has a host, a fence agent, and its options as `key=value`. A
//! line with `+` for its host belongs to the way above it.
//!
//! The file has passwords, and a slip can put one into any column. So a fault has only its place,
//! and never quotes the file.

use super::{AgentOption, Device, FencingLevel, HOST_MAP, PowerTable, Switch};
use crate::core::config::file_error::Fault;
use crate::core::config::plain_text;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, is_made_of};
use crate::msg;
use std::collections::HashMap;

/// Twenty hosts with a BMC and four outlets each need 100.
const MAX_SWITCHES: usize = 1000;

/// An agent has about 40.
const MAX_OPTIONS: usize = 100;

/// Agents whose "off" leaves the host running: they cut it off from a SAN or a network, wait for
/// something, or only pretend.
const AGENTS_WITHOUT_POWER: [&str; 16] = [
    "fence_ack_manual",
    "fence_brocade",
    "fence_cisco_mds",
    "fence_compute",
    "fence_crosslink",
    "fence_dummy",
    "fence_evacuate",
    "fence_heuristics_ping",
    "fence_ifmib",
    "fence_kdump",
    "fence_legacy",
    "fence_mpath",
    "fence_sanbox2",
    "fence_sbd",
    "fence_scsi",
    "fence_watchdog",
];

/// A word of a line, without its quotes.
struct Word {
    column: u32,
    text: String,
}

/// The first line that has named each outlet, with its host. A BMC has one outlet, without a name.
#[derive(Default)]
struct UsedOutlets(HashMap<Device, HashMap<String, (u32, HostName)>>);

impl UsedOutlets {
    /// Adds the outlets of a switch. The error is the line that has one of them for another host.
    fn add(&mut self, switch: &Switch, host: &HostName) -> Result<(), u32> {
        if switch.address().is_none() && switch.plug().is_none() {
            return Ok(());
        }
        let outlets = self.0.entry(switch.device()).or_default();
        for plug in switch.plug().unwrap_or_default().split(',') {
            let (line, owner) = outlets
                .entry(plug.to_string())
                .or_insert_with(|| (switch.line, host.clone()));
            if owner != host {
                return Err(*line);
            }
        }
        Ok(())
    }
}

/// The table, or the first fault of each line that has one.
pub(crate) fn parse(text: &str) -> Result<PowerTable, Vec<Fault>> {
    let mut table = PowerTable::default();
    let mut used = UsedOutlets::default();
    let mut faults = Vec::new();
    let mut line_count = 0;
    let mut last_number = None;
    for (line, number) in text.lines().zip(1..) {
        let added = match split_words(line, number) {
            Ok(words) if words.is_empty() => continue,
            // If its first line is commented out, it would join the way of another host.
            Ok(words) if words[0].text == "+" && last_number != Some(number - 1) => {
                let what = msg!("`+` needs a switch on the line directly above it");
                Err(Fault::new(number, words[0].column, what, ""))
            }
            // It would be joined to the wrong way, and get a fault that it does not have.
            Ok(words) if words[0].text == "+" && !faults.is_empty() => {
                parse_switch(&words, number).map(drop)
            }
            Ok(words) => add_line(&mut table, &mut used, &words, number),
            Err(fault) => Err(fault),
        };
        faults.extend(added.err());
        last_number = Some(number);
        line_count += 1;
        if line_count > MAX_SWITCHES {
            let what = msg!("more than {} switches", MAX_SWITCHES);
            return Err(vec![Fault::new(number, 1, what, "")]);
        }
    }
    if faults.is_empty() {
        Ok(table)
    } else {
        Err(faults)
    }
}

/// Splits a line at spaces. A value may be in quotes, and a word that begins with `#` ends the line.
fn split_words(line: &str, number: u32) -> Result<Vec<Word>, Fault> {
    plain_text::check_has_no_nul(line, number)?;
    let unclosed_quote = |at| Fault::new(number, at, msg!("this quote is not closed"), "");
    let mut words = Vec::new();
    let mut chars = line.chars().zip(1..).peekable();
    loop {
        while chars.next_if(|(c, _)| c.is_whitespace()).is_some() {}
        let Some(&(_, column)) = chars.peek().filter(|(c, _)| *c != '#') else {
            return Ok(words);
        };
        let mut text = String::new();
        let mut open_quote = None;
        let mut value_start = None;
        while let Some((c, at)) = chars.next_if(|(c, _)| open_quote.is_some() || !c.is_whitespace())
        {
            let begins_value = value_start == Some(text.len());
            match open_quote {
                _ if c.is_control() => {
                    return Err(Fault::new(number, at, msg!("a control character"), ""));
                }
                _ if c == char::REPLACEMENT_CHARACTER => {
                    return Err(Fault::new(number, at, msg!("a byte that is not UTF-8"), ""));
                }
                Some((quote, opened_at)) if c == quote => {
                    // This is the opening quote of a later value, which may be the password.
                    if chars.peek().is_some_and(|(next, _)| !next.is_whitespace()) {
                        return Err(unclosed_quote(opened_at));
                    }
                    open_quote = None;
                }
                None if begins_value && matches!(c, '"' | '\'') => open_quote = Some((c, at)),
                None if begins_value && matches!(c, '‘' | '“' | '„' | '«') => {
                    let what = msg!("a typographic quote; use a plain one");
                    return Err(Fault::new(number, at, what, ""));
                }
                _ => text.push(c),
            }
            if c == '=' {
                value_start.get_or_insert(text.len());
            }
        }
        if let Some((_, at)) = open_quote {
            return Err(unclosed_quote(at));
        }
        words.push(Word { column, text });
    }
}

/// Adds a line that has at least one word.
fn add_line(
    table: &mut PowerTable,
    used: &mut UsedOutlets,
    words: &[Word],
    line: u32,
) -> Result<(), Fault> {
    let first = &words[0];
    let fault = |what: Message| Fault::new(line, first.column, what, "");
    let continues_way = first.text == "+";
    let host: HostName = match table.ways.last() {
        Some(way) if continues_way => way.host.clone(),
        _ => first
            .text
            .parse()
            .map_err(|_| fault(msg!("a line begins with the name of a host, or with `+`")))?,
    };
    let mut switch = parse_switch(words, line)?;
    switch.options.extend(plug_from_host_map(&switch, &host));

    // A copied line whose address was not changed would switch a healthy host off.
    if let Err(other_line) = used.add(&switch, &host) {
        let mut what = msg!("line {} has the same switch for another host", other_line);
        if switch.plug().is_none() && !switch.is_bmc() {
            what = msg!("{}; name the outlet of each with plug=", what);
        }
        return Err(fault(what));
    }

    match table.ways.last_mut() {
        Some(way) if continues_way => way.switches.push(switch),
        _ => table.ways.push(FencingLevel {
            host,
            switches: vec![switch],
        }),
    }
    Ok(())
}

fn plug_from_host_map(switch: &Switch, host: &HostName) -> Option<AgentOption> {
    if switch.plug().is_some() || switch.is_bmc() {
        return None;
    }
    let map = switch.options.iter().find(|it| it.key == HOST_MAP)?;
    let plug = switch.plug_in_host_map(host)?;
    why_refused("plug", plug).is_none().then(|| AgentOption {
        column: map.column,
        key: "plug".to_string(),
        value: plug.to_string(),
    })
}

/// Parses the words after the host.
fn parse_switch(words: &[Word], line: u32) -> Result<Switch, Fault> {
    let expected_agent = msg!("the name of a fence agent, such as fence_ipmilan");
    let [_, agent, option_words @ ..] = words else {
        let what = msg!("only one word");
        return Err(Fault::new(line, words[0].column, what, expected_agent));
    };
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if !agent.text.starts_with("fence_") || !agent.text.chars().all(is_plain) {
        let what = msg!("no agent");
        return Err(Fault::new(line, agent.column, what, expected_agent));
    }
    if AGENTS_WITHOUT_POWER.contains(&agent.text.as_str()) {
        let what = msg!("{} does not switch the power off", agent.text);
        return Err(Fault::new(line, agent.column, what, ""));
    }
    if let Some(word) = option_words.get(MAX_OPTIONS) {
        let what = msg!("more than {} options", MAX_OPTIONS);
        return Err(Fault::new(line, word.column, what, ""));
    }

    let mut options: Vec<AgentOption> = Vec::new();
    for word in option_words {
        let fault = |what| Fault::new(line, word.column, what, "");
        let option = parse_option(word).map_err(fault)?;
        if options.iter().any(|earlier| earlier.key == option.key) {
            return Err(fault(msg!("the line has this option already")));
        }
        options.push(option);
    }
    Ok(Switch {
        line,
        agent: agent.text.clone(),
        options,
    })
}

fn parse_option(word: &Word) -> Result<AgentOption, Message> {
    let is_key =
        |key: &str| key.starts_with(|c: char| c.is_ascii_alphabetic()) && is_made_of(key, "_-");
    if matches!(word.text.as_str(), "op" | "meta" | "params") {
        return Err(msg!(
            "this word belongs to pcs or crm; keep only the options of the agent"
        ));
    }
    let Some((key, value)) = word.text.split_once('=').filter(|(key, _)| is_key(key)) else {
        return Err(msg!(
            "an option is written key=value, with quotes around a value that has spaces"
        ));
    };
    let key = key.replace('-', "_");
    match why_refused(&key.to_ascii_lowercase(), value) {
        Some(why) => Err(why),
        None => Ok(AgentOption {
            column: word.column,
            key,
            value: value.to_string(),
        }),
    }
}

fn why_refused(key: &str, value: &str) -> Option<Message> {
    let why = match key {
        "action" | "option" => msg!("xen-migrate chooses the action itself"),
        // These values are shown, so they must not have swallowed the next option.
        "ip" | "ipaddr" | "plug" | "port" | "switch" if value.contains(['=', '@']) => {
            return Some(msg!(
                "an address or a plug has no `=` or `@`; is a space missing?"
            ));
        }
        "missing_as_off" => msg!("with it, a mistyped outlet counts as off"),
        "delay" => msg!("with it, the host could be switched off after the command has given up"),
        "method" if value != "onoff" => msg!("a power cycle is reported as done when it is not"),
        "help" | "version" => msg!("with it, the agent succeeds without switching"),
        "debug" | "debug_file" | "verbose" | "verbose_level" => {
            msg!("with it, the agent can write the password to a log")
        }
        _ => return None,
    };
    Some(msg!("{} is not allowed: {}", key, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(text: &str) -> Vec<String> {
        let faults = parse(text).unwrap_err();
        faults.iter().map(Fault::to_string).collect()
    }

    #[test]
    fn a_plus_joins_the_way_above() {
        let table = parse(
            "# host agent options\n\
             alpha fence_ipmilan ip=192.0.2.11\n\
             alpha\tfence_apc_snmp ip=192.0.2.21 plug=3 # left\n\
             +     fence_apc_snmp ip=192.0.2.22 plug=3\n\
             beta  fence_apc_snmp ip=192.0.2.21 plug=4\n",
        )
        .unwrap();
        let ways = table.ways_of(&"alpha.example.org".parse().unwrap());
        assert_eq!(
            ways.iter().map(|way| way.to_string()).collect::<Vec<_>>(),
            [
                "fence_ipmilan 192.0.2.11",
                "fence_apc_snmp 192.0.2.21 plug 3 + fence_apc_snmp 192.0.2.22 plug 3"
            ]
        );
    }

    #[test]
    fn a_password_may_have_any_printable_character() {
        for (written, password) in [
            ("a#b", "a#b"),
            ("#ab", "#ab"),
            ("a=b", "a=b"),
            ("it's", "it's"),
            ("a=\"b", "a=\"b"),
            ("'a \"b\" #c'", "a \"b\" #c"),
            ("\" é \"", " é "),
            ("$(id)\\n", "$(id)\\n"),
        ] {
            let table = parse(&format!("alpha fence_ilo password={written} ip=x")).unwrap();
            let switch = &table.ways[0].switches[0];
            assert_eq!(switch.option(&["password"]), Some(password));
            assert_eq!(switch.address(), Some("x"));
            assert!(!format!("{switch:?}").contains("password"));
        }
    }

    #[test]
    fn a_fault_has_its_place_and_nothing_of_the_line() {
        for (text, place) in [
            ("alpha fence_ilo password=top s3cret", "1:30:"),
            ("alpha fence_ilo password='s3cret", "1:26:"),
            ("alpha fence_ilo\n  password=s3cret", "2:3:"),
            ("alpha fence_ilo password=\ns3cret", "2:1:"),
            ("alpha password=s3cret", "1:7:"),
            ("alpha /tmp/s3cret/fence_ilo", "1:7:"),
            ("alpha fence_ilo --password=s3cret", "1:17:"),
            ("alpha fence_ilo s3cret=1 s3cret=2", "1:26:"),
            ("alpha fence_ilo ip='a password='s3cret'", "1:20:"),
            ("alpha fence_ilo plug=3,password=s3cret", "1:17:"),
            ("alpha fence_ilo\n#beta fence_apc\n+ fence_apc", "3:1:"),
            ("alpha fence_ilo ip=me:s3cret@host", "1:17:"),
            ("alpha fence_ilo password=‘s3cret’", "1:26:"),
            ("+ fence_ilo password=s3cret", "1:1:"),
            ("alpha fence_ilo password='s3cret\raction=on'", "1:33:"),
        ] {
            let [fault] = &faults(text)[..] else {
                panic!("{text}");
            };
            assert!(fault.starts_with(place), "{text}: {fault}");
            assert!(!fault.contains("s3cret"), "{fault}");
        }
    }

    #[test]
    fn what_would_make_off_a_lie_is_refused() {
        for rest in [
            "fence_ipmilan action=reboot",
            "fence_ipmilan Action=status",
            "fence_ipmilan method=cycle",
            "fence_ipmilan delay=15",
            "fence_ipmilan help=1",
            "fence_apc missing-as-off=1",
            "fence_dummy",
            "fence_scsi",
        ] {
            assert_eq!(faults(&format!("alpha {rest}")).len(), 1, "{rest}");
        }
        assert!(parse("alpha fence_ipmilan method=onoff").is_ok());
    }

    #[test]
    fn two_hosts_cannot_have_one_switch() {
        let is_refused = |alpha: &str, beta: &str| {
            parse(&format!("alpha fence_apc {alpha}\nbeta fence_apc {beta}")).is_err()
        };
        assert!(is_refused("ip=a", "ipaddr=a login=x"));
        assert!(is_refused("ip=a plug=1,2", "ip=a port=2"));
        assert!(!is_refused("ip=a plug=1", "ip=a plug=11"));
        assert!(!is_refused("ip=a ipport=623", "ip=a ipport=624"));
        assert!(!is_refused("ip=a plug=1", "ip=b plug=1"));
        assert!(!is_refused("ip=a switch=1 plug=3", "ip=a switch=2 plug=3"));
        assert!(is_refused("ip=a switch=1 plug=3", "ip=a plug=3"));
    }

    #[test]
    fn a_host_map_gives_the_plug_that_is_missing() {
        for (rest, plug) in [
            ("fence_apc pcmk_host_map=beta:1;alpha:2,3", Some("2,3")),
            ("fence_apc pcmk_host_map='b=1 alpha.example=2'", Some("2")),
            ("fence_apc pcmk_host_map=alpha:2 port=7", Some("7")),
            ("fence_apc pcmk_host_map=alpha2:2", None),
            ("fence_apc pcmk_host_map=alpha:2password=s3cret", None),
            ("fence_ipmilan pcmk_host_map=alpha:2", None),
        ] {
            let table = parse(&format!("alpha {rest}")).unwrap();
            assert_eq!(table.ways[0].switches[0].plug(), plug, "{rest}");
        }
    }

    #[test]
    fn a_line_that_contradicts_itself_has_a_fault() {
        for (rest, has_fault) in [
            ("fence_ipmilan pcmk_host_list=beta,alpha.example", false),
            ("fence_ipmilan pcmk_host_map=alpha:2", false),
            ("fence_apc pcmk_host_map=beta:1;alpha:2", false),
            ("fence_ipmilan pcmk_host_list=beta", true),
            ("fence_apc pcmk_host_map=beta:1,alpha:2", true),
            ("fence_apc pcmk_host_map=beta:1;alpha:2 plug=1", true),
        ] {
            let way = &parse(&format!("alpha {rest}")).unwrap().ways[0];
            let fault = way.switches[0].fault_of_line(&way.host);
            assert_eq!(fault.is_some(), has_fault, "{rest}");
        }
    }

    #[test]
    fn a_password_in_latin_1_is_not_sent_garbled() {
        let text = plain_text::normalized_text(b"# \xe9\na fence_x password=\xe9\n");
        assert_eq!(faults(&text), ["2:20: a byte that is not UTF-8"]);
    }

    /// In quadratic time, each of these would take many minutes.
    #[test]
    fn long_words_are_read() {
        assert_eq!(faults(&"x".repeat(5_000_000)).len(), 1);
        let (ones, twos) = (",1".repeat(200_000), ",2".repeat(200_000));
        let text = format!("alpha fence_apc plug=1{ones}\nbeta fence_apc plug=2{twos}");
        assert!(parse(&text).is_ok());
    }

    #[test]
    fn a_huge_table_is_refused() {
        let text = "alpha fence_ilo\n".repeat(100_000);
        assert_eq!(faults(&text), ["1001:1: more than 1000 switches"]);
    }
}
