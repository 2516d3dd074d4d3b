//! A person who types what the program advises, and knows the truth where that has a condition.

use super::{Driver, Ended, services};
use crate::Ran;
use crate::judge::advice::{self, Advice};
use crate::judge::conditions::Answer;
use crate::judge::copies;

/// How many pieces of advice the operator follows before looking again.
const MOST_ADVICE: usize = 8;

/// Types the first advice that applies to each problem, and then the advice of those commands.
pub fn follow(driver: &mut impl Driver, ran: &Ran) -> Result<(), Ended> {
    follow_on(driver, ran, &mut Vec::new())
}

/// `followed` keeps the operator from going in a circle.
fn follow_on(driver: &mut impl Driver, ran: &Ran, followed: &mut Vec<Advice>) -> Result<(), Ended> {
    driver.note(copies::judge(driver.lab(), ran));
    let all = advice::printed_by(ran);
    for advice in &all {
        let is_better = |other: &Advice| is_narrower(other, advice) && applies(driver, other);
        let is_done = |earlier: &Advice| {
            let is_alternative = earlier.problem == advice.problem && earlier.condition.is_some();
            is_alternative || earlier.commands == advice.commands
        };
        if !applies(driver, advice)
            || all.iter().any(is_better)
            || followed.iter().any(is_done)
            || followed.len() == MOST_ADVICE
        {
            continue;
        }
        followed.push(advice.clone());
        for (host, command) in &advice.commands {
            let mut ran = driver.run(host, command)?;
            while let Some(longer) = driver
                .lab()
                .with(|fleet| advice::with_more_proof(fleet, &ran))
            {
                ran = driver.run(host, &longer)?;
            }
            services::react(driver)?;
            if !command.contains(" status") {
                follow_on(driver, &ran, followed)?;
            }
        }
    }
    Ok(())
}

fn applies(driver: &impl Driver, advice: &Advice) -> bool {
    let answer = driver.lab().with(|fleet| advice.answer(fleet));
    matches!(answer, Answer::Yes | Answer::Gladly)
}

/// `If A, and B` is for the cases in which the advice `If A` does not do.
fn is_narrower(advice: &Advice, other: &Advice) -> bool {
    let (Some(narrow), Some(wide)) = (&advice.condition, &other.condition) else {
        return false;
    };
    advice.problem == other.problem && narrow.starts_with(&format!("{wide}, and "))
}
