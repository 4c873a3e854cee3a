//! Tests the requests that are sent to the clouds and how their rejections are interpreted. The
//! tests use a mock server on loopback, because they cover rules that the emulators do not have.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use flin_backup::{Cloud, CloudStore, Error, Store};
use flin_kit::http;
use tokio::runtime::Runtime;

const LISTING: &str = "<ListBucketResult><Contents><Key>folder/a</Key><Size>1</Size>\
    <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";

/// A key for which Google's client signs no tokens.
const GOOGLE_KEY: &str = r#"{
    "type": "service_account", "disable_oauth": true,
    "client_email": "", "private_key_id": "", "private_key": ""
}"#;

/// Returns a store backed by a mock server. The server calls `answer` with each request to get the
/// response status and body.
fn cloud_store(
    cloud: Cloud,
    runtime: &Runtime,
    checksum: &str,
    answer: impl Fn(&str) -> (u16, &'static str) + Send + 'static,
) -> CloudStore {
    store_at(cloud, runtime, checksum, &format!("http://{}", http::serve(answer).unwrap()), None)
}

fn store_at(
    cloud: Cloud,
    runtime: &Runtime,
    checksum: &str,
    endpoint: &str,
    silence_limit: Option<Duration>,
) -> CloudStore {
    let variables = [
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_CHECKSUM_ALGORITHM", checksum),
        ("GOOGLE_BASE_URL", endpoint),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", GOOGLE_KEY),
        ("AZURE_STORAGE_ENDPOINT", endpoint),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "c2VjcmV0"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    CloudStore::new(cloud, "bucket", variables, false, silence_limit, runtime.handle().clone())
        .unwrap()
}

/// Works like [`cloud_store`] for S3.
fn store(
    runtime: &Runtime,
    checksum: &str,
    answer: impl Fn(&str) -> (u16, &'static str) + Send + 'static,
) -> CloudStore {
    cloud_store(Cloud::S3, runtime, checksum, answer)
}

/// Makes every kind of call to every cloud, and returns the errors that the response causes.
fn errors_of_every_call(status: u16, body: &'static str) -> Vec<Error> {
    let runtime = Runtime::new().unwrap();
    let results = [Cloud::S3, Cloud::Gcs, Cloud::Azure].into_iter().flat_map(|cloud| {
        let store = cloud_store(cloud, &runtime, "", move |_| (status, body));
        [
            store.put("a", "1".into()),
            store.get("a").map(drop),
            store.list("").map(drop),
            store.list_after("folder", "a").map(drop),
            store.delete("a"),
            store.delete_dir("folder"),
        ]
    });
    results.map(Result::unwrap_err).collect()
}

#[test]
fn uploads_have_a_checksum_unless_it_is_turned_off() {
    let runtime = Runtime::new().unwrap();
    let locked = |head: &str| (if head.contains("\nx-amz-checksum-") { 200 } else { 400 }, "");
    let is_accepted = |checksum| store(&runtime, checksum, locked).put("a", "1".into()).is_ok();
    assert_eq!(["", "crc64nvme", "none"].map(is_accepted), [true, true, false]);
}

#[test]
fn store_without_bulk_delete_can_delete_even_missing_objects() {
    let runtime = Runtime::new().unwrap();
    for status in [204, 404] {
        let store = store(&runtime, "", move |head| match head.split(' ').next() {
            Some("GET") => (200, LISTING),
            Some("DELETE") => (status, ""),
            _ => (405, ""),
        });
        store.delete("a").unwrap();
        store.delete_dir("folder").unwrap();
    }
}

#[test]
fn every_call_distinguishes_rejected_credentials_from_other_failures() {
    for (status, body, is_denied) in [
        (401, "", true),
        (403, "", true),
        (400, "<Error><Code>ExpiredToken</Code></Error>", true),
        (400, "<Error><Code>InvalidRequest</Code></Error>", false),
    ] {
        for error in errors_of_every_call(status, body) {
            assert_eq!(matches!(error, Error::Denied(_)), is_denied, "{error}");
        }
    }
}

#[test]
fn every_call_reports_a_missing_bucket() {
    for body in ["<Code>NoSuchBucket</Code>", "<Code>ContainerNotFound</Code>"] {
        for error in errors_of_every_call(404, body) {
            assert!(error.to_string().contains("bucket does not exist, so create it"), "{error}");
        }
    }
}

#[test]
fn stalled_upload_is_retried_a_limited_number_of_times() {
    let runtime = Runtime::new().unwrap();
    let is_stored = |stalls: usize| {
        let requests = AtomicUsize::new(0);
        let store = store(&runtime, "", move |_| match requests.fetch_add(1, Relaxed) < stalls {
            true => (400, "<Error><Code>RequestTimeout</Code></Error>"),
            false => (200, ""),
        });
        store.put("a", "1".into()).is_ok()
    };
    assert_eq!([1, 4, 5].map(is_stored), [true, true, false]);
}

#[test]
fn forbidden_object_counts_as_missing_only_if_its_directory_does_not_list_it() {
    let runtime = Runtime::new().unwrap();
    let ceph = |head: &str| if head.contains("prefix=folder") { (200, LISTING) } else { (403, "") };
    let store = store(&runtime, "", ceph);
    assert_eq!(store.get("folder/b").unwrap(), None);
    assert!(matches!(store.get("folder/a"), Err(Error::Denied(_))));
    assert!(matches!(store.get("other/b"), Err(Error::Denied(_))));
}

const SILENCE_LIMIT: Duration = Duration::from_secs(2);

/// Reads an object from `endpoint` as a forced promotion does.
fn read_with_limit(endpoint: &str) -> flin_backup::Result<Option<bytes::Bytes>> {
    store_at(Cloud::S3, &Runtime::new().unwrap(), "", endpoint, Some(SILENCE_LIMIT)).get("a")
}

#[test]
fn store_with_a_silence_limit_tells_an_outage_from_a_wrong_setting() {
    let answering = |status| format!("http://{}", http::serve(move |_| (status, "")).unwrap());
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();

    // The client expects TLS, and this server answers in plain text.
    let plain = TcpListener::bind("127.0.0.1:0").unwrap();
    let without_tls = format!("https://{}", plain.local_addr().unwrap());
    thread::spawn(move || {
        let (mut stream, _) = plain.accept().unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
        std::io::copy(&mut stream, &mut std::io::sink())
    });

    for (endpoint, is_outage) in [
        (answering(503), true),
        (format!("http://{}", silent.local_addr().unwrap()), true),
        (answering(301), false),
        (answering(400), false),
        (answering(409), false),
        (without_tls, false),
    ] {
        let error = read_with_limit(&endpoint).unwrap_err();
        assert_eq!(matches!(error, Error::Outage { .. }), is_outage, "{error}");
    }
}

#[test]
fn slow_download_outlasts_the_silence_limit() {
    const BYTES: u32 = 150;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
        let headers = "etag: 1\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT";
        write!(stream, "HTTP/1.1 200 OK\r\n{headers}\r\ncontent-length: {BYTES}\r\n\r\n").unwrap();
        for _ in 0..BYTES {
            thread::sleep(SILENCE_LIMIT / 100);
            stream.write_all(b"x").unwrap();
        }
    });
    assert_eq!(read_with_limit(&endpoint).unwrap().unwrap().len(), BYTES as usize);
}
