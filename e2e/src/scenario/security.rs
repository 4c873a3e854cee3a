//! Tests TLS and users. The scenarios check which clients are rejected, and that clients are
//! unaffected while the CA and all passwords are replaced or while a plaintext cluster switches to
//! requiring TLS. The clients reconnect every second, using the current contents of their Secret.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use flin_bench::client::{Connection, Credentials};
use flin_tls::{Authority, valid_for};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::{Value, json};

use super::durability::restarts;
use crate::harness::{
    FlinCluster, FlinUser, Kubernetes, Poll, RECONNECT_INTERVAL, TestNamespace, await_condition,
    condition, small_spec, small_spec_with, with_namespace,
};
use crate::traffic::recorder::unix_us;
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const NAME: &str = "closed";
const NODE: &str = "closed-0";
const OWN_SECRET: &str = "closed-tls";
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// How long a step may take. A kubelet that misses a change to a Secret checks again within 90
/// seconds.
const TIMEOUT: Duration = Duration::from_secs(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-security", async |namespace| {
        let cluster = FlinCluster::create_available(namespace, NAME, small_spec()).await?;
        check_rejected_clients(&cluster).await.context("check rejected clients")?;
        permissions(&cluster).await.context("check permissions")?;
        let load = change_without_disruption(cluster, rotate).await?;
        Ok(format!("CA and all passwords replaced without a client error; {load}"))
    })
    .await
}

pub(super) async fn run_enable_tls(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-tls-on", async |namespace| {
        let spec = small_spec_with(json!({"tls": {"mode": "Off"}}));
        let mut cluster = FlinCluster::create(namespace, NAME, spec).await?;
        cluster.add_user().await?;
        cluster.await_available().await?;
        let load = change_without_disruption(cluster, enable_tls).await?;
        Ok(format!("Off -> Optional -> Required without a client error; {load}"))
    })
    .await
}

/// Tests a certificate that is supplied in a Secret, in the format that cert-manager writes.
pub(super) async fn run_own_certificate(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-own-certificate", async |namespace| {
        let authority = |name| Authority::generate(name, valid_for(CERTIFICATE_LIFETIME));
        let first = authority("first")?;
        let second = authority("second")?;
        issue(namespace, &first).await?;

        let spec = small_spec_with(json!({"tls": {"mode": "Required", "secretName": OWN_SECRET}}));
        let mut cluster = FlinCluster::create(namespace, NAME, spec).await?;
        cluster.add_user().await?;
        cluster.await_available().await?;

        let load = change_without_disruption(cluster, async |loaded| {
            let cluster = &loaded.cluster;
            let old = cluster.user().credentials().await?;
            issue(namespace, &second).await?;
            change_tls(cluster, json!({}), "NewCAPublished").await?;
            await_clients(loaded).await?;
            change_tls(cluster, json!({"caGraceSeconds": 0}), "Settled").await?;
            await_login(cluster, &old, "UnknownIssuer").await?;
            let ca = Some(second.certificate_pem().to_owned());
            await_login(cluster, &Credentials { ca, ..old }, "PONG").await
        });
        Ok(format!("certificate and issuer replaced without a client error; {}", load.await?))
    })
    .await
}

/// Writes the Secret named by `spec.tls.secretName`, with a certificate for the names that
/// docs/operate/security.md requires.
async fn issue(namespace: &TestNamespace, authority: &Authority) -> Result<()> {
    let nodes = format!("{NAME}-nodes.{}.svc", namespace.name);
    let names = [
        format!("{NAME}.{}.svc", namespace.name),
        format!("{nodes}.cluster.local"),
        format!("*.{nodes}.cluster.local"),
        nodes,
        NAME.to_owned(),
        "localhost".to_owned(),
    ];
    let pem = authority.issue(&names, valid_for(CERTIFICATE_LIFETIME))?;

    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": OWN_SECRET},
        "type": "kubernetes.io/tls",
        "stringData": {"tls.crt": pem.certificate, "tls.key": pem.key, "ca.crt": pem.ca},
    });
    let parameters = PatchParams::apply("flin-e2e").force();
    namespace.api::<Secret>().patch(OWN_SECRET, &parameters, &Patch::Apply(secret)).await?;
    Ok(())
}

/// Makes a change under load. No request may fail, and no node may restart.
async fn change_without_disruption(
    mut cluster: FlinCluster,
    change: impl AsyncFnOnce(&LoadedCluster) -> Result<()>,
) -> Result<String> {
    cluster.clients_reconnect = true;
    let options = LoadOptions { connections: 8, ..LoadOptions::modest(200, 8) };
    let ((), result) = with_load(&cluster, &options, async |loaded| {
        loaded.settled(3, TIMEOUT).await?;
        let begin_us = unix_us();
        change(loaded).await?;

        let impact = loaded.impact(begin_us, after_reconnect_us()).await?;
        ensure!(impact.retries == 0 && impact.writes > 0, "clients were affected: {impact}");
        let uids = loaded.observer.pods().uids;
        ensure!(uids.values().all(|uids| uids.len() == 1), "a pod was replaced: {uids:?}");
        ensure!(restarts(&loaded.cluster).await? == 0, "a node has restarted");
        Ok(())
    })
    .await?;
    Ok(summarize(&result))
}

async fn check_rejected_clients(cluster: &FlinCluster) -> Result<()> {
    let namespace = &cluster.namespace;
    let valid = cluster.user().credentials().await?;
    let foreign = Authority::generate("foreign", valid_for(TIMEOUT))?.certificate_pem().to_owned();
    await_login(cluster, &Credentials { ca: None, ..valid.clone() }, "TLS").await?;
    await_login(cluster, &Credentials { ca: Some(foreign), ..valid.clone() }, "UnknownIssuer")
        .await?;
    await_login(cluster, &valid.with_password(Some("wrong")), "WRONGPASS").await?;

    let scraper = namespace.credentials(&format!("{NAME}-metrics")).await?;
    let Err(refusal) = namespace.scrape(NODE, &scraper.with_password(None)).await else {
        bail!("metrics are served without a password");
    };
    ensure!(refusal.to_string().contains("401"), "metrics without a password: {refusal}");
    let metrics = namespace.scrape(NODE, &scraper).await?;
    for counter in ["flin_tls_refusals_total", "flin_auth_refusals_total"] {
        let counts = |line: &str| line.starts_with(counter) && !line.ends_with(" 0");
        ensure!(metrics.lines().any(counts), "{counter} has counted nothing");
    }
    Ok(())
}

/// Checks that a user has the permissions in its spec until the user is deleted.
async fn permissions(cluster: &FlinCluster) -> Result<()> {
    let user = FlinUser::named(&cluster.namespace, "reader");
    user.apply(json!({"cluster": NAME, "access": "read", "keys": ["shop:*"]})).await?;
    let credentials = user.credentials().await?;
    await_login(cluster, &credentials, "PONG").await?;

    let mut connection = cluster.namespace.connect(NODE, &credentials).await?;
    for (command, expected) in
        [("GET shop:1", "Ok(nil)"), ("SET shop:1 a", "NOPERM"), ("GET other", "NOPERM")]
    {
        let reply = call(&mut connection, command).await;
        ensure!(reply.contains(expected), "{command}: {reply}");
    }

    user.delete().await?;
    await_login(cluster, &credentials, "WRONGPASS").await?;
    let reply = call(&mut connection, "GET shop:1").await;
    ensure!(!reply.contains("Ok(nil)"), "a deleted user's connection can still read");
    Ok(())
}

/// Replaces the CA and all passwords at the same time. The grace periods are ended once the clients
/// have the new Secret.
async fn rotate(loaded: &LoadedCluster) -> Result<()> {
    let cluster = &loaded.cluster;
    let old = cluster.user().credentials().await?;
    let passwords = json!({"stringData": {"client-password": "second", "peer-secret": "other"}});
    let secrets = cluster.namespace.api::<Secret>();
    secrets.patch(&cluster.secret(), &PatchParams::default(), &Patch::Merge(passwords)).await?;
    change_tls(cluster, json!({"caGeneration": 1}), "NewCAPublished").await?;
    change_password(cluster, json!({"generation": 1})).await?;
    await_clients(loaded).await?;
    await_login(cluster, &old, "PONG").await?;

    change_password(cluster, json!({"generation": 1, "graceSeconds": 0})).await?;
    change_tls(cluster, json!({"caGraceSeconds": 0}), "Settled").await?;
    let admin = cluster.admin_credentials().await?;
    await_login(cluster, &admin, "PONG").await?;
    await_login(cluster, &old, "UnknownIssuer").await?;
    await_login(cluster, &Credentials { ca: admin.ca, ..old }, "WRONGPASS").await?;
    cluster.flin(&["cluster", "status"]).await.map(drop)
}

async fn enable_tls(loaded: &LoadedCluster) -> Result<()> {
    let cluster = &loaded.cluster;
    let plain = cluster.user().credentials().await?;
    change_tls(cluster, json!({"mode": "Optional"}), "Settled").await?;
    await_clients(loaded).await?;
    await_login(cluster, &plain, "PONG").await?;
    change_tls(cluster, json!({"mode": "Required"}), "Settled").await?;
    await_login(cluster, &plain, "TLS").await
}

async fn change_tls(cluster: &FlinCluster, tls: Value, reason: &str) -> Result<()> {
    cluster.change(json!({"tls": tls})).await?;
    let has_reason = |object: &Value| condition(object, "TLSReady")["reason"] == reason;
    cluster.await_status(&format!("TLS is {reason}"), TIMEOUT, has_reason).await.map(drop)
}

async fn change_password(cluster: &FlinCluster, password: Value) -> Result<()> {
    cluster.user().apply(json!({"cluster": NAME, "access": "admin", "password": password})).await?;
    cluster.user().credentials().await.map(drop)
}

/// Waits until all clients have reconnected with the current password and CAs.
async fn await_clients(loaded: &LoadedCluster) -> Result<()> {
    let cluster = &loaded.cluster;
    let pods = loaded.cluster.namespace.api::<Pod>();
    let ca = cluster.admin_credentials().await?.ca;
    let current = Credentials { ca, ..cluster.user().credentials().await? };

    for pod in pods.list(&ListParams::default().labels("batch.kubernetes.io/job-name")).await? {
        let name = pod.name_any();
        await_condition(&format!("{name} has the new Secret"), TIMEOUT, async || {
            if cluster.user().credentials().await? != current {
                return Ok(Poll::Pending(
                    "the user's Secret does not have the current CAs yet".to_owned(),
                ));
            }

            // Changing the pod makes the kubelet refresh its mounted files immediately.
            let touch = json!({"metadata": {"annotations": {"touched": unix_us().to_string()}}});
            pods.patch(&name, &PatchParams::default(), &Patch::Merge(touch)).await?;
            let mounted =
                cluster.exec_in(&name, &["flin-e2e", "--linger-seconds=0", "credentials"]).await?;
            Ok(Poll::when(
                serde_json::from_str::<Credentials>(&mounted)? == current,
                "it still has the old Secret",
            ))
        })
        .await?;
    }

    loaded.impact(unix_us(), after_reconnect_us()).await.map(drop)
}

/// Returns a time by which all current connections will have been replaced.
fn after_reconnect_us() -> u64 {
    unix_us() + 2 * RECONNECT_INTERVAL.as_secs() * 1_000_000
}

/// Waits until logging in and sending `PING` yields a reply or an error that contains `expected`.
async fn await_login(
    cluster: &FlinCluster,
    credentials: &Credentials,
    expected: &str,
) -> Result<()> {
    await_condition(&format!("a login returns {expected}"), TIMEOUT, async || {
        let outcome = match cluster.namespace.connect(NODE, credentials).await {
            Ok(mut connection) => call(&mut connection, "PING").await,
            Err(error) => format!("{error:#}"),
        };
        Ok(Poll::when(outcome.contains(expected), outcome))
    })
    .await
}

/// Sends a command and returns its reply or error as text.
async fn call(connection: &mut Connection, command: &str) -> String {
    let words: Vec<_> = command.split(' ').map(str::as_bytes).collect();
    format!("{:?}", connection.call(&words, REQUEST_TIMEOUT).await)
}
