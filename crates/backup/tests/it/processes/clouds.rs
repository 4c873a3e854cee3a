//! Tests that the store behaves alike on the servers of all clouds. Each test starts one server for
//! all its checks, because Azurite takes seconds to start.

use flin_backup::{Archiver, Cloud, Error, Passphrase, Repository, Store, Until};
use flin_data::operation::Write;

use super::cloud_servers::{SAS_FULL, SAS_READ_ONLY, Server};
use crate::cluster::Cluster;

#[test]
#[ignore = "needs an S3 server"]
fn s3_holds_backups() {
    let server = Server::start(Cloud::S3);
    check_store(&server);
    check_wrong_key_is_denied(&server, "AWS_SECRET_ACCESS_KEY");
}

#[test]
#[ignore = "needs an S3 server"]
fn google_cloud_storage_holds_backups() {
    check_store(&Server::start(Cloud::Gcs));
}

#[test]
#[ignore = "needs Azurite"]
fn azure_blob_storage_holds_backups() {
    let server = Server::start(Cloud::Azure);
    check_store(&server);
    check_wrong_key_is_denied(&server, "AZURE_STORAGE_ACCOUNT_KEY");
    check_signature_grants_only_its_permissions(&server);
}

fn check_store(server: &Server) {
    check_listing_starts_after_the_given_name_and_stays_in_its_directory(server);
    check_deleting_a_directory_keeps_directories_that_share_its_prefix(server);
    check_encrypted_backup_and_its_log_are_restored_into_different_partitions(server);
    check_missing_bucket_is_not_mistaken_for_an_empty_one(server);
}

fn check_listing_starts_after_the_given_name_and_stays_in_its_directory(server: &Server) {
    let store = server.store("backups/listing");
    for name in ["log/01-a", "log/02-a", "log/03-a", "rows/04-a"] {
        store.put(name, "content".into()).unwrap();
    }
    assert_eq!(store.list_after("log", "02").unwrap(), ["02-a", "03-a"]);
    assert_eq!(store.list_after("log", "02-a").unwrap(), ["03-a"]);
}

fn check_deleting_a_directory_keeps_directories_that_share_its_prefix(server: &Server) {
    let store = server.store("backups/team a/deleting");
    for name in ["full/1/a", "full/1/b/c", "full/10/a"] {
        store.put(name, name.into()).unwrap();
    }
    store.delete_dir("full/1").unwrap();
    store.delete_dir("full/2").unwrap();
    store.delete("full/absent").unwrap();

    assert_eq!(store.get("full/1/b/c").unwrap(), None);
    assert_eq!(store.get("full/10/a").unwrap().unwrap(), "full/10/a");
    assert_eq!(store.list("full/10").unwrap(), ["a"]);
    assert_eq!(store.list("").unwrap(), ["full"]);
}

fn check_encrypted_backup_and_its_log_are_restored_into_different_partitions(server: &Server) {
    let passphrase = Passphrase::new("a passphrase for tests").unwrap().without_stretching();
    let repository = Repository {
        passphrase: Some(passphrase),
        ..Repository::new(server.store("backups/team a/demo"))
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

fn check_missing_bucket_is_not_mistaken_for_an_empty_one(server: &Server) {
    let store = server.store("absent");
    for result in [store.put("a", "1".into()), store.get("a").map(drop), store.list("").map(drop)] {
        let error = result.unwrap_err();
        assert!(matches!(error, Error::MissingBucket(_)), "{error}");
        assert!(error.to_string().contains("absent does not exist, so create it"), "{error}");
    }
}

fn check_wrong_key_is_denied(server: &Server, variable: &str) {
    let repository = Repository::new(server.store_with("backups", &[(variable, "hunter22")]));
    let error = repository.create(&Cluster::new(1), None).unwrap_err();
    let text = error.to_string();
    assert!(matches!(error, Error::Denied(_)), "{text}");
    assert!(text.contains(variable) && !text.contains("hunter22"), "{text}");
}

fn check_signature_grants_only_its_permissions(server: &Server) {
    let [full, read_only] = [SAS_FULL, SAS_READ_ONLY].map(|token| {
        let changes = [("AZURE_STORAGE_ACCOUNT_KEY", ""), ("AZURE_STORAGE_SAS_TOKEN", token)];
        server.store_with("backups/signed", &changes)
    });
    full.put("a", "1".into()).unwrap();
    assert_eq!(read_only.list("").unwrap(), ["a"]);
    assert_eq!(read_only.get("a").unwrap().unwrap(), "1");

    for result in [read_only.put("b", "1".into()), read_only.delete("a")] {
        let error = result.unwrap_err();
        assert!(matches!(error, Error::Denied(_)), "{error}");
        assert!(!error.to_string().contains("sig="), "{error}");
    }

    full.delete("a").unwrap();
    assert_eq!(full.get("a").unwrap(), None);
}
