//! Reconciles the Secrets that the nodes pick up without a restart, and reports the TLS state. The
//! decisions are made in [`crate::tls`].

use flin_crds::{FlinClusterStatus, TlsMode, condition, names, reason};
use flin_tls::{CA_FILE, Pem};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::Patch;
use serde_json::json;
use tracing::warn;

use super::{Error, Pass, Result};
use crate::annotations::{self, Annotations};
use crate::desired::{metadata_without_spec_labels, metrics_service};
use crate::error_chain::error_chain;
use crate::not_ready::NotReady;
use crate::observe::{self, ObservedPasswords};
use crate::plan::DesiredState;
use crate::rejection::Rejection;
use crate::requests::{is_owned_by, patch_params};
use crate::secrets::{self, ManagedSecret, SecretData, random_password, text};
use crate::status::{ConditionStatus, StatusInput, with_stalled};
use crate::tls::{self, InternalSecret, NodeVersions, StoredPublicCertificate, TlsState};
use crate::validate::PasswordSource;

/// The nodes' built-in user that may only read metrics.
const METRICS_USER: &str = "flin-metrics";
/// The annotation that is changed to make the kubelet update a pod's files immediately.
const ANNOTATION_REFRESHED: &str = "flin.io/secrets-refreshed";

/// The TLS state after a pass.
pub(super) struct TlsProgress {
    state: TlsState,
    waiting: Option<NotReady>,
    /// Whether the nodes are waiting only for the default mode, which the spec does not ask for.
    awaits_default: bool,
}

impl Pass<'_> {
    /// Advances the Secrets by one step. This runs even for a paused cluster, because certificates
    /// expire. If new nodes would start without TLS, records in `desired` that they must not be
    /// created.
    pub(super) async fn secure(&self, desired: &mut DesiredState) -> Result<TlsProgress> {
        let has_metrics = self.cluster.tls.mode.is_for_applications() || !desired.exposes_http;
        let progress = match self.sync_secrets(desired, has_metrics).await {
            Err(Error::Secret(error @ secrets::Error::NotOurs(_))) => {
                self.tls_blocked(reason::OBJECT_NOT_OURS, error.to_string())
            }
            Err(error) => {
                self.tls_blocked(reason::REFUSED_BY_KUBERNETES, error.refusal().ok_or(error)?)
            }
            Ok(progress) => progress,
        };

        if let Some(problem) = progress.waiting.clone()
            && !progress.awaits_default
            && !progress.state.has_certificate()
            && self.observed.statefulset.is_none()
        {
            desired.passwords_problem.get_or_insert(problem);
        }
        desired.tls_mode = progress.state.mode;

        // The rest of the pass does not depend on these writes, so it continues if one is rejected.
        let service = self.sync_metrics_service(has_metrics, desired.tls_mode).await;
        let passwords = self.annotate_passwords().await;
        for error in [service, passwords].into_iter().filter_map(Result::err) {
            let message = error.refusal().ok_or(error)?;
            desired.rejections.insert(0, Rejection::ByKubernetes(message));
        }
        Ok(progress)
    }

    async fn sync_secrets(&self, desired: &DesiredState, has_metrics: bool) -> Result<TlsProgress> {
        let name = &self.cluster.name;
        let metrics = &self.context.metrics;
        let internal = metadata_without_spec_labels(self.cluster, names::internal_secret(name));
        let annotations = &self.cluster.spec.secret_annotations;
        let stored = self.observed.internal_secret.clone();
        let secret = ManagedSecret::observed(&self.context.client, internal, stored)?
            .with_labels(self.cluster.spec.labels.clone())
            .with_annotations(&annotations.internal);
        let before = match secret.stored().map(InternalSecret::parse) {
            Some(Some(stored)) => stored,
            None => InternalSecret { tls: self.recorded_tls(), ..InternalSecret::default() },
            Some(None) => {
                let name = names::internal_secret(name);
                let message =
                    format!("Secret {name} is damaged: restore it, or delete it to get a new CA");
                return Ok(self.tls_blocked(reason::SECRET_INCOMPLETE, message));
            }
        };

        let mut next = before.clone();
        if next.operator_password.is_empty() {
            next.operator_password = random_password()?;
        }
        next.passwords_version = self.observed.passwords.version().map(str::to_owned);
        let waiting = self.advance_tls(&mut next.tls, desired).await?;

        // Publish the trust bundle for clients first, so that no step is recorded before its CA is
        // published.
        if next.tls.has_certificate() {
            let bundle = [(CA_FILE, next.tls.trust_bundle.clone())].into();
            let ca = self.read_managed(names::ca_secret(name), &annotations.ca).await?;
            ca.write(bundle, metrics).await?;
        }
        if has_metrics {
            next.metrics_password = Some(self.sync_metrics_secret(&next.tls).await?);
        }

        secret.write(next.data(), metrics).await?;
        if next.files() != before.files() || next.passwords_version != before.passwords_version {
            self.refresh_pods().await;
        }

        let awaits_default = self.cluster.spec.tls.is_none()
            && waiting.as_ref().is_some_and(|waiting| waiting.reason == reason::UPGRADE_NOT_FINAL);
        Ok(TlsProgress { state: next.tls, waiting, awaits_default })
    }

    /// Writes the Secret that Prometheus needs and returns its password. Deleting the Secret
    /// generates a new password.
    async fn sync_metrics_secret(&self, tls: &TlsState) -> Result<String> {
        let annotations = &self.cluster.spec.secret_annotations.metrics;
        let secret = self.read_managed(names::metrics(&self.cluster.name), annotations).await?;
        let stored = secret.stored().and_then(|stored| text(stored, "password"));
        let password = stored.map_or_else(random_password, |stored| Ok(stored.to_owned()))?;
        let mut data = SecretData::from([
            ("username", METRICS_USER.to_owned()),
            ("password", password.clone()),
        ]);
        data.extend(tls.has_certificate().then(|| (CA_FILE, tls.trust_bundle.clone())));
        secret.write(data, &self.context.metrics).await?;
        Ok(password)
    }

    /// Updates the annotations of the Secret with the passwords, if the operator generated it.
    async fn annotate_passwords(&self) -> Result<()> {
        let desired = &self.cluster.spec.secret_annotations.auth;
        if let PasswordSource::Generated(name) = &self.cluster.passwords
            && let ObservedPasswords::Complete { annotations: stored, .. } =
                &self.observed.passwords
            && annotations::merge(stored, desired) != *stored
        {
            match self.read_managed(name.clone(), desired).await {
                // A user has created the Secret under the default name.
                Err(secrets::Error::NotOurs(_)) => {}
                secret => secret?.annotate(&self.context.metrics).await?,
            }
        }
        Ok(())
    }

    /// Returns the TLS state that the status records, so that losing the Secret does not turn off
    /// TLS on a cluster that requires it.
    fn recorded_tls(&self) -> TlsState {
        let recorded = self.object.status.as_ref().and_then(|status| status.tls.as_ref());
        let (mode, is_available) =
            recorded.map(|tls| (tls.mode, tls.available)).unwrap_or_default();
        let is_internal = !self.cluster.tls.mode.is_for_applications()
            && matches!(mode, TlsMode::Optional | TlsMode::Internal);
        TlsState { mode, is_available, is_internal, ..TlsState::default() }
    }

    fn tls_blocked(&self, reason: &'static str, message: String) -> TlsProgress {
        let waiting = Some(NotReady { reason, message });
        TlsProgress { state: self.recorded_tls(), waiting, awaits_default: false }
    }

    async fn read_managed(
        &self,
        name: String,
        annotations: &Annotations,
    ) -> Result<ManagedSecret, secrets::Error> {
        let secret = ManagedSecret::read(
            &self.context.client,
            metadata_without_spec_labels(self.cluster, name),
        )
        .await?;
        Ok(secret.with_labels(self.cluster.spec.labels.clone()).with_annotations(annotations))
    }

    async fn advance_tls(
        &self,
        state: &mut TlsState,
        desired: &DesiredState,
    ) -> Result<Option<NotReady>> {
        let lagging = if state.is_loading { self.lagging_node(state).await } else { None };
        state.is_loading = lagging.is_some();

        // The feature level is 0 until the nodes have reported. It is checked in addition to the
        // StatefulSet, because pods may outlive their StatefulSet.
        let feature_level = desired.upgrade.status.feature_level;
        let has_nodes = self.observed.statefulset.is_some() || feature_level > 0;
        let nodes = NodeVersions { has_nodes, feature_level, image: &desired.pod_config.image };
        let specified = self.cluster.spec.tls.as_ref().map(|tls| tls.mode);
        let target = tls::target_mode(specified, state.mode, nodes);

        let given = self.user_certificate().await?;
        let input = tls::Input {
            spec: &self.cluster.tls,
            target,
            cluster: &self.cluster.name,
            names: &tls::host_names(self.cluster),
            given: given.as_ref().and_then(|given| given.as_ref().ok()),
            has_nodes,
            now: Timestamp::now(),
        };
        let waiting = tls::advance(state, &input)?;

        let loading = state.is_loading.then(|| NotReady {
            reason: reason::NODES_LOADING,
            message: lagging.unwrap_or_else(|| "the nodes are loading new files".to_owned()),
        });
        let public = self.advance_public_certificate(state).await?;
        let upgrade = (target != self.cluster.tls.mode).then(|| {
            let message = "the mode Internal starts once all nodes run 0.6.0 or newer and that \
                upgrade is finalized";
            NotReady::new(reason::UPGRADE_NOT_FINAL, message.to_owned())
        });
        Ok(given.and_then(Result::err).or(loading).or(public).or(waiting).or(upgrade))
    }

    /// Copies the certificate from `spec.tls.publicSecretName` into `state`, if it is usable.
    /// Returns why it is not in use yet.
    async fn advance_public_certificate(&self, state: &mut TlsState) -> Result<Option<NotReady>> {
        let name = self.cluster.tls.public_secret_name.as_ref();
        let Some(name) = name.filter(|_| state.mode != TlsMode::Off) else {
            state.public = None;
            return Ok(None);
        };

        let read = |secret: &Secret| StoredPublicCertificate::from_secret(secret, self.cluster);
        let public = match self.read_certificate("publicSecretName", name, read).await? {
            Ok(public) => &*state.public.insert(public),
            Err(problem) => return Ok(Some(problem)),
        };

        // Ask in every pass, because a node can be rolled back to a version that ignores the
        // certificate. Other conditions report the nodes that do not respond.
        let lags = self.observed.pods.iter().map(|pod| self.describe_public_lag(pod, public));
        let lag = join_all(lags).await.into_iter().flatten().next();
        Ok(lag.map(|message| NotReady::new(reason::NODES_LOADING, message)))
    }

    async fn describe_public_lag(
        &self,
        pod: &observe::Pod,
        public: &StoredPublicCertificate,
    ) -> Option<String> {
        let loaded = self.context.nodes.loaded_tls(pod.ip.as_ref()?).await.ok()?;
        Some(format!("{} {}", pod.name, public.lagging_node(loaded.as_ref())?))
    }

    /// Describes the first node that the next step must wait for. A pod that does not exist yet
    /// will start with the current files.
    async fn lagging_node(&self, state: &TlsState) -> Option<String> {
        if self.observed.pods.is_empty() {
            return Some("there are no pods yet".to_owned());
        }
        let problems = self.observed.pods.iter().map(|pod| self.describe_lag(pod, state));
        join_all(problems).await.into_iter().flatten().next()
    }

    async fn describe_lag(&self, pod: &observe::Pod, state: &TlsState) -> Option<String> {
        let Some(ip) = &pod.ip else { return Some(format!("{} is not running", pod.name)) };
        let problem = match self.context.nodes.loaded_tls(ip).await {
            Ok(loaded) => tls::lagging_node(state, loaded.as_ref())?,
            Err(_) => "does not respond on port 6382",
        };
        Some(format!("{} {problem}", pod.name))
    }

    /// Returns the certificate from `spec.tls.secretName` or the reason why it is unusable. Returns
    /// `None` if no such certificate is needed.
    async fn user_certificate(&self) -> Result<Option<Result<Pem, NotReady>>> {
        let spec = &self.cluster.tls;
        let Some(name) = spec.secret_name.as_ref().filter(|_| spec.mode != TlsMode::Off) else {
            return Ok(None);
        };

        let read = |secret: &Secret| tls::given_certificate(secret, self.cluster, Timestamp::now());
        self.read_certificate("secretName", name, read).await.map(Some)
    }

    /// Reads a certificate from the Secret `name`, which this `field` of `spec.tls` refers to.
    async fn read_certificate<T>(
        &self,
        field: &str,
        name: &str,
        read: impl FnOnce(&Secret) -> Result<T, String>,
    ) -> Result<Result<T, NotReady>> {
        let given = match observe::read::<Secret>(self.source(), name.to_owned()).await? {
            Some(secret) => read(&secret),
            None => Err("it does not exist: create it".to_owned()),
        };
        Ok(given.map_err(|problem| NotReady {
            reason: reason::CERTIFICATE_UNUSABLE,
            message: format!("Secret {name}, named by spec.tls.{field}, is not used: {problem}"),
        }))
    }

    /// Makes the kubelets update the mounted Secrets immediately. If that fails, they still do so
    /// within a minute or two.
    async fn refresh_pods(&self) {
        let api = Api::<Pod>::namespaced(self.context.client.clone(), &self.cluster.namespace);
        let annotations = json!({ANNOTATION_REFRESHED: Timestamp::now().to_string()});
        let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
        for pod in &self.observed.pods {
            match api.patch(&pod.name, &patch_params(), &patch).await {
                Ok(_) => self.context.metrics.count_write("Pod"),
                Err(error) => {
                    warn!(pod = %pod.name, error = %error_chain(&error), "cannot annotate the pod")
                }
            }
        }
    }

    /// Writes the metrics Service, unless the user has created a Service with that name.
    async fn sync_metrics_service(&self, is_needed: bool, tls: TlsMode) -> Result<()> {
        if !is_needed {
            return Ok(());
        }

        let name = names::metrics(&self.cluster.name);
        let stored = observe::read::<Service>(self.source(), name).await?;
        if stored.as_ref().is_none_or(|service| is_owned_by(service, self.object)) {
            self.applier().apply(&metrics_service(self.cluster, tls), stored.as_ref()).await?;
        }
        Ok(())
    }
}

impl TlsProgress {
    /// Returns whether the next step is waiting for the nodes to load new files, which takes a few
    /// seconds.
    pub(super) fn is_loading(&self) -> bool {
        let reason = self.waiting.as_ref().map(|waiting| waiting.reason);
        self.state.is_loading || reason == Some(reason::NODES_LOADING)
    }

    /// Returns whether Prometheus should scrape the nodes with TLS.
    pub(super) fn is_scraped_with_tls(&self) -> bool {
        self.state.mode != TlsMode::Off && !self.state.is_internal
    }

    /// Adds `tls` and the TLSReady condition to the status, unless TLS has always been off by
    /// choice.
    pub(super) fn report(&self, status: &mut FlinClusterStatus, input: StatusInput<'_>) {
        let state = match &self.waiting {
            Some(waiting) => waiting.clone().into(),
            None if self.state.has_certificate() => {
                let message = format!("all nodes are in mode {:?}", self.state.mode);
                ConditionStatus::True.because(reason::SETTLED, message)
            }
            None => return,
        };
        let ready = input.condition(condition::TLS_READY, &state);

        let mut true_conditions =
            status.conditions.iter_mut().filter(|entry| entry.status == "True");
        // A newly published CA does not affect readiness. It is only used days later, and until
        // then the cluster works as its spec says. The same holds for the default mode.
        if self.waiting.as_ref().is_some_and(|waiting| waiting.reason != reason::NEW_CA_PUBLISHED)
            && !self.awaits_default
            && let Some(summary) = true_conditions.find(|entry| entry.type_ == condition::READY)
        {
            *summary = input.condition(condition::READY, &state);
            status.conditions = with_stalled(std::mem::take(&mut status.conditions));
        }

        status.conditions.push(ready);
        status.tls = Some(self.state.status());
    }
}
