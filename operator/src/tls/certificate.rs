//! Determines the names and lifetime of certificates, and validates a certificate that the user
//! provides.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use flin_crds::names;
use flin_tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, Pem, inspect};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;

use crate::error_chain::error_chain;
use crate::validate::ValidatedCluster;

/// How far a new certificate's validity is backdated to allow for clock skew.
const BACKDATING: Duration = Duration::from_secs(3_600);

/// Returns the names that every certificate must contain, because the nodes, the operator and its
/// Jobs verify them.
fn required_names(cluster: &ValidatedCluster) -> [String; 4] {
    let ValidatedCluster { name, namespace, .. } = cluster;
    let nodes = names::service_host(&names::headless_service(name), namespace);
    let qualified = cluster.nodes_host();
    [names::service_host(name, namespace), nodes, format!("*.{qualified}"), qualified]
}

/// Returns the names for a certificate that the operator issues. A wildcard covers the pods.
pub fn host_names(cluster: &ValidatedCluster) -> Vec<String> {
    let ValidatedCluster { name, namespace, defaults, .. } = cluster;
    let nodes = names::headless_service(name);
    let domain = defaults.cluster_domain.trim_end_matches('.');
    let hosts = [name.clone(), format!("*.{nodes}"), nodes, names::metrics(name)];
    let leader = cluster.spec.service.leader.then(|| names::leader_service(name));
    let qualified = hosts.into_iter().chain(leader.clone()).flat_map(|host| {
        let service = names::service_host(&host, namespace);
        [format!("{service}.{domain}"), service, format!("{host}.{namespace}")]
    });

    let short = [name, "localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let external = cluster.tls.extra_names.iter().chain(&cluster.external_hosts).cloned();
    qualified.chain(short).chain(leader).chain(external).collect()
}

/// Reads and validates the certificate in the Secret that `spec.tls.secretName` names.
///
/// # Errors
/// Returns a message that explains why the nodes could not use the certificate and what to do about
/// it.
pub fn given_certificate(
    secret: &Secret,
    cluster: &ValidatedCluster,
    now: Timestamp,
) -> Result<Pem, String> {
    let file = |key| pem_file(secret, key);
    let pem =
        Pem { certificate: file(CERTIFICATE_FILE)?, key: file(KEY_FILE)?, ca: file(CA_FILE)? };

    pem.check().map_err(|error| error_chain(&error))?;
    if !validity(&pem.certificate).is_some_and(|valid| valid.contains(&SystemTime::from(now))) {
        return Err("the certificate has expired or is not valid yet: renew it".to_owned());
    }

    let chain = inspect(&pem.certificate).map_err(|error| error_chain(&error))?;
    let mut missing = required_names(cluster).to_vec();
    missing.retain(|name| !chain.first().is_some_and(|leaf| leaf.names.contains(name)));
    if !missing.is_empty() {
        return Err(format!("add these DNS names to the certificate: {}", missing.join(", ")));
    }
    Ok(pem)
}

/// Returns the PEM text under `key` in a Secret that the user provides.
pub(super) fn pem_file(secret: &Secret, key: &str) -> Result<String, String> {
    let bytes = secret.data.as_ref().and_then(|data| data.get(key));
    let text = bytes.and_then(|bytes| flin_text::read(&bytes.0[..]).ok()).unwrap_or_default();

    // The text is compared with stored certificates, which end in exactly one line break.
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(format!("the key {key} is missing, or is not PEM text: add it")),
        pem => Ok(format!("{pem}\n")),
    }
}

/// Returns the validity period for a certificate that is issued at `now`.
pub(super) fn validity_period(now: Timestamp, lifetime: Duration) -> Range<SystemTime> {
    let now = SystemTime::from(now);
    now - BACKDATING..now + lifetime
}

/// Returns when the first certificate in `pem` expires.
pub(super) fn expiry(pem: &str) -> Option<Timestamp> {
    validity(pem)?.end.try_into().ok()
}

/// Returns the fraction of its lifetime that the first certificate in `pem` has left, or 0 if there
/// is no certificate.
pub(super) fn lifetime_left(pem: &str, now: Timestamp) -> f64 {
    let share = |valid: Range<SystemTime>| {
        let left = valid.end.duration_since(now.into()).ok()?;
        Some(left.div_duration_f64(valid.end.duration_since(valid.start).ok()?))
    };
    validity(pem).and_then(share).unwrap_or_default()
}

pub(super) fn validity(pem: &str) -> Option<Range<SystemTime>> {
    Some(inspect(pem).ok()?.into_iter().next()?.valid)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    #[test]
    fn pem_file_ends_in_one_line_break_however_it_was_saved() {
        let read = |bytes: &[u8]| {
            let data = [("ca.crt".to_owned(), ByteString(bytes.to_vec()))].into();
            pem_file(&Secret { data: Some(data), ..Secret::default() }, "ca.crt")
        };
        for bytes in [&b"PEM"[..], b"PEM\n", b"\xef\xbb\xbfPEM\r\n\r\n", b"\xff\xfeP\0E\0M\0\n\0"] {
            assert_eq!(read(bytes).as_deref(), Ok("PEM\n"));
        }
        assert!(read(b"\n").is_err() && read(b"\x30\x82").is_err());
    }
}
