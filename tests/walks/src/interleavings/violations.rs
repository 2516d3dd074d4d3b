//! Runs the model checker over one of the small models.

use stateright::{Checker, Model};
use std::fmt::Debug;
use std::hash::Hash;

/// The violated properties. Prints the shortest sequence of events for each.
///
/// `must_happen`: what the checker has to find. A model that never gets there proves nothing.
pub(super) fn violations_of<M>(
    label: &str,
    model: M,
    must_happen: &[&'static str],
) -> Vec<&'static str>
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + PartialEq + Hash + Send + Sync,
    M::Action: Clone + PartialEq + Debug,
{
    let checker = model.checker().spawn_bfs().join();
    println!("{label}: {} different states", checker.unique_state_count());
    let mut found = checker.discoveries();
    for name in must_happen {
        assert!(found.remove(name).is_some(), "it never happens that {name}");
    }
    let mut names = Vec::new();
    for (name, path) in found {
        println!("  not so: {name}\n    {:?}", path.into_actions());
        names.push(name);
    }
    names.sort_unstable();
    names
}
