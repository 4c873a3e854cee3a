//! Applies more load than a cluster with default settings can serve: thousands of connections,
//! while many clients also write values of the maximum size. Clients retry when told to. No
//! acknowledged write may be lost, and no node may run out of memory.

use std::time::Duration;

use anyhow::{Result, ensure};
use flin_check::{History, check};
use serde_json::json;

use super::durability::restarts;
use crate::harness::{FlinCluster, JobOptions, Kubernetes, with_namespace};
use crate::traffic::recorder::unix_us;

/// How long each Job may take.
const TIMEOUT: Duration = Duration::from_secs(80);

/// A group of clients with the same options.
struct ClientGroup {
    /// The group's name, which is also its key prefix.
    name: &'static str,
    connections: u32,
    keys: u32,
    value_bytes: u32,
}

const MANY: ClientGroup =
    ClientGroup { name: "many", connections: 2_500, keys: 10_000, value_bytes: 256 };
const LARGE: ClientGroup =
    ClientGroup { name: "large", connections: 16, keys: 16, value_bytes: 16 << 20 };

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-overload", async |namespace| {
        // Use the default memory size, and the defaults that are derived from it.
        let spec = json!({"replicas": 3, "partitions": 16, "storage": {"size": "2Gi"}});
        let cluster = FlinCluster::create_available(namespace, "crowded", spec).await?;

        let epoch_us = unix_us();
        let mut history = History::default();
        for verb in ["write", "read"] {
            let job = |group: &ClientGroup| {
                namespace.run_job(group.job(&cluster, verb, epoch_us), TIMEOUT)
            };
            let (many, large) = futures::try_join!(job(&MANY), job(&LARGE))?;
            history.extend(many.records);
            history.extend(large.records);
        }

        let verdict = check(&history)?;
        ensure!(verdict.is_clean(), "under overload: {verdict}");
        let keys = u64::from(MANY.keys + LARGE.keys);
        ensure!(
            verdict.counts.keys_acknowledged == keys,
            "{} keys",
            verdict.counts.keys_acknowledged
        );
        let restarts = restarts(&cluster).await?;
        ensure!(restarts == 0, "nodes restarted {restarts} times");

        let peaks = cluster.metric_by_pod("flin_process_resident_peak_bytes").await?;
        let peak = peaks.into_values().max().unwrap_or_default() >> 20;
        Ok(format!("{}; at most {peak} MiB in use", verdict.counts))
    })
    .await
}

impl ClientGroup {
    fn job(&self, cluster: &FlinCluster, verb: &str, epoch_us: u64) -> JobOptions {
        cluster.job(&format!("{verb}-{}", self.name), self.args(&cluster.address(), verb, epoch_us))
    }

    fn args(&self, target: &str, verb: &str, epoch_us: u64) -> Vec<String> {
        let options = [
            ("target", target.to_owned()),
            ("prefix", self.name.to_owned()),
            ("connections", self.connections.to_string()),
            ("keys", self.keys.to_string()),
            ("value-bytes", self.value_bytes.to_string()),
            ("epoch-us", epoch_us.to_string()),
            // Use a long timeout so that slow requests are not treated as failures.
            ("request-timeout-ms", "30000".to_owned()),
            ("seconds-max", "70".to_owned()),
        ];
        let options = options.into_iter().flat_map(|(name, value)| [format!("--{name}"), value]);
        ["traffic", verb].map(str::to_owned).into_iter().chain(options).collect()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn options_of_the_clients_exist() {
        for group in [MANY, LARGE] {
            for verb in ["write", "read"] {
                let args = group.args("crowded:6380", verb, 7);
                let program = std::iter::once("flin-e2e".to_owned());
                crate::Cli::try_parse_from(program.chain(args)).expect("the options exist");
            }
        }
    }
}
