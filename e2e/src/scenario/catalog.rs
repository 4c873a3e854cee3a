//! The list of all scenarios.

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::{
    backup, bad_input, bad_scale, chart_upgrade, collections, control_plane_away, copied_cluster,
    default_tls, durability, external_access, install, interrupted_install, invalid_specs, lease,
    many_clusters, no_room, one_server, openshift, operations, operator_steps, overload,
    quorum_lost, recreate, refusals, replication_factor, rollout, scale, scale_faults, scale_jobs,
    scale_large, security, tenants, topology, upgrade, volume_lost, worker_stopped, workers,
};
use crate::harness::Kubernetes;

/// The time limit of most scenarios.
const TIME_MAX: Duration = Duration::from_secs(900);

/// The tier that determines when a scenario runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Tier {
    /// The scenarios that run before each push: install, write, and scale under load.
    Default,
    /// All scenarios.
    Long,
}

impl Tier {
    /// Returns how long an idle cluster is watched for writes.
    pub(super) fn rest(self) -> Duration {
        match self {
            Self::Default => Duration::from_secs(60),
            Self::Long => Duration::from_secs(120),
        }
    }
}

/// The definition of a scenario.
pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) tier: Tier,
    /// The overall time limit, regardless of the scenario's internal timeouts.
    pub(super) time_max: Duration,
    pub(super) about: &'static str,
    pub(super) run: for<'a> fn(&'a Kubernetes) -> LocalBoxFuture<'a, Result<String>>,
}

/// All scenarios, in the order in which they run. The demo cluster scenarios come first, while
/// nothing else is running.
pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "install",
        tier: Tier::Default,
        time_max: TIME_MAX,
        about: "the demo cluster matches its spec, and nothing writes to the API while it is idle",
        run: |kubernetes| install::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "external-access",
        tier: Tier::Default,
        time_max: TIME_MAX,
        about: "a client outside Kubernetes reaches every key; a wrong password is rejected",
        run: |kubernetes| external_access::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "bad-input",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "malformed requests get a clear error and no node restarts",
        run: |kubernetes| bad_input::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "invalid-specs",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "an invalid FlinCluster is rejected with a reason",
        run: |kubernetes| invalid_specs::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "collections",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a FlinQueue and a FlinTopic are created, counted, changed, and deleted with their \
                data",
        run: |kubernetes| collections::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "topology",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a Redis Cluster client inside the cluster routes its own requests",
        run: |kubernetes| topology::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "durability",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "50,000 acknowledged keys survive SIGKILL of a leader under load and of all nodes",
        run: |kubernetes| durability::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "backup",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a backup taken under load is restored into a different topology, at a point \
                between two writes",
        run: |kubernetes| backup::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "backup-settings",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "the Secrets and the store change during writes; the newest settings alone restore \
                the last write",
        run: |kubernetes| backup::settings::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "standby",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a standby follows a source that scales, takes over in a planned switchover, and \
                fails back when it is lost",
        run: |kubernetes| backup::standby::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "switchover",
        tier: Tier::Long,
        time_max: backup::switchover::TIME_MAX,
        about: "switchovers through Helm, with a rollback at each step, lose no write and never \
                leave two primaries",
        run: |kubernetes| backup::switchover::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "overload",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "2,500 connections and 16 concurrent values of 16 MiB: nothing lost, no node out of \
                memory",
        run: |kubernetes| overload::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "scale",
        tier: Tier::Default,
        time_max: TIME_MAX,
        about: "3 -> 5 -> 3 -> 4 -> 3 nodes under load: nothing lost, balanced, no more replicas \
                moved than needed",
        run: |kubernetes| scale::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "scale-faults",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "operator and nodes are killed and changes are reverted while replicas move; the \
                cluster still settles",
        run: |kubernetes| scale_faults::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "scale-large",
        tier: Tier::Long,
        time_max: scale_large::TIME_MAX,
        about: "3 -> 5 -> 3 nodes with 2 GiB; snapshot senders are killed and receivers deleted: \
                balanced, no key lost",
        run: |kubernetes| scale_large::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "undo",
        tier: Tier::Long,
        time_max: scale_large::TIME_MAX,
        about: "10,000 keys are deleted from 2 GiB under load; kubectl flin finds the time and \
                restores exactly those keys",
        run: |kubernetes| backup::undo::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "scale-jobs",
        tier: Tier::Long,
        time_max: scale_jobs::TIME_MAX,
        about: "3 -> 6 -> 3 nodes with BullMQ and a cache of 2 GiB: the cache spreads, and no job \
                stalls",
        run: |kubernetes| scale_jobs::spread(kubernetes).boxed_local(),
    },
    Scenario {
        name: "scale-tied",
        tier: Tier::Long,
        time_max: scale_jobs::TIME_MAX,
        about: "the same without key families: the data stays on three nodes until their disks \
                fill up",
        run: |kubernetes| scale_jobs::tied(kubernetes).boxed_local(),
    },
    Scenario {
        name: "one-server",
        tier: Tier::Long,
        time_max: one_server::TIME_MAX,
        about: "five job frameworks see no error and run every job once, while three leaders are \
                killed and the cluster scales",
        run: |kubernetes| one_server::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "bad-scale",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "invalid node counts are rejected; of two changes within a second, the last one \
                wins",
        run: |kubernetes| bad_scale::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "no-room",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a replication factor that the disks cannot hold is rejected with the sizes; the \
                operator waits for an unschedulable node",
        run: |kubernetes| no_room::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "refusals",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "the API server rejects each kind of object while a cluster forms, scales and \
                restarts: the status reports it, and no node is lost",
        run: |kubernetes| refusals::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "rollout",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a change restarts one pod at a time under load; a bad image stops the rollout at \
                the first pod",
        run: |kubernetes| rollout::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "upgrade",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "under load, upgrade halfway from the released version, roll back, then upgrade \
                fully; finalizing turns on internal TLS and rules out a rollback",
        run: |kubernetes| upgrade::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "security",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "plaintext clients, wrong passwords and missing permissions are rejected; the CA \
                and passwords change under load",
        run: |kubernetes| security::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "tls-default",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a cluster without spec.tls serves a plaintext client, and its peer port shows no \
                key, value or secret",
        run: |kubernetes| default_tls::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "tls-on",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a plaintext cluster under load switches to requiring TLS, without a restart or a \
                client error",
        run: |kubernetes| security::run_enable_tls(kubernetes).boxed_local(),
    },
    Scenario {
        name: "own-certificate",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a certificate from a Secret is replaced by one from another issuer, without a \
                client error",
        run: |kubernetes| security::run_own_certificate(kubernetes).boxed_local(),
    },
    Scenario {
        name: "workers",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "queues, topics and transactions through 3 -> 5 -> 3 -> 4 -> 3 nodes and a restart \
                of each: every message is processed once or dead-lettered",
        run: |kubernetes| workers::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "replication-factor",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "1 -> 3 -> 1 replicas of each partition under load",
        run: |kubernetes| replication_factor::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "volume-lost",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a node whose volume is deleted is replaced by a new node, which receives its \
                replicas",
        run: |kubernetes| volume_lost::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "recreate",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a FlinCluster that is deleted and created again waits, and adopts the old volumes \
                when told to",
        run: |kubernetes| recreate::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "copied-cluster",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "copies in other namespaces leave the original alone, and a clone becomes \
                independent",
        run: |kubernetes| copied_cluster::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "quorum-lost",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "two of three volumes are lost: `flin cluster recover` keeps every key on the last \
                one",
        run: |kubernetes| quorum_lost::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "interrupted-install",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "an operator killed while it creates a cluster continues with the same cluster",
        run: |kubernetes| interrupted_install::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "operator-steps",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "the operator exits at every failpoint between two of its steps; the next one \
                continues",
        run: |kubernetes| operator_steps::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "control-plane-away",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "the control plane is down for a minute while replicas move; clients and moves \
                continue",
        run: |kubernetes| control_plane_away::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "volumes",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "volumes grow without a restart; a StorageClass that cannot expand is reported, and \
                the request is withdrawn",
        run: |kubernetes| operations::volumes::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "full-volumes",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "all volumes fill up until no node starts; the status says to grow them, and then \
                every key is back",
        run: |kubernetes| operations::full_volumes::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "lifecycle",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "data survives hibernation and the loss of the StatefulSet and the status; a \
                protected cluster cannot be deleted",
        run: |kubernetes| operations::lifecycle::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "pod-template",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a forming cluster shrinks; a change of units restarts nothing; mistakes in the pod \
                template are reported",
        run: |kubernetes| operations::pod_template::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "addresses",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "running nodes learn their zones and advertise node ports, through which clients \
                route",
        run: |kubernetes| operations::addresses::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "maintenance",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a requested restart, maintenance and the eviction of an empty node, without a \
                client error",
        run: |kubernetes| operations::evictions::run_maintenance(kubernetes).boxed_local(),
    },
    Scenario {
        name: "worker-drained",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "every machine is drained in turn without a client error; a second eviction is \
                rejected",
        run: |kubernetes| operations::evictions::run_drain(kubernetes).boxed_local(),
    },
    Scenario {
        name: "unhealthy-evicted",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a pod that cannot start does not block the drain of its machine",
        run: |kubernetes| operations::evictions::run_unhealthy(kubernetes).boxed_local(),
    },
    Scenario {
        name: "out-of-service",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "the taint frees the pod on a stopped machine; the pod keeps its volume and returns \
                as the same node",
        run: |kubernetes| worker_stopped::run_out_of_service(kubernetes).boxed_local(),
    },
    Scenario {
        name: "worker-stopped",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "a machine is stopped permanently: its replicas, then its node, are replaced on \
                other machines",
        run: |kubernetes| worker_stopped::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "tenants",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "an operator with a class watches two namespaces; editors of a namespace may create \
                clusters",
        run: |kubernetes| tenants::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "lease",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "another operator's clock does not matter; a leader that cannot renew its lease \
                steps down",
        run: |kubernetes| lease::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "openshift",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "the operator and nodes run where admission assigns their user ids and rejects all \
                others",
        run: |kubernetes| openshift::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "chart-upgrade",
        tier: Tier::Long,
        time_max: TIME_MAX,
        about: "helm upgrade from the last release's chart restarts no pod",
        run: |kubernetes| chart_upgrade::run(kubernetes).boxed_local(),
    },
    Scenario {
        name: "many-clusters",
        tier: Tier::Long,
        time_max: many_clusters::TIME_MAX,
        about: "1,000 hibernated FlinClusters: low memory use, fast passes, no writes while idle",
        run: |kubernetes| many_clusters::run(kubernetes).boxed_local(),
    },
];
