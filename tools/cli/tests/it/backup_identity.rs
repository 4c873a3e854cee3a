//! Tests that `flin backup` gets a token from each cloud's identity service, and presents it to the
//! store. Both services are mocks on loopback. These tests run the binary, because Google's client
//! reads the address of the metadata server from the environment of its process.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use flin_kit::http;

use crate::command;

/// A response that each cloud's client can parse as an empty listing.
const EMPTY_LISTING: &str = "<Results><Blobs></Blobs></Results>";
/// A response that each cloud's client can parse as its credentials.
const TOKEN: &str = r#"{
    "access_token": "issued-token", "expires_in": 3600, "expires_on": "4102444800",
    "AccessKeyId": "id", "SecretAccessKey": "secret", "Token": "issued-token",
    "Expiration": "2100-01-01T00:00:00Z"
}"#;

/// One of the ways in which a platform provides credentials.
struct Identity {
    store: &'static str,
    /// The variables that the platform sets. `SERVICE` stands for the identity service's address,
    /// and `FILE` for a file that contains `projected-token`.
    variables: &'static [(&'static str, &'static str)],
    /// The texts that the identity service requires in a request.
    required: &'static [&'static str],
    /// The status with which the identity service rejects an unknown identity.
    rejection: u16,
}

const IDENTITIES: [Identity; 4] = [
    // EKS Pod Identity
    Identity {
        store: "s3://bucket",
        variables: &[
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://SERVICE/v1/credentials"),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "FILE"),
        ],
        required: &["GET /v1/credentials", "authorization: projected-token"],
        rejection: 403,
    },
    // Workload Identity Federation for GKE
    Identity {
        store: "gs://bucket",
        variables: &[],
        required: &["/instance/service-accounts/default/token", "metadata-flavor: Google"],
        rejection: 404,
    },
    // Microsoft Entra Workload ID
    Identity {
        store: "az://container",
        variables: &[
            ("AZURE_CLIENT_ID", "client"),
            ("AZURE_TENANT_ID", "tenant"),
            ("AZURE_FEDERATED_TOKEN_FILE", "FILE"),
        ],
        required: &["POST /tenant/oauth2/", "client_id=client", "client_assertion=projected-token"],
        rejection: 400,
    },
    // The managed identity of an Azure machine
    Identity {
        store: "az://container",
        variables: &[("AZURE_CLIENT_ID", "client")],
        required: &["GET /managed?", "client_id=client"],
        rejection: 400,
    },
];

/// The outcome of `flin backup list`.
#[derive(Debug)]
struct Listing {
    succeeded: bool,
    errors: String,
    token_requests: usize,
}

impl Identity {
    fn list(&'static self, options: &str, is_known: bool) -> Listing {
        let token_requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&token_requests);
        let service = http::serve(move |request| {
            counter.fetch_add(1, Relaxed);
            let is_valid = self.required.iter().all(|text| request.contains(text));
            if is_known && is_valid { (200, TOKEN) } else { (self.rejection, "") }
        });
        let service = service.unwrap().to_string();
        let store = http::serve(|request| {
            if request.contains("issued-token") { (200, EMPTY_LISTING) } else { (401, "") }
        });
        let store = format!("http://{}", store.unwrap());

        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("token");
        std::fs::write(&file, "projected-token").unwrap();

        let mut flin = command(&format!("backup list --store {} {options}", self.store));
        flin.envs(loopback_endpoints(&store, &service));
        flin.envs(self.variables.iter().map(|(name, value)| (name, fill(value, &service, &file))));
        let output = flin.output().unwrap();

        Listing {
            succeeded: output.status.success(),
            errors: String::from_utf8(output.stderr).unwrap(),
            token_requests: token_requests.load(Relaxed),
        }
    }
}

/// Overrides every address that a client could fall back to, so that no request leaves loopback.
fn loopback_endpoints(store: &str, service: &str) -> [(&'static str, String); 9] {
    [
        ("AWS_ENDPOINT_URL", store.to_owned()),
        ("AWS_METADATA_ENDPOINT", format!("http://{service}")),
        ("GOOGLE_BASE_URL", store.to_owned()),
        ("GCE_METADATA_HOST", service.to_owned()),
        ("GCE_METADATA_IP", service.to_owned()),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account".to_owned()),
        ("AZURE_STORAGE_ENDPOINT", store.to_owned()),
        // Azure's webhook sets this variable with a trailing slash.
        ("AZURE_AUTHORITY_HOST", format!("http://{service}/")),
        ("IDENTITY_ENDPOINT", format!("http://{service}/managed")),
    ]
}

fn fill(value: &str, service: &str, file: &Path) -> String {
    value.replace("SERVICE", service).replace("FILE", file.to_str().unwrap())
}

#[test]
fn token_of_the_workload_identity_reaches_the_store() {
    for identity in &IDENTITIES {
        let listing = identity.list("--ambient-credentials", true);
        assert!(listing.succeeded && listing.token_requests == 1, "{listing:?}");
    }
}

#[test]
fn unknown_identity_is_reported_as_rejected_credentials() {
    for identity in &IDENTITIES {
        let listing = identity.list("--ambient-credentials", false);
        assert!(listing.errors.contains("check the workload identity"), "{listing:?}");
        assert!(!listing.succeeded && !listing.errors.contains("projected-token"), "{listing:?}");
    }
}

#[test]
fn platform_is_not_asked_for_credentials_without_the_option() {
    for identity in &IDENTITIES {
        let listing = identity.list("", true);
        assert!(listing.errors.contains("allow --ambient-credentials"), "{listing:?}");
        assert_eq!(listing.token_requests, 0);
    }
}
