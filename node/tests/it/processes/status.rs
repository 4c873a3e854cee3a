//! Queries the nodes of a test cluster for their metrics and for the cluster status.

use std::fs;
use std::time::{Duration, Instant};

use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{Cluster as ClusterStatus, GetClusterRequest};
use tokio::time::timeout;
use tonic::transport::Channel;

use super::cluster::{ANSWER_TIME, Cluster, TIMEOUT};

impl Cluster {
    /// Returns the value of a metric that has no labels.
    pub async fn metric(&self, node: usize, name: &str) -> f64 {
        let text = self.http(node, "/metrics").await;
        let line = text.lines().find(|line| line.starts_with(&format!("{name} ")));
        let line = line.unwrap_or_else(|| panic!("{name} is not in {text}"));
        line[name.len()..].trim().parse().expect("a number")
    }

    /// Waits until a metric that has no labels reaches `least`. The node does not have to be
    /// answering yet.
    pub async fn wait_for_metric(&self, node: usize, name: &str, least: f64) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let text = self.http(node, "/metrics").await;
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
            if value.is_some_and(|value: f64| value >= least) {
                return;
            }
            assert!(Instant::now() < deadline, "{name} of node {node} is {value:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until each of `nodes` has at most 12 log segments, given a budget of 4 segments. A
    /// leader keeps more than that until it knows that a follower is down, after which it keeps
    /// twice its budget.
    pub async fn wait_until_old_entries_are_dropped(&self, nodes: &[usize]) {
        let deadline = Instant::now() + TIMEOUT;
        for node in nodes.iter().copied() {
            self.wait_for_log(node, "compacted the log").await;
            // The directory also contains the file that marks the end of the log.
            while fs::read_dir(self.data(node).join("log")).expect("the log").count() > 13 {
                assert!(Instant::now() < deadline, "{}", self.log(node));
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    /// Polls a node until the cluster status satisfies `wanted`, and returns an admin client for
    /// that node.
    pub async fn wait_for(
        &self,
        node: usize,
        wanted: impl Fn(&ClusterStatus) -> bool,
    ) -> AdminClient<Channel> {
        self.poll_status(node, wanted).await;
        AdminClient::new(self.channel(node))
    }

    /// Polls a node until the cluster status satisfies `wanted`, and returns that status.
    pub async fn poll_status(
        &self,
        node: usize,
        wanted: impl Fn(&ClusterStatus) -> bool,
    ) -> ClusterStatus {
        self.poll_status_within(TIMEOUT, node, wanted).await
    }

    /// Polls like [`Self::poll_status`], but with a timeout of `time`.
    pub async fn poll_status_within(
        &self,
        time: Duration,
        node: usize,
        wanted: impl Fn(&ClusterStatus) -> bool,
    ) -> ClusterStatus {
        let deadline = Instant::now() + time;
        loop {
            let answer = match timeout(ANSWER_TIME, get_cluster(self.channel(node))).await {
                Ok(Ok(answer)) if wanted(&answer) => return answer,
                Ok(Ok(answer)) => format!("{answer:?}"),
                Ok(Err(error)) => error,
                Err(_) => "nothing in time".to_owned(),
            };
            assert!(
                Instant::now() < deadline,
                "node {node} last said {answer}\n{}",
                self.log(node)
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn get_cluster(channel: Channel) -> Result<ClusterStatus, String> {
    let answer = AdminClient::new(channel).get_cluster(GetClusterRequest {}).await;
    answer.map(tonic::Response::into_inner).map_err(|status| status.to_string())
}
