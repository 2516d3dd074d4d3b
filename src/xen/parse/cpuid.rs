//! Reads `xen-cpuid -p`, whose output tells whether the CPU of another host will do for a guest.
//!
//! A *policy* is the set of CPU features that a domain has, or the most that a kind of domain can
//! get. Each has a heading, a line `leaf:subleaf -> eax:ebx:ecx:edx` for each CPUID leaf that is
//! not empty, and a line `index -> value` for each model-specific register (MSR).
//!
//! ```text
//! HVM Max policy: 53 leaves, 2 MSRs
//!   00000007:00000000 -> 00000002:01880189:00000004:00000000
//!   0000010a -> 400000000c000000
//! ```

use crate::core::host_facts::cpu::{ARCH_CAPS, Cpuid, Leaf};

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
        .filter_map(|line| leaf(line).or_else(|| arch_caps(line)));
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

/// Parses the line of the MSR `IA32_ARCH_CAPABILITIES`; `None` for any other line. Its 64 bits are
/// stored like a leaf: the low half in eax, and the high half in edx.
fn arch_caps(line: &str) -> Option<Leaf> {
    let (index, value) = line.split_once("->")?;
    let (high, low) = value.trim().split_at_checked(8)?;
    let ([index], [high], [low]) = (numbers(index)?, numbers(high)?, numbers(low)?);
    (index == ARCH_CAPS).then_some(Leaf {
        leaf: ARCH_CAPS,
        subleaf: 0,
        registers: [low, 0, 0, high],
    })
}

/// Exactly `N` hexadecimal numbers with colons between them.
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
    use crate::core::host_facts::cpu::CpuMismatch;
    use crate::xen::testing::recorded;

    #[test]
    fn both_halves_of_arch_caps_are_read() {
        let with = |value: &str| {
            let text = format!(
                "HVM Max policy: 1 leaves, 2 MSRs\n CPUID:\n  \
                 00000000:ffffffff -> 0000000d:756e6547:6c65746e:49656e69\n MSRs:\n  \
                 000000ce -> 0000000080000002\n  0000010a -> {value}\n"
            );
            policy(&text, "HVM Max").unwrap()
        };
        let (immune, plain) = (with("4000000000000021"), with("0000000000000001"));
        assert_eq!(immune.mismatch(&plain), None);
        assert_eq!(immune.missing_mitigations(&plain), ["mds-no", "its-no"]);
    }

    #[test]
    fn each_policy_of_a_real_host_is_read_on_its_own() {
        let text = recorded("xen-cpuid-4.17-policies.txt");
        let [pv, hvm] = ["PV Max", "HVM Max"].map(|name| policy(text, name).unwrap());
        assert_eq!(hvm.mismatch(&hvm), None);
        assert_eq!(
            hvm.mismatch(&pv),
            Some(CpuMismatch::Features(vec!["smep", "umip", "page1gb"]))
        );
        assert_eq!(policy(text, "Domain 1"), None);
        assert_eq!(
            policy("HVM Max policy not supported by Xen\n", "HVM Max"),
            None
        );
    }
}
