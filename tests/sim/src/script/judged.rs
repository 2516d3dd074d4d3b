//! The rules of the judge, which hold in every scenario, except where an `expect breach` says so.

use super::Player;
use crate::judge::advice::{self, Advice};
use crate::judge::{Breach, Recording, alarms, copies};
use crate::{Lab, Ran};

/// The advice of a command, and the hosts as they were then.
pub(super) struct LastAdvice {
    lab: Lab,
    ran: Ran,
    all: Vec<Advice>,
}

/// An `expect breach`.
pub(super) struct Excuse {
    rule: String,
    /// The commands of the one piece of advice that may break the rule. Without them, anything may.
    advice: Option<String>,
}

impl Excuse {
    /// ``RULE by `COMMANDS`: WHY``, or `RULE: WHY`.
    pub(super) fn parse(text: &str) -> Result<Excuse, String> {
        let (rule, advice) = if let Some((head, _why)) = text.split_once("`: ")
            && let Some((rule, commands)) = head.split_once(" by `")
        {
            (rule, Some(commands.to_string()))
        } else {
            let (rule, _why) = text.split_once(": ").unwrap_or_default();
            (rule, None)
        };
        if rule.is_empty() || rule.contains(' ') {
            return Err("RULE by `COMMANDS`: WHY is expected, or RULE: WHY".to_string());
        }
        let rule = rule.to_string();
        Ok(Excuse { rule, advice })
    }

    fn covers(&self, breach: &Breach) -> bool {
        self.rule == format!("{:?}", breach.rule)
            && (self.advice.is_none() || self.advice == breach.advice)
    }
}

fn rule_and_advice(rule: &str, advice: Option<&str>) -> String {
    match advice {
        Some(commands) => format!("{rule} by `{commands}`"),
        None => rule.to_string(),
    }
}

impl Player {
    /// Keeps each `Fix:` for the end, and the last `If …:` whose condition is true. Trying all of
    /// those would take too long.
    pub(super) fn note_advice(&mut self, ran: &Ran) {
        self.breaches.extend(copies::judge(&self.lab, ran).err());
        if let Err(breach) = advice::conditions_are_known(&self.lab, ran) {
            self.breaches.push(breach);
            return;
        }
        let mut printed = advice::printed_by(ran);
        printed.retain(|it| self.lab.with(|fleet| it.answer(fleet).can_be_true()));
        let (mut fixes, conditional): (Vec<_>, Vec<_>) =
            printed.into_iter().partition(|it| it.condition.is_none());
        fixes.retain(|it| self.fixes.iter().all(|kept| !kept.all.contains(it)));
        let keep = |all: Vec<Advice>| {
            (!all.is_empty()).then(|| LastAdvice {
                lab: Recording::copy_of(&self.lab).lab,
                ran: ran.clone(),
                all,
            })
        };
        let (fixes, conditional) = (keep(fixes), keep(conditional));
        self.fixes.extend(fixes);
        if conditional.is_some() {
            self.last_advice = conditional;
        }
    }

    /// What the scenario types itself need not be tried.
    pub(super) fn note_typed(&mut self, ran: &Ran) {
        let beginning = |command: &str| Vec::from_iter(command.split(' ').take(3)).join(" ");
        if let Some(last) = self.last_advice.as_mut().filter(|_| ran.code == 0) {
            let is_typed = |it: &Advice| beginning(&it.commands[0].1) == beginning(&ran.command);
            last.all.retain(|it| !is_typed(it));
        }
    }

    pub(super) fn judge_the_end(&mut self) {
        let fixes = std::mem::take(&mut self.fixes).into_iter();
        for LastAdvice { lab, ran, all } in fixes.chain(self.last_advice.take()) {
            let verdicts = all.iter().map(|it| advice::judge(&lab, &ran, it));
            self.breaches.extend(verdicts.filter_map(Result::err));
        }
        self.breaches.extend(alarms::judge(&self.lab).err());
        for breach in &self.breaches {
            if self.excuses.iter().any(|excuse| excuse.covers(breach)) {
                continue;
            }
            let rule = rule_and_advice(&format!("{:?}", breach.rule), breach.advice.as_deref());
            let mut text = format!("{rule}: {}", breach.what);
            for ran in &breach.evidence {
                text += &format!("\n{}$ {}\n{}{}", ran.host, ran.command, ran.err, ran.out);
            }
            self.broken.push(text);
        }
        for excuse in &self.excuses {
            if !self.breaches.iter().any(|breach| excuse.covers(breach)) {
                let rule = rule_and_advice(&excuse.rule, excuse.advice.as_deref());
                self.broken
                    .push(format!("expect breach {rule}: that rule has held"));
            }
        }
    }
}
