//! Reads `xen-cpuid -p`: for each policy a heading, and a line for each leaf that is not empty.
//!
//! ```text
//! HVM Max policy: 53 leaves, 2 MSRs
//!   00000007:00000000 -> 00000002:01880189:00000004:00000000
//! ```

use crate::core::cpu::{Cpuid, Leaf};

/// Xen prints this for a leaf that has no subleaves.
const NO_SUBLEAF: u32 = u32::MAX;

/// The policy of this name: `HVM Max`, `Domain 7`.
pub(crate) fn policy(text: &str, name: &str) -> Option<Cpuid> {
    let heading = format!("{name} policy:");
    let leaves = text
        .lines()
        .skip_while(|line| !line.starts_with(&heading))
        .skip(1)
        .take_while(|line| line.starts_with(' '))
        .filter_map(leaf);
    Cpuid::new(leaves.collect())
}

fn leaf(line: &str) -> Option<Leaf> {
    let (place, registers) = line.split_once("->")?;
    let [leaf, subleaf] = numbers(place)?;
    Some(Leaf {
        leaf,
        subleaf: if subleaf == NO_SUBLEAF { 0 } else { subleaf },
        registers: numbers(registers)?,
    })
}

fn numbers<const N: usize>(text: &str) -> Option<[u32; N]> {
    let numbers: Option<Vec<u32>> = text
        .trim()
        .split(':')
        .map(|digits| u32::from_str_radix(digits, 16).ok())
        .collect();
    numbers?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::cpu::Mismatch;
    use crate::xen::testing::recorded;

    #[test]
    fn each_policy_of_a_real_host_is_read_on_its_own() {
        let text = recorded("xen-cpuid-4.17-policies.txt");
        let [pv, hvm] = ["PV Max", "HVM Max"].map(|name| policy(text, name).unwrap());
        assert_eq!(hvm.mismatch(&hvm), None);
        assert_eq!(
            hvm.mismatch(&pv),
            Some(Mismatch::Features(vec!["smep", "umip", "page1gb"]))
        );
        assert_eq!(policy(text, "Domain 1"), None);
        assert_eq!(
            policy("HVM Max policy not supported by Xen\n", "HVM Max"),
            None
        );
    }
}
