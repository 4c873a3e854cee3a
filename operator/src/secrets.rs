//! Reads and writes the Secrets that the operator manages. Every write is a compare-and-set, so a
//! pass never overwrites a generated password or key that it has not seen.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{KeyToPath, Secret, SecretProjection, VolumeProjection};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::core::ObjectMeta;
use kube::{Api, Client, ResourceExt};
use tracing::info;

use crate::annotations::{self, Annotations};
use crate::metrics::Metrics;
use crate::requests::{namespaced_api, post_params};

/// The number of random bytes in a password.
const PASSWORD_BYTES: usize = 32;

/// The contents of a Secret.
pub(crate) type SecretData = BTreeMap<&'static str, String>;

/// An error while reading or writing a Secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The Secret exists but was not created by the operator for this resource.
    #[error("Secret {0} exists and was not created for this resource: give it another name")]
    NotOurs(String),
    /// The request to the API server failed.
    #[error("read or write Secret {0}")]
    Request(String, #[source] Box<kube::Error>),
}

/// An operator-managed Secret, as it was when it was read.
pub(crate) struct ManagedSecret {
    api: Api<Secret>,
    metadata: ObjectMeta,
    /// Extra labels to set on the Secret. They are not used to recognize it.
    more_labels: BTreeMap<String, String>,
    /// The annotations from the spec, or `None` to leave the stored annotations unchanged.
    annotations: Option<Annotations>,
    stored: Option<Secret>,
}

impl ManagedSecret {
    /// Reads the Secret that `metadata` describes. The Secret does not have to exist yet.
    pub(crate) async fn read(client: &Client, metadata: ObjectMeta) -> Result<Self, Error> {
        let name = metadata.name.clone().unwrap_or_default();
        match namespaced_api(client, &metadata).get_opt(&name).await {
            Ok(stored) => Self::observed(client, metadata, stored),
            Err(source) => Err(Error::Request(name, Box::new(source))),
        }
    }

    /// Works like [`ManagedSecret::read`] for a Secret that the pass has already read.
    ///
    /// The Secret is recognized by its labels, because tools that restore a namespace drop owner
    /// references. Other tools copy labels, however, so a Secret that is owned only by other
    /// objects is not considered ours.
    pub(crate) fn observed(
        client: &Client,
        metadata: ObjectMeta,
        stored: Option<Secret>,
    ) -> Result<Self, Error> {
        let is_ours = |stored: &Secret| {
            let mut labels = metadata.labels.iter().flatten();
            let owners = stored.owner_references();
            let is_owner = |ours: &OwnerReference| {
                owners.iter().any(|owner| owner.kind == ours.kind && owner.name == ours.name)
            };
            labels.all(|(key, value)| stored.labels().get(key) == Some(value))
                && (owners.is_empty() || metadata.owner_references.iter().flatten().any(is_owner))
        };

        if !stored.as_ref().is_none_or(is_ours) {
            return Err(Error::NotOurs(metadata.name.unwrap_or_default()));
        }

        Ok(Self {
            api: namespaced_api(client, &metadata),
            metadata,
            more_labels: BTreeMap::new(),
            annotations: None,
            stored,
        })
    }

    /// Sets extra labels for the next write to add.
    pub(crate) fn with_labels(self, more_labels: BTreeMap<String, String>) -> Self {
        Self { more_labels, ..self }
    }

    /// Sets the annotations from the spec. The next write also removes outdated annotations.
    pub(crate) fn with_annotations(self, annotations: &Annotations) -> Self {
        Self { annotations: Some(annotations.clone()), ..self }
    }

    /// Returns the stored Secret, or `None` if it does not exist.
    pub(crate) fn stored(&self) -> Option<&Secret> {
        self.stored.as_ref()
    }

    /// Creates the Secret or replaces its contents. Does nothing if the Secret would not change.
    pub(crate) async fn write(self, data: SecretData, metrics: &Metrics) -> Result<(), Error> {
        let new = || Secret { metadata: self.metadata.clone(), ..Secret::default() };
        let mut secret = self.stored.clone().unwrap_or_else(new);
        secret.labels_mut().extend(self.more_labels.clone());
        secret.labels_mut().extend(self.metadata.labels.clone().unwrap_or_default());
        secret.metadata.owner_references.clone_from(&self.metadata.owner_references);
        let data = data.into_iter().map(|(key, value)| (key.to_owned(), ByteString(value.into())));
        secret.data = Some(data.collect());
        self.store(secret, metrics).await
    }

    /// Updates only the annotations of the Secret, if it exists.
    pub(crate) async fn annotate(self, metrics: &Metrics) -> Result<(), Error> {
        let Some(secret) = self.stored.clone() else { return Ok(()) };
        self.store(secret, metrics).await
    }

    async fn store(self, mut secret: Secret, metrics: &Metrics) -> Result<(), Error> {
        if let Some(desired) = &self.annotations {
            let merged = annotations::merge(secret.annotations(), desired);
            if merged != *secret.annotations() {
                secret.metadata.annotations = Some(merged);
            }
        }

        let name = secret.name_any();
        let parameters = post_params();
        let written = match self.stored {
            Some(stored) if stored == secret => return Ok(()),
            Some(_) => self.api.replace(&name, &parameters, &secret).await,
            None => self.api.create(&parameters, &secret).await,
        };
        written.map_err(|source| Error::Request(name.clone(), Box::new(source)))?;

        metrics.count_write("Secret");
        info!(%name, namespace = secret.namespace(), "wrote the Secret");
        Ok(())
    }
}

/// Returns the value of `key` without trailing line breaks, or `None` if the value is missing,
/// empty or not UTF-8.
pub(crate) fn text<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    let text = str::from_utf8(&secret.data.as_ref()?.get(key)?.0).ok()?;
    Some(text.trim_end_matches(['\r', '\n'])).filter(|text| !text.is_empty())
}

/// Generates a random password.
pub(crate) fn random_password() -> Result<String, getrandom::Error> {
    let mut bytes = [0; PASSWORD_BYTES];
    getrandom::fill(&mut bytes)?;
    Ok(hex::encode(bytes))
}

/// Projects the given keys of a Secret as files in a volume. If `is_optional` is set, the pod
/// starts even if they are missing.
pub(crate) fn projection(secret: &str, keys: &[&str], is_optional: bool) -> VolumeProjection {
    let item =
        |key: &str| KeyToPath { key: key.to_owned(), path: key.to_owned(), ..KeyToPath::default() };
    let secret = SecretProjection {
        name: secret.to_owned(),
        items: Some(keys.iter().copied().map(item).collect()),
        optional: is_optional.then_some(true),
    };
    VolumeProjection { secret: Some(secret), ..VolumeProjection::default() }
}
