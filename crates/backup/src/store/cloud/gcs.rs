//! Configures the client for Google Cloud Storage.

use object_store::gcp::GoogleCloudStorageBuilder;
use serde_json::Value;

use super::settings::{Variables, client_options};

const KEY_VARIABLE: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const FILE_VARIABLE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

pub(super) const KEYS: &str = "GOOGLE_APPLICATION_CREDENTIALS or GOOGLE_SERVICE_ACCOUNT_KEY";

/// Applies the documented variables. With ambient credentials and no key, the client reads the file
/// of `gcloud auth application-default login`, or else asks the metadata server.
pub(super) fn configure(
    variables: &Variables,
    ambient_credentials: bool,
) -> Result<GoogleCloudStorageBuilder, String> {
    let endpoint = variables.endpoint("GOOGLE_BASE_URL")?;
    let mut builder =
        GoogleCloudStorageBuilder::new().with_client_options(client_options(endpoint));
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(endpoint);
    }

    if let Some(key) = variables.text(KEY_VARIABLE) {
        check_credentials(KEY_VARIABLE, key, &["service_account"])?;
        Ok(builder.with_service_account_key(key))
    } else if let Some(path) = variables.text(FILE_VARIABLE) {
        let content = std::fs::read_to_string(path)
            .map_err(|error| format!("cannot read the file that {FILE_VARIABLE} names: {error}"))?;
        let source = format!("the file that {FILE_VARIABLE} names");
        check_credentials(&source, &content, &["service_account", "authorized_user"])?;
        Ok(builder.with_application_credentials(path))
    } else if ambient_credentials {
        Ok(builder)
    } else {
        Err(format!("set {KEYS}, or allow --ambient-credentials"))
    }
}

/// Checks that `json` holds credentials of one of the given types. The client's own error would not
/// say what is expected, and may quote the key.
fn check_credentials(source: &str, json: &str, types: &[&str]) -> Result<(), String> {
    let credentials: Value = serde_json::from_str(json).unwrap_or_default();
    match credentials["type"].as_str() {
        Some(found) if types.contains(&found) => Ok(()),
        Some("external_account") => Err(format!(
            "{source} configures an external account, which is not supported: use a service \
             account's key, or --ambient-credentials on Google Cloud"
        )),
        _ => Err(format!("{source} must contain the JSON key of a service account")),
    }
}
