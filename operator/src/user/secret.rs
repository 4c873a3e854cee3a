//! Handles a user's Secret, which an application can mount as is, and the separately owned Secret
//! that may supply the user's password.

use flin_crds::{FlinUser, PasswordSecretKey, names, reason};
use flin_tls::CA_FILE;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::core::ObjectMeta;
use kube::{Client, Resource, ResourceExt};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::passwords::Passwords;
use crate::collection::SyncError;
use crate::nodes::Credentials;
use crate::not_ready::NotReady;
use crate::object_parts::string_map;
use crate::observe;
use crate::requests::is_owned_by;
use crate::secrets::{self, ManagedSecret, SecretData, text};

const PASSWORD_KEY: &str = "password";
/// The key that holds the rotation state. The leading dot makes it a hidden file.
const ROTATION_KEY: &str = ".rotation";

pub(super) fn name(user: &FlinUser) -> String {
    let name = user.spec.secret_name.clone().unwrap_or_else(|| user.name_any());
    let is_taken =
        user.spec.password.secret_key_ref.as_ref().is_some_and(|source| source.name == name);
    if is_taken { name + "-credentials" } else { name }
}

/// Reads a user's Secret. A Secret without an owner counts as ours only if the operator wrote it.
pub(super) async fn read(client: &Client, user: &FlinUser) -> Result<ManagedSecret, SyncError> {
    let is_ours = |secret: &ManagedSecret| {
        secret.stored().is_none_or(|stored| {
            !stored.owner_references().is_empty() || text(stored, ROTATION_KEY).is_some()
        })
    };

    match ManagedSecret::read(client, metadata(user)).await {
        Ok(secret) if is_ours(&secret) => Ok(secret),
        Ok(_) | Err(secrets::Error::NotOurs(_)) => {
            let message = format!(
                "Secret {} exists and was not created for this resource: give it another name, or \
                 take the password from it with spec.password.secretKeyRef",
                name(user)
            );
            Err(NotReady { reason: reason::OBJECT_NOT_OURS, message }.into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Reads the password that `spec.password.secretKeyRef` refers to.
pub(super) async fn given_password(
    client: &Client,
    namespace: &str,
    PasswordSecretKey { name, key }: &PasswordSecretKey,
) -> Result<String, SyncError> {
    let problem = |reason, what: String| {
        let message = format!("Secret {name}, named by spec.password.secretKeyRef, {what}");
        NotReady { reason, message }
    };

    let secret = observe::read::<Secret>((client, namespace), name.clone()).await?;
    let secret = secret
        .ok_or_else(|| problem(reason::SECRET_MISSING, "does not exist: create it".to_owned()))?;
    let password = text(&secret, key).ok_or_else(|| {
        problem(reason::SECRET_INCOMPLETE, format!("has no text in the key {key}: add it"))
    })?;
    Ok(password.to_owned())
}

fn metadata(user: &FlinUser) -> ObjectMeta {
    let labels =
        [(names::LABEL_MANAGED_BY, names::OPERATOR), (names::LABEL_USER, &user.name_any())];
    ObjectMeta {
        name: Some(name(user)),
        namespace: user.namespace(),
        labels: Some(string_map(labels)),
        owner_references: Some(user.controller_owner_ref(&()).into_iter().collect()),
        ..ObjectMeta::default()
    }
}

/// Returns the passwords in the Secret of `user`. A password that was set manually starts a
/// rotation, unless the password comes from another Secret.
pub(super) fn passwords(user: &FlinUser, secret: &Secret, now: Timestamp) -> Option<Passwords> {
    // Ignore the Secret of a deleted FlinUser with the same name, which remains until the garbage
    // collector removes it.
    if !secret.owner_references().is_empty() && !is_owned_by(secret, user) {
        return None;
    }

    let password = text(secret, PASSWORD_KEY)?;
    let spec = &user.spec.password;
    let stored = text(secret, ROTATION_KEY).and_then(|json| serde_json::from_str(json).ok());
    let mut passwords =
        stored.unwrap_or_else(|| Passwords::new(password.to_owned(), spec.generation));
    if passwords.current != password && spec.secret_key_ref.is_none() {
        passwords.replace(password.to_owned(), now);
    }
    Some(passwords)
}

pub(super) fn data(user: &FlinUser, passwords: &Passwords, cluster: &Credentials) -> SecretData {
    let name = user.name_any();
    let host = &cluster.server_name;
    let port = names::PORT_RESP;
    let has_tls = cluster.is_tls_available && !cluster.is_tls_internal;
    let scheme = if has_tls { "rediss" } else { "redis" };
    let encoded = utf8_percent_encode(&passwords.current, NON_ALPHANUMERIC);

    let mut data = SecretData::from([
        ("url", format!("{scheme}://{name}:{encoded}@{host}:{port}")),
        ("host", host.clone()),
        ("port", port.to_string()),
        ("username", name),
        (PASSWORD_KEY, passwords.current.clone()),
        (ROTATION_KEY, serde_json::to_string(passwords).expect("it has no maps")),
    ]);
    data.extend(has_tls.then(|| (CA_FILE, cluster.trust_bundle.clone())));
    data
}
