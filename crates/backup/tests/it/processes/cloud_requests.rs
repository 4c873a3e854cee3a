//! Tests the requests that are sent to S3 and how its rejections are interpreted. The tests use a
//! mock server on loopback, because they cover rules that rclone does not implement.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use flin_backup::{Error, S3, Store};
use tokio::runtime::Runtime;

const LISTING: &str = "<ListBucketResult><Contents><Key>folder/a</Key><Size>1</Size>\
    <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";

/// Returns a store backed by a mock server. The server calls `answer` with the head of each request
/// to get the response status and body.
fn store(
    runtime: &Runtime,
    checksum: &str,
    answer: impl Fn(&str) -> (u16, &'static str) + Send + 'static,
) -> S3 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let mut head = String::new();
            while stream.read_line(&mut head).unwrap() > "\r\n".len() {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            stream
                .read_exact(&mut vec![0; length.map_or(0, |text| text.parse().unwrap())])
                .unwrap();

            let (status, body) = answer(&head);
            let headers = format!("connection: close\r\netag: 1\r\ncontent-length: {}", body.len());
            write!(stream.get_mut(), "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").unwrap();
        }
    });

    let variables = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_CHECKSUM_ALGORITHM", checksum),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    S3::new("bucket", variables, false, runtime.handle().clone()).unwrap()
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
    let runtime = Runtime::new().unwrap();
    for (status, body, is_denied) in [
        (401, "", true),
        (403, "", true),
        (400, "<Error><Code>ExpiredToken</Code></Error>", true),
        (400, "<Error><Code>InvalidRequest</Code></Error>", false),
    ] {
        let store = store(&runtime, "", move |_| (status, body));
        for result in [
            store.put("a", "1".into()),
            store.get("a").map(drop),
            store.list("").map(drop),
            store.delete("a"),
            store.delete_dir("folder"),
        ] {
            let error = result.unwrap_err();
            assert_eq!(matches!(error, Error::Denied(_)), is_denied, "{error}");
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
