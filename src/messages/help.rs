//! Translates `--help`: the texts are replaced before clap lays them out. clap's own words
//! (`Usage:`, `error:`) stay English.

use crate::messages::layout;
use clap::builder::{Resettable, StyledStr};
use clap::{Arg, Command};

/// Returns the translation of a text, if there is one.
pub type Translate<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The command line in another language. Names of verbs and options, and examples, are not
/// translated. `-h` and `--help` have the same texts, so clap's long forms are not needed.
pub fn translated(command: Command, translate: Translate<'_>) -> Command {
    let after_help = |text: &StyledStr| translate_after_help(&text.to_string(), translate).into();
    let about = translate_text(command.get_about(), translate);
    let after = Resettable::from(command.get_after_help().map(after_help));
    // "VERB" stands for the subcommand in the usage line.
    let command = match translate("VERB") {
        Some(verb) => command.subcommand_value_name(leaked(verb)),
        None => command,
    };
    command
        .mut_args(|arg| translate_argument(arg, translate))
        .mut_subcommands(|verb| translated(verb, translate))
        .about(about)
        .after_help(after)
}

fn translate_argument(arg: Arg, translate: Translate<'_>) -> Arg {
    // The name of a value may list alternatives, such as `ALL|DOMU`. Each is translated by itself.
    let translate_value_name = |name: &str| {
        let words = name.split('|');
        let words = words.map(|word| translate(word).unwrap_or(word.to_string()));
        leaked(words.collect::<Vec<_>>().join("|"))
    };
    let names = arg.get_value_names().unwrap_or_default();
    let names: Vec<_> = names
        .iter()
        .map(|name| translate_value_name(name))
        .collect();
    let help = translate_text(arg.get_help(), translate);
    let arg = if names.is_empty() {
        arg
    } else {
        arg.value_names(names)
    };
    arg.help(help)
}

/// Translates a text that clap lays out. It is looked up on one line, without its final period.
/// The translation is used as it is, so the period is not added again.
fn translate_text(text: Option<&StyledStr>, translate: Translate<'_>) -> Resettable<StyledStr> {
    let translated_or_same = |text: &StyledStr| {
        let words = on_one_line(&text.to_string());
        translate(words.trim_end_matches('.')).map_or(text.clone(), StyledStr::from)
    };
    text.map(translated_or_same).into()
}

/// Makes a text `&'static`, as clap needs it. The program ends when the help was printed, so little
/// memory is lost.
fn leaked(name: String) -> &'static str {
    name.leak()
}

/// The text below the options, which clap does not lay out: paragraphs are wrapped anew, and
/// indented tables and examples get new columns.
fn translate_after_help(text: &str, translate: Translate<'_>) -> String {
    let mut lines: Vec<String> = Vec::new();
    let all_lines: Vec<&str> = text.lines().collect();
    // A block is a run of lines that are all indented (a table) or all not (a paragraph). An empty
    // line is a block of its own.
    let is_same_block = |a: &&str, b: &&str| {
        !a.is_empty() && !b.is_empty() && a.starts_with(' ') == b.starts_with(' ')
    };
    for block in all_lines.chunk_by(is_same_block) {
        if block[0].starts_with(' ') {
            lines.extend(translate_table(block, translate));
        } else {
            let words = on_one_line(&block.join(" "));
            match translate(&words) {
                Some(translation) => lines.push(layout::wrap_text(&translation, 0)),
                None => lines.extend(block.iter().map(|line| line.to_string())),
            }
        }
    }
    lines.join("\n")
}

/// Translates a table and aligns it anew. Cells are separated by at least two spaces.
fn translate_table(rows: &[&str], translate: Translate<'_>) -> Vec<String> {
    let table: Vec<Vec<String>> = rows
        .iter()
        .map(|row| translate_row(row, translate))
        .collect();
    // The width of the first column. Rows with a single cell do not count.
    let first_width = table
        .iter()
        .filter(|row| row.len() > 1)
        .filter_map(|row| row.first())
        .map(|cell| cell.chars().count())
        .max()
        .unwrap_or(0);
    let line = |row: &Vec<String>| match row.as_slice() {
        [one] => format!("  {one}"),
        [one, rest @ ..] => format!("  {one:<first_width$}  {}", rest.join("  "))
            .trim_end()
            .to_string(),
        [] => String::new(),
    };
    table.iter().map(line).collect()
}

/// Splits a row of a table into its cells, and translates them.
fn translate_row(row: &str, translate: Translate<'_>) -> Vec<String> {
    row.split("  ")
        .map(str::trim)
        .filter(|cell| !cell.is_empty())
        .map(|cell| translate_cell(cell, translate))
        .collect()
}

/// Translates a cell. A number at the beginning of a cell, an exit code, is not translated.
fn translate_cell(cell: &str, translate: Translate<'_>) -> String {
    let digits = cell.bytes().take_while(u8::is_ascii_digit).count();
    let (number, words) = cell.split_at(digits);
    match translate(words.trim_start()) {
        Some(translation) if number.is_empty() => translation,
        Some(translation) => format!("{number} {translation}"),
        None => cell.to_string(),
    }
}

/// Puts a text of several lines on one.
fn on_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    fn tr(text: &str) -> Option<String> {
        let found = match text {
            "Words that stand on two lines." => {
                "Des mots qui tiennent sur deux lignes, et qui sont tellement longs en français qu'il en faut une de plus."
            }
            "done, or already so" => "fait, ou déjà ainsi",
            "refused: not safe" => "refusé : pas sûr",
            "Examples:" => "Exemples :",
            "the plan" => "le plan",
            "VERB" => "VERBE",
            "HOST" => "HÔTE",
            "The Dom0" => "Le Dom0",
            _ => return None,
        };
        Some(found.to_string())
    }

    #[test]
    fn the_text_below_the_options_is_laid_out_anew() {
        let text = "Words that stand\non two lines.\n\n  0 done, or already so  3 refused: not safe\n  1 other                4 more\n\nExamples:\n  \
                    a migrate web --dry-run  the plan\n  a status";
        assert_eq!(
            translate_after_help(text, &tr),
            "Des mots qui tiennent sur deux lignes, et qui sont tellement longs en français\nqu'il en faut une de plus.\n\n  \
             0 fait, ou déjà ainsi  3 refusé : pas sûr\n  1 other                4 more\n\nExemples :\n  a migrate web --dry-run  le plan\n  a status"
        );
    }

    /// A terminal would break a longer line of a table anywhere.
    #[test]
    fn the_text_below_the_options_fits_on_80_columns() {
        fn too_long(command: &Command, found: &mut Vec<String>) {
            let texts = [command.get_after_help(), command.get_after_long_help()];
            for text in texts.into_iter().flatten() {
                for line in text.to_string().lines() {
                    // Commands may be longer.
                    let is_command =
                        line.contains("xen-migrate") && !line.trim_start().contains("  ");
                    if line.chars().count() > 80 && !is_command {
                        found.push(line.to_string());
                    }
                }
            }
            for verb in command.get_subcommands() {
                too_long(verb, found);
            }
        }
        let mut found = Vec::new();
        let french = crate::messages::Language::french();
        for command in [
            crate::cli::xen_migrate::XenMigrateCli::command(),
            crate::cli::xen_drbd_auto::XenDrbdAutoCli::command(),
        ] {
            too_long(&command, &mut found);
            let translate = |text: &str| french.translation(text).map(str::to_string);
            too_long(&translated(command, &translate), &mut found);
        }
        assert!(found.is_empty(), "{}", found.join("\n"));
    }

    #[test]
    fn descriptions_of_options_are_translated_and_names_are_not() {
        let command = Command::new("a").subcommand(
            Command::new("ping").arg(
                Arg::new("host")
                    .value_name("HOST")
                    .required(true)
                    .help("The Dom0"),
            ),
        );
        let mut command = translated(command, &tr);
        let help = command.render_help().to_string();
        assert!(
            help.contains("a [VERBE]") || help.contains("a <VERBE>"),
            "{help}"
        );
        let help = command
            .find_subcommand_mut("ping")
            .map(|c| c.render_help().to_string())
            .unwrap_or_default();
        assert!(
            help.contains("<HÔTE>") && help.contains("Le Dom0"),
            "{help}"
        );
    }
}
