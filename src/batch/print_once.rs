//! A console for repeated attempts: it prints no text twice.

use crate::messages::Language;
use crate::system::{Console, To};
use indicatif::ProgressDrawTarget;
use std::cell::RefCell;
use std::collections::BTreeSet;

pub(super) struct PrintOnce<'a> {
    console: &'a dyn Console,
    printed: RefCell<BTreeSet<String>>,
}

impl<'a> PrintOnce<'a> {
    pub(super) fn new(console: &'a dyn Console) -> PrintOnce<'a> {
        PrintOnce {
            console,
            printed: RefCell::default(),
        }
    }
}

impl Console for PrintOnce<'_> {
    fn say(&self, to: To, text: &str) {
        if self.printed.borrow_mut().insert(text.to_string()) {
            self.console.say(to, text);
        }
    }

    fn language(&self) -> &Language {
        self.console.language()
    }

    fn draw_target(&self) -> ProgressDrawTarget {
        self.console.draw_target()
    }
}
