//! Finds the name that is meant by a mistyped one.

use crate::core::report::advice::Advice;
use crate::msg;

/// Two names must be more similar than this; 1 means equal. It allows one typing error in three
/// letters.
const MIN_SIMILARITY: f64 = 0.6;

/// The known name that is most like `name`. A whole part of a name counts as equal to it, so
/// `gamma` finds `dom0-gamma`. `None` if no name is similar enough, or if several are equally
/// similar: `web7` may be `web1` or `web2`.
pub(crate) fn most_similar<'a, T: ToString>(name: &str, known: &'a [T]) -> Option<&'a T> {
    let name = name.to_lowercase();
    let likeness = |other: &T| {
        let other = other.to_string().to_lowercase();
        let mut parts = other.split(['-', '_', '.']);
        if !name.is_empty() && parts.any(|part| part == name) {
            1.0
        } else {
            strsim::normalized_damerau_levenshtein(&name, &other)
        }
    };
    let names = known.iter().map(|other| (likeness(other), other));
    let mut near: Vec<(f64, &T)> = names
        .filter(|(likeness, _)| *likeness > MIN_SIMILARITY)
        .collect();
    near.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    let (best_likeness, best) = *near.first()?;
    // `known` may have the same name twice, which is no tie.
    let is_tie = near.get(1).is_some_and(|(second_likeness, second)| {
        *second_likeness == best_likeness && second.to_string() != best.to_string()
    });
    if is_tie { None } else { Some(best) }
}

pub(crate) fn did_you_mean<T: ToString>(name: &str, known: &[T]) -> Option<Advice> {
    let meant = most_similar(name, known)?;
    Some(Advice::Do(msg!("Did you mean {}?", meant.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typing_error_is_recognised_and_another_name_is_not() {
        let known = [
            "web",
            "mail",
            "my-domu-1",
            "dom0-gamma",
            "db-1",
            "db-2",
            "web",
        ];
        for (typed, meant) in [
            ("wbe", Some("web")),
            ("WEB", Some("web")),
            ("mial", Some("mail")),
            ("my-domu1", Some("my-domu-1")),
            ("Gamma", Some("dom0-gamma")),
            ("ftp", None),
            ("db-7", None),
            ("", None),
        ] {
            assert_eq!(most_similar(typed, &known).copied(), meant, "{typed}");
        }
    }
}
