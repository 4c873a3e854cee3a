//! A seeded simulation of replica moves under random faults.
//!
//! Five nodes host one Raft group. Jobs add, remove and exchange its replicas, and some jobs are
//! rolled back. Meanwhile, the simulation drops, duplicates and reorders messages, partitions the
//! network, transfers leadership, and permanently destroys one disk. It also crashes replicas,
//! which loses whatever they have not synced or flushed.
//!
//! At all times there must be at most one leader per term, no committed entry may be lost, no
//! replica with an empty log may vote, and no message may depend on state that its sender could
//! forget. Once the faults stop, the last job must finish and all replicas must converge.
//!
//! The meta group is modeled as a list of states. A node's copy may be stale, but a new leader
//! reads the latest state before it acts, and only the leader of the latest term can finish a job.
//!
//! A failing run prints its seed. Use `FLIN_REPLICA_SEED=seed cargo test -p flin-replica
//! moves` to run only that seed, and `FLIN_REPLICA_SEEDS=count` to run more seeds.

mod plan;
mod recovery;
mod simulation;

use self::simulation::{Simulation, Totals};
use crate::rng::Seeds;

const SEEDS: u64 = 300;

#[test]
fn moves_finish_under_random_faults() {
    let seeds = Seeds::from_environment(SEEDS);
    let mut totals = Totals::default();
    seeds.run("moves", |seed| totals.add(&Simulation::run(seed).totals));

    // Check that the runs had enough activity, since an idle group would pass trivially.
    if !seeds.chosen {
        let count = seeds.count();
        println!("{count} seeds: {totals:?}");
        let Totals { done, undone, transferred, steps, snapshots, crashes, deaths, writes } =
            totals;
        assert!(done > count && undone > count / 4 && steps > 4 * count, "{totals:?}");
        assert!(transferred > count / 4 && snapshots > count && deaths > count / 4, "{totals:?}");
        assert!(crashes > 4 * count && writes > 20 * count, "{totals:?}");
    }
}

#[test]
fn same_seed_leads_to_the_same_moves() {
    assert_eq!(Simulation::run(5), Simulation::run(5));
    assert_ne!(Simulation::run(5), Simulation::run(6));
}
