//! The ConfigMap with the bootstrap file, which tells nodes to which cluster they belong, and with
//! what they advertise. Pods mount it as a directory, so that they see a change without a restart.

use flin_crds::{BootstrapMember, BootstrapPhase, names};
use k8s_openapi::api::core::v1::ConfigMap;
use serde::Serialize;

use super::{Result, SerializeError, metadata};
use crate::plan::DesiredState;
use crate::validate::ValidatedCluster;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BootstrapFile<'a> {
    cluster_id: &'a str,
    partitions: i32,
    replication_factor: i32,
    phase: BootstrapPhase,
    members: Vec<Member<'a>>,
}

#[derive(Serialize)]
struct Member<'a> {
    #[serde(flatten)]
    member: &'a BootstrapMember,
    /// Empty: the zone is not known before the pod runs. The node reports it itself.
    zone: &'static str,
}

pub(super) fn bootstrap_config(
    cluster: &ValidatedCluster,
    state: &DesiredState,
) -> Result<ConfigMap> {
    let bootstrap = &state.bootstrap;
    let file = BootstrapFile {
        cluster_id: &bootstrap.cluster_id,
        partitions: bootstrap.partitions,
        replication_factor: bootstrap.replication_factor,
        phase: state.published_phase,
        members: bootstrap.members.iter().map(|member| Member { member, zone: "" }).collect(),
    };
    let json = serde_json::to_string_pretty(&file)
        .map_err(|source| SerializeError { what: "the bootstrap file", source })?;
    let advertised = serde_json::json!(state.advertisements.nodes).to_string();
    let files = [(names::BOOTSTRAP_FILE, json), (names::ADVERTISE_FILE, advertised)];
    Ok(ConfigMap {
        metadata: metadata(cluster, names::bootstrap_config_map(&cluster.name)),
        data: Some(files.map(|(name, json)| (name.to_owned(), json + "\n")).into()),
        ..ConfigMap::default()
    })
}
