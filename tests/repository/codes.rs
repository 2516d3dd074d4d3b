//! Scripts match the `code` of a finding in `status --json`, so a code must not change. Most are the
//! names of variants, which a rename would change unnoticed.

use crate::architecture::sources;
use strum::VariantNames;
use xen_drbd::core::fleet::diagnosis::Problem;
use xen_drbd::core::inventory::ProblemKind;

const PROMISED: &str = include_str!("codes.txt");

fn codes_of_variants() -> Vec<&'static str> {
    [Problem::VARIANTS, ProblemKind::VARIANTS].concat()
}

#[test]
fn each_promised_code_still_exists() {
    let (sources, of_variants) = (sources(), codes_of_variants());
    for code in PROMISED.lines() {
        let literal = format!("\"{code}\"");
        let is_literal = sources.iter().any(|(_, text)| text.contains(&literal));
        assert!(of_variants.contains(&code) || is_literal, "{code} is gone");
    }
}

#[test]
fn each_problem_has_a_promised_code() {
    for code in codes_of_variants() {
        let is_promised = PROMISED.lines().any(|line| line == code);
        assert!(is_promised, "add {code} to codes.txt");
    }
}
