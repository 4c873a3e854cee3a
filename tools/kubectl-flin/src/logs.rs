//! `kubectl flin logs`

use anyhow::{Result, bail};
use jiff::Timestamp;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::json::{items, name, text};

/// How much of each log is read.
const TAIL: &str = "--tail=50000";
/// How much of a crashed node's log is shown.
const CRASH_TAIL: &str = "--tail=20";
const OPERATORS: &str =
    "--selector=app.kubernetes.io/name=flin,app.kubernetes.io/component=operator";

/// The logs of nodes and operators ordered by time, after the errors of those that cannot be read.
pub(crate) fn merged(cluster: &Cluster, since: &str, all: bool) -> Result<String> {
    let window = [&format!("--since={since}"), TAIL];
    let is_shown = |line: &str| all || is_warning(line);
    let mut log = MergedLog { cluster, lines: Vec::new(), errors: Vec::new() };
    for pod in cluster.node_pods()? {
        log.read(&pod, "node", &window, is_shown);
        let containers = items(&pod, "/status/containerStatuses");
        if containers.iter().any(|it| it["name"] == "node" && it["restartCount"] != 0) {
            log.read(&pod, "node", &[window[0], CRASH_TAIL, "--previous"], |_| true);
        }
    }
    let operators = cluster.kubectl.list(&["pods", "--all-namespaces", OPERATORS]);
    for pod in operators.iter().flatten() {
        log.read(pod, "operator", &window, |line| is_shown(line) && is_about(cluster, line));
    }
    if log.lines.is_empty() && !log.errors.is_empty() {
        bail!("{}", log.errors.join("\n"));
    }
    log.errors.extend(operators.err().map(|error| format!("no log of the operator: {error}")));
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
            Err(error) => self.errors.push(format!("no log of {name}: {error}")),
        }
    }
}

/// Text without a level, such as that of a panic, counts as a warning. JSON without one is the
/// audit log.
fn is_warning(line: &str) -> bool {
    match serde_json::from_str::<Value>(line) {
        Ok(record) => record["level"] == "WARN" || record["level"] == "ERROR",
        Err(_) => !matches!(line.split_whitespace().nth(1), Some("INFO" | "DEBUG" | "TRACE")),
    }
}

/// Whether a line of the operator belongs to a pass over this cluster.
fn is_about(cluster: &Cluster, line: &str) -> bool {
    let reference = format!("FlinCluster.v1alpha1.flin.io/{}.{}", cluster.name, cluster.namespace);
    line.split([' ', '=', '"', '}']).any(|word| word == reference)
}
