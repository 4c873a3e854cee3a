//! Mutation tests: the scripted scenarios of hand-overs, with the modules that they use.
//!
//! `cargo xtask sim --mutants` builds and runs these. They have a target of their own so that cargo
//! can build it alone among the tests of the workspace.

// The other tests in `it` use the rest of these modules.
#![allow(dead_code)]

#[path = "it/catch_up.rs"]
mod catch_up;
#[path = "it/handovers.rs"]
mod handovers;
#[path = "it/snapshots.rs"]
mod snapshots;
#[path = "it/test_cluster.rs"]
mod test_cluster;
#[path = "it/test_node.rs"]
mod test_node;

use flin_storage::ids::{GroupId, PartitionId};

const GROUP: GroupId = GroupId(1);
const PARTITION: PartitionId = PartitionId(0);
