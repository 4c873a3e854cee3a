//! Computes a fingerprint of everything that a restore depends on: the cluster id and the store's
//! location, passphrase and access keys.
//!
//! The fingerprint is public, so it is an HMAC. The key is the operator's random password for the
//! cluster, since anyone who can read that password can read all the data anyway. Resource versions
//! would not work as a fingerprint, because they also change when a Secret's labels or annotations
//! do.

use flin_crds::{BackupStore, FlinCluster, names};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::{Client, ResourceExt};
use ring::hmac;
use serde_json::{Value, json};

use crate::backup::pod::KEY_PASSPHRASE;
use crate::backup::store::StoreAccess;
use crate::observe::{Result, Source, read};
use crate::requests::namespace_of;
use crate::secrets::text;

/// The annotation on a backup or pod that holds the fingerprint of its settings.
pub(super) const ANNOTATION_FINGERPRINT: &str = "flin.io/backup-fingerprint";

const FINGERPRINT_BYTES: usize = 16;

/// Computes the fingerprint. Returns `None` while the cluster does not have the operator's password
/// yet.
pub(super) async fn fingerprint(
    client: &Client,
    cluster: &FlinCluster,
    store: &BackupStore,
) -> Result<Option<String>> {
    let at = (client, namespace_of(cluster));
    let internal = read::<Secret>(at, names::internal_secret(&cluster.name_any())).await?;
    let Some(key) =
        internal.as_ref().and_then(|secret| text(secret, names::SECRET_OPERATOR_PASSWORD))
    else {
        return Ok(None);
    };

    let credentials = match StoreAccess::new(store).secret {
        Some(secret) => secret_values(at, Some(secret.name), secret.keys).await?,
        None => Value::Null,
    };

    // Existing backups carry fingerprints of this array. If its form changed, an upgrade of the
    // operator would start a new backup for every schedule.
    let parts = json!([
        cluster.status.as_ref().and_then(|status| Some(&status.bootstrap.as_ref()?.cluster_id)),
        cloud_spec(store),
        claim_uid(at, store).await?,
        store.path.as_deref().map(|path| path.trim_end_matches('/')),
        secret_values(at, store.encryption_secret_name.as_ref(), &[KEY_PASSPHRASE]).await?,
        credentials,
    ]);

    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    let tag = hmac::sign(&key, parts.to_string().as_bytes());
    Ok(Some(hex::encode(&tag.as_ref()[..FINGERPRINT_BYTES])))
}

/// Returns the part of the spec that describes the bucket or container, or null for a volume.
fn cloud_spec(store: &BackupStore) -> Value {
    match store {
        BackupStore { gcs: Some(gcs), .. } => json!({"gcs": gcs}),
        BackupStore { azure: Some(azure), .. } => json!({"azure": azure}),
        BackupStore { s3, .. } => json!(s3),
    }
}

/// Returns the name and UID of the store's volume claim. The UID matters because a claim that is
/// recreated under the same name is empty.
async fn claim_uid(at: Source<'_>, store: &BackupStore) -> Result<Value> {
    let Some(volume) = &store.volume else { return Ok(Value::Null) };
    let claim = read::<PersistentVolumeClaim>(at, volume.claim_name.clone()).await?;
    Ok(json!([volume.claim_name, claim.and_then(|claim| claim.metadata.uid)]))
}

/// Returns the values of `keys` in the named Secret, with null for each missing key.
async fn secret_values(at: Source<'_>, name: Option<&String>, keys: &[&str]) -> Result<Value> {
    let Some(name) = name else { return Ok(Value::Null) };
    let secret = read::<Secret>(at, name.clone()).await?;
    Ok(keys.iter().map(|key| json!(secret.as_ref().and_then(|stored| text(stored, key)))).collect())
}
