//! The language of the environment, by the rules of gettext(3) and setlocale(3).

use crate::messages::Language;

impl Language {
    /// The language that the environment asks for. `var` returns the value of a variable; an empty
    /// one counts as not set.
    ///
    /// The locale is the first that is set of `LC_ALL`, `LC_MESSAGES` and `LANG`. In `C` and
    /// `POSIX` everything is English. Otherwise the first known language of `LANGUAGE`, a list with
    /// colons, is preferred. French needs accents, so it is used only with UTF-8 (`LC_ALL`,
    /// `LC_CTYPE`, `LANG`).
    pub fn from_environment(var: &dyn Fn(&str) -> Option<String>) -> Language {
        let first = |names: &[&str]| {
            names
                .iter()
                .find_map(|name| var(name).filter(|value| !value.is_empty()))
        };
        let Some(locale) = first(&["LC_ALL", "LC_MESSAGES", "LANG"]) else {
            return Language::english();
        };
        let characters = first(&["LC_ALL", "LC_CTYPE", "LANG"]).unwrap_or_default();
        if matches!(language(&locale), "C" | "POSIX") || !is_utf8(&characters) {
            return Language::english();
        }
        let french = match first(&["LANGUAGE"]) {
            Some(list) => {
                let mut languages = list.split(':').map(language);
                languages.find(|l| ["fr", "en", "C", "POSIX"].contains(l)) == Some("fr")
            }
            None => language(&locale) == "fr",
        };
        Language::english_or_french(french)
    }
}

/// The language of a locale: `fr` of `fr_CA.UTF-8@euro`.
fn language(locale: &str) -> &str {
    locale.split(['_', '.', '@']).next().unwrap_or_default()
}

/// Whether a locale has UTF-8, like `fr_FR.UTF-8` or `fr_FR.utf8@euro`. One without a character set
/// has an old one (ISO-8859).
fn is_utf8(locale: &str) -> bool {
    let plain = locale.to_ascii_lowercase().replace(['-', '_'], "");
    plain.contains(".utf8")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn french(environment: &str) -> bool {
        let var = |name: &str| {
            let mut pairs = environment.split(' ').filter_map(|it| it.split_once('='));
            Some(pairs.find(|(key, _)| *key == name)?.1.to_string())
        };
        Language::from_environment(&var)
            .translation("VERB")
            .is_some()
    }

    #[test]
    fn the_first_that_is_set_of_three_variables_decides() {
        for environment in [
            "LANG=fr_FR.UTF-8",
            "LANG=fr_CA.utf8",
            "LANG=fr.UTF-8",
            "LANG=fr_FR.UTF-8@euro",
            "LANG=en_US.UTF-8 LC_MESSAGES=fr_FR.UTF-8",
            "LANG=C LC_ALL=fr_BE.UTF-8",
            "LANG=fr_FR.UTF-8 LC_ALL= LC_MESSAGES=",
        ] {
            assert!(french(environment), "{environment}");
        }
        for environment in [
            "",
            "LANG=",
            "LANG=C",
            "LANG=POSIX",
            "LANG=C.UTF-8",
            "LANG=de_DE.UTF-8",
            "LANG=frp_IT.UTF-8",
            "LANG=fr_FR.UTF-8 LC_ALL=C",
            "LANG=fr_FR.UTF-8 LC_ALL=C.UTF-8",
            "LANG=fr_FR.UTF-8 LC_MESSAGES=en_GB.UTF-8",
        ] {
            assert!(!french(environment), "{environment}");
        }
    }

    #[test]
    fn without_accents_there_is_no_french() {
        for environment in [
            "LANG=fr_FR",
            "LANG=fr_FR@euro",
            "LANG=fr_FR.ISO-8859-15",
            "LANG=fr_FR.UTF-8 LC_CTYPE=C",
            "LANG=C LC_MESSAGES=fr_FR.UTF-8",
        ] {
            assert!(!french(environment), "{environment}");
        }
    }

    #[test]
    fn language_is_a_list_and_means_nothing_in_c() {
        assert!(french("LANG=en_US.UTF-8 LANGUAGE=fr"));
        assert!(french("LANG=en_US.UTF-8 LANGUAGE=de:fr_FR:en"));
        assert!(!french("LANG=fr_FR.UTF-8 LANGUAGE=en:fr"));
        assert!(!french("LANG=fr_FR.UTF-8 LANGUAGE=de"));
        assert!(!french("LANG=C LANGUAGE=fr"));
        assert!(!french("LC_ALL=C LANG=fr_FR.UTF-8 LANGUAGE=fr"));
        assert!(!french("LANGUAGE=fr"));
        assert!(french("LANG=fr_FR.UTF-8 LANGUAGE="));
    }
}
