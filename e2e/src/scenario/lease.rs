//! Tests the operator's lease against a rival with a skewed clock, and when the operator loses
//! access to the API server.

use std::time::Duration;

use anyhow::{Result, ensure};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tokio::time::sleep;

use crate::harness::{CHART, Kubernetes, OPERATOR_TIMEOUT, Release, TestNamespace, with_namespace};

const LEASE: &str = "flin-operator-skewed";
const RIVAL: &str = "rival";
const SKEW: SignedDuration = SignedDuration::from_hours(1);
/// The number of times that the rival renews the lease. Together, the renewals last longer than the
/// lease duration.
const RENEWALS: u32 = 24;
const RENEW_EVERY: Duration = Duration::from_secs(2);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-lease", async |namespace| {
        let release = Release(namespace);
        release.install(CHART, &["operatorClass=skewed"]).await?;
        release.await_leading(true, OPERATOR_TIMEOUT).await?;

        renew_as_rival(namespace, -SKEW).await?;
        for _ in 0..RENEWALS {
            sleep(RENEW_EVERY).await;
            let lease = namespace.api::<Lease>().get(LEASE).await?;
            let holder = lease.spec.and_then(|spec| spec.holder_identity);
            ensure!(
                holder.as_deref() == Some(RIVAL),
                "{holder:?} took a lease that was being renewed"
            );
            renew_as_rival(namespace, -SKEW).await?;
        }
        release.await_leading(false, OPERATOR_TIMEOUT).await?;

        renew_as_rival(namespace, SKEW).await?;
        release.await_leading(true, OPERATOR_TIMEOUT).await?;

        namespace
            .delete("apis/rbac.authorization.k8s.io/v1/{ns}/rolebindings/own-operator-lease")
            .await?;
        release.await_leading(false, OPERATOR_TIMEOUT).await?;
        Ok("a lease an hour behind was left alone, an abandoned lease an hour ahead was taken \
            over, and a leader that could not renew stepped down"
            .to_owned())
    })
    .await
}

async fn renew_as_rival(namespace: &TestNamespace, skew: SignedDuration) -> Result<()> {
    let time = format!("{:.6}", Timestamp::now() + skew);
    let patch = Patch::Merge(json!({"spec": {"holderIdentity": RIVAL, "renewTime": time}}));
    namespace.api::<Lease>().patch(LEASE, &PatchParams::default(), &patch).await?;
    Ok(())
}
