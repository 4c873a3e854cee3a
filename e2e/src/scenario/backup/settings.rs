//! Changes each of a backup schedule's Secrets in turn, and also its store, while writes continue.
//! The store changes from a volume to S3, and the S3 keys are later revoked. The cluster and the
//! volume are then deleted, and the latest settings alone must be enough to restore all data up to
//! the last write.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use super::data::{Session, Written};
use super::{CLUSTER, await_archive, create_store, delete_with_volumes};
use crate::harness::{
    FlinCluster, Kubernetes, Poll, Resource, S3Server, TestNamespace, await_condition,
    small_spec_with, with_namespace,
};

const PASSPHRASE_SECRET: &str = "passphrase";
const S3_SECRET: &str = "s3-keys";
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// A kubelet may take two minutes to update the files of a Secret.
const PASSWORD_TIMEOUT: Duration = Duration::from_secs(150);

pub(in crate::scenario) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let s3 = S3Server::new(kubernetes).await?;
    let result = with_namespace(kubernetes, "e2e-backup-settings", async |namespace| {
        let old_store = encrypted(create_store(namespace, "old").await?);
        let new_store = encrypted(json!({"s3": s3.store(S3_SECRET), "path": "flin"}));
        let passphrase = json!({"passphrase": "the passphrase that leaked"});
        create_secret(namespace, PASSPHRASE_SECRET, passphrase).await?;
        create_secret(namespace, S3_SECRET, s3.replace_keys().await?).await?;
        let cluster = FlinCluster::create_available(namespace, CLUSTER, spec()).await?;
        let schedule = Resource::new(kubernetes, &namespace.name, "FlinBackupSchedule", "yearly");

        // Connect as the test user, because the `default` user's connections are closed when its
        // old password expires.
        let mut session = Session::open_as(&cluster, &cluster.user().credentials().await?).await?;
        let is_done = Cell::new(false);
        let changes = async {
            change_in_turn(&cluster, &schedule, &old_store, &new_store, &s3).await?;
            is_done.set(true);
            anyhow::Ok(())
        };
        let (written, ()) = futures::try_join!(write_until(&mut session, &is_done), changes)?;
        let last_write = Timestamp::now();
        let expected = session.content(&written).await?;
        await_archive(&schedule, last_write).await?;

        schedule.delete().await?;
        delete_with_volumes(&cluster).await?;
        namespace.api::<PersistentVolumeClaim>().delete("old", &DeleteParams::default()).await?;

        let mut restored = spec();
        restored["bootstrap"] = json!({"restoreFrom": {"store": new_store, "time": "latest"}});
        let cluster = FlinCluster::create_available(namespace, CLUSTER, restored).await?;
        Session::open(&cluster).await?.compare(&written, &expected).await?;
        Ok(format!("{written}, restored after changing the passwords, store, passphrase and keys"))
    })
    .await;
    let removed = s3.remove().await;
    result.and_then(|summary| removed.map(|()| summary))
}

/// Returns the spec of a single node on which an old password expires after two seconds instead of
/// ten minutes.
fn spec() -> Value {
    let node = json!({"name": "node", "env": [{"name": "FLIN_SECRET_GRACE_MS", "value": "2000"}]});
    small_spec_with(json!({
        "replicas": 1,
        "replicationFactor": 1,
        "partitions": 4,
        "podTemplate": {"spec": {"containers": [node]}},
    }))
}

fn encrypted(mut store: Value) -> Value {
    store["encryptionSecretName"] = json!(PASSPHRASE_SECRET);
    store
}

async fn write_until(session: &mut Session, is_done: &Cell<bool>) -> Result<Written> {
    let mut written = Written::default();
    let mut pace = interval(ROUND_INTERVAL);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !is_done.get() {
        pace.tick().await;
        session.write_round(&mut written).await?;
    }
    Ok(written)
}

async fn change_in_turn(
    cluster: &FlinCluster,
    schedule: &Resource,
    old_store: &Value,
    new_store: &Value,
    s3: &S3Server,
) -> Result<()> {
    let namespace = &cluster.namespace;
    let spec = json!({
        "cluster": CLUSTER,
        "schedule": "@yearly",
        "store": old_store,
        "logArchive": {"intervalSeconds": 1},
    });
    await_backup_after(schedule, "its creation", schedule.create(spec)).await?;

    change_passwords(cluster).await?;
    await_archive(schedule, Timestamp::now()).await.context("after new passwords")?;

    let operator_password = change_operator_password(namespace);
    await_backup_after(schedule, "a new operator password", operator_password).await?;

    // A merge patch keeps any fields that it omits, so remove the volume explicitly.
    let mut store = new_store.clone();
    store["volume"] = Value::Null;
    let store = schedule.change(json!({"store": store}));
    await_backup_after(schedule, "a new store", store).await?;

    let passphrase = json!({"passphrase": "the passphrase that restores"});
    let passphrase = change_secret(namespace, PASSPHRASE_SECRET, passphrase);
    await_backup_after(schedule, "a new passphrase", passphrase).await?;

    let keys = async { change_secret(namespace, S3_SECRET, s3.replace_keys().await?).await };
    await_backup_after(schedule, "new S3 keys", keys).await
}

/// Makes a change, and waits until the schedule is ready with different settings than before.
async fn await_backup_after(
    schedule: &Resource,
    what: &str,
    change: impl Future<Output = Result<()>>,
) -> Result<()> {
    let before = schedule.status().await?;
    change.await?;
    let has_backup = |status: &Value| status["fingerprint"] != before["fingerprint"];
    schedule.await_ready(&format!("there is a backup after {what}"), has_backup).await
}

/// Changes `client-password` and `peer-secret`, and waits until the old password has expired.
async fn change_passwords(cluster: &FlinCluster) -> Result<()> {
    let old = cluster.admin_credentials().await?;
    let new = json!({
        "client-password": "another-password",
        "peer-secret": "another-secret-that-the-nodes-share",
    });
    change_secret(&cluster.namespace, &cluster.secret(), new).await?;
    await_condition("only the new password is valid", PASSWORD_TIMEOUT, async || {
        Session::open(cluster).await?;
        Ok(Poll::when(Session::open_as(cluster, &old).await.is_err(), "the old one is valid too"))
    })
    .await
}

/// Removes the password that backups log in with, so that the operator generates a new one.
async fn change_operator_password(namespace: &TestNamespace) -> Result<()> {
    let name = format!("{CLUSTER}-internal");
    let data = namespace.api::<Secret>().get(&name).await?.data.unwrap_or_default();
    let state = data.get("state.json").context("the internal Secret has no state")?;
    let mut state: Value = serde_json::from_slice(&state.0)?;
    state["operatorPassword"] = json!("");
    change_secret(namespace, &name, json!({"state.json": state.to_string()})).await
}

pub(super) async fn create_secret(
    namespace: &TestNamespace,
    name: &str,
    values: Value,
) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name},
        "stringData": values,
    });
    namespace.post("api/v1/{ns}/secrets", secret).await.map(drop)
}

async fn change_secret(namespace: &TestNamespace, name: &str, values: Value) -> Result<()> {
    let patch = Patch::Merge(json!({"stringData": values}));
    let patched = namespace.api::<Secret>().patch(name, &PatchParams::default(), &patch).await;
    patched.map(drop).with_context(|| format!("change Secret {name}"))
}
