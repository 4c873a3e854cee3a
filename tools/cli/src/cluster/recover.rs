//! The `flin cluster recover` command, which recovers partitions after nodes have been permanently
//! lost.

use std::time::Duration;

use clap::Args;
use flin_proto::admin::{Cluster, RecoverRequest, RecoverResponse};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{find_member, node_label};
use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, print};
use crate::progress::ProgressLine;
use crate::units::pluralize;

/// The pause between steps, during which nodes restart.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for the nodes to restart and elect leaders.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// The lost nodes, and whether data loss is accepted.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// The names or ids of the nodes whose disks are permanently lost, as listed by
    /// `flin cluster members`
    #[arg(required = true, value_name = "NODE")]
    lost: Vec<String>,
    /// Perform the recovery, and lose the writes that only these nodes had
    #[arg(long)]
    accept_data_loss: bool,
}

/// A report of what survives the loss of the nodes.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RecoveryReport {
    lost_node_ids: Vec<u64>,
    #[serde(skip)]
    lost: Vec<String>,
    partitions: u32,
    /// The number of partitions that still have a quorum.
    kept: u32,
    /// The partitions in which one surviving replica becomes the only replica.
    alone: Vec<u32>,
    /// The partitions that start empty.
    empty: Vec<u32>,
    /// The outcome for the meta group: `kept`, `alone` or `rebuilt`.
    meta: String,
    /// Whether the recovery was carried out.
    recovered: bool,
}

/// Prints what survives without the lost nodes, and recovers the cluster if the user accepts the
/// data loss.
///
/// # Errors
/// Returns [`Failure::Invalid`] if a node is unknown, or [`Failure::Refused`] if a node that was
/// named as lost responds or any other node does not. Can also return [`Failure::Unconfirmed`],
/// [`Failure::NotRecovered`] or a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let cluster = connection.cluster().await?;
    let find = |given: &String| find_member(&cluster, given).map(|member| member.node_id);
    let lost_node_ids = options.lost.iter().map(find).collect::<Result<Vec<_>, _>>()?;

    // Start with a dry run, which only reports what would be lost.
    let request = RecoverRequest {
        cluster_id: cluster.cluster_id.clone(),
        lost_node_ids,
        accept_data_loss: false,
    };
    let left = connection.answer(connection.admin().recover(request.clone()).await)?;
    let mut report = RecoveryReport::of(&cluster, &request.lost_node_ids, left);

    if options.accept_data_loss {
        let request = RecoverRequest { accept_data_loss: true, ..request };
        let step = async || connection.answer(connection.admin().recover(request.clone()).await);
        recover_stepwise(step, RECOVERY_TIMEOUT).await?;
        report.recovered = true;
        return print(&report, format);
    }

    print(&report, format)?;
    let message = "if the disks of these nodes are lost for good, add --accept-data-loss";
    Err(Failure::Unconfirmed(message.to_owned()))
}

/// Drives the recovery one step at a time. Errors are retried, because a restarting node is briefly
/// unresponsive and looks as if it were lost.
async fn recover_stepwise(
    step: impl AsyncFn() -> Result<RecoverResponse>,
    timeout: Duration,
) -> Result<()> {
    let started = Instant::now();
    let mut line = ProgressLine::new();
    loop {
        let reason = match step().await {
            Ok(answer) if answer.done => return Ok(()),
            Ok(_) => "nodes are still restarting or electing leaders".to_owned(),
            Err(failure) => failure.to_string(),
        };
        if started.elapsed() >= timeout {
            return Err(Failure::NotRecovered(reason));
        }

        line.show(&format!("waiting: {}", reason.lines().next().unwrap_or_default()));
        sleep(INTERVAL).await;
    }
}

impl RecoveryReport {
    fn of(cluster: &Cluster, lost: &[u64], left: RecoverResponse) -> RecoveryReport {
        RecoveryReport {
            lost_node_ids: lost.to_vec(),
            lost: lost.iter().map(|node| node_label(cluster, *node)).collect(),
            partitions: cluster.partitions,
            meta: left.meta().as_str_name().to_lowercase(),
            kept: left.kept,
            alone: left.alone,
            empty: left.empty,
            recovered: false,
        }
    }
}

impl Printable for RecoveryReport {
    fn table(&self) -> String {
        let verb = if self.recovered { "continued" } else { "would continue" };
        let mut text = format!("lost for good: {}\n", self.lost.join(", "));
        let partitions = pluralize(self.partitions.into(), "partition");
        text += &format!("{} of {partitions} keep their quorum\n", self.kept);

        if !self.alone.is_empty() {
            text += &format!(
                "{} {verb} with one replica each: writes that only the lost nodes had acknowledged \
                 are lost\n",
                partition_list(&self.alone)
            );
        }
        if !self.empty.is_empty() {
            let begin = if self.recovered { "began" } else { "would begin" };
            text += &format!("{} {begin} empty: no replica is left\n", partition_list(&self.empty));
        }

        match self.meta.as_str() {
            "alone" => text += &format!("the meta group {verb} with one replica\n"),
            "rebuilt" => text += "the meta group is rebuilt from what the nodes know\n",
            _ => {}
        }
        if self.recovered {
            text += "the cluster is running again; `flin cluster status` shows when all replicas \
                     have been rebuilt\n";
        }
        text
    }
}

/// Formats a list of partitions, such as `3 partitions (4, 17, 63)`.
fn partition_list(numbers: &[u32]) -> String {
    let list: Vec<_> = numbers.iter().map(u32::to_string).collect();
    format!("{} ({})", pluralize(numbers.len() as u64, "partition"), list.join(", "))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use flin_proto::admin::recover_response::Meta;

    use super::*;
    use crate::cluster::tests::healthy;

    #[tokio::test]
    async fn recovery_that_never_finishes_times_out_even_without_errors() {
        let has_run = Cell::new(false);
        let step = async || {
            assert!(!has_run.replace(true), "a step ran after the timeout");
            Ok(RecoverResponse::default())
        };

        let failure = recover_stepwise(step, Duration::ZERO).await.expect_err("a timeout");
        assert!(failure.to_string().contains("still restarting"), "{failure}");
    }

    #[test]
    fn report_shows_partition_counts_before_and_after_recovery() {
        let mut left =
            RecoverResponse { kept: 61, alone: vec![4, 17], empty: vec![63], ..Default::default() };
        left.set_meta(Meta::Alone);
        let mut report = RecoveryReport::of(&healthy(), &[2, 3], left);
        assert_eq!(
            report.table(),
            "lost for good: 2 (demo-nodes-1), 3 (demo-nodes-2)\n61 of 64 partitions keep their \
             quorum\n2 partitions (4, 17) would continue with one replica each: writes that only \
             the lost nodes had acknowledged are lost\n1 partition (63) would begin empty: no \
             replica is left\nthe meta group would continue with one replica\n"
        );

        report.recovered = true;
        let text = report.table();
        assert!(text.contains("(4, 17) continued") && text.contains("(63) began empty"), "{text}");

        let kept = RecoverResponse { kept: 64, ..Default::default() };
        let text = RecoveryReport::of(&healthy(), &[2], kept).table();
        assert_eq!(
            text,
            "lost for good: 2 (demo-nodes-1)\n64 of 64 partitions keep their quorum\n"
        );
    }
}
