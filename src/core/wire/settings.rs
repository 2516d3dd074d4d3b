//! The lasting settings for the migrations that a host sends.
//!
//! ```text
//! # Leave half of the link to DRBD.
//! BWLIMIT=500Mbit
//! COMPRESS=auto
//! ```

use crate::core::file_error::{Fault, quoted};
use crate::core::wire::options::WireOptions;

pub(crate) const PATH: &str = "/etc/default/xen-migrate";

/// Lines with an error are left out. Of two lines with the same name, the later one counts.
pub(crate) fn parse(text: &str) -> (WireOptions, Vec<Fault>) {
    let is_separator = |c: char| c.is_whitespace() || c == '=' || c == ':';
    let mut options = WireOptions::default();
    let mut faults = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let line = line.split('#').next().unwrap_or_default().trim_end();
        // The column at which this end of the line begins.
        let column = |end: &str| (line.chars().count() - end.chars().count()) as u32 + 1;
        let setting = line.trim_start();
        let setting = setting.strip_prefix("export ").unwrap_or(setting);
        if setting.is_empty() {
            continue;
        }
        let (name, rest) = setting.split_once(is_separator).unwrap_or((setting, ""));
        let value = rest.trim_start_matches(is_separator);
        let known_as = name.trim_start_matches('-').to_ascii_lowercase();
        match options.set(&known_as, value.trim_matches(['"', '\''])) {
            Some(Ok(())) => {}
            Some(Err(expected)) => {
                let what = format!("{known_as} is {}", quoted(value));
                faults.push(Fault::new(number, column(value), what, expected));
            }
            None => {
                let what = format!("unknown setting {}", quoted(name));
                let expected = "BWLIMIT or COMPRESS";
                faults.push(Fault::new(number, column(setting), what, expected));
            }
        }
    }
    (options, faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_in_the_usual_forms() {
        for text in [
            "BWLIMIT=50M\nexport COMPRESS=never\n",
            "bwlimit = 50M\ncompress = never\n",
            "# ours\n\n  BWLIMIT=\"50M\"  # half\nCompress: off",
            "bwlimit 9M\n--bwlimit\t50 MiB/s\n--compress=no",
        ] {
            let (options, faults) = parse(text);
            let words: Vec<String> = options.words().collect();
            assert_eq!(words, ["compress=never", "bwlimit=50M"], "{text}");
            assert_eq!(faults, []);
        }
    }

    #[test]
    fn an_error_has_its_place_and_spares_the_other_lines() {
        let (options, faults) = parse("bwlimit = 50\n  bwlimt = 5M\ncompress always\nbwlimit");
        assert_eq!(options.words().collect::<Vec<_>>(), ["compress=always"]);
        let places: Vec<_> = faults.iter().map(|f| (f.line, f.column)).collect();
        assert_eq!(places, [(1, 11), (2, 3), (4, 8)]);
        assert_eq!(
            faults[1].to_string(),
            "2:3: unknown setting `bwlimt`, expected BWLIMIT or COMPRESS"
        );
    }
}
