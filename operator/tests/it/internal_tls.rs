//! Tests the TLS mode `Internal`, which a cluster without `spec.tls` has.

use flin_crds::TlsMode;
use flin_operator::observe::{ClusterAccess, find_cluster};
use flin_tls::valid_for;
use serde_json::{Value, json};

use crate::test_cluster::{SERVICE, STATEFULSET, TestCluster};
use crate::tls::{DAY, NAMES, authority, secret_path};
use crate::upgrading::{NEW, finalized, upgraded};

const METRICS_SERVICE: &str = "/api/v1/namespaces/flin/services/demo-metrics";

/// Returns a cluster that was created with the current version and without `spec.tls`.
async fn running() -> TestCluster {
    let spec = json!({"storage": {"size": "2Gi"}, "image": NEW});
    let test = TestCluster::with_spec(spec).started().await;
    test.run_versions(["0.6.0"; 3]);
    test.change_report(|report| report.feature_level = 6);
    test.load(&[0, 1, 2]).await;
    test
}

#[tokio::test]
async fn new_cluster_has_internal_tls_from_its_first_start() {
    let test = TestCluster::with_spec(json!({"storage": {"size": "2Gi"}, "image": NEW}));
    test.passes(1).await;
    assert_eq!(test.node_mode(), "internal");
    assert!(test.status().tls.unwrap().available);

    // A node would have no TLS without its files, so the pod must not start without them.
    let volumes = test.field(STATEFULSET, "/spec/template/spec/volumes");
    let tls = volumes.as_array().unwrap().iter().find(|volume| volume["name"] == "tls").unwrap();
    let files = &tls["projected"]["sources"][0]["secret"];
    assert_eq!((&files["name"], &files["optional"]), (&json!("demo-internal"), &Value::Null));
}

#[tokio::test]
async fn metrics_and_console_stay_on_the_client_service() {
    let test = running().await;
    assert_eq!(test.condition_summary("TLSReady"), "True Settled");
    assert_eq!(test.condition_summary("Ready"), "True Settled");

    let http = test.field(SERVICE, "/spec/ports/2");
    assert_eq!((&http["port"], &http["appProtocol"]), (&json!(6382), &Value::Null));
    let annotations = test.field(STATEFULSET, "/spec/template/metadata/annotations");
    assert_eq!(annotations["prometheus.io/scrape"], "true");
    assert_eq!(test.api.get(METRICS_SERVICE), None);
    test.assert_idle().await;
}

#[tokio::test]
async fn cluster_stays_ready_without_tls_until_its_upgrade_is_finalized() {
    let test = upgraded().await;
    assert_eq!(test.status().tls_mode(), TlsMode::Off);
    assert_eq!(test.field(&secret_path("demo-internal"), "/data/mode"), Value::Null);
    assert_eq!(test.condition_summary("TLSReady"), "False UpgradeNotFinal");
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn finalized_cluster_reaches_internal_tls_step_by_step_without_a_restart() {
    let test = finalized().await;
    assert_eq!(test.node_mode(), "optional");

    test.load_node(2, 1);
    test.load(&[0, 1]).await;
    assert_eq!(test.node_mode(), "optional", "demo-2 still has a plaintext connection");
    test.load(&[2]).await;
    assert_eq!(test.node_mode(), "internal");

    test.load(&[0, 1, 2]).await;
    assert_eq!(test.condition_summary("TLSReady"), "True Settled");
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    assert_eq!(test.status().rollout.unwrap().updated, 3);
}

#[tokio::test]
async fn nodes_of_the_last_release_never_get_the_mode_that_they_do_not_know() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["tls"] = json!({"mode": "Internal"}));
    test.passes(1).await;
    test.load(&[0, 1, 2]).await;
    assert_eq!(test.node_mode(), "optional");
    assert_eq!(test.condition_summary("Ready"), "False UpgradeNotFinal");
}

#[tokio::test]
async fn nodes_never_accept_plaintext_peers_between_internal_and_required() {
    let test = running().await;
    for (tls, mode) in [(json!({"mode": "Required"}), "required"), (Value::Null, "internal")] {
        test.change_spec(|spec| spec["tls"] = tls);
        test.passes(1).await;
        assert_eq!(test.node_mode(), mode);
    }
}

#[tokio::test]
async fn provided_certificate_is_in_use_before_tls_is_required() {
    let test = running().await;
    test.change_spec(|spec| spec["tls"] = json!({"mode": "Required", "secretName": "mine"}));
    test.load(&[0, 1, 2]).await;
    assert_eq!(test.node_mode(), "internal");

    // The nodes must trust the new CA first, but there is no grace period for clients.
    let given = authority("mine").issue(&NAMES, valid_for(DAY)).unwrap();
    test.give(&given);
    test.passes(2).await;
    assert_eq!(test.node_mode(), "internal");
    test.load(&[0, 1, 2]).await;
    assert_eq!(test.node_files().certificate, given.certificate);
    assert_eq!(test.node_mode(), "required");
}

#[tokio::test]
async fn operator_sends_no_password_while_it_has_lost_the_ca() {
    let test = running().await;
    test.api.change(SERVICE, |service| service["spec"]["clusterIP"] = json!("10.1.0.1"));
    let client = test.api.client();
    let access = async || find_cluster(&client, "flin", "demo").await.unwrap();

    test.api.remove(&secret_path("demo-internal"));
    assert!(matches!(access().await, ClusterAccess::Unavailable { .. }));

    test.passes(1).await;
    let ClusterAccess::Available(endpoint) = access().await else { panic!("it has a new CA") };
    let credentials = endpoint.credentials;
    assert_eq!(credentials.tls_mode, TlsMode::Internal);
    assert!(credentials.is_tls_available && credentials.is_tls_internal);
}
