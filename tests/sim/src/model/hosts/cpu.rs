//! The CPUs that a host can have.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cpu {
    /// Intel with AVX.
    Old,
    /// Intel with AVX2, BMI and FMA, and microcode against MDS.
    #[default]
    New,
    /// The same without that microcode.
    Unpatched,
    /// The same with microcode from before Spectre, without the registers against it.
    PreSpectre,
    Amd,
    Arm,
}

impl Cpu {
    pub fn of_word(word: &str) -> Option<Cpu> {
        match word {
            "old" => Some(Cpu::Old),
            "new" => Some(Cpu::New),
            "unpatched" => Some(Cpu::Unpatched),
            "pre-spectre" => Some(Cpu::PreSpectre),
            "amd" => Some(Cpu::Amd),
            "arm" => Some(Cpu::Arm),
            _ => None,
        }
    }

    /// Whether a guest that booted on this CPU survives on `host`.
    pub fn runs_on(self, host: Cpu) -> bool {
        match (self, host) {
            (Cpu::Amd, _) | (_, Cpu::Amd) => self == host,
            (_, Cpu::Old | Cpu::PreSpectre) => self == host,
            _ => true,
        }
    }

    /// `xen_caps` of `xl info`.
    pub fn xen_caps(self) -> &'static str {
        match self {
            Cpu::Arm => "xen-3.0-aarch64 xen-3.0-armv7l",
            _ => "xen-3.0-x86_64 hvm-3.0-x86_32 hvm-3.0-x86_32p hvm-3.0-x86_64",
        }
    }

    /// `/proc/cpuinfo`.
    pub fn cpuinfo(self) -> String {
        let (vendor, model, microcode) = match self {
            Cpu::Old => ("GenuineIntel", 45, 0x71a),
            Cpu::New => ("GenuineIntel", 63, 0x49),
            Cpu::Unpatched => ("GenuineIntel", 63, 0x29),
            Cpu::Amd => ("AuthenticAMD", 49, 0x8301),
            Cpu::PreSpectre => ("GenuineIntel", 63, 0x19),
            Cpu::Arm => return "processor\t: 0\nCPU implementer\t: 0x41\n\n".to_string(),
        };
        format!(
            "processor\t: 0\nvendor_id\t: {vendor}\nmodel\t\t: {model}\nmicrocode\t: {microcode:#x}\n\n"
        )
    }

    /// One policy of `xen-cpuid -p`.
    pub fn policy(self, name: &str) -> String {
        let vendor = match self {
            Cpu::Amd => "68747541:444d4163:69746e65",
            _ => "756e6547:6c65746e:49656e69",
        };
        let (leaf_1, leaf_7) = match self {
            Cpu::Old => ("9fba2203", "00000000:00000000:9c000400"),
            Cpu::New => ("fffa3203", "000007a9:00000000:9c000400"),
            Cpu::Unpatched => ("fffa3203", "000007a9:00000000:9c000000"),
            Cpu::PreSpectre | Cpu::Amd | Cpu::Arm => ("fffa3203", "000007a9:00000000:00000000"),
        };
        let lines = [
            format!("{name} policy: 3 leaves, 0 MSRs"),
            " CPUID:".to_string(),
            "  leaf     subleaf  -> eax      ebx      ecx      edx     ".to_string(),
            format!("  00000000:ffffffff -> 0000000d:{vendor}"),
            format!("  00000001:ffffffff -> 000306f2:00000800:{leaf_1}:1fcbfbff"),
            format!("  00000007:00000000 -> 00000000:{leaf_7}"),
            " MSRs:".to_string(),
        ];
        lines.join("\n") + "\n"
    }
}
