//! Configures the client for S3 and S3-compatible servers.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Setting, Checksum};

use super::settings::{Variables, check_name, client_options};

/// The variables that can name the endpoint, from the highest precedence to the lowest.
const ENDPOINT_VARIABLES: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

pub(super) const KEYS: &str = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// Applies every `AWS_*` variable that the client knows.
pub(super) fn configure(
    variables: &Variables,
    ambient_credentials: bool,
) -> Result<AmazonS3Builder, String> {
    let mut endpoint = None;
    for name in ENDPOINT_VARIABLES {
        endpoint = endpoint.or(variables.endpoint(name)?);
    }

    // Not every store can delete several objects in one request.
    let mut builder = AmazonS3Builder::new()
        .with_client_options(client_options(endpoint))
        .with_disable_bulk_delete(true);

    // A bucket with Object Lock rejects uploads that have no checksum.
    if variables.text("AWS_CHECKSUM_ALGORITHM").is_none() {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }

    for name in variables.names().filter(|name| name.starts_with("AWS_")) {
        let Ok(setting) = name.to_ascii_lowercase().parse::<Setting>() else { continue };
        let Some(value) = variables.word(name)? else { continue };
        match setting {
            Setting::Checksum if value.eq_ignore_ascii_case("none") => {}
            Setting::Endpoint | Setting::S3Endpoint => {}
            _ => builder = builder.with_config(setting, value),
        }
    }
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(endpoint);
    }

    let value = |setting| builder.get_config_value(&setting);
    if let Some(region) = value(Setting::Region) {
        check_name("region", &region)?;
    }
    let has_keys = value(Setting::AccessKeyId).and(value(Setting::SecretAccessKey)).is_some();
    if !has_keys && !ambient_credentials {
        return Err(missing_credentials(variables));
    }
    Ok(builder)
}

fn missing_credentials(variables: &Variables) -> String {
    let advice = format!("set {KEYS}, or allow --ambient-credentials");
    if variables.text("AWS_PROFILE").is_none() {
        return advice;
    }
    format!(
        "{advice}; AWS_PROFILE is not supported, but `aws configure export-credentials --format \
         env` prints the keys of a profile"
    )
}
