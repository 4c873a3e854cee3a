//! A store in S3, Google Cloud Storage or Azure Blob Storage. The clouds differ only in how their
//! clients are configured. Azure calls a bucket a container.

mod attempts;
mod azure;
mod failure;
mod gcs;
mod s3;
mod settings;

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryFutureExt, TryStreamExt, future};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
use tokio::runtime::Handle;

use self::failure::{Cause, describe};
use self::settings::{Variables, check_name, retries};
use crate::error::{Error, Result};
use crate::format::object::check_size;
use crate::store::Store;
use crate::store::silence::Silence;

/// The error code that Amazon returns for a stalled upload. It comes with status 400, which the
/// client does not retry.
const STALLED_UPLOAD_CODE: &str = "<Code>RequestTimeout<";
/// The maximum number of attempts for a stalled upload. There is no delay between attempts, because
/// the server has already waited each time.
const UPLOAD_ATTEMPTS: usize = 5;

/// An object storage service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    /// Amazon S3, or a server that is compatible with it.
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage.
    Azure,
}

impl Cloud {
    /// Returns the cloud whose store URLs start with `scheme://`.
    pub fn from_scheme(scheme: &str) -> Option<Cloud> {
        [Cloud::S3, Cloud::Gcs, Cloud::Azure].into_iter().find(|cloud| cloud.scheme() == scheme)
    }

    fn scheme(self) -> &'static str {
        match self {
            Cloud::S3 => "s3",
            Cloud::Gcs => "gs",
            Cloud::Azure => "az",
        }
    }

    /// Returns the cloud's own word for a bucket.
    fn bucket_term(self) -> &'static str {
        match self {
            Cloud::S3 | Cloud::Gcs => "bucket",
            Cloud::Azure => "container",
        }
    }

    /// Returns the names of the variables that hold keys, as a phrase for error messages.
    fn key_variables(self) -> &'static str {
        match self {
            Cloud::S3 => s3::KEYS,
            Cloud::Gcs => gcs::KEYS,
            Cloud::Azure => azure::KEYS,
        }
    }

    fn client(
        self,
        bucket: &str,
        variables: &Variables,
        ambient_credentials: bool,
        retries: RetryConfig,
    ) -> std::result::Result<Box<dyn ObjectStore>, String> {
        fn boxed(client: impl ObjectStore) -> Box<dyn ObjectStore> {
            Box::new(client)
        }

        check_name(self.bucket_term(), bucket)?;
        flin_tls::install_provider();
        let client = match self {
            Cloud::S3 => {
                let builder = s3::configure(variables, ambient_credentials)?.with_retry(retries);
                builder.with_bucket_name(bucket).build().map(boxed)
            }
            Cloud::Gcs => {
                let builder = gcs::configure(variables, ambient_credentials)?.with_retry(retries);
                builder.with_bucket_name(bucket).build().map(boxed)
            }
            Cloud::Azure => {
                let builder = azure::configure(variables, ambient_credentials)?.with_retry(retries);
                builder.with_container_name(bucket).build().map(boxed)
            }
        };
        client.map_err(|error| describe(&error))
    }
}

/// A store for the objects under a prefix in a bucket. Its methods block, so they must not be
/// called on the threads of an async runtime.
pub struct CloudStore {
    cloud: Cloud,
    client: Box<dyn ObjectStore>,
    bucket: String,
    prefix: Path,
    ambient_credentials: bool,
    /// If set, this decides when a request is retried or given up, and the client does not retry.
    silence: Option<Silence>,
    runtime: Handle,
}

/// Omits the client, which holds the credentials.
impl std::fmt::Debug for CloudStore {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}://{}/{}", self.cloud.scheme(), self.bucket, self.prefix)
    }
}

impl CloudStore {
    /// Creates a store at `location`, which is `BUCKET` or `BUCKET/PREFIX`. The settings are taken
    /// from the cloud's environment variables in `variables`. The store only asks the platform for
    /// credentials if `ambient_credentials` is set. This does not send any requests.
    ///
    /// With a `silence_limit`, a call fails with [`Error::Outage`] once the store has sent nothing
    /// for that long, and fails immediately on any other error. Otherwise it is retried for
    /// minutes.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if credentials are missing or a setting is malformed.
    pub fn new(
        cloud: Cloud,
        location: &str,
        variables: impl IntoIterator<Item = (String, String)>,
        ambient_credentials: bool,
        silence_limit: Option<Duration>,
        runtime: Handle,
    ) -> Result<CloudStore> {
        let refused = |reason: String| {
            Error::Refused(format!("cannot use {}://{location}: {reason}", cloud.scheme()))
        };
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        let prefix = Path::parse(prefix).map_err(|error| refused(error.to_string()))?;
        let variables = Variables::new(variables);
        let silence = silence_limit.map(Silence::new);
        let retries = match silence {
            Some(_) => RetryConfig { max_retries: 0, ..retries() },
            None => retries(),
        };
        let client =
            cloud.client(bucket, &variables, ambient_credentials, retries).map_err(refused)?;

        let bucket = bucket.to_owned();
        Ok(CloudStore { cloud, client, bucket, prefix, ambient_credentials, silence, runtime })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    /// Returns whether the object's directory can be listed and does not contain the object.
    fn is_unlisted(&self, name: &str) -> bool {
        let (directory, file) = name.rsplit_once('/').unwrap_or(("", name));
        self.list(directory).is_ok_and(|files| files.iter().all(|listed| listed != file))
    }

    fn run<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        verb: &str,
        path: &Path,
        request: impl Fn() -> F,
    ) -> Result<T> {
        let attempt = || request().map_err(|error| self.explain(verb, path, &error));
        self.runtime.block_on(async {
            match &self.silence {
                Some(silence) => {
                    attempts::until_silent(silence, &format!("{verb} /{path}"), attempt).await
                }
                None => attempt().await,
            }
        })
    }

    /// Records that a part of an answer has arrived.
    fn note_data(&self) {
        if let Some(silence) = &self.silence {
            silence.end();
        }
    }

    /// Downloads the object `name`, or returns `None` if it does not exist. The inner error rejects
    /// an object that is too large.
    async fn download(&self, name: &str) -> object_store::Result<Result<Option<Bytes>>> {
        let Some(object) = none_if_not_found(self.client.get(&self.path(name))).await? else {
            return Ok(Ok(None));
        };
        if let Err(error) = check_size(name, object.meta.size) {
            return Ok(Err(error));
        }

        let mut content = Vec::with_capacity(object.meta.size as usize);
        let mut parts = object.into_stream();
        while let Some(part) = parts.try_next().await? {
            self.note_data();
            content.extend_from_slice(&part);
        }
        Ok(Ok(Some(content.into())))
    }

    /// Converts the client's error into one that says what to do.
    fn explain(&self, verb: &str, path: &Path, error: &object_store::Error) -> Error {
        let act = format!("{verb} /{path}");
        let reason = describe(error);
        let bucket = format!("the {} {}", self.cloud.bucket_term(), self.bucket);

        match Cause::of(error) {
            Cause::Denied => {
                let keys = self.cloud.key_variables();
                let identity =
                    if self.ambient_credentials { "the workload identity, or " } else { "" };
                Error::Denied(format!(
                    "the store refuses to {act}: {reason}\ncheck {identity}{keys}, and that \
                     {bucket} allows these credentials to {verb}; then start again"
                ))
            }
            Cause::MissingBucket => Error::MissingBucket(format!(
                "cannot {act}: {bucket} does not exist, so create it or correct its name: {reason}"
            )),
            Cause::Outage => Error::outage(
                act,
                format!("{reason}; check the store's endpoint and the network, or try again later"),
            ),
            Cause::Other => Error::storage(act, reason),
        }
    }
}

impl Store for CloudStore {
    fn put(&self, name: &str, content: Bytes) -> Result<()> {
        let path = self.path(name);
        let upload = || self.run("write", &path, || self.client.put(&path, content.clone().into()));
        for _ in 1..UPLOAD_ATTEMPTS {
            match upload() {
                Err(Error::Storage { reason, .. }) if reason.contains(STALLED_UPLOAD_CODE) => {}
                done => return done.map(drop),
            }
        }
        upload().map(drop)
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        match self.run("read", &self.path(name), || self.download(name)) {
            // Older Ceph versions return 403 for a missing object if the list permission is limited
            // to a prefix.
            Err(Error::Denied(_)) if self.is_unlisted(name) => Ok(None),
            found => found?,
        }
    }

    fn list(&self, dir: &str) -> Result<Vec<String>> {
        let path = self.path(dir);
        let listed = self.run("list", &path, || self.client.list_with_delimiter(Some(&path)))?;
        let paths =
            listed.objects.iter().map(|object| &object.location).chain(&listed.common_prefixes);
        Ok(paths.filter_map(Path::filename).map(str::to_owned).collect())
    }

    fn list_after(&self, dir: &str, after: &str) -> Result<Vec<String>> {
        let path = self.path(dir);
        let offset = self.path(&format!("{dir}/{after}"));
        self.run("list", &path, || {
            let objects = self.client.list_with_offset(Some(&path), &offset);
            let names = objects.map_ok(|object| {
                self.note_data();
                object.location.filename().unwrap_or("").to_owned()
            });
            // Some servers ignore the offset.
            names.try_filter(|name| future::ready(**name > *after)).try_collect()
        })
    }

    fn delete(&self, name: &str) -> Result<()> {
        let path = self.path(name);
        self.run("delete", &path, || none_if_not_found(self.client.delete(&path))).map(drop)
    }

    fn delete_dir(&self, dir: &str) -> Result<()> {
        let path = self.path(dir);
        self.run("delete", &path, || {
            let objects = self.client.list(Some(&path)).map_ok(|object| object.location).boxed();
            let deleted = self
                .client
                .delete_stream(objects)
                .then(|result| none_if_not_found(future::ready(result)));
            deleted.try_for_each(async |_| Ok(()))
        })
    }
}

/// Returns `None` if the object does not exist. A missing bucket has the same status, but remains
/// an error, because it says nothing about the object.
async fn none_if_not_found<T>(
    request: impl Future<Output = object_store::Result<T>>,
) -> object_store::Result<Option<T>> {
    match request.await {
        Err(error @ object_store::Error::NotFound { .. })
            if Cause::of(&error) != Cause::MissingBucket =>
        {
            Ok(None)
        }
        done => done.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::Cloud::{Azure, Gcs, S3};
    use super::*;

    /// Creates a client from `NAME=VALUE` pairs, and returns the error message or an empty string.
    /// No request is sent.
    fn problem(cloud: Cloud, bucket: &str, pairs: &str, ambient_credentials: bool) -> String {
        let defaults = "AWS_ENDPOINT_URL=http://127.0.0.1:1 GOOGLE_BASE_URL=http://127.0.0.1:1 \
                        AZURE_STORAGE_ENDPOINT=http://127.0.0.1:1 AZURE_STORAGE_ACCOUNT_NAME=a";
        let pairs = defaults.split(' ').chain(pairs.split(' '));
        let pairs = pairs.filter_map(|pair| pair.split_once('='));
        let variables = Variables::new(pairs.map(|(name, value)| (name.into(), value.into())));
        cloud.client(bucket, &variables, ambient_credentials, retries()).err().unwrap_or_default()
    }

    #[test]
    fn bad_setting_is_named_but_not_shown() {
        for (cloud, pairs, expected) in [
            (S3, "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=", "set AWS_ACCESS_KEY_ID"),
            (S3, "AWS_PROFILE=work", "export-credentials"),
            (S3, "AWS_SECRET_ACCESS_KEY=\u{feff}hunter2", "ASCII"),
            (S3, "AWS_ENDPOINT_URL=localhost:1", "https://HOST"),
            (S3, "AWS_REGION=a/b", "name of the region"),
            (Gcs, "", "set GOOGLE_APPLICATION_CREDENTIALS"),
            (Gcs, r#"GOOGLE_SERVICE_ACCOUNT_KEY="hunter2""#, "JSON key"),
            (Gcs, r#"GOOGLE_SERVICE_ACCOUNT_KEY={"type":"external_account"}"#, "not supported"),
            (Gcs, "GOOGLE_APPLICATION_CREDENTIALS=/absent/hunter2", "cannot read the file"),
            (Azure, "AZURE_STORAGE_ACCOUNT_NAME=", "set AZURE_STORAGE_ACCOUNT_NAME"),
            (Azure, "AZURE_STORAGE_ACCOUNT_NAME=a/b", "name of the storage account"),
            (Azure, "AZURE_STORAGE_ENDPOINT=http://127.0.0.1:1/?sig=hunter2", "https://HOST"),
            (Azure, "AZURE_STORAGE_ACCOUNT_KEY=hunter2!", "Invalid Access Key"),
            (Azure, "AZURE_CLIENT_SECRET=hunter2", "set AZURE_CLIENT_ID and AZURE_TENANT_ID"),
            (Azure, "AZURE_FEDERATED_TOKEN_FILE=/token", "--ambient-credentials"),
            (Azure, "AZURE_CREDENTIAL_TYPE=managed_identity", "--ambient-credentials"),
        ] {
            let problem = problem(cloud, "bucket", pairs, false);
            assert!(problem.contains(expected), "{pairs}: {problem}");
            assert!(!problem.contains("hunter2"), "{problem}");
        }
        assert!(problem(Azure, "a container", "", false).contains("name of the container"));
    }

    #[test]
    fn key_may_end_with_a_newline() {
        let pairs = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret\r\n";
        assert_eq!(problem(S3, "bucket", pairs, false), "");
    }

    #[test]
    fn incomplete_workload_identity_does_not_fall_back_to_the_machine() {
        let pairs = "AZURE_FEDERATED_TOKEN_FILE=/token IDENTITY_ENDPOINT=http://127.0.0.1:1";
        assert!(problem(Azure, "container", pairs, true).contains("annotate the ServiceAccount"));
    }
}
