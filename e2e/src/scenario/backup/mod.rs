//! Backs up a cluster under load, deletes it along with its volumes, and restores it to a point
//! between two known writes, with a different number of nodes and partitions.

mod data;
pub(super) mod settings;
pub(super) mod standby;
pub(super) mod switchover;
pub(super) mod undo;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, ListParams, PostParams};
use serde_json::{Value, json};

use crate::harness::{
    FlinCluster, Kubernetes, Resource, TestNamespace, small_spec, small_spec_with, with_namespace,
};
use data::{Session, Written};

const CLUSTER: &str = "shop";
const RESTORE_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-backup", async |namespace| {
        let store = create_store(namespace, "backups").await?;
        let cluster = FlinCluster::create_available(namespace, CLUSTER, small_spec()).await?;
        let mut session = Session::open(&cluster).await?;
        let schedule = Resource::new(kubernetes, &namespace.name, "FlinBackupSchedule", "yearly");
        let written = back_up_under_load(&mut session, &schedule, &store).await?;

        session.call("SET first 1").await?;
        let expected = session.content(&written).await?;
        let moment = moment_between_writes().await;
        session.call("SET second 2").await?;
        await_archive(&schedule, Timestamp::now()).await?;

        schedule.delete().await?;
        delete_with_volumes(&cluster).await?;

        let mut session = Session::open(&restore(namespace, &store, moment).await?).await?;
        session.compare(&written, &expected).await?;
        Ok(format!("{written}, restored from 3 nodes and 8 partitions to 2 and 5"))
    })
    .await
}

async fn delete_with_volumes(cluster: &FlinCluster) -> Result<()> {
    cluster.delete().await?;
    let volumes = ListParams::default().labels(&format!("flin.io/cluster={CLUSTER}"));
    let claims = cluster.namespace.api::<PersistentVolumeClaim>();
    claims.delete_collection(&DeleteParams::default(), &volumes).await?;
    Ok(())
}

async fn create_store(namespace: &TestNamespace, name: &str) -> Result<Value> {
    let claim: PersistentVolumeClaim = serde_json::from_value(json!({
        "metadata": {"name": name},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }))?;
    namespace.api().create(&PostParams::default(), &claim).await.context("create the volume")?;
    Ok(json!({"volume": {"claimName": name}, "path": "flin"}))
}

/// Writes continuously from before the full backup until the log archive is running.
async fn back_up_under_load(
    session: &mut Session,
    schedule: &Resource,
    store: &Value,
) -> Result<Written> {
    let mut written = Written::default();
    session.write_round(&mut written).await?;

    let archive = json!({"intervalSeconds": 1});
    let spec =
        json!({"cluster": CLUSTER, "schedule": "@yearly", "store": store, "logArchive": archive});
    schedule.create(spec).await?;

    let has_backup = |status: &Value| status["lastBackup"]["keys"].as_u64() > Some(0);
    let mut ready = std::pin::pin!(schedule.await_ready("the log is archived", has_backup));
    loop {
        session.write_round(&mut written).await?;
        if let Some(result) = ready.as_mut().now_or_never() {
            return result.map(|()| written);
        }
    }
}

/// Returns a timestamp such that no write happens in the same millisecond. The nodes share this
/// host's clock.
async fn moment_between_writes() -> Timestamp {
    let margin = || tokio::time::sleep(Duration::from_millis(50));
    margin().await;
    let moment = Timestamp::now();
    margin().await;
    moment
}

async fn await_archive(schedule: &Resource, time: Timestamp) -> Result<()> {
    let until = |status: &Value| status["archivedUntil"].as_str()?.parse().ok();
    schedule.await_ready("the last write is archived", |status| until(status) > Some(time)).await
}

/// Restores the cluster. The first attempt uses a wrong backup name, and clients must not be able
/// to reach the cluster until the name is corrected.
async fn restore(
    namespace: &TestNamespace,
    store: &Value,
    moment: Timestamp,
) -> Result<FlinCluster> {
    let from = json!({"store": store, "time": format!("{moment:.3}"), "backupName": "mistyped"});
    let spec = json!({
        "replicas": 2,
        "replicationFactor": 1,
        "partitions": 5,
        "bootstrap": {"restoreFrom": from},
    });
    let cluster = FlinCluster::create(namespace, CLUSTER, small_spec_with(spec)).await?;

    let has_failed = |object: &Value| object["status"]["restore"]["phase"] == "Failed";
    cluster.await_status("the restore fails", RESTORE_TIMEOUT, has_failed).await?;
    let message = cluster.await_reason("Ready", "False", "RestoreFailed").await?;
    ensure!(message.contains("mistyped"), "the message does not name the backup: {message}");

    let service = ListParams::default().labels(&format!("kubernetes.io/service-name={CLUSTER}"));
    for slice in namespace.api::<EndpointSlice>().list(&service).await? {
        ensure!(
            json!(slice)["endpoints"][0].is_null(),
            "clients can reach a cluster that has not been restored"
        );
    }

    cluster.change(json!({"bootstrap": {"restoreFrom": {"backupName": null}}})).await?;
    cluster.await_available().await?;
    Ok(cluster)
}
