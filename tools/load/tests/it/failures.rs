//! Tests that errors are either counted with their messages or reported before the run starts.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use flin_load::{LoadError, Plan, run};
use flin_resp::Value;

use super::server::{Behavior, Server};
use super::{plan, run_plan};

#[test]
fn errors_are_counted_by_kind() {
    let server = Server::with(|store, request| match &request[0][..] {
        b"GET" => Behavior::Reply(Value::error("LOADING wait for it")),
        b"SET" if store.sets == 300 => Behavior::Reply(Value::error("OOM no room")),
        _ => Behavior::Normal,
    });
    let measurements = run_plan(&plan(&server.address, 1_000)).measurements;
    assert_eq!(measurements.errors["LOADING"].first, "LOADING wait for it");
    assert_eq!(measurements.errors["OOM"].first, "OOM no room");
    // The fill wrote every key.
    assert_eq!((measurements.reads.answered, measurements.writes.answered), (0, 200));
    assert_eq!(measurements.errors["LOADING"].count + measurements.errors["OOM"].count, 800);
}

#[test]
fn broken_connection_reconnects_and_its_requests_count_as_errors() {
    let hung_up = AtomicBool::new(false);
    let server = Server::with(move |store, _| {
        let should_disconnect = store.sets == 500 && !hung_up.swap(true, Ordering::SeqCst);
        if should_disconnect { Behavior::Disconnect } else { Behavior::Normal }
    });
    let plan = Plan { verify: true, ..plan(&server.address, 2_000) };
    let measurements = run_plan(&plan).measurements;
    let lost = &measurements.errors["connection"];
    assert!((1..=3).contains(&lost.count), "{lost:?}");
    assert!(lost.first.contains(&server.address), "{lost:?}");
    assert_eq!(measurements.all().answered + lost.count, 2_000);
    assert!(measurements.wrong.is_empty(), "{:?}", measurements.wrong);
}

#[test]
fn wrong_address_and_password_are_reported_before_the_run() {
    let failure = |plan: Plan| run(&plan, |_| {}).unwrap_err();
    let locked = Server::with(|_, request| match &request[0][..] {
        b"AUTH" if request[1] == "secret" => Behavior::Reply(Value::OK),
        b"AUTH" => Behavior::Reply(Value::error("WRONGPASS no")),
        _ => Behavior::Normal,
    });
    let with =
        |password: &str| Plan { password: Some(password.to_owned()), ..plan(&locked.address, 10) };
    assert_eq!(run_plan(&with("secret")).measurements.all().answered, 10);
    assert!(matches!(failure(with("guess")), LoadError::Refused { .. }));

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let other = std::thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        // Read the request first, because closing a connection with unread data would lose the
        // response.
        assert!(client.read(&mut [0; 100]).unwrap() > 0);
        client.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
    });
    assert!(matches!(failure(plan(&address, 10)), LoadError::NotResp { .. }));
    other.join().unwrap();
    assert!(matches!(failure(plan(&address, 10)), LoadError::Connect { .. }));

    let alone = Plan { cluster: true, ..plan(&Server::well_behaved().address, 10) };
    assert!(matches!(failure(alone), LoadError::NoCluster { .. }));
}

#[test]
fn inconsistent_plan_is_rejected_with_a_remedy() {
    let base = || plan("127.0.0.1:1", 10);
    let rows = [
        (Plan { value_bytes: 10, verify: true, ..base() }, "take 24 bytes"),
        (Plan { reads_percent: 0, verify: true, ..base() }, "the workload has none"),
        (Plan { keys: 41, verify: true, ..base() }, "42 to 100000000 keys"),
        (Plan { connections: 1, ..base() }, "each thread needs one"),
        (Plan { prefix: "{a}".to_owned(), ..base() }, "braces"),
    ];
    for (plan, expected) in rows {
        let failure = run(&plan, |_| {}).unwrap_err().to_string();
        assert!(failure.contains(expected), "{failure}");
    }
}

#[test]
fn every_connection_opts_out_of_ordering_even_if_the_server_rejects_it() {
    for password in [None, Some("secret".to_owned())] {
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = requests.clone();
        let server = Server::with(move |_, request| {
            if request == ["CLIENT", "UNORDERED", "ON"] {
                counter.fetch_add(1, Ordering::SeqCst);
            }
            if request[0] == "AUTH" { Behavior::Reply(Value::OK) } else { Behavior::Normal }
        });

        let plan = Plan { unordered: true, password, ..plan(&server.address, 100) };
        let measurements = run_plan(&plan).measurements;
        assert_eq!(measurements.all().answered, 100);
        assert!(measurements.errors.is_empty(), "{:?}", measurements.errors);
        assert!(requests.load(Ordering::SeqCst) >= plan.connections);
    }
}
