//! Leader election, which ensures that only the operator that holds the lease runs its controllers.
//!
//! As in client-go, clocks on different hosts are never compared. A standby operator takes over the
//! lease after seeing it unchanged for [`LEASE_DURATION`]. The holder stops working before that,
//! after [`RENEW_DEADLINE`] without a successful renewal.
//!
//! A request from the previous holder may still be in flight after a takeover. Any action that must
//! not happen twice is therefore recorded with a compare-and-set on the FlinCluster's resource
//! version.

use std::time::Duration;

use anyhow::Context;
use flin_crds::names;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::error_chain::error_chain;
use crate::metrics::Metrics;

/// How long the lease is valid after its last renewal. Acquiring the lease restarts all watches, so
/// this must be long enough to ride out a slow API server. An operator that shuts down releases the
/// lease immediately.
const LEASE_DURATION: Duration = Duration::from_secs(40);
/// How long the holder keeps working after it sent its last successful renewal.
const RENEW_DEADLINE: Duration = Duration::from_secs(35);
/// The delay between attempts to acquire or renew the lease.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
/// The timeout for a single attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);

/// An operator that takes part in the election.
pub(crate) struct Candidate {
    leases: Api<Lease>,
    lease_name: String,
    identity: String,
    /// The lease as it was last read. `observed_at` is when it was first seen in that state.
    observed: LeaseSpec,
    observed_at: Instant,
}

impl Candidate {
    /// Creates a candidate for the lease of the given class. Each operator class has its own lease.
    pub(crate) fn new(leases: Api<Lease>, class: Option<&str>, identity: String) -> Self {
        let lease_name = match class {
            Some(class) => format!("{}-{class}", names::OPERATOR),
            None => names::OPERATOR.to_owned(),
        };
        let observed = LeaseSpec::default();
        let observed_at = Instant::now();
        Self { leases, lease_name, identity, observed, observed_at }
    }

    /// Runs `work` whenever this operator holds the lease, until `stop` is cancelled. Losing the
    /// lease drops the future, so a reconcile pass can be interrupted at any point.
    ///
    /// # Errors
    /// Fails if the lease cannot be read or created at startup, which usually means that
    /// permissions are missing.
    pub(crate) async fn lead<F: Future<Output = ()>>(
        mut self,
        metrics: &Metrics,
        stop: &CancellationToken,
        mut work: impl FnMut() -> F,
    ) -> anyhow::Result<()> {
        self.read().await.context("read or create the lease")?;
        info!(lease = self.lease_name, "waiting for the lease");

        while let Some(acquired_at) = stop.run_until_cancelled(self.acquire()).await {
            info!("holding the lease");
            metrics.set_leading(true);
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = self.keep_renewing(acquired_at) => warn!("lost the lease"),
                () = work() => warn!("the controllers stopped unexpectedly"),
            }
            metrics.set_leading(false);
        }

        try_with_timeout("release", self.release()).await;
        Ok(())
    }

    /// Waits until the lease is acquired. Returns the time at which the successful attempt began.
    async fn acquire(&mut self) -> Instant {
        loop {
            let began = Instant::now();
            if try_with_timeout("acquire", self.try_acquire_or_renew()).await == Some(true) {
                return began;
            }
            sleep(RETRY_PERIOD).await;
        }
    }

    /// Keeps renewing the lease. Returns once another operator holds it or could soon take it over.
    async fn keep_renewing(&mut self, mut renewed_at: Instant) {
        loop {
            let renewal = async {
                sleep(RETRY_PERIOD).await;
                (Instant::now(), try_with_timeout("renew", self.try_acquire_or_renew()).await)
            };
            match timeout_at(renewed_at + RENEW_DEADLINE, renewal).await {
                Ok((began, Some(true))) => renewed_at = began,
                Ok((_, None)) => {}
                Ok((_, Some(false))) | Err(_) => return,
            }
        }
    }

    /// Acquires or renews the lease. Returns false if another operator holds it.
    async fn try_acquire_or_renew(&mut self) -> kube::Result<bool> {
        let version = self.read().await?;
        let now = MicroTime(Timestamp::now());
        let mut spec = json!({"renewTime": now, "leaseDurationSeconds": LEASE_DURATION.as_secs()});

        if self.holder() != self.identity {
            if !self.holder().is_empty() && self.observed_at.elapsed() < LEASE_DURATION {
                return Ok(false);
            }
            let transitions = self.observed.lease_transitions.unwrap_or(0);
            spec["holderIdentity"] = json!(self.identity);
            spec["acquireTime"] = json!(now);
            spec["leaseTransitions"] = json!(transitions.saturating_add(1));
        }

        self.write(version, spec).await.map(|()| true)
    }

    /// Releases the lease so that another operator can take over immediately.
    async fn release(&mut self) -> kube::Result<()> {
        let version = self.read().await?;
        if self.holder() != self.identity {
            return Ok(());
        }
        let spec = json!({
            "holderIdentity": null,
            "acquireTime": null,
            "renewTime": null,
            "leaseDurationSeconds": null,
        });
        self.write(version, spec).await
    }

    fn holder(&self) -> &str {
        self.observed.holder_identity.as_deref().unwrap_or_default()
    }

    /// Reads the lease into `observed`, and returns its resource version.
    async fn read(&mut self) -> kube::Result<Option<String>> {
        let lease = match self.leases.get_opt(&self.lease_name).await? {
            Some(lease) => lease,
            None => self.create().await?,
        };
        let spec = lease.spec.unwrap_or_default();
        if spec != self.observed {
            self.observed = spec;
            self.observed_at = Instant::now();
        }
        Ok(lease.metadata.resource_version)
    }

    async fn create(&self) -> kube::Result<Lease> {
        let metadata = ObjectMeta { name: Some(self.lease_name.clone()), ..ObjectMeta::default() };
        match self.leases.create(&PostParams::default(), &Lease { metadata, spec: None }).await {
            Err(kube::Error::Api(status)) if status.is_already_exists() => {
                self.leases.get(&self.lease_name).await
            }
            result => result,
        }
    }

    /// Patches the lease, provided that its resource version is still `version`.
    async fn write(&self, version: Option<String>, spec: Value) -> kube::Result<()> {
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": version}, "spec": spec}));
        self.leases.patch(&self.lease_name, &PatchParams::default(), &patch).await.map(drop)
    }
}

/// Runs `requests` with a timeout. Logs the error and returns `None` if they fail.
async fn try_with_timeout<T>(
    action: &str,
    requests: impl Future<Output = kube::Result<T>>,
) -> Option<T> {
    let error = match timeout(ATTEMPT_TIMEOUT, requests).await {
        Ok(Ok(result)) => return Some(result),
        Ok(Err(error)) => error_chain(&error),
        Err(elapsed) => elapsed.to_string(),
    };
    warn!(action, error, "lease request failed");
    None
}

#[cfg(test)]
mod tests;
