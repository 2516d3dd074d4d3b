//! The rules of the judge, which hold in every scenario that has no `expect breach` for them.

use super::Player;
use crate::judge::advice::{self, Advice};
use crate::judge::{Recording, alarms, copies};
use crate::{Lab, Ran};

/// The advice of a command, and the hosts as they were then.
pub(super) struct LastAdvice {
    lab: Lab,
    ran: Ran,
    all: Vec<Advice>,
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
        let mut unseen = self.expected_breaches.clone();
        for breach in &self.breaches {
            let rule = format!("{:?}", breach.rule);
            unseen.remove(&rule);
            if self.expected_breaches.contains(&rule) {
                continue;
            }
            let mut text = format!("{rule}: {}", breach.what);
            for ran in &breach.evidence {
                text += &format!("\n{}$ {}\n{}{}", ran.host, ran.command, ran.err, ran.out);
            }
            self.broken.push(text);
        }
        for rule in unseen {
            self.broken
                .push(format!("expect breach {rule}: that rule has held"));
        }
    }
}
