//! What goes on around the commands of a test that makes up its scenario while it plays it.
//!
//! * [`services`]: the boot, the timer, and Pacemaker's part.
//! * [`operator`]: a person who types what the program advises.

pub mod operator;
pub mod services;

use crate::judge::Breach;
use crate::{Lab, Ran};
use services::Services;

pub type Host = &'static str;

/// Something has happened after which nothing can be judged.
pub struct Ended;

/// A test that writes down what is played on its hosts.
pub trait Driver {
    fn lab(&self) -> &Lab;
    fn services(&self) -> &Services;
    fn services_mut(&mut self) -> &mut Services;
    /// Plays a line of a scenario that is not a command.
    fn play(&mut self, line: impl Into<String>) -> Result<(), Ended>;
    /// Runs a command, and says yes if it asks.
    fn run(&mut self, host: &str, command: &str) -> Result<Ran, Ended>;
    /// Keeps a breach, so that the test can go on and one fault does not hide another.
    fn note(&mut self, verdict: Result<(), Breach>);
}
