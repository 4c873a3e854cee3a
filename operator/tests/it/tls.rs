//! Tests for the steps of TLS reconciliation. The fake nodes load the Secret only when a test tells
//! them to.

use std::time::{Duration, SystemTime};

use flin_crds::{Tls, TlsMode};
use flin_operator::nodes::LoadedTls;
use flin_operator::tls::{Input, TlsState, advance};
use flin_tls::{Authority, Pem, inspect, valid_for};
use k8s_openapi::ByteString;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::fake_api_server::Fault;
use crate::test_cluster::{SECRET, SERVICE, STATEFULSET, TestCluster, pod_path};

pub const DAY: Duration = Duration::from_secs(86_400);
pub const NAMES: [&str; 4] = [
    "demo.flin.svc",
    "demo-nodes.flin.svc",
    "demo-nodes.flin.svc.cluster.local",
    "*.demo-nodes.flin.svc.cluster.local",
];

pub fn secret_path(name: &str) -> String {
    format!("/api/v1/namespaces/flin/secrets/{name}")
}

impl TestCluster {
    pub fn with_tls(tls: Value) -> Self {
        Self::with_spec(json!({"storage": {"size": "2Gi"}, "tls": tls}))
    }

    /// Returns a running cluster that requires TLS and gives clients no grace period to trust a new
    /// CA.
    pub async fn with_required_tls() -> Self {
        let test = Self::with_tls(json!({"mode": "Required", "caGraceSeconds": 0})).started().await;
        test.load(&[0, 1, 2]).await;
        test.api.writes();
        test
    }

    pub fn secret_text(&self, name: &str, key: &str) -> String {
        let value = self.api.get(&secret_path(name)).expect("it is there")["data"][key].take();
        let bytes: ByteString = serde_json::from_value(value).expect("it has the key");
        String::from_utf8(bytes.0).expect("it is text")
    }

    pub fn node_files(&self) -> Pem {
        let [certificate, key, ca] =
            ["tls.crt", "tls.key", "ca.crt"].map(|key| self.secret_text("demo-internal", key));
        Pem { certificate, key, ca }
    }

    pub fn node_mode(&self) -> String {
        self.secret_text("demo-internal", "mode")
    }

    /// Makes these nodes load the Secret, then reconciles until the operator can make no more
    /// progress.
    pub async fn load(&self, ordinals: &[usize]) {
        ordinals.iter().for_each(|ordinal| self.load_node(*ordinal, 0));
        self.passes(3).await;
    }

    pub fn load_node(&self, ordinal: usize, plain_peer_connections: u64) {
        let mode = self.node_mode().parse().expect("it is a mode");
        let fingerprint = self.node_files().fingerprint();
        let loaded = LoadedTls {
            mode,
            fingerprint,
            public_fingerprint: String::new(),
            plain_peer_connections,
        };
        self.nodes
            .tls
            .lock()
            .expect("not poisoned")
            .insert(format!("10.0.0.{}", ordinal + 1), loaded);
    }

    pub fn give(&self, Pem { certificate, key, ca }: &Pem) {
        let [certificate, key, ca] =
            [certificate, key, ca].map(|pem| ByteString(pem.clone().into()));
        let data = json!({"tls.crt": certificate, "tls.key": key, "ca.crt": ca});
        self.api.put(&secret_path("mine"), json!({"data": data}));
    }
}

fn trusts(node: &Pem, peer: &Pem) -> bool {
    Pem { ca: node.ca.clone(), ..peer.clone() }.check().is_ok()
}

pub fn authority(name: &str) -> Authority {
    Authority::generate(name, valid_for(DAY)).expect("the name is valid")
}

#[tokio::test]
async fn new_cluster_requires_tls_from_its_first_start_and_then_causes_no_writes() {
    let test = TestCluster::with_tls(json!({"mode": "Required"}));
    test.passes(1).await;
    assert_eq!(test.node_mode(), "required");
    let names = inspect(&test.node_files().certificate).unwrap().remove(0).names;
    assert!(NAMES.iter().all(|name| names.iter().any(|found| found == name)), "{names:?}");
    assert_eq!(test.secret_text("demo-ca", "ca.crt"), test.node_files().ca);
    let password = test.secret_text("demo-metrics", "password");
    assert_eq!(test.secret_text("demo-internal", "metrics-password"), password);

    let mut test = TestCluster::with_required_tls().await;
    test.restart_operator();
    test.passes(3).await;
    assert_eq!(test.condition_summary("TLSReady"), "True Settled");
    assert_eq!(test.api.writes(), Vec::<String>::new());
}

#[tokio::test]
async fn running_cluster_switches_to_required_tls_step_by_step_without_a_restart() {
    let test = TestCluster::running().await;
    let port_names = || {
        let ports = test.field(SERVICE, "/spec/ports");
        ports.as_array().unwrap().iter().map(|port| port["name"].clone()).collect::<Vec<_>>()
    };
    let ports_before = port_names();
    test.change_spec(|spec| spec["tls"] = json!({"mode": "Required"}));
    test.passes(3).await;
    assert!(test.condition("TLSReady").message.contains("demo-0 does not report"));
    test.load_node(2, 1);
    test.load(&[0, 1]).await;
    assert!(
        test.condition("TLSReady").message.contains("demo-2 still has unencrypted connections")
    );
    assert!(!test.status().tls.unwrap().available);
    test.load(&[2]).await;
    assert!(test.status().tls.unwrap().available);
    assert_eq!(test.node_mode(), "required");
    assert_eq!(test.condition_summary("TLSReady"), "False NodesLoading");
    assert_eq!(test.status().rollout.unwrap().updated, 3);
    assert_eq!(port_names(), ports_before);
}

#[tokio::test]
async fn tls_is_switched_off_only_when_no_node_requires_it() {
    let test = TestCluster::with_required_tls().await;
    test.change_spec(|spec| spec["tls"] = json!({"mode": "Off"}));
    test.passes(1).await;
    test.load(&[0, 2]).await;
    assert_eq!(test.node_mode(), "optional");
    test.load(&[1]).await;
    assert_eq!(test.node_mode(), "off");
    assert_eq!(test.status().rollout.unwrap().updated, 3);
}

#[tokio::test]
async fn nodes_and_clients_trust_all_nodes_throughout_a_ca_rotation_despite_failed_writes() {
    // A step writes at most two Secrets. Every second pass fails, either between the two writes or
    // after them.
    for (after_writes, takes_effect) in [(0, true), (1, true)] {
        let mut test = TestCluster::with_required_tls().await;
        let old = test.node_files();
        let mut nodes = vec![old.clone(); 3];
        test.change_spec(|spec| spec["tls"]["caGeneration"] = json!(1));
        for round in 0..14 {
            let ordinal = round % 3;
            test.api.fail((round % 2 == 0).then_some(Fault { after_writes, takes_effect }));
            test.pass().await.ok();
            test.restart_operator();
            test.load_node(ordinal, 0);
            nodes[ordinal] = test.node_files();
            let client = Pem { ca: test.secret_text("demo-ca", "ca.crt"), ..old.clone() };
            let newest = &nodes[ordinal];
            let oldest = &nodes[(ordinal + 1) % 3];
            assert!(trusts(newest, oldest) && trusts(oldest, newest), "{after_writes}");
            assert!(trusts(&client, oldest) && trusts(&client, newest), "{after_writes}");
        }
        assert_eq!(test.condition_summary("TLSReady"), "True Settled");
        assert!(!trusts(&test.node_files(), &old));
    }
}

#[tokio::test]
async fn corrupted_internal_secret_is_kept_and_a_lost_one_does_not_open_the_cluster() {
    let test = TestCluster::with_required_tls().await;
    test.api.change(&secret_path("demo-internal"), |secret| {
        secret["data"]["state.json"] = json!("YQ==")
    });
    test.passes(1).await;
    assert_eq!(test.condition_summary("TLSReady"), "False SecretIncomplete");
    assert_eq!(test.secret_text("demo-internal", "state.json"), "a");
    test.api.remove(&secret_path("demo-internal"));
    test.passes(1).await;
    assert_eq!(test.node_mode(), "required");
}

#[tokio::test]
async fn secret_with_another_owner_is_not_overwritten() {
    let test = TestCluster::with_tls(json!({"mode": "Required"}));
    test.api.put(&secret_path("demo-ca"), json!({"data": {"ca.crt": "YQ=="}}));
    test.passes(2).await;
    assert_eq!(test.secret_text("demo-ca", "ca.crt"), "a");
    assert_eq!(test.condition_summary("Available"), "False ObjectNotOurs");
    assert_eq!(test.api.get(STATEFULSET), None);
}

#[tokio::test]
async fn provided_certificate_reaches_the_nodes_only_if_it_is_usable() {
    let test = TestCluster::with_tls(json!({"mode": "Required", "secretName": "mine"}));
    test.passes(2).await;
    assert_eq!(test.condition_summary("Available"), "False CertificateUnusable");
    assert_eq!(test.api.get(STATEFULSET), None);
    let ca = authority("mine");
    let [first, renewed] = [(); 2].map(|()| ca.issue(&NAMES, valid_for(DAY)).unwrap());
    test.give(&first);
    let test = test.started().await;

    let yesterday = SystemTime::now() - 2 * DAY..SystemTime::now() - DAY;
    let foreign = authority("other").issue(&NAMES, valid_for(DAY)).unwrap();
    for (bad, advice) in [
        (ca.issue(&NAMES[..3], valid_for(DAY)).unwrap(), NAMES[3]),
        (ca.issue(&NAMES, yesterday).unwrap(), "expired"),
        (Pem { key: first.key.clone(), ..renewed.clone() }, "tls.key"),
        (Pem { ca: String::new(), ..renewed.clone() }, "ca.crt is missing"),
        (Pem { ca: foreign.ca.clone(), ..renewed.clone() }, "issued by a CA in ca.crt"),
    ] {
        test.give(&bad);
        test.passes(1).await;
        let message = test.condition("TLSReady").message;
        assert!(message.contains(advice), "{message}");
        assert_eq!(test.node_files(), first);
    }

    test.give(&renewed);
    test.passes(1).await;
    assert_eq!(test.node_files(), renewed);

    test.give(&foreign);
    test.passes(1).await;
    test.load(&[0, 1, 2]).await;
    assert_eq!(test.condition_summary("TLSReady"), "False NewCAPublished");
    assert!(trusts(&test.node_files(), &foreign) && trusts(&renewed, &test.node_files()));
}

#[tokio::test]
async fn changed_passwords_reach_the_pods_and_the_operator_password_is_unchanged() {
    let test = TestCluster::running().await;
    let own = test.secret_text("demo-internal", "operator-password");
    let pod = test.api.get(&pod_path(2));
    test.api.change(SECRET, |secret| secret["data"]["client-password"] = json!("YQ=="));
    test.passes(2).await;
    assert_eq!(test.secret_text("demo-internal", "operator-password"), own);
    assert_ne!(test.api.get(&pod_path(2)), pod);
}

/// Runs the planner for every fifth day over eleven years, and returns the final state.
fn after_eleven_years(nodes_respond: bool) -> TlsState {
    let spec = Tls { mode: TlsMode::Required, ..Tls::default() };
    let mut state = TlsState::default();
    let names = NAMES.map(str::to_owned);

    for day in (0..11 * 365).step_by(5) {
        let now = Timestamp::now() + day * DAY;
        let input = Input {
            spec: &spec,
            target: spec.mode,
            cluster: "demo",
            names: &names,
            given: None,
            has_nodes: day > 0,
            now,
        };
        state.is_loading &= !nodes_respond;
        advance(&mut state, &input).expect("the names are valid");
        for pem in [&state.certificate, &state.issuer] {
            let valid = inspect(pem).expect("it is a certificate").remove(0).valid;
            assert!(valid.contains(&SystemTime::from(now + 5 * DAY)), "day {day}");
        }
    }
    state
}

#[test]
fn certificates_never_expire_even_if_a_node_never_responds() {
    for (nodes_respond, trusted) in [(true, 1), (false, 2)] {
        assert_eq!(
            inspect(&after_eleven_years(nodes_respond).trust_bundle).unwrap().len(),
            trusted
        );
    }
}

#[tokio::test]
async fn certificate_signed_by_the_old_ca_is_used_immediately_even_with_an_invalid_spec() {
    let test = TestCluster::with_tls(
        json!({"mode": "Required", "secretName": "mine", "caGraceSeconds": 3_600}),
    );
    let ca = authority("mine");
    let [first, renewed] = [(); 2].map(|()| ca.issue(&NAMES, valid_for(DAY)).unwrap());
    test.give(&first);
    let test = test.started().await;
    test.change_spec(|spec| spec["podTemplate"] = json!({"spec": {"nodeSelektor": {}}}));

    let other = authority("other");
    test.give(&Pem { ca: format!("{}{}", other.certificate_pem(), renewed.ca), ..renewed.clone() });
    test.passes(1).await;
    assert_eq!(test.node_files().certificate, renewed.certificate);
}

#[test]
fn new_ca_is_used_before_the_old_one_expires() {
    let spec = Tls { mode: TlsMode::Required, secret_name: Some("mine".into()), ..Tls::default() };
    let issue = |ca_days| {
        let ca = Authority::generate("mine", valid_for(ca_days * DAY)).unwrap();
        ca.issue(&NAMES, valid_for(60 * DAY)).unwrap()
    };
    let new = issue(365);
    let start = Timestamp::now();

    // Only the CA that issued the certificate counts, wherever it is in the bundle.
    for (issuer_days, other_days, expected_day) in [(3, 365, 2), (365, 3, 7)] {
        let mut old = issue(issuer_days);
        old.ca.insert_str(0, &issue(other_days).ca);
        let mut state = TlsState::default();
        let mut step = |given: &Pem, hour: u32| {
            let input = Input {
                spec: &spec,
                target: spec.mode,
                cluster: "demo",
                names: &[],
                given: Some(given),
                has_nodes: hour > 0,
                now: start + DAY * hour / 24,
            };
            state.is_loading = false;
            advance(&mut state, &input).unwrap();
            state.certificate == given.certificate
        };

        assert!(step(&old, 0));
        let switch_hour = (1..30 * 24).find(|hour| step(&new, *hour)).unwrap();
        assert_eq!(switch_hour / 24, expected_day);
    }
}

#[tokio::test]
async fn expired_ca_is_reported_and_replaced_without_a_grace_period() {
    let test = TestCluster::with_tls(json!({"mode": "Required", "secretName": "mine"}));
    let yesterday = SystemTime::now() - 2 * DAY..SystemTime::now() - DAY;
    let expired = Authority::generate("mine", yesterday).unwrap();
    test.give(&expired.issue(&NAMES, valid_for(DAY)).unwrap());
    let test = test.started().await;
    test.load(&[0, 1, 2]).await;
    assert_eq!(test.condition_summary("Ready"), "False CertificateUnusable");

    let new = authority("new").issue(&NAMES, valid_for(DAY)).unwrap();
    test.give(&new);
    test.passes(1).await;
    assert_eq!(test.node_files().certificate, new.certificate);
}
