//! The operator's settings, which come from flags or environment variables.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Parser, ValueEnum};

use crate::controller::ControllerOptions;
use crate::failpoint::Failpoint;

/// The default node image, which has the same version as the operator.
const NODE_IMAGE: &str = concat!("flin-node:", env!("CARGO_PKG_VERSION"));

/// Runs Flin clusters from FlinCluster resources.
#[derive(Clone, Debug, Parser)]
#[command(name = "flin-operator", version)]
pub struct Settings {
    /// A comma-separated list of namespaces to watch. If empty, all namespaces are watched.
    #[arg(
        long,
        env = "FLIN_OPERATOR_WATCH_NAMESPACE",
        default_value = "",
        value_parser = parse_namespaces,
    )]
    pub watch_namespace: String,

    /// Manage only resources whose `flin.io/operator-class` label has this value. By default, the
    /// operator manages resources that do not have the label.
    #[arg(long, env = "FLIN_OPERATOR_CLASS", value_parser = parse_dns_label)]
    pub class: Option<String>,

    /// The operator's own namespace, which holds its leader election lease.
    #[arg(long, env = "FLIN_OPERATOR_NAMESPACE", default_value = "flin-system")]
    pub namespace: String,

    /// The name of the operator's pod, which is its identity in the lease.
    #[arg(long, env = "FLIN_OPERATOR_POD_NAME", default_value = "flin-operator")]
    pub pod_name: String,

    /// The node image to use if a FlinCluster does not specify one.
    #[arg(long, env = "FLIN_OPERATOR_NODE_IMAGE", default_value = NODE_IMAGE)]
    pub node_image: String,

    /// The DNS domain of the Kubernetes cluster.
    #[arg(long, env = "FLIN_OPERATOR_CLUSTER_DOMAIN", default_value = "cluster.local")]
    pub cluster_domain: String,

    /// The address on which to serve /healthz, /readyz and /metrics.
    #[arg(long, env = "FLIN_OPERATOR_HTTP_ADDRESS", default_value = "[::]:8080")]
    pub http_address: std::net::SocketAddr,

    /// The maximum number of objects of one kind to reconcile concurrently.
    #[arg(long, env = "FLIN_OPERATOR_CONCURRENCY", default_value_t = 4,
          value_parser = clap::value_parser!(u16).range(1..=64))]
    pub concurrency: u16,

    /// Create a PodMonitor for each cluster, with the labels in this JSON object.
    #[arg(long, env = "FLIN_OPERATOR_POD_MONITOR_LABELS", value_name = "JSON",
          value_parser = |json: &str| serde_json::from_str::<BTreeMap<String, String>>(json))]
    pub pod_monitor_labels: Option<BTreeMap<String, String>>,

    /// The log filter, for example `info` or `flin_operator=debug,info`.
    #[arg(long, env = "FLIN_OPERATOR_LOG", default_value = "info")]
    pub log: String,

    /// The log format.
    #[arg(long, env = "FLIN_OPERATOR_LOG_FORMAT", value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,

    /// Exit once at each of these failpoints. Intended for tests.
    #[arg(
        long,
        env = "FLIN_OPERATOR_FAILPOINT",
        value_enum,
        value_delimiter = ',',
        hide = true,
        requires = "failpoint_memory"
    )]
    pub failpoint: Vec<Failpoint>,

    /// A directory that outlives the process, where the operator records which failpoints it has
    /// exited at.
    #[arg(long, env = "FLIN_OPERATOR_FAILPOINT_MEMORY", hide = true)]
    pub failpoint_memory: Option<std::path::PathBuf>,
}

impl Settings {
    /// Returns one set of controller options for each watched namespace.
    pub(crate) fn controller_options(&self) -> Vec<ControllerOptions> {
        let options = |namespace: &str| ControllerOptions {
            namespace: (!namespace.is_empty()).then(|| namespace.to_owned()),
            class: self.class.clone(),
            concurrency: self.concurrency,
        };
        // Remove duplicates, because two controllers must never reconcile the same resource.
        self.watch_namespace.split(',').collect::<BTreeSet<_>>().into_iter().map(options).collect()
    }
}

fn parse_namespaces(list: &str) -> Result<String, String> {
    let names: Result<Vec<_>, _> =
        list.split_terminator(',').map(str::trim).map(parse_dns_label).collect();
    Ok(names?.join(","))
}

fn parse_dns_label(name: &str) -> Result<String, String> {
    let is_valid = (1..=63).contains(&name.len())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        && name.trim_matches('-') == name;
    if is_valid {
        Ok(name.to_owned())
    } else {
        Err(format!(
            "{name:?} must consist of 1 to 63 lower-case letters, digits and dashes, and must not \
             begin or end with a dash"
        ))
    }
}

/// The log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Plain text lines.
    Text,
    /// One JSON object per line.
    Json,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watched(list: &str) -> Option<Vec<Option<String>>> {
        let settings =
            Settings::try_parse_from(["flin-operator", "--watch-namespace", list]).ok()?;
        Some(settings.controller_options().into_iter().map(|options| options.namespace).collect())
    }

    #[test]
    fn each_namespace_is_watched_once() {
        assert_eq!(watched(""), Some(vec![None]));
        assert_eq!(watched("b, a,b,"), Some(vec![Some("a".into()), Some("b".into())]));
    }

    #[test]
    fn mistyped_list_of_namespaces_is_rejected() {
        for list in [",", "a,,b", "a b", "Shop", "a-"] {
            assert_eq!(watched(list), None, "{list}");
        }
    }
}
