//! A store that is backed by a bucket in S3 or an S3-compatible server.

use std::error::Error as _;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Setting, Checksum};
use object_store::path::Path;
use object_store::{
    BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, ObjectStoreExt, RetryConfig,
};
use tokio::runtime::Handle;
use url::Url;

use crate::error::{Error, Result};
use crate::format::object::check_size;
use crate::store::Store;

/// The minimum delay before each of a request's ten retries.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The timeout for one request. Retries stop after three minutes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The error code that Amazon returns for a stalled upload. It comes with status 400, which the
/// client does not retry.
const STALLED_UPLOAD_CODE: &str = "<Code>RequestTimeout<";
/// The maximum number of attempts for a stalled upload. There is no delay between attempts, because
/// the server has already waited each time.
const UPLOAD_ATTEMPTS: usize = 5;
/// Substrings that identify errors caused by rejected credentials. The text has to be matched
/// because the client only reports a failed listing's status in its message, and because Amazon
/// returns status 400 for an expired session token.
const AUTH_ERROR_MARKERS: [&str; 4] =
    ["status code: 401", "status code: 403", "<Code>ExpiredToken<", "<Code>InvalidToken<"];

/// A store for the objects under a prefix in a bucket. Its methods block, so they must not be
/// called on the threads of an async runtime.
#[derive(Debug)]
pub struct S3 {
    client: AmazonS3,
    prefix: Path,
    runtime: Handle,
}

impl S3 {
    /// Creates a store at `location`, which is `BUCKET` or `BUCKET/PREFIX`. The settings are taken
    /// from the `AWS_*` entries in `variables`. The store only asks the platform for credentials if
    /// `ambient_credentials` is set. This does not send any requests.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if credentials are missing or a setting is malformed.
    pub fn new(
        location: &str,
        variables: impl IntoIterator<Item = (String, String)>,
        ambient_credentials: bool,
        runtime: Handle,
    ) -> Result<S3> {
        let refused =
            |reason: String| Error::Refused(format!("cannot use s3://{location}: {reason}"));
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        let prefix = Path::parse(prefix).map_err(|error| refused(error.to_string()))?;
        let builder = configure(variables).map_err(refused)?.with_bucket_name(bucket);
        check(&builder, ambient_credentials).map_err(refused)?;
        flin_tls::install_provider();
        let client = builder.build().map_err(|error| refused(format_error(&error)))?;
        Ok(S3 { client, prefix, runtime })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    /// Returns whether the object's directory can be listed and does not contain the object.
    fn is_unlisted(&self, name: &str) -> bool {
        let (directory, file) = name.rsplit_once('/').unwrap_or(("", name));
        self.list(directory).is_ok_and(|files| files.iter().all(|listed| listed != file))
    }

    fn run<T>(
        &self,
        verb: &str,
        path: &Path,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let done = self.runtime.block_on(request);
        done.map_err(|error| {
            let reason = format_error(&error);
            if !AUTH_ERROR_MARKERS.iter().any(|denial| reason.contains(denial)) {
                return Error::storage(format!("{verb} /{path}"), reason);
            }
            Error::Denied(format!(
                "the store refuses to {verb} /{path}: {reason}\ncheck AWS_ACCESS_KEY_ID and \
                 AWS_SECRET_ACCESS_KEY, and that the bucket allows them to {verb}; then start again"
            ))
        })
    }
}

impl Store for S3 {
    fn put(&self, name: &str, content: Bytes) -> Result<()> {
        let path = self.path(name);
        let upload = || self.run("write", &path, self.client.put(&path, content.clone().into()));
        for _ in 1..UPLOAD_ATTEMPTS {
            match upload() {
                Err(Error::Storage { reason, .. }) if reason.contains(STALLED_UPLOAD_CODE) => {}
                done => return done.map(drop),
            }
        }
        upload().map(drop)
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let path = self.path(name);
        let found = match self.run("read", &path, none_if_not_found(self.client.get(&path))) {
            // Older Ceph versions return 403 for a missing object if the list permission is limited
            // to a prefix.
            Err(Error::Denied(_)) if self.is_unlisted(name) => None,
            found => found?,
        };
        let Some(object) = found else { return Ok(None) };
        check_size(name, object.meta.size)?;
        self.run("read", &path, object.bytes()).map(Some)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>> {
        let path = self.path(dir);
        let listed = self.run("list", &path, self.client.list_with_delimiter(Some(&path)))?;
        let paths =
            listed.objects.iter().map(|object| &object.location).chain(&listed.common_prefixes);
        Ok(paths.filter_map(Path::filename).map(str::to_owned).collect())
    }

    fn list_after(&self, dir: &str, after: &str) -> Result<Vec<String>> {
        let path = self.path(dir);
        let offset = self.path(&format!("{dir}/{after}"));
        let objects = self.client.list_with_offset(Some(&path), &offset);
        let names = objects.map_ok(|object| object.location.filename().unwrap_or("").to_owned());
        // Some servers ignore the offset.
        let names = names.try_filter(|name| future::ready(**name > *after));
        self.run("list", &path, names.try_collect())
    }

    fn delete(&self, name: &str) -> Result<()> {
        let path = self.path(name);
        self.run("delete", &path, none_if_not_found(self.client.delete(&path))).map(drop)
    }

    fn delete_dir(&self, dir: &str) -> Result<()> {
        let path = self.path(dir);
        let objects = self.client.list(Some(&path)).map_ok(|object| object.location).boxed();
        let deleted = self
            .client
            .delete_stream(objects)
            .then(|result| none_if_not_found(future::ready(result)));
        self.run("delete", &path, deleted.try_for_each(async |_| Ok(())))
    }
}

fn configure(
    variables: impl IntoIterator<Item = (String, String)>,
) -> std::result::Result<AmazonS3Builder, String> {
    let options = ClientOptions::new().with_timeout(REQUEST_TIMEOUT);
    let backoff = BackoffConfig { init_backoff: RETRY_DELAY, ..BackoffConfig::default() };
    let retry = RetryConfig { backoff, ..RetryConfig::default() };

    // Not every store can delete several objects in one request.
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options)
        .with_retry(retry)
        .with_disable_bulk_delete(true);

    let mut has_default_checksum = true;
    for (name, value) in variables.into_iter().filter(|(name, _)| name.starts_with("AWS_")) {
        // Values from Kubernetes Secrets often end with a newline.
        let value = value.trim();
        let Ok(setting) = name.to_ascii_lowercase().parse::<Setting>() else { continue };
        if value.is_empty() {
            continue;
        }
        if !value.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!("{name} has a character that is not visible ASCII"));
        }

        if matches!(setting, Setting::Checksum) {
            has_default_checksum = false;
            if value.eq_ignore_ascii_case("none") {
                continue;
            }
        }

        if matches!(setting, Setting::Endpoint | Setting::S3Endpoint) {
            builder = match Url::parse(value).as_ref().map(Url::scheme) {
                Ok("https") => builder,
                // The client fails to start without system certificates, unless it is told not to
                // load them.
                Ok("http") => builder
                    .with_allow_http(true)
                    .with_config(Setting::Client(ClientConfigKey::NoSystemCertificates), "true"),
                _ => {
                    return Err(format!(
                        "{name} is not of the form https://HOST or http://HOST:PORT"
                    ));
                }
            };
        }
        builder = builder.with_config(setting, value);
    }

    // A bucket with Object Lock rejects uploads that have no checksum.
    Ok(if has_default_checksum {
        builder.with_checksum_algorithm(Checksum::SHA256)
    } else {
        builder
    })
}

fn check(builder: &AmazonS3Builder, ambient_credentials: bool) -> std::result::Result<(), String> {
    let value = |setting| builder.get_config_value(&setting);
    let is_name = |name: String| {
        !name.is_empty()
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
    };
    if ![Setting::Bucket, Setting::Region].into_iter().filter_map(value).all(is_name) {
        return Err(
            "names of buckets and regions consist of letters, digits, dots and dashes".into()
        );
    }

    if !ambient_credentials
        && value(Setting::AccessKeyId).and(value(Setting::SecretAccessKey)).is_none()
    {
        return Err(
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or allow --ambient-credentials"
                .into(),
        );
    }
    Ok(())
}

async fn none_if_not_found<T>(
    request: impl Future<Output = object_store::Result<T>>,
) -> object_store::Result<Option<T>> {
    match request.await {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        done => done.map(Some),
    }
}

/// Formats the error and its innermost cause as a single line.
fn format_error(error: &object_store::Error) -> String {
    let mut text = error.to_string();
    let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    if let Some(cause) = cause.map(ToString::to_string).filter(|cause| !text.contains(cause)) {
        text = format!("{text}: {cause}");
    }
    text.replace('\n', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_validated_before_the_client_is_created() {
        let checked = |bucket: &str, endpoint: &str, secret: &str| {
            let variables = [
                ("AWS_ENDPOINT_URL", endpoint),
                ("AWS_ACCESS_KEY_ID", "id"),
                ("AWS_SECRET_ACCESS_KEY", secret),
            ];
            let builder = configure(variables.map(|(name, value)| (name.into(), value.into())))?;
            check(&builder.with_bucket_name(bucket), false)
        };
        let endpoint = "http://127.0.0.1:1";
        assert_eq!(checked("bucket", endpoint, "secret\r\n"), Ok(()));
        assert!(checked("bucket", endpoint, "").unwrap_err().contains("set AWS_ACCESS_KEY_ID"));
        assert!(checked("bucket", endpoint, "\u{feff}secret").unwrap_err().contains("ASCII"));
        assert!(checked("bucket", "localhost:1", "secret").unwrap_err().contains("https://HOST"));
        assert!(checked("a bucket", endpoint, "secret").unwrap_err().contains("names of buckets"));
    }
}
