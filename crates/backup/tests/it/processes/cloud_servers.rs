//! Runs a server on loopback for each cloud.
//!
//! | cloud | server | checks credentials |
//! |---|---|---|
//! | S3 | `rclone serve s3` | yes |
//! | Azure Blob Storage | Azurite, Microsoft's emulator | yes |
//! | Google Cloud Storage | `rclone serve s3` | no |
//!
//! The client for Google Cloud Storage uses the XML API, whose requests for objects have the same
//! form as in S3. The emulator fake-gcs-server does not accept that API's uploads.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use flin_backup::{Cloud, CloudStore};
use flin_kit::Process;
use serde_json::json;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The key of the S3 user and of the Azure account. It is valid Base64, as Azure requires.
const SECRET: &str = "aSecretForTests0";
/// Shared access signatures, which are signed with [`SECRET`] and valid until 2100. The first two
/// are for the container. Azurite cannot delete with the third, which is for the whole account.
pub(super) const SAS_FULL: &str = "sv=2020-10-02&sr=c&sp=rwdl&se=2100-01-01T00:00:00Z\
                                   &sig=DcEaQQBk1EL3cU%2FQ5L%2FmssrHBFYhvaOrRMvgnEB02Zk%3D";
pub(super) const SAS_READ_ONLY: &str = "sv=2020-10-02&sr=c&sp=rl&se=2100-01-01T00:00:00Z\
                                        &sig=UnICkk47s7BGCi9fj2KkV2Dz5F1%2FgM5%2FAKP71RzawWE%3D";
const SAS_ACCOUNT: &str = "sv=2020-10-02&ss=b&srt=co&sp=rwdlc&se=2100-01-01T00:00:00Z\
                           &sig=GsxvOrnV4eGwM2jQPXxm4jrxfojHan44ryzRH4HqjM0%3D";

/// How long a server may take to start listening.
const START_TIME: Duration = Duration::from_secs(120);

/// A server with a bucket named `backups`.
pub(super) struct Server {
    cloud: Cloud,
    /// The variables that name the server, and hold valid credentials for it.
    variables: Vec<(&'static str, String)>,
    runtime: Runtime,
    _process: Process,
    _directory: TempDir,
}

impl Server {
    /// Starts the server for `cloud`. Skips the test if the server is not installed.
    pub(super) fn start(cloud: Cloud) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut command = match cloud {
            Cloud::S3 => rclone(directory.path(), &["--auth-key", &format!("tester,{SECRET}")]),
            Cloud::Gcs => rclone(directory.path(), &[]),
            Cloud::Azure => azurite(directory.path()),
        };
        let mut process = Process::start(&mut command, &directory.path().join("log")).unwrap();
        let address = logged_address(&mut process);

        let variables = match cloud {
            Cloud::S3 => vec![
                ("AWS_ENDPOINT_URL", format!("http://{address}")),
                ("AWS_ACCESS_KEY_ID", "tester".to_owned()),
                ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
            ],
            Cloud::Gcs => vec![
                ("GOOGLE_BASE_URL", format!("http://{address}")),
                ("GOOGLE_APPLICATION_CREDENTIALS", google_key_file(directory.path())),
            ],
            Cloud::Azure => {
                create_container(&address);
                vec![
                    ("AZURE_STORAGE_ENDPOINT", format!("http://{address}/tester/")),
                    ("AZURE_STORAGE_ACCOUNT_NAME", "tester".to_owned()),
                    ("AZURE_STORAGE_ACCOUNT_KEY", SECRET.to_owned()),
                ]
            }
        };

        let runtime = Runtime::new().unwrap();
        Server { cloud, variables, runtime, _process: process, _directory: directory }
    }

    pub(super) fn store(&self, location: &str) -> CloudStore {
        self.store_with(location, &[])
    }

    /// Returns a store for which `changes` replace or add variables.
    pub(super) fn store_with(&self, location: &str, changes: &[(&str, &str)]) -> CloudStore {
        let variables = self.variables.iter().map(|(name, value)| (*name, value.as_str()));
        let variables = variables.chain(changes.iter().copied());
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let runtime = self.runtime.handle().clone();
        CloudStore::new(self.cloud, location, variables, false, None, runtime).unwrap()
    }
}

fn installed(program: &str) -> PathBuf {
    let Some(programs) = std::env::var_os("TEST_SERVERS") else {
        panic!("{program} is missing; `cargo xtask test` installs it with micromamba");
    };
    Path::new(&programs).join(program)
}

fn rclone(directory: &Path, options: &[&str]) -> Command {
    let buckets = directory.join("buckets");
    std::fs::create_dir_all(buckets.join("backups")).unwrap();

    let mut command = Command::new(installed("rclone"));
    command.args(["serve", "s3", "--config", "", "--addr", "127.0.0.1:0"]);
    command.args(options).arg(buckets);
    command
}

fn azurite(directory: &Path) -> Command {
    let Some(program) = std::env::var_os("TEST_AZURITE") else {
        panic!("Azurite is missing; `cargo xtask test` installs it with npm");
    };
    let mut command = Command::new(program);
    command.env("AZURITE_ACCOUNTS", format!("tester:{SECRET}")).current_dir(directory);
    command.args(["--blobHost", "127.0.0.1", "--blobPort", "0", "--inMemoryPersistence"]);
    command
}

/// Waits until the server has picked a port and logged its URL.
fn logged_address(process: &mut Process) -> String {
    let log_prefix = "http://127.0.0.1:";
    process.wait_for_log(log_prefix, START_TIME).unwrap();
    let log = process.log();
    let (_, rest) = log.split_once(log_prefix).unwrap();
    let port: String = rest.chars().take_while(char::is_ascii_digit).collect();
    format!("127.0.0.1:{port}")
}

fn create_container(address: &str) {
    let mut stream = TcpStream::connect(address).unwrap();
    let target = format!("/tester/backups?restype=container&{SAS_ACCOUNT}");
    write!(stream, "PUT {target} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n")
        .unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
}

/// Generates the key file of a service account, and returns its path. The client signs its own
/// tokens with the key, so it needs no token service.
fn google_key_file(directory: &Path) -> String {
    let generated = Command::new(installed("openssl")).args(["genrsa", "2048"]).output().unwrap();
    let key = json!({
        "type": "service_account",
        "client_email": "tester@example.invalid",
        "private_key_id": "1",
        "private_key": String::from_utf8(generated.stdout).unwrap(),
    });

    let path = directory.join("a key.json");
    std::fs::write(&path, key.to_string()).unwrap();
    path.to_str().unwrap().to_owned()
}
