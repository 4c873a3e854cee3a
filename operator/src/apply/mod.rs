//! Uses server-side apply to write the objects that differ from their desired state. Nothing is
//! written if all objects match.

mod drift;
mod edits;
mod normalization;

pub use normalization::NormalizationCache;

use k8s_openapi::api::core::v1::{Secret, Service};
use kube::Client;
use kube::api::{Patch, PatchParams};
use tracing::info;

use crate::desired::{DesiredObjects, SerializeError};
use crate::metrics::Metrics;
use crate::observe::Observed;
use crate::requests::{Namespaced, kind_of, namespace_of, post_params, refusal};

use flin_crds::names::OPERATOR;

/// The result of a write.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error while writing an object.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request to the API server failed.
    #[error("write {kind} {name}")]
    Write {
        /// The object's kind.
        kind: &'static str,
        /// The object's name.
        name: String,
        /// The underlying error.
        source: Box<kube::Error>,
    },
    /// The object could not be serialized.
    #[error(transparent)]
    SerializeError(#[from] SerializeError),
}

impl Error {
    fn write<K: Namespaced>(name: String, source: kube::Error) -> Self {
        Self::Write { kind: kind_of::<K>(), name, source: Box::new(source) }
    }

    /// Returns the API server's message if it rejected the write.
    pub fn refusal(&self) -> Option<String> {
        let Self::Write { source, .. } = self else { return None };
        refusal(source)
    }
}

/// Writes objects to the API server.
#[derive(Clone, Copy)]
pub struct Applier<'a> {
    /// The API server client.
    pub client: &'a Client,
    /// The changes that the API server is known to make to objects when it stores them.
    pub normalization: &'a NormalizationCache,
    /// The metrics, which count writes.
    pub metrics: &'a Metrics,
    /// Whether [`Applier::apply_all`] only asks the API server if it would accept the objects,
    /// without writing them.
    pub is_dry_run: bool,
}

impl Applier<'_> {
    /// Writes every object that differs from its desired state, and returns the number of objects
    /// written.
    ///
    /// # Errors
    /// Returns an [`Error`] for the first object that could not be written. The objects before it
    /// have been written.
    pub async fn apply_all(&self, desired: &DesiredObjects, observed: &Observed) -> Result<usize> {
        let writes = [
            self.apply(&desired.service_account, observed.service_account.as_ref()).await?,
            self.apply(&desired.bootstrap_config, observed.bootstrap_config.as_ref()).await?,
            self.apply(&desired.config, observed.config.as_ref()).await?,
            self.apply(&desired.headless_service, observed.headless_service.as_ref()).await?,
            self.apply(&desired.client_service, observed.client_service.as_ref()).await?,
            self.apply(&desired.disruption_budget, observed.disruption_budget.as_ref()).await?,
            match &desired.statefulset {
                Some(statefulset) => self.apply(statefulset, observed.statefulset.as_ref()).await?,
                None => false,
            },
        ];
        let mut writes = writes.into_iter().filter(|written| *written).count();

        let desired = &desired.external_services;
        let observed = &observed.external_services;
        let surplus = observed.iter().filter(|(ordinal, _)| !desired.contains_key(ordinal));
        for (_, service) in surplus.filter(|_| !self.is_dry_run) {
            self.delete_observed::<Service>(&service.metadata).await?;
        }
        for (ordinal, service) in desired {
            writes += usize::from(self.apply(service, observed.get(ordinal)).await?);
        }
        Ok(writes)
    }

    /// Creates the Secret that holds the passwords. An existing Secret is left unchanged.
    ///
    /// # Errors
    /// Returns [`Error::Write`] if the request fails.
    pub async fn create_secret(&self, secret: &Secret) -> Result<()> {
        let (api, name) = self.locate::<Secret>(&secret.metadata);
        match api.create(&post_params(), secret).await {
            Ok(_) => self.metrics.count_write("Secret"),
            Err(kube::Error::Api(status)) if status.is_already_exists() => {}
            Err(source) => return Err(Error::write::<Secret>(name, source)),
        }
        info!(%name, namespace = namespace_of(secret), "ensured that the Secret with the passwords \
            exists");
        Ok(())
    }

    /// Writes `desired` if the observed object differs from it. Returns whether the object was
    /// written.
    pub(crate) async fn apply<K: Namespaced>(
        &self,
        desired: &K,
        observed: Option<&K>,
    ) -> Result<bool> {
        let kind = kind_of::<K>();
        let (api, name) = self.locate::<K>(desired.meta());
        let namespace = desired.meta().namespace.clone().unwrap_or_default();
        let desired_json = drift::DesiredJson::new(desired)?;
        let key = normalization::Key { kind, namespace: namespace.clone(), name: name.clone() };

        // Skip the write if the object already matches, or differs only in how the API server
        // normalized it.
        if let Some(observed) = observed {
            let projected = desired_json.project(observed)?;
            if projected == desired_json.json
                || self.normalization.is_known(&key, &desired_json.hash, &projected)
            {
                return Ok(false);
            }
        }

        let parameters =
            PatchParams { dry_run: self.is_dry_run, ..PatchParams::apply(OPERATOR).force() };
        let stored = api.patch(&name, &parameters, &Patch::Apply(&desired_json.json)).await;
        let stored = stored.map_err(|source| Error::write::<K>(name.clone(), source))?;
        if self.is_dry_run {
            return Ok(false);
        }

        self.metrics.count_write(kind);
        info!(kind, %name, %namespace, created = observed.is_none(), "applied");
        self.normalization.record(key, &desired_json, desired_json.project(&stored)?);
        Ok(true)
    }
}
