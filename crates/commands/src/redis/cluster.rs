//! Commands of Redis Cluster.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[
    command("asking", 1, &[Fast, Loading], Cluster)
        .docs("", "Refused: Flin moves partitions without ASK redirections."),
    command("cluster", -2, &[Loading], Cluster)
        .docs("subcommand", "The topology, as Redis Cluster describes its own.")
        .subcommands(CLUSTER),
    command("readonly", 1, &[Fast, Loading], Cluster)
        .docs("", "Allows any replica to serve reads of this connection, at most 3 seconds stale."),
    command("readwrite", 1, &[Fast, Loading], Cluster)
        .docs("", "Ends `READONLY`: reads are linearizable again."),
];

const CLUSTER: &[Command] = &[
    command("countkeysinslot", 3, &[Loading], Cluster)
        .docs("slot", "Refused: keys are not counted by slot; `DBSIZE` counts them all."),
    command("getkeysinslot", 4, &[Loading], Cluster)
        .docs("slot count", "Refused: keys are not listed by slot; use `SCAN`."),
    command("help", 2, &[Loading], Cluster).docs("", "Returns the subcommands."),
    command("info", 2, &[Loading], Cluster)
        .docs("", "Returns the state of the cluster and the number of its nodes and slots."),
    command("keyslot", 3, &[Loading], Cluster).docs("key", "Returns the hash slot of a key."),
    command("myid", 2, &[Loading], Cluster)
        .docs("", "Returns this node's id as 40 hexadecimal digits."),
    command("nodes", 2, &[Loading], Cluster)
        .docs("", "Describes the nodes and the slots they lead, one line each."),
    command("shards", 2, &[Loading], Cluster)
        .docs("", "Describes the nodes that lead slots, with their slots."),
    command("slots", 2, &[Loading], Cluster)
        .docs("", "Returns ranges of slots and the node that leads each."),
];
