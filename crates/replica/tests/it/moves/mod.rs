//! A simulation of moves with random faults, from a seed.
//!
//! There are five nodes and one group, with jobs that add, remove and exchange replicas, some of
//! which are undone. Meanwhile messages are dropped, duplicated and reordered, replicas crash and
//! lose what was not synced or flushed, the network is partitioned, leaderships are transferred,
//! and a disk is lost for good. At every moment there must be one leader per term, no lost
//! committed entry, no vote from an empty log, and no message about something that its sender could
//! forget. After the faults the last job must finish, and all replicas must be equal.
//!
//! The meta group is a list of states. A node may know an old one, but a new leader reads the
//! latest before it acts, and only the leader of the latest term can finish a job.
//!
//! A failure prints its seed; `FLIN_REPLICA_SEED=seed cargo test -p flin-replica
//! moves` runs it alone, `FLIN_REPLICA_SEEDS=count` runs more of them.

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
    // The test is useless if nothing happens.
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
