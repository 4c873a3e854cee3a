//! Builds the Secret with random passwords. The operator creates it once, and after that only users
//! change the passwords.

use flin_crds::names;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;

use super::metadata;
use crate::secrets::random_password;
use crate::validate::ValidatedCluster;

/// Builds a Secret with new random passwords.
///
/// # Errors
/// Fails if the operating system cannot provide random bytes.
pub fn secret(cluster: &ValidatedCluster) -> Result<Secret, getrandom::Error> {
    let mut data = std::collections::BTreeMap::new();
    for key in [names::SECRET_CLIENT_PASSWORD, names::SECRET_PEER_SECRET] {
        data.insert(key.to_owned(), ByteString(random_password()?.into_bytes()));
    }
    Ok(Secret {
        metadata: metadata(cluster, cluster.passwords.secret_name().to_owned()),
        type_: Some("Opaque".to_owned()),
        data: Some(data),
        ..Secret::default()
    })
}
