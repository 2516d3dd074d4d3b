//! Lays out the help of an applet: its verbs grouped by task, in full for `--help` and on one
//! screen for `-h`.

use crate::cli::verb_groups::{self, VerbGroup};
use crate::messages::{Language, layout};
use crate::msg;
use clap::Command;

/// How many lines `-h` shows of the text below the options: the heading and four examples.
const EXAMPLE_LINES: usize = 5;

/// The beginning of both `--help` and `-h`, as a template of clap.
const HEAD: &str = "{about}\n\n{usage-heading} {usage}\n\n";

/// The command with the help of `--help`: each verb with its description, then all options.
pub(crate) fn with_full_help(
    command: Command,
    groups: &[VerbGroup],
    language: &Language,
) -> Command {
    let names = groups.iter().flat_map(|(_, verbs)| *verbs);
    let width = names.map(|name| name.len()).max().unwrap_or(0);
    // A verb has two spaces before it, and two after it.
    let description_column = width + 4;
    let mut template = HEAD.to_string();
    for (heading, verbs) in groups {
        template += &format!("{}\n", translated(heading, language));
        for verb in verbs
            .iter()
            .filter_map(|verb| command.find_subcommand(verb))
        {
            let description = layout::wrap_last_cell(&description(verb), description_column);
            template += &format!("  {:width$}  {description}\n", verb.get_name());
        }
        template += "\n";
    }
    template += "Options:\n{options}{after-help}";
    command.help_template(template)
}

/// The command with the help of `-h`: a line for each group and a few examples. Its verbs show only
/// their usual options.
pub(crate) fn with_short_help(
    command: Command,
    groups: &[VerbGroup],
    language: &Language,
) -> Command {
    let applet = command.get_name().to_string();
    let heading_width = |(heading, _): &VerbGroup| translated(heading, language).chars().count();
    let width = groups.iter().map(heading_width).max().unwrap_or(0);
    let mut template = HEAD.to_string();
    for (heading, verbs) in groups {
        let heading = translated(heading, language);
        template += &format!("{heading:width$}  {}\n", verbs.join(", "));
    }
    template += "\n";
    let examples = command.get_after_help().cloned().unwrap_or_default();
    for line in examples.to_string().lines().take(EXAMPLE_LINES) {
        template += &format!("{line}\n");
    }
    template += &format!("\n{}", more_help_line(&applet, language));
    command.help_template(template).mut_subcommands(|verb| {
        let name = format!("{applet} {}", verb.get_name());
        without_rare_options(verb).after_help(more_help_line(&name, language))
    })
}

fn without_rare_options(verb: Command) -> Command {
    let rare = verb_groups::rare_options(verb.get_name());
    verb.mut_args(|arg| {
        let is_rare = arg.get_long().is_some_and(|name| rare.contains(&name));
        if is_rare { arg.hide(true) } else { arg }
    })
}

fn description(verb: &Command) -> String {
    let mut text = verb.get_about().cloned().unwrap_or_default().to_string();
    for alias in verb.get_visible_aliases() {
        text += &format!(" [alias: {alias}]");
    }
    text
}

/// The last line of `-h`.
fn more_help_line(command: &str, language: &Language) -> String {
    language.text(&msg!("More: {} --help", command))
}

fn translated<'a>(heading: &'a str, language: &'a Language) -> &'a str {
    language.translation(heading).unwrap_or(heading)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_heading_has_its_french() {
        let french = Language::french();
        for applet in ["xen-migrate", "xen-drbd-auto"] {
            for (heading, _) in verb_groups::for_applet(applet).unwrap() {
                assert!(french.translation(heading).is_some(), "{heading}");
            }
        }
    }
}
