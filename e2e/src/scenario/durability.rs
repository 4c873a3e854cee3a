//! Checks that acknowledged keys survive `SIGKILL`. It first kills a leader node during the writes,
//! and then all nodes at the same time.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_check::{History, Record, check};
use tokio::time::Instant;

use crate::harness::{
    FlinCluster, JobOptions, Kubernetes, Output, TestNamespace, small_spec, with_namespace,
};
use crate::traffic::Note;
use crate::traffic::recorder::unix_us;

const KEYS: u64 = 50_000;
/// The number of acknowledged keys at which the leader node is killed.
const KILL_AT: u64 = 12_000;
/// How long each Job may take.
const TIMEOUT: Duration = Duration::from_secs(240);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-durability", async |namespace| {
        let cluster = FlinCluster::create_available(namespace, "safe", small_spec()).await?;
        let traffic = Traffic { cluster: cluster.clone(), epoch_us: unix_us() };
        let mut history = History::default();
        history.extend(traffic.write_through_a_kill(namespace).await?.records);
        history.extend(traffic.read("read-1").await.context("read after the first kill")?.records);
        let first = check(&history)?;
        ensure!(first.is_clean(), "after killing a leader: {first}");
        ensure!(
            first.counts.keys_acknowledged == KEYS,
            "only {} keys",
            first.counts.keys_acknowledged
        );

        let begin = Instant::now();
        namespace.sigkill(&cluster.pods().await?).await.context("kill all nodes")?;
        history.extend(traffic.read("read-2").await.context("read after all kills")?.records);
        let served_again = begin.elapsed().as_secs();
        let second = check(&history)?;
        ensure!(second.is_clean(), "after killing all nodes: {second}");
        cluster.await_available().await?;
        let restarts = restarts(&cluster).await?;
        ensure!(restarts >= 4, "only {restarts} restarts were counted: were they killed at all?");
        Ok(format!(
            "{}; all keys were read back {served_again} s after the last kill began",
            second.counts
        ))
    })
    .await
}

/// The Jobs that write and read the keys of this scenario.
struct Traffic {
    cluster: FlinCluster,
    epoch_us: u64,
}

impl Traffic {
    async fn write_through_a_kill(&self, namespace: &TestNamespace) -> Result<Output> {
        let mut job = namespace.start_job(self.options("write", "write"), TIMEOUT).await?;
        let mut output = Output::default();
        let is_halfway = |note: &Note| matches!(note, Note::Progress { done } if *done >= KILL_AT);
        job.until(&mut output, is_halfway).await.context("write until the kill")?;

        let victim = self.cluster.leading_pod().await?;
        // Run the kill concurrently, so that it happens during the writes.
        let kill = async {
            namespace
                .sigkill(std::slice::from_ref(&victim))
                .await
                .context("kill the leading node")?;
            anyhow::Ok(unix_us().saturating_sub(self.epoch_us))
        };
        let (killed_at, output) = futures::join!(kill, job.finish_into(output));
        let killed_at = killed_at?;
        let output = output.context("write through the kill")?;

        let later = |record: &Record| matches!(record, Record::Write(w) if w.from > killed_at);
        ensure!(output.records.iter().any(later), "all keys were written before the kill");
        Ok(output)
    }

    async fn read(&self, name: &str) -> Result<Output> {
        self.cluster.namespace.run_job(self.options(name, "read"), TIMEOUT).await
    }

    fn options(&self, name: &str, verb: &str) -> JobOptions {
        let args = [
            "traffic",
            verb,
            "--target",
            &self.cluster.address(),
            "--keys",
            &KEYS.to_string(),
            "--connections",
            "32",
            "--epoch-us",
            &self.epoch_us.to_string(),
        ];
        self.cluster.job(name, args.map(str::to_owned).into())
    }
}

/// Returns the total number of container restarts in a cluster.
pub(super) async fn restarts(cluster: &FlinCluster) -> Result<i32> {
    let statuses = cluster.pods().await?.into_iter().filter_map(|pod| pod.status);
    Ok(statuses.flat_map(|s| s.container_statuses).flatten().map(|c| c.restart_count).sum())
}
