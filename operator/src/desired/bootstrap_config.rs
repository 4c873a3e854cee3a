//! Builds the ConfigMap with the bootstrap file, which tells nodes which cluster they belong to,
//! and with the addresses and zones that they should advertise. Pods mount the ConfigMap as a
//! directory, so that they see changes without a restart.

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
    /// Always empty, because the zone is unknown until the pod runs. The node reports its own zone.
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
