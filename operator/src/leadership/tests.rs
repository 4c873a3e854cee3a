//! Tests leader election in virtual time, against a fake API server that holds one lease.

use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, Mutex};

use http::{Request, Response};
use kube::Client;
use kube::client::Body;
use tokio_util::task::AbortOnDropHandle;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
struct ApiServer(Arc<Mutex<(u64, serde_json::Map<String, Value>)>>);

struct Operator {
    /// A token whose reference count shows whether the operator's work is running, because the work
    /// holds a clone of it.
    work: Arc<()>,
    cut_off: CancellationToken,
    stop: CancellationToken,
    _task: AbortOnDropHandle<anyhow::Result<()>>,
}

impl Operator {
    fn is_working(&self) -> bool {
        Arc::strong_count(&self.work) > 1
    }
}

impl ApiServer {
    /// Applies `patch` as a merge patch, if it contains any fields. Returns the status code and the
    /// lease.
    fn respond(&self, patch: &Value) -> (u16, Value) {
        let (version, spec) = &mut *self.0.lock().expect("no test panics while holding the lock");
        let expected = patch["metadata"]["resourceVersion"].as_str();
        if expected.is_some_and(|expected| expected != version.to_string()) {
            return (409, json!({"status": "Failure", "reason": "Conflict", "code": 409}));
        }
        if let Some(fields) = patch["spec"].as_object() {
            spec.extend(fields.clone());
            *version += 1;
        }
        (200, json!({"metadata": {"resourceVersion": version.to_string()}, "spec": spec}))
    }

    fn client(&self, cut_off: CancellationToken) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let server = server.clone();
            let is_cut_off = cut_off.is_cancelled();
            async move {
                if is_cut_off {
                    pending::<()>().await;
                }
                let body = request.into_body().collect_bytes().await.expect("it is in memory");
                let (code, body) =
                    server.respond(&serde_json::from_slice(&body).unwrap_or_default());
                sleep(Duration::from_millis(10)).await;
                let body = Body::from(body.to_string().into_bytes());
                Ok::<_, Infallible>(
                    Response::builder().status(code).body(body).expect("it is valid"),
                )
            }
        });
        Client::new(service, "flin-system")
    }

    fn start(&self, name: &str) -> Operator {
        let cut_off = CancellationToken::new();
        let stop = CancellationToken::new();
        let work = Arc::new(());
        let leases = Api::default_namespaced(self.client(cut_off.clone()));
        let candidate = Candidate::new(leases, None, name.to_owned());

        let weak = Arc::downgrade(&work);
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            let work = || async {
                let _working = weak.upgrade();
                pending().await
            };
            candidate.lead(&Metrics::default(), &stopped, work).await
        });

        Operator { work, cut_off, stop, _task: AbortOnDropHandle::new(task) }
    }

    /// Starts two operators at the same moment. Returns the leader and the standby.
    async fn elect(&self) -> (Operator, Operator) {
        let one = self.start("one");
        let other = self.start("other");
        for _ in 0..60 {
            sleep(SECOND).await;
            assert_ne!(one.is_working(), other.is_working());
        }
        if one.is_working() { (one, other) } else { (other, one) }
    }
}

#[tokio::test(start_paused = true)]
async fn clock_of_the_holder_does_not_matter() {
    for year in [2001, 2101] {
        let server = ApiServer::default();
        let standby = server.start("standby");
        for second in 10..20 {
            let time = format!("{year}-01-01T00:00:{second}.000000Z");
            server.respond(&json!({"spec": {"holderIdentity": "skewed", "renewTime": time}}));
            sleep(RENEW_DEADLINE).await;
            assert!(!standby.is_working(), "{year}");
        }
        sleep(LEASE_DURATION).await;
        assert!(standby.is_working(), "{year}");
    }
}

#[tokio::test(start_paused = true)]
async fn leader_without_the_api_stops_before_the_standby_starts() {
    let (leader, standby) = ApiServer::default().elect().await;
    leader.cut_off.cancel();
    sleep(RENEW_DEADLINE + SECOND).await;
    assert_eq!((leader.is_working(), standby.is_working()), (false, false));
    sleep(RENEW_DEADLINE).await;
    assert_eq!((leader.is_working(), standby.is_working()), (false, true));
}

#[tokio::test(start_paused = true)]
async fn leader_that_stops_transfers_leadership_immediately() {
    let (leader, standby) = ApiServer::default().elect().await;
    leader.stop.cancel();
    sleep(RETRY_PERIOD + SECOND).await;
    assert_eq!((leader.is_working(), standby.is_working()), (false, true));
}

#[tokio::test(start_paused = true)]
async fn leader_stops_when_another_holds_the_lease() {
    let server = ApiServer::default();
    let (leader, _standby) = server.elect().await;
    server.respond(&json!({"spec": {"holderIdentity": "third"}}));
    sleep(2 * RETRY_PERIOD + SECOND).await;
    assert!(!leader.is_working());
}
