//! The parts of a spec that the pod template is built from. Their hash, the revision, is an
//! annotation of each pod and tells whether the pod is up to date.

use flin_crds::{NodeSettings, Quantity, Resources, Scheduling, names};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::pod_template::PodPatch;

/// The annotation of the StatefulSet with the image that its nodes have if the spec names none. It
/// stays when a newer operator has another default image, so that an upgrade of the operator
/// restarts no node.
pub const ANNOTATION_DEFAULT_IMAGE: &str = "flin.io/default-image";
/// The annotation of the StatefulSet with `spec.resources` in the units that the revision was
/// computed from.
pub const ANNOTATION_RESOURCES: &str = "flin.io/resources";
/// The annotation of the StatefulSet with its [`Origin`].
pub const ANNOTATION_ORIGIN: &str = "flin.io/origin";
/// The annotation that `kubectl rollout restart` and Argo CD write to the pod template.
const ANNOTATION_RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// The line of the configuration file for [`PodConfig::http_auth`].
pub const HTTP_AUTH_SETTING: &str = "http_auth = true\n";
/// The length of a revision.
const REVISION_BYTES: usize = 8;

/// The parts of a spec whose change restarts the pods.
///
/// The revision is a hash of the JSON. A field that is added later must be left out of the JSON if
/// it has the value that pods had before, so that an upgrade of the operator restarts no node.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PodConfig {
    /// The image of the node.
    pub image: String,
    /// Resource requests and limits.
    pub resources: Resources,
    /// The settings of the node.
    pub config: NodeSettings,
    /// The constraints on where pods run.
    pub scheduling: Scheduling,
    /// The user's patch of the template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodPatch>,
    /// The last request for a restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<String>,
    /// The last `kubectl rollout restart` of the StatefulSet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout_restarted_at: Option<String>,
    /// Whether the HTTP port asks for credentials.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub http_auth: bool,
    /// The setting `key_families`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_families: Option<String>,
}

impl PodConfig {
    /// Writes the resources as `set` has them if the amounts are equal, so that `1024Mi` instead of
    /// `1Gi` is no new revision.
    pub fn keep_units_of(&mut self, set: &StatefulSet) {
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

    /// Takes a restart that somebody has requested on `set` since its `origin`. If
    /// `spec.podTemplate` has that annotation, it is part of the revision already.
    pub fn take_restart_of(&mut self, set: &StatefulSet, origin: &Origin) {
        let is_own = json!(self.pod_template)["metadata"]["annotations"]
            .get(ANNOTATION_RESTARTED_AT)
            .is_some();
        let requested = template_annotation(set, ANNOTATION_RESTARTED_AT).map(str::to_owned);
        self.rollout_restarted_at =
            requested.filter(|at| !is_own && origin.restarted_at.as_ref() != Some(at));
    }

    /// The revision. It is the same with every version of the operator.
    pub fn revision(&self) -> String {
        let json = serde_json::to_string(self).expect("its map keys are strings");
        hex::encode(&Sha256::digest(json)[..REVISION_BYTES])
    }
}

/// How things were when the operator created a StatefulSet, or first saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The volumes of the spec. Admission may have changed those of the StatefulSet.
    pub volume: VolumeTemplate,
    /// A request for a restart that operators before 0.4.0 ignored. An upgrade must not follow it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<String>,
}

impl Origin {
    /// That of `set`. One that has none yet gets the `volume` of the current spec.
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

    /// Whether volumes cannot become the `wanted` ones by growing.
    pub fn excludes(&self, wanted: &VolumeTemplate) -> bool {
        self.volume.class != wanted.class || self.volume.bytes() > wanted.bytes()
    }
}

/// The template of the volume claims. Kubernetes does not allow changes of it in an existing
/// StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeTemplate {
    /// The size, as written in the spec.
    pub size: String,
    /// The StorageClass; the default one if `None`.
    pub class: Option<String>,
}

impl VolumeTemplate {
    /// The size in bytes.
    pub fn bytes(&self) -> u64 {
        Quantity::from(self.size.as_str()).units().unwrap_or_default()
    }

    /// The template in a StatefulSet.
    pub fn of(set: &StatefulSet) -> Option<Self> {
        let claim = set.spec.volume_claim_templates.as_ref()?.first()?.spec.as_ref()?;
        let size = claim.resources.as_ref()?.requests.as_ref()?.get("storage")?;
        Some(Self { size: size.0.clone(), class: claim.storage_class_name.clone() })
    }
}

/// The revision of the pod template of a StatefulSet.
pub fn revision(set: &StatefulSet) -> Option<&str> {
    template_annotation(set, names::ANNOTATION_REVISION)
}

fn template_annotation<'a>(set: &'a StatefulSet, key: &str) -> Option<&'a str> {
    set.spec.template.metadata.as_ref()?.annotations.as_ref()?.get(key).map(String::as_str)
}

/// The image in the pod template of a StatefulSet.
pub fn image(set: &StatefulSet) -> Option<&str> {
    let mut containers = set.spec.template.spec.as_ref()?.containers.iter();
    containers.find(|container| container.name == names::CONTAINER_NODE)?.image.as_deref()
}

/// The user id in the pod template of a StatefulSet.
pub fn user_id(set: &StatefulSet) -> Option<i64> {
    set.spec.template.spec.as_ref()?.security_context.as_ref()?.run_as_user
}

/// The image that the nodes of a StatefulSet have if the spec names none.
pub fn default_image(set: &StatefulSet) -> Option<&str> {
    set.metadata.annotations.as_ref()?.get(ANNOTATION_DEFAULT_IMAGE).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The smallest spec as the API server has stored it, with the defaults of version 0.1.0.
    fn smallest() -> PodConfig {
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

    /// A failure means that an upgrade of the operator would restart all nodes: change the code,
    /// not the test.
    #[test]
    fn revision_of_an_unchanged_spec_never_changes() {
        assert_eq!(smallest().revision(), "b18bd83fe1425a21");
        let config = settings(
            r#"{"logLevel": "debug", "maxConnections": 7, "maxRequestBytes": 1048576,
                "blockCacheBytes": 2097152, "writeBufferBytes": 3145728,
                "logBudgetBytes": 134217728, "evictAboveBytes": 1073741824}"#,
        );
        let with_settings = PodConfig { config, ..smallest() };
        assert_eq!(with_settings.revision(), "8f8e3f8e5c53da88");
    }

    #[test]
    fn every_part_of_the_pod_config_changes_the_revision() {
        let first = smallest().revision();
        let changes: [fn(&mut PodConfig); 4] = [
            |pod_config| pod_config.image = "flin-node:0.1.1".to_owned(),
            |pod_config| pod_config.resources.limits.clear(),
            |pod_config| pod_config.config = settings(r#"{"maxConnections": 7}"#),
            |pod_config| pod_config.scheduling.priority_class_name = Some("high".to_owned()),
        ];
        for change in changes {
            let mut other = smallest();
            change(&mut other);
            assert_ne!(other.revision(), first, "{other:?}");
        }
    }
}
