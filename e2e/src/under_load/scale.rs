//! Changes the number of nodes and waits for the cluster to settle. Checks that the change went as
//! expected, and measures its impact on clients.

use std::collections::BTreeSet;
use std::fmt::{self, Debug};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::ListParams;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::LoadedCluster;
use super::minimum_moves::{NodeReplicas, minimum_moves};
use super::snapshot_traffic::SnapshotTraffic;
use crate::harness::{Observation, PhaseChange, Poll, await_condition, events_since};
use crate::load::report::Second;
use crate::traffic::recorder::unix_us;
use crate::traffic::results::{ClusterInfo, MemberInfo};

/// How long the load runs undisturbed before a change, to provide a baseline.
const BASELINE_DURATION: Duration = Duration::from_secs(4);
/// How long volumes may take to be deleted after their pods.
const VOLUME_DELETION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may take to drop a replica that was moved elsewhere.
const ORPHAN_REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// How far the last event may lag behind the status.
const EVENTS_LAG: Duration = Duration::from_secs(10);

/// The result of a completed scaling operation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ScaleResult {
    pub(crate) from: u32,
    pub(crate) to: u32,
    /// The time from the spec change until the status had settled.
    pub(crate) seconds: f64,
    pub(crate) replicas_moved: u64,
    /// The minimum number of replica moves that the change required.
    pub(crate) replicas_minimum: u64,
    pub(crate) bytes_moved: u64,
    /// The size of the keys and values that nodes sent each other in snapshots.
    pub(crate) bytes_sent: u64,
    /// The minimum number of moves, multiplied by the average size of a replica's live data.
    pub(crate) bytes_minimum: u64,
    pub(crate) impact: Impact,
}

/// The impact of a change on clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Impact {
    /// The longest time that a topology-aware writer went without an acknowledgement, in
    /// milliseconds.
    pub(crate) longest_routed_ms: u64,
    /// The longest time that a writer that only knows the Service went without an acknowledgement,
    /// in milliseconds.
    pub(crate) longest_proxied_ms: u64,
    /// The average number of acknowledged writes per second before the change, if the load was
    /// running then.
    pub(crate) writes_before: Option<u64>,
    /// The average number of acknowledged writes per second during the change.
    pub(crate) writes: u64,
    /// The number of acknowledged writes in the worst second.
    pub(crate) writes_lowest: u64,
    /// The number of attempts that had to be retried.
    pub(crate) retries: u64,
    /// The number of those retries that were made by clients that only know the Service.
    /// Applications that use such clients see an error, whereas Redis Cluster libraries retry
    /// automatically.
    #[serde(default)]
    pub(crate) proxied_retries: u64,
}

impl LoadedCluster {
    /// Changes the number of nodes in a settled cluster under load, and waits for the change to
    /// finish.
    ///
    /// # Errors
    /// Fails if the change does not finish, moves too many replicas, leaves something behind, or is
    /// not reported.
    pub(crate) async fn scale_to(&self, to: u32, timeout: Duration) -> Result<ScaleResult> {
        sleep(BASELINE_DURATION).await;
        let before = self.observer.now();

        let mut sent = SnapshotTraffic::begin(&self.cluster).await?;
        let begin_us = unix_us();
        self.cluster.scale(to).await?;
        let after = sent.count_during(self.settled(to, timeout)).await?;
        let end_us = unix_us();

        let (old, new) =
            before.cluster().zip(after.cluster()).context("the cluster was never observed")?;
        let from = u32::try_from(old.members.len())?;
        self.check_reported(begin_us, from, to).await?;
        self.await_no_leftovers(to).await?;

        let minimum = self.minimum_moves(old, new)?;
        let result = ScaleResult {
            from,
            to,
            seconds: Duration::from_micros(end_us - begin_us).as_secs_f64(),
            replicas_moved: new.replicas_moved - old.replicas_moved,
            replicas_minimum: minimum,
            bytes_moved: new.bytes_moved - old.bytes_moved,
            bytes_sent: sent.bytes(),
            bytes_minimum: minimum * self.replica_bytes(new).await?,
            impact: self.impact(begin_us, end_us).await?,
        };
        println!("    {result}");

        let moved = result.replicas_moved;
        ensure!(
            moved * 10 <= minimum * 11,
            "{moved} replicas were moved, but {minimum} would have been enough"
        );
        Ok(result)
    }

    /// Returns the minimum number of moves from `old` to the nodes in `new`. If there is one zone
    /// per replica, this also checks that each zone holds every partition exactly once.
    fn minimum_moves(&self, old: &ClusterInfo, new: &ClusterInfo) -> Result<u64> {
        let to = u32::try_from(new.members.len())?;
        let zones: BTreeSet<_> = new.members.iter().map(|member| &member.zone).collect();
        if zones.len() != new.replication_factor as usize {
            return Ok(minimum_moves(&held(old.members.iter(), to)?, to));
        }

        let in_zone = |zone: &String| {
            let is_in_zone = |member: &&MemberInfo| member.zone == *zone;
            let loads: Vec<_> =
                new.members.iter().filter(is_in_zone).map(|member| member.replicas).collect();
            let all: u32 = loads.iter().sum();
            ensure!(all == self.partitions, "zone {zone} holds {all} replicas: {loads:?}");
            Ok(minimum_moves(
                &held(old.members.iter().filter(is_in_zone), to)?,
                u32::try_from(loads.len())?,
            ))
        };
        zones.into_iter().map(in_zone).sum()
    }

    /// Returns the average size of a partition replica's live data.
    async fn replica_bytes(&self, now: &ClusterInfo) -> Result<u64> {
        let replicas = u64::from(self.partitions * now.replication_factor).max(1);
        Ok(self.cluster.metric("flin_data_bytes").await? / replicas)
    }

    /// Waits until the cluster has `nodes` nodes, its replicas are balanced, and the status reports
    /// this.
    ///
    /// # Errors
    /// Fails if the cluster does not settle in time.
    pub(crate) async fn settled(&self, nodes: u32, timeout: Duration) -> Result<Observation> {
        let what = format!("there are {nodes} balanced nodes, and the status says so");
        self.observer.until(&what, timeout, |observation| observation.is_settled(nodes)).await
    }

    /// Checks that the status showed each step, and that the expected events were emitted.
    async fn check_reported(&self, begin_us: u64, from: u32, to: u32) -> Result<()> {
        let (steps, expected_events): (&[&str], &[&str]) = if to > from {
            let expected_events =
                &["ScaleUpStarted", "NodeJoined", "RebalanceStarted", "ScaleUpFinished"];
            (&["Joining", "Rebalancing"], expected_events)
        } else {
            let expected_events =
                &["ScaleDownStarted", "Drained", "NodeRemoved", "ScaleDownFinished"];
            (&["Draining", "Removing", "Shrinking"], expected_events)
        };

        let phases = self.observer.phases_since(begin_us);
        let is_shown = PhaseChange::has_scale_phases(&phases, steps)
            && phases.iter().any(|phases| phases.phase == "Scaling");
        ensure!(
            is_shown,
            "{from} -> {to} should have shown Scaling and {steps:?}, but showed {phases:?}"
        );

        await_condition(
            &format!("the events {expected_events:?} are recorded"),
            EVENTS_LAG,
            async || {
                let namespace = &self.cluster.namespace;
                let events = events_since(namespace, &self.cluster.name, begin_us).await?;
                let was_emitted = |part: &&str| events.iter().any(|(reason, _)| reason == part);
                Ok(Poll::when(expected_events.iter().all(was_emitted), format!("{events:?}")))
            },
        )
        .await
    }

    /// Works like [`LoadedCluster::await_no_leftovers`], using the number of nodes in the spec.
    ///
    /// # Errors
    /// Fails if anything is left over.
    pub(super) async fn await_clean(&self) -> Result<()> {
        let nodes = self.cluster.get().await?.data["spec"]["replicas"].as_u64();
        self.await_no_leftovers(u32::try_from(nodes.context("spec.replicas")?)?).await
    }

    /// Waits until only the pods, volumes and replicas of `nodes` nodes remain, and checks that
    /// there are no extra Secrets.
    ///
    /// # Errors
    /// Fails if anything is left over.
    pub(crate) async fn await_no_leftovers(&self, nodes: u32) -> Result<()> {
        await_condition(
            "pods and volumes are gone with their nodes",
            VOLUME_DELETION_TIMEOUT,
            async || {
                let pods = self.cluster.pods().await?.len();
                let claims = self.names::<PersistentVolumeClaim>().await?;
                let volumes = claims.iter().filter(|name| *name != "backups").count();
                let is_expected = (pods, volumes) == (nodes as usize, nodes as usize);
                Ok(Poll::when(is_expected, format!("{pods} pods and {volumes} volumes")))
            },
        )
        .await?;

        let observation = self.observer.now();
        let factor = observation.cluster().context("no node has answered yet")?.replication_factor;
        // The meta group has as many replicas as each partition.
        let wanted = u64::from((self.partitions + 1) * factor);
        await_condition(
            "the nodes host exactly the cluster's replicas",
            ORPHAN_REMOVAL_TIMEOUT,
            async || {
                let hosted = self.cluster.metric("flin_raft_replicas").await?;
                Ok(Poll::when(hosted == wanted, format!("{hosted} replicas, not {wanted}")))
            },
        )
        .await?;

        let has_own_certificate =
            self.cluster.get().await?.data["spec"]["tls"]["secretName"].is_string();
        let secrets = self.names::<Secret>().await?.len() - usize::from(has_own_certificate);
        // The expected Secrets hold the passwords, the internal state, the CAs, the metrics user
        // and the load's user.
        ensure!(secrets <= 5, "there are {secrets} Secrets, not 5");
        Ok(())
    }

    /// Lists the names of the objects in the namespace.
    async fn names<K>(&self) -> Result<Vec<String>>
    where
        K: kube::Resource<DynamicType = (), Scope = NamespaceResourceScope>
            + Clone
            + DeserializeOwned
            + Debug,
    {
        let api = self.cluster.namespace.api::<K>();
        let objects = api.list_metadata(&ListParams::default()).await?.items;
        Ok(objects.into_iter().filter_map(|object| object.metadata.name).collect())
    }
}

/// Returns the replicas that each node holds, marking the `to` nodes with the lowest ordinals as
/// staying.
fn held<'a>(members: impl Iterator<Item = &'a MemberInfo>, to: u32) -> Result<Vec<NodeReplicas>> {
    let held = members.map(|member| {
        let ordinal = member.name.rsplit('-').next().and_then(|ordinal| ordinal.parse().ok());
        let ordinal: u32 = ordinal.with_context(|| format!("{} has no ordinal", member.name))?;
        let meta = member.holds.saturating_sub(member.replicas);
        Ok(NodeReplicas { stays: ordinal < to, replicas: member.replicas, meta })
    });
    held.collect()
}

impl Impact {
    /// Aggregates the per-second statistics between two times, and compares them with the seconds
    /// just before.
    pub(super) fn from_seconds(seconds: &[Second], from_us: u64, to_us: u64) -> Self {
        let before_us =
            from_us.saturating_sub(BASELINE_DURATION.as_micros().try_into().unwrap_or(u64::MAX));
        // A second that straddles a boundary counts towards the later period.
        let within = |from: u64, to: u64| {
            seconds.iter().filter(move |second| second.at_us > from && second.at_us <= to)
        };
        let mean = |from: u64, to: u64| {
            let writes: u64 = within(from, to).map(|second| second.writes).sum();
            writes.checked_div(within(from, to).count() as u64)
        };
        let most = |of: fn(&Second) -> u64| within(from_us, to_us).map(of).max().unwrap_or(0);

        Self {
            longest_routed_ms: most(|second| second.routed_ms),
            longest_proxied_ms: most(|second| second.proxied_ms),
            writes_before: mean(before_us, from_us),
            writes: mean(from_us, to_us).unwrap_or(0),
            writes_lowest: within(from_us, to_us).map(|s| s.writes).min().unwrap_or(0),
            retries: within(from_us, to_us).map(|second| second.retries).sum(),
            proxied_retries: within(from_us, to_us).map(|second| second.proxied_retries).sum(),
        }
    }

    /// Returns the longest time that any writer went without an acknowledgement, in milliseconds.
    pub(crate) fn longest_ms(&self) -> u64 {
        self.longest_routed_ms.max(self.longest_proxied_ms)
    }
}

impl ScaleResult {
    /// Returns the ratio of the bytes sent to the minimum, or `None` if nothing had to be sent.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    pub(crate) fn bytes_ratio(&self) -> Option<f64> {
        (self.bytes_minimum > 0).then(|| self.bytes_sent as f64 / self.bytes_minimum as f64)
    }
}

impl fmt::Display for ScaleResult {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, to, seconds, replicas_moved, replicas_minimum, impact, .. } = self;
        write!(
            out,
            "{from} -> {to} in {seconds:.1} s: {replicas_moved} replicas moved (minimum \
             {replicas_minimum}), {:.1} MiB sent (minimum {:.1}); {impact}",
            mib(self.bytes_sent),
            mib(self.bytes_minimum)
        )
    }
}

impl fmt::Display for Impact {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let before =
            self.writes_before.map_or(String::new(), |writes| format!(" ({writes} before)"));
        write!(
            out,
            "longest stall {} ms routed, {} ms proxied; {} writes/s{before}, {} in the worst \
             second; {} retries routed, {} proxied",
            self.longest_routed_ms,
            self.longest_proxied_ms,
            self.writes,
            self.writes_lowest,
            self.retries - self.proxied_retries,
            self.proxied_retries
        )
    }
}

/// Converts bytes to MiB.
#[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
pub(crate) fn mib(bytes: u64) -> f64 {
    bytes as f64 / 1_048_576.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impact_covers_the_seconds_between_start_and_end() {
        let second = |at: u64, writes, routed_ms| Second {
            at_us: at * 1_000_000,
            writes,
            routed_ms,
            retries: 1,
            ..Second::default()
        };
        let seconds = [
            second(8, 90, 9_999),
            second(9, 100, 5),
            second(10, 110, 5),
            second(11, 40, 700),
            second(12, 80, 20),
        ];
        let impact = Impact::from_seconds(&seconds, 10_000_000, 12_000_000);
        assert_eq!(
            (impact.writes_before, impact.writes, impact.writes_lowest),
            (Some(100), 60, 40)
        );
        assert_eq!(Impact::from_seconds(&seconds, 0, 12_000_000).writes_before, None);
        assert_eq!((impact.longest_ms(), impact.retries), (700, 2));
    }
}
