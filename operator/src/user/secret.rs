//! The Secret of a user, which an application mounts as it is.

use flin_crds::{FlinUser, names};
use flin_tls::CA_FILE;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::core::ObjectMeta;
use kube::{Resource, ResourceExt};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::passwords::Passwords;
use crate::nodes::Credentials;
use crate::secrets::{Data, text};

const PASSWORD_KEY: &str = "password";
/// The key with the state of the rotation. The dot hides its file.
const ROTATION_KEY: &str = ".rotation";

pub(super) fn name(user: &FlinUser) -> String {
    user.spec.secret_name.clone().unwrap_or_else(|| user.name_any())
}

pub(super) fn metadata(user: &FlinUser) -> ObjectMeta {
    let labels = [
        (names::LABEL_MANAGED_BY.to_owned(), names::OPERATOR.to_owned()),
        (names::LABEL_USER.to_owned(), user.name_any()),
    ];
    ObjectMeta {
        name: Some(name(user)),
        namespace: user.namespace(),
        labels: Some(labels.into()),
        owner_references: Some(user.controller_owner_ref(&()).into_iter().collect()),
        ..ObjectMeta::default()
    }
}

/// The passwords in a Secret. One that was set by hand begins a rotation.
pub(super) fn passwords(secret: &Secret, generation: i32, now: Timestamp) -> Option<Passwords> {
    let password = text(secret, PASSWORD_KEY)?;
    let stored = text(secret, ROTATION_KEY).and_then(|json| serde_json::from_str(json).ok());
    let mut passwords = stored.unwrap_or_else(|| Passwords::new(password.to_owned(), generation));
    if passwords.current != password {
        passwords.replace(password.to_owned(), now);
    }
    Some(passwords)
}

pub(super) fn data(user: &FlinUser, passwords: &Passwords, cluster: &Credentials) -> Data {
    let (name, host, port) = (user.name_any(), &cluster.server_name, names::PORT_RESP);
    let has_tls = cluster.is_tls_available;
    let scheme = if has_tls { "rediss" } else { "redis" };
    let encoded = utf8_percent_encode(&passwords.current, NON_ALPHANUMERIC);
    let mut data = Data::from([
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
