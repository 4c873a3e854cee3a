//! Maintains the annotations that a spec requests for volume claims and Secrets.
//!
//! These objects are not written with server-side apply, so the API server does not know which
//! annotations belong to the operator. Each object therefore lists them in [`ANNOTATION_KEYS`].
//! That allows the operator to remove an annotation that has left the spec, while it keeps the
//! annotations of other controllers.

use std::collections::BTreeMap;

use flin_crds::FlinClusterSpec;

/// An object's annotations.
pub(crate) type Annotations = BTreeMap<String, String>;

/// The annotation that lists the keys that came from the spec, separated by commas.
const ANNOTATION_KEYS: &str = "flin.io/spec-annotations";
/// The maximum size of the annotations for one object. Kubernetes allows 256 KiB, which must also
/// hold the list of keys and the annotations of other controllers.
const BYTES_MAX: usize = 64 << 10;

/// Returns the annotations that an object should have if it has `current` and the spec requests
/// `desired`.
pub(crate) fn merge(current: &Annotations, desired: &Annotations) -> Annotations {
    let mut merged = current.clone();
    let previous_keys = merged.remove(ANNOTATION_KEYS).unwrap_or_default();
    for key in previous_keys.split(',') {
        merged.remove(key);
    }

    if !desired.is_empty() {
        let keys: Vec<_> = desired.keys().map(String::as_str).collect();
        merged.insert(ANNOTATION_KEYS.to_owned(), keys.join(","));
        merged.extend(desired.clone());
    }
    merged
}

/// Checks all annotations in a FlinCluster's spec that this module maintains.
pub(crate) fn check_cluster(spec: &FlinClusterSpec) -> Result<(), String> {
    let secrets = &spec.secret_annotations;
    if spec.auth.is_some() && !secrets.auth.is_empty() {
        return Err("secretAnnotations.auth is for the generated Secret: with auth.secretName, \
            annotate your own Secret"
            .to_owned());
    }

    check("storage.annotations", &spec.storage.annotations)?;
    check("secretAnnotations.auth", &secrets.auth)?;
    check("secretAnnotations.ca", &secrets.ca)?;
    check("secretAnnotations.metrics", &secrets.metrics)?;
    check("secretAnnotations.internal", &secrets.internal)
}

/// Checks the annotations in the spec's `field`. If the API server rejected them instead, it would
/// also reject the certificate or password that is written with them.
pub(crate) fn check(field: &str, annotations: &Annotations) -> Result<(), String> {
    for key in annotations.keys() {
        if key.starts_with("flin.io/") {
            return Err(format!("{field}[{key}] cannot be set: it belongs to the operator"));
        }
        if !is_valid_key(key) {
            return Err(format!(
                "{field} has the invalid key {key:?}: use up to 63 letters, digits, '-', '_' and \
                 '.', with an optional prefix such as example.com/"
            ));
        }
    }

    let bytes: usize = annotations.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > BYTES_MAX {
        return Err(format!("{field} has {bytes} bytes: shorten it to {BYTES_MAX}"));
    }
    Ok(())
}

/// Returns whether Kubernetes accepts `key` as the key of an annotation.
fn is_valid_key(key: &str) -> bool {
    let is_word = |word: &str, punctuation: &str| {
        let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
        word.starts_with(is_alphanumeric)
            && word.ends_with(is_alphanumeric)
            && word.chars().all(|next| is_alphanumeric(next) || punctuation.contains(next))
    };
    let is_name = |name: &str| name.len() <= 63 && is_word(name, "-_.");

    let Some((prefix, name)) = key.split_once('/') else { return is_name(key) };
    prefix.len() <= 253 && prefix.split('.').all(|label| is_word(label, "-")) && is_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_follow_the_rules_of_kubernetes() {
        for key in ["a", "Team_1.x", "backup.velero.io/backup-volumes"] {
            assert!(is_valid_key(key), "{key}");
        }
        for key in ["", "a,b", "a b", "/a", "a/", "a/b/c", "a..b/c", "a_b/c", &"a".repeat(64)] {
            assert!(!is_valid_key(key), "{key}");
        }
    }
}
