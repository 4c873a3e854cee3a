//! The parts of a spec that the pod template is built from. Their hash is called the revision. Each
//! pod carries it as an annotation, which shows whether the pod is up to date.

use flin_crds::{NodeSettings, Quantity, Resources, Scheduling, names};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::pod_template::PodPatch;

/// The StatefulSet annotation that records which image the nodes use if the spec names none. The
/// value is kept when a newer operator has a different default image, so that upgrading the
/// operator does not restart any node.
pub const ANNOTATION_DEFAULT_IMAGE: &str = "flin.io/default-image";
/// The StatefulSet annotation that records `spec.resources` in the units that the revision was
/// computed from.
pub const ANNOTATION_RESOURCES: &str = "flin.io/resources";
/// The StatefulSet annotation that records its [`Origin`].
pub const ANNOTATION_ORIGIN: &str = "flin.io/origin";
/// The annotation that `kubectl rollout restart` and Argo CD write to the pod template.
const ANNOTATION_RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// The line in the configuration file that enables [`PodConfig::http_auth`].
pub const HTTP_AUTH_SETTING: &str = "http_auth = true\n";
/// The number of hash bytes in a revision.
const REVISION_BYTES: usize = 8;

/// The parts of a spec that restart the pods when they change.
///
/// The revision is a hash of this struct's JSON form. A new field must be omitted from the JSON
/// whenever it has the value that existing pods implicitly had, so that upgrading the operator does
/// not restart any node.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PodConfig {
    /// The node image.
    pub image: String,
    /// The resource requests and limits.
    pub resources: Resources,
    /// The node settings.
    pub config: NodeSettings,
    /// The constraints on where pods run.
    pub scheduling: Scheduling,
    /// The user's patch for the pod template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodPatch>,
    /// The most recent restart request in the spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<String>,
    /// The time of the most recent `kubectl rollout restart` on the StatefulSet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout_restarted_at: Option<String>,
    /// Whether the HTTP port requires credentials.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub http_auth: bool,
    /// The value of the `key_families` setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_families: Option<String>,
}

impl PodConfig {
    /// Adopts the units in which `set` records its resources, provided that the amounts are equal.
    /// Writing `1024Mi` instead of `1Gi` therefore does not create a new revision.
    pub fn adopt_resource_units(&mut self, set: &StatefulSet) {
        let amounts = |resources: &Resources| {
            [&resources.requests, &resources.limits].map(|all| -> Vec<_> {
                all.iter().map(|(name, amount)| (name.clone(), amount.thousandths())).collect()
            })
        };
        if let Some(json) = set.annotations().get(ANNOTATION_RESOURCES)
            && let Ok(current) = serde_json::from_str(json)
            && amounts(&current) == amounts(&self.resources)
        {
            self.resources = current;
        }
    }

    /// Picks up a restart that a user has requested on `set` since `origin` was recorded. The
    /// restart annotation is ignored if it comes from `spec.podTemplate`, because then it is
    /// already part of the revision.
    pub fn adopt_restart_request(&mut self, set: &StatefulSet, origin: &Origin) {
        let is_own = json!(self.pod_template)["metadata"]["annotations"]
            .get(ANNOTATION_RESTARTED_AT)
            .is_some();
        let requested = template_annotation(set, ANNOTATION_RESTARTED_AT).map(str::to_owned);
        self.rollout_restarted_at =
            requested.filter(|at| !is_own && origin.restarted_at.as_ref() != Some(at));
    }

    /// Computes the revision. Every version of the operator computes the same value.
    pub fn revision(&self) -> String {
        let json = serde_json::to_string(self).expect("its map keys are strings");
        hex::encode(&Sha256::digest(json)[..REVISION_BYTES])
    }
}

/// The state of a StatefulSet when the operator created it or first saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The volume template from the spec. An admission controller may have changed the template in
    /// the StatefulSet.
    pub volume: VolumeTemplate,
    /// A restart request that operators before 0.4.0 ignored. An upgraded operator must not act on
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<String>,
}

impl Origin {
    /// Returns the origin that `set` records. If there is none yet, builds one with `volume`, which
    /// comes from the current spec.
    pub fn of(set: Option<&StatefulSet>, volume: &VolumeTemplate) -> Self {
        let recorded = set
            .and_then(|set| serde_json::from_str(set.annotations().get(ANNOTATION_ORIGIN)?).ok());
        recorded.unwrap_or_else(|| Self {
            volume: volume.clone(),
            restarted_at: set
                .and_then(|set| template_annotation(set, ANNOTATION_RESTARTED_AT))
                .map(str::to_owned),
        })
    }

    /// Returns whether the volumes cannot be made to match `wanted` by expanding them.
    pub fn excludes(&self, wanted: &VolumeTemplate) -> bool {
        self.volume.class != wanted.class || self.volume.bytes() > wanted.bytes()
    }
}

/// The template for the volume claims. Kubernetes does not allow it to change in an existing
/// StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeTemplate {
    /// The size, as written in the spec.
    pub size: String,
    /// The StorageClass, or `None` for the default class.
    pub class: Option<String>,
}

impl VolumeTemplate {
    /// Returns the size in bytes.
    pub fn bytes(&self) -> u64 {
        Quantity::from(self.size.as_str()).units().unwrap_or_default()
    }

    /// Extracts the volume claim template from a StatefulSet.
    pub fn of(set: &StatefulSet) -> Option<Self> {
        let claim = set.spec.volume_claim_templates.as_ref()?.first()?.spec.as_ref()?;
        let size = claim.resources.as_ref()?.requests.as_ref()?.get("storage")?;
        Some(Self { size: size.0.clone(), class: claim.storage_class_name.clone() })
    }
}

/// Returns the revision of a StatefulSet's pod template.
pub fn revision(set: &StatefulSet) -> Option<&str> {
    template_annotation(set, names::ANNOTATION_REVISION)
}

fn template_annotation<'a>(set: &'a StatefulSet, key: &str) -> Option<&'a str> {
    set.spec.template.metadata.as_ref()?.annotations.as_ref()?.get(key).map(String::as_str)
}

/// Returns the node image in a StatefulSet's pod template.
pub fn image(set: &StatefulSet) -> Option<&str> {
    let mut containers = set.spec.template.spec.as_ref()?.containers.iter();
    containers.find(|container| container.name == names::CONTAINER_NODE)?.image.as_deref()
}

/// Returns the user id in a StatefulSet's pod template.
pub fn user_id(set: &StatefulSet) -> Option<i64> {
    set.spec.template.spec.as_ref()?.security_context.as_ref()?.run_as_user
}

/// Returns the image that a StatefulSet's nodes use if the spec names none.
pub fn default_image(set: &StatefulSet) -> Option<&str> {
    set.metadata.annotations.as_ref()?.get(ANNOTATION_DEFAULT_IMAGE).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pod configuration for a minimal spec as the API server stored it, with the
    /// defaults of version 0.1.0.
    fn minimal_config() -> PodConfig {
        let stored =
            r#"{"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"memory": "1Gi"}}"#;
        PodConfig {
            image: "flin-node:0.1.0".to_owned(),
            resources: serde_json::from_str(stored).expect("they are resources"),
            config: NodeSettings::default(),
            scheduling: Scheduling::default(),
            pod_template: None,
            restarted_at: None,
            rollout_restarted_at: None,
            http_auth: false,
            key_families: None,
        }
    }

    fn settings(json: &str) -> NodeSettings {
        serde_json::from_str(json).expect("they are settings")
    }

    /// If this test fails, upgrading the operator would restart all nodes. Fix the code, not the
    /// test.
    #[test]
    fn revision_of_an_unchanged_spec_never_changes() {
        assert_eq!(minimal_config().revision(), "b18bd83fe1425a21");
        let config = settings(
            r#"{"logLevel": "debug", "maxConnections": 7, "maxRequestBytes": 1048576,
                "blockCacheBytes": 2097152, "writeBufferBytes": 3145728,
                "logBudgetBytes": 134217728, "evictAboveBytes": 1073741824}"#,
        );
        let with_settings = PodConfig { config, ..minimal_config() };
        assert_eq!(with_settings.revision(), "8f8e3f8e5c53da88");
    }

    #[test]
    fn every_part_of_the_pod_config_changes_the_revision() {
        let first = minimal_config().revision();
        let changes: [fn(&mut PodConfig); 4] = [
            |pod_config| pod_config.image = "flin-node:0.1.1".to_owned(),
            |pod_config| pod_config.resources.limits.clear(),
            |pod_config| pod_config.config = settings(r#"{"maxConnections": 7}"#),
            |pod_config| pod_config.scheduling.priority_class_name = Some("high".to_owned()),
        ];
        for change in changes {
            let mut other = minimal_config();
            change(&mut other);
            assert_ne!(other.revision(), first, "{other:?}");
        }
    }
}
