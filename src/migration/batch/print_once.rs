//! The output of repeated attempts, in which no text is printed twice.

use crate::system::{Console, To};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// A function for a `RedirectedConsole`, which passes each text on to `console` only once.
pub(super) fn print_once(console: &dyn Console) -> impl Fn(To, &str) {
    let printed = RefCell::new(BTreeSet::new());
    move |to, text| {
        if printed.borrow_mut().insert(text.to_string()) {
            console.say(to, text);
        }
    }
}
