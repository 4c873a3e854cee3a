//! Translates a store's spec into what a backup pod needs to reach the store: its location, the
//! environment variables of its cloud, and its credentials.

use flin_crds::{AzureStore, BackupStore, GcsStore, S3Store};

/// The path at which a volume store is mounted.
pub(super) const DIRECTORY_STORE: &str = "/backups";

/// The only key that may be missing from a Secret.
pub(super) const OPTIONAL_KEY: &str = "AWS_SESSION_TOKEN";
const KEYS_S3: &[&str] = &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", OPTIONAL_KEY];
const KEYS_GCS: &[&str] = &["GOOGLE_SERVICE_ACCOUNT_KEY"];
const KEYS_AZURE_ACCOUNT: &[&str] = &["AZURE_STORAGE_ACCOUNT_KEY"];
const KEYS_AZURE_SAS: &[&str] = &["AZURE_STORAGE_SAS_TOKEN"];
/// The keys of every kind of credentials Secret. Each key becomes the environment variable with the
/// same name.
pub(super) const CREDENTIAL_KEYS: [&[&str]; 4] =
    [KEYS_S3, KEYS_GCS, KEYS_AZURE_ACCOUNT, KEYS_AZURE_SAS];

/// How a pod reaches a store.
#[derive(Default)]
pub(super) struct StoreAccess<'a> {
    /// The store's URL or directory, without the spec's `path`.
    pub(super) root: String,
    /// The environment variables that configure the cloud's client, each with its value if the spec
    /// has one.
    pub(super) settings: Vec<(&'static str, Option<&'a String>)>,
    pub(super) secret: Option<CredentialsSecret<'a>>,
    /// The ServiceAccount whose workload identity is used instead of a Secret.
    pub(super) service_account: Option<&'a String>,
}

/// A Secret that holds a store's credentials.
#[derive(Clone, Copy)]
pub(super) struct CredentialsSecret<'a> {
    pub(super) name: &'a String,
    pub(super) keys: &'static [&'static str],
}

impl<'a> StoreAccess<'a> {
    pub(super) fn new(store: &'a BackupStore) -> Self {
        match store {
            BackupStore { s3: Some(s3), .. } => Self::s3(s3),
            BackupStore { gcs: Some(gcs), .. } => Self::gcs(gcs),
            BackupStore { azure: Some(azure), .. } => Self::azure(azure),
            _ => Self { root: DIRECTORY_STORE.to_owned(), ..Self::default() },
        }
    }

    fn s3(s3: &'a S3Store) -> Self {
        Self {
            root: format!("s3://{}", s3.bucket),
            settings: vec![
                ("AWS_ENDPOINT_URL", s3.endpoint.as_ref()),
                ("AWS_REGION", s3.region.as_ref()),
            ],
            secret: CredentialsSecret::new(s3.credentials_secret_name.as_ref(), KEYS_S3),
            service_account: s3.service_account_name.as_ref(),
        }
    }

    fn gcs(gcs: &'a GcsStore) -> Self {
        Self {
            root: format!("gs://{}", gcs.bucket),
            settings: vec![("GOOGLE_BASE_URL", gcs.endpoint.as_ref())],
            secret: CredentialsSecret::new(gcs.credentials_secret_name.as_ref(), KEYS_GCS),
            service_account: gcs.service_account_name.as_ref(),
        }
    }

    fn azure(azure: &'a AzureStore) -> Self {
        let account_key =
            CredentialsSecret::new(azure.credentials_secret_name.as_ref(), KEYS_AZURE_ACCOUNT);
        let sas_token = CredentialsSecret::new(azure.sas_secret_name.as_ref(), KEYS_AZURE_SAS);
        Self {
            root: format!("az://{}", azure.container),
            settings: vec![
                ("AZURE_STORAGE_ACCOUNT_NAME", Some(&azure.account)),
                ("AZURE_STORAGE_ENDPOINT", azure.endpoint.as_ref()),
            ],
            secret: account_key.or(sas_token),
            service_account: azure.service_account_name.as_ref(),
        }
    }
}

impl<'a> CredentialsSecret<'a> {
    fn new(name: Option<&'a String>, keys: &'static [&'static str]) -> Option<Self> {
        name.map(|name| Self { name, keys })
    }
}
