//! Tests backups against a real S3 server that checks signatures: `rclone serve s3` on loopback.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use flin_backup::{Archiver, Error, Passphrase, Repository, S3, Store, Until};
use flin_data::operation::Write;
use flin_kit::Process;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cluster::Cluster;

const SECRET: &str = "a-secret-for-tests";
/// How long the server may take to start listening.
const START_TIME: Duration = Duration::from_secs(60);

struct Server {
    _process: Process,
    endpoint: String,
    runtime: Runtime,
    _directory: TempDir,
}

impl Server {
    /// Starts a server with a bucket named `backups`. Skips the test if rclone is not installed.
    fn start() -> Self {
        let Some(programs) = std::env::var_os("TEST_SERVERS") else {
            panic!("SKIPPED: rclone is missing; `cargo xtask test` installs it with micromamba");
        };

        let directory = tempfile::tempdir().unwrap();
        let buckets = directory.path().join("buckets");
        std::fs::create_dir_all(buckets.join("backups")).unwrap();
        let mut command = Command::new(Path::new(&programs).join("rclone"));
        command
            .args(["serve", "s3", "--config", "", "--addr", "127.0.0.1:0", "--auth-key"])
            .arg(format!("tester,{SECRET}"))
            .arg(buckets);
        let mut process = Process::start(&mut command, &directory.path().join("log")).unwrap();

        // rclone picks a port and logs its URL.
        let host = "http://127.0.0.1:";
        process.wait_for_log(host, START_TIME).unwrap();
        let log = process.log();
        let port = log.split_once(host).and_then(|(_, rest)| rest.split('/').next());
        let endpoint = format!("{host}{}", port.expect("rclone logs its address"));

        let runtime = Runtime::new().unwrap();
        Server { _process: process, endpoint, runtime, _directory: directory }
    }

    fn store(&self, location: &str, secret: &str) -> S3 {
        let variables = [
            ("AWS_ENDPOINT_URL", &*self.endpoint),
            ("AWS_ACCESS_KEY_ID", "tester"),
            ("AWS_SECRET_ACCESS_KEY", secret),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        S3::new(location, variables, false, self.runtime.handle().clone()).unwrap()
    }
}

#[test]
#[ignore = "needs an S3 server"]
fn listing_starts_after_the_given_name_and_stays_in_its_directory() {
    let server = Server::start();
    let store = server.store("backups/demo", SECRET);
    for name in ["log/01-a", "log/02-a", "log/03-a", "rows/04-a"] {
        store.put(name, "content".into()).unwrap();
    }
    assert_eq!(store.list_after("log", "02").unwrap(), ["02-a", "03-a"]);
}

#[test]
#[ignore = "needs an S3 server"]
fn encrypted_backup_and_its_log_are_restored_into_different_partitions() {
    let server = Server::start();
    let passphrase = Passphrase::new("a passphrase for tests").unwrap().without_stretching();
    let repository = Repository {
        passphrase: Some(passphrase),
        ..Repository::new(server.store("backups/team a/demo", SECRET))
    };

    let source = Cluster::new(1);
    source.at(10).write(Write::set("a", "1"));
    repository.create(source.at(15), None).unwrap();
    source.at(20).write(Write::set("b", "1"));
    source.at(30).write(Write::set("c", "1"));
    Archiver::new(&repository, &source).round(|gap| panic!("{gap}")).unwrap();

    let target = Cluster::new(2);
    target.restore_from(&repository, Until::Time(25)).unwrap();
    assert_eq!(target.existing("abc"), "ab");
}

#[test]
#[ignore = "needs an S3 server"]
fn deleting_a_directory_keeps_directories_that_share_its_prefix() {
    let server = Server::start();
    let store = server.store("backups/demo", SECRET);
    for name in ["full/1/a", "full/1/b/c", "full/10/a"] {
        store.put(name, name.into()).unwrap();
    }
    store.delete_dir("full/1").unwrap();
    store.delete("full/absent").unwrap();
    assert_eq!(store.get("full/1/b/c").unwrap(), None);
    assert_eq!(store.get("full/10/a").unwrap().unwrap(), "full/10/a");
    assert_eq!(store.list("full/10").unwrap(), ["a"]);
    assert_eq!(store.list("").unwrap(), ["full"]);
}

#[test]
#[ignore = "needs an S3 server"]
fn wrong_secret_and_missing_bucket_are_reported() {
    let server = Server::start();
    for (location, secret, cause) in
        [("backups", "hunter2", "SignatureDoesNotMatch"), ("absent", SECRET, "NoSuchBucket")]
    {
        let repository = Repository::new(server.store(location, secret));
        let error = repository.create(&Cluster::new(1), None).unwrap_err();
        let text = error.to_string();
        assert_eq!(matches!(error, Error::Denied(_)), secret != SECRET, "{text}");
        assert!(error.is_transient(), "{text}");
        assert!(text.contains(cause) && !text.contains(secret), "{text}");
    }
}
