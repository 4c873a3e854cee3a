//! Checks that an idle cluster causes no writes to the Kubernetes API, other than renewals of the
//! operator's lease.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};

use super::condition::{Poll, await_condition};
use super::kubernetes::Kubernetes;
use super::operator;

/// The quiet period required before the check begins. Kubernetes itself keeps writing objects such
/// as EndpointSlices for a while after a pod becomes ready.
const QUIET_PERIOD: Duration = Duration::from_secs(6);
/// How long to wait for that quiet period.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The API paths of the collections that must not change. `{ns}` stands for the namespace.
const COLLECTIONS: [&str; 11] = [
    "apis/flin.io/v1alpha1/{ns}/flinclusters",
    "apis/apps/v1/{ns}/statefulsets",
    "apis/apps/v1/{ns}/deployments",
    "apis/policy/v1/{ns}/poddisruptionbudgets",
    "apis/discovery.k8s.io/v1/{ns}/endpointslices",
    "api/v1/{ns}/pods",
    "api/v1/{ns}/services",
    "api/v1/{ns}/configmaps",
    "api/v1/{ns}/secrets",
    "api/v1/{ns}/serviceaccounts",
    "api/v1/{ns}/persistentvolumeclaims",
];

/// An idle check in progress.
pub(crate) struct IdleCheck {
    kubernetes: Kubernetes,
    namespaces: Vec<String>,
    before: Versions,
    begin: Instant,
    lease: Value,
}

impl IdleCheck {
    /// Waits until writes to these namespaces have stopped, and begins the check.
    ///
    /// # Errors
    /// Fails if the writes do not stop in time.
    pub(crate) async fn begin(kubernetes: &Kubernetes, namespaces: &[&str]) -> Result<Self> {
        let namespaces: Vec<_> = namespaces.iter().map(|name| (*name).to_owned()).collect();
        let before = Versions::settled(kubernetes, &namespaces).await?;
        let lease = operator::lease(kubernetes).await?;
        let kubernetes = kubernetes.clone();
        Ok(Self { kubernetes, namespaces, before, begin: Instant::now(), lease })
    }

    /// Waits for the end of the check and returns a summary.
    ///
    /// # Errors
    /// Fails if an object was written during the check, or if the lease was not renewed.
    pub(crate) async fn end(self) -> Result<String> {
        let rest = self.kubernetes.rest;
        sleep_until(self.begin + rest).await;

        let after = Versions::read(&self.kubernetes, &self.namespaces).await?;
        let changed = self.before.differences(&after);
        let seconds = rest.as_secs();
        ensure!(changed.is_empty(), "written in {seconds} s while idle: {}", changed.join(", "));

        let renewed = operator::lease(&self.kubernetes).await?;
        ensure!(self.lease != renewed, "the operator's lease was not renewed: there is no leader");
        Ok(format!("{} objects unchanged for {seconds} s", self.before.0.len()))
    }
}

/// The resource version and last writer of every object, keyed by kind and name.
struct Versions(BTreeMap<String, (String, String)>);

impl Versions {
    /// Waits until there has been no write for [`QUIET_PERIOD`], and returns the versions.
    async fn settled(kubernetes: &Kubernetes, namespaces: &[String]) -> Result<Self> {
        await_condition("nothing is written any more", SETTLE_TIMEOUT, async || {
            let before = Self::read(kubernetes, namespaces).await?;
            sleep(QUIET_PERIOD).await;
            let after = Self::read(kubernetes, namespaces).await?;
            let changed = before.differences(&after);
            Ok(if changed.is_empty() {
                Poll::Ready(after)
            } else {
                Poll::Pending(format!("written: {}", changed.join(", ")))
            })
        })
        .await
    }

    async fn read(kubernetes: &Kubernetes, namespaces: &[String]) -> Result<Self> {
        let mut versions = BTreeMap::new();
        for namespace in namespaces {
            for collection in COLLECTIONS {
                let path = collection.replace("{ns}", &format!("namespaces/{namespace}"));
                let list = kubernetes.get(&format!("/{path}"), "application/json").await?;
                for item in list["items"].as_array().into_iter().flatten() {
                    let metadata = &item["metadata"];
                    let kind = collection.rsplit('/').next().unwrap_or(collection);
                    let name = metadata["name"].as_str().unwrap_or_default();
                    // The kubelet updates the status of the test's own client pods a minute after
                    // they start.
                    if kind == "pods" && (name.starts_with("load-") || name.starts_with("watch-")) {
                        continue;
                    }

                    let version = metadata["resourceVersion"].as_str().unwrap_or_default();
                    let seen = (version.to_owned(), last_writer(metadata));
                    versions.insert(format!("{namespace}/{kind}/{name}"), seen);
                }
            }
        }
        Ok(Self(versions))
    }

    /// Lists the objects that are changed, new or missing in `later`, along with who wrote them.
    fn differences(&self, later: &Self) -> Vec<String> {
        let written = later.0.iter().filter(|(name, seen)| self.0.get(*name) != Some(seen));
        let written = written.map(|(name, (_, writer))| format!("{name} by {writer}"));
        let gone = self.0.keys().filter(|name| !later.0.contains_key(*name));
        written.chain(gone.map(|name| format!("{name} is gone"))).collect()
    }
}

/// Returns the field manager that wrote the object most recently.
fn last_writer(metadata: &Value) -> String {
    let writers = metadata["managedFields"].as_array().into_iter().flatten();
    let last = writers.max_by_key(|entry| entry["time"].as_str().unwrap_or_default().to_owned());
    let manager = last.and_then(|entry| entry["manager"].as_str());
    manager.unwrap_or("an unknown manager").to_owned()
}
