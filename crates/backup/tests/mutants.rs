//! Mutation tests for the archive, which the simulation does not cover.
//!
//! `cargo xtask sim --mutants` builds and runs these tests.

#![allow(clippy::unwrap_used)]

// These two modules are public to avoid dead code warnings, because the tests here only use parts
// of them.
#[doc(hidden)]
#[path = "it/cluster.rs"]
pub mod cluster;
#[path = "it/forks.rs"]
mod forks;
#[doc(hidden)]
#[path = "it/store.rs"]
pub mod store;

use flin_storage::mutant::{Bug, activate};

#[test]
fn position_that_does_not_prove_its_history_is_detected() {
    assert_eq!(forks::gaps_after_rollback(20), 1);

    activate(Some(Bug::IgnoreForks));
    assert_eq!(forks::gaps_after_rollback(20), 0, "the ordinary test expects one gap");
    println!("MUTANT IgnoreForks: caught by a checker in a scenario: the archive has no gap");
}
