//! The `kubectl flin logs` command, which merges node and operator logs.

use anyhow::{Result, bail};
use jiff::Timestamp;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::json::{items, name, text};

/// The maximum number of lines to read from each log.
const TAIL: &str = "--tail=50000";
/// The number of lines to show from a crashed node's log.
const CRASH_TAIL: &str = "--tail=20";
const OPERATOR_SELECTOR: &str =
    "--selector=app.kubernetes.io/name=flin,app.kubernetes.io/component=operator";

/// Returns the node and operator logs, merged by time. Errors for logs that cannot be read come
/// first.
pub(crate) fn merged(cluster: &Cluster, since: &str, all: bool) -> Result<String> {
    let window = [&format!("--since={since}"), TAIL];
    let is_shown = |line: &str| all || is_warning(line);
    let mut log = MergedLog { cluster, lines: Vec::new(), errors: Vec::new() };

    for pod in cluster.node_pods()? {
        log.read(&pod, "node", &window, is_shown);
        let containers = items(&pod, "/status/containerStatuses");
        if containers.iter().any(|status| status["name"] == "node" && status["restartCount"] != 0) {
            log.read(&pod, "node", &[window[0], CRASH_TAIL, "--previous"], |_| true);
        }
    }

    let operators = cluster.kubectl.list(&["pods", "--all-namespaces", OPERATOR_SELECTOR]);
    for pod in operators.iter().flatten() {
        log.read(pod, "operator", &window, |line| {
            is_shown(line) && belongs_to_cluster(cluster, line)
        });
    }

    if log.lines.is_empty() && !log.errors.is_empty() {
        bail!("{}", log.errors.join("\n"));
    }
    log.errors
        .extend(operators.err().map(|error| format!("cannot get the operator's log: {error}")));
    log.lines.sort_by_key(|(time, _)| *time);
    let nothing =
        log.lines.is_empty().then(|| format!("No warnings or errors in the last {since}."));
    let lines = log.lines.into_iter().map(|(_, line)| line);
    Ok(log.errors.into_iter().chain(lines).chain(nothing).collect::<Vec<_>>().join("\n"))
}

struct MergedLog<'a> {
    cluster: &'a Cluster,
    lines: Vec<(Option<Timestamp>, String)>,
    errors: Vec<String>,
}

impl MergedLog<'_> {
    fn read(&mut self, pod: &Value, container: &str, flags: &[&str], keep: impl Fn(&str) -> bool) {
        let name = name(pod);
        let namespace = text(pod, "/metadata/namespace");
        let command = ["logs", &name, "-n", &namespace, "-c", container, "--timestamps"];
        match self.cluster.kubectl.output(&[&command, flags].concat()) {
            Ok(log) => {
                let lines = log.lines().filter_map(|line| line.split_once(' '));
                let kept = lines.filter(|(_, line)| keep(line));
                self.lines
                    .extend(kept.map(|(time, line)| (time.parse().ok(), format!("{name} {line}"))));
            }
            Err(error) => self.errors.push(format!("cannot get the log of {name}: {error}")),
        }
    }
}

/// Returns whether a log line is a warning or an error. Text without a level, such as a panic
/// message, counts as a warning. JSON without a level is an audit record, and does not count.
fn is_warning(line: &str) -> bool {
    match serde_json::from_str::<Value>(line) {
        Ok(record) => record["level"] == "WARN" || record["level"] == "ERROR",
        Err(_) => !matches!(line.split_whitespace().nth(1), Some("INFO" | "DEBUG" | "TRACE")),
    }
}

/// Returns whether an operator log line belongs to a reconcile pass for this cluster.
fn belongs_to_cluster(cluster: &Cluster, line: &str) -> bool {
    let reference = format!("FlinCluster.v1alpha1.flin.io/{}.{}", cluster.name, cluster.namespace);
    line.split([' ', '=', '"', '}']).any(|word| word == reference)
}
