//! Tests for `spec.tls.publicSecretName`.

use std::time::SystemTime;

use flin_tls::{Pem, PublicCertificate, valid_for};
use serde_json::{Value, json};

use crate::test_cluster::{STATEFULSET, TestCluster};
use crate::tls::{DAY, authority, secret_path};

const NAME: &str = "db.example.com";

fn issue(names: &[&str]) -> Pem {
    authority("public").issue(names, valid_for(DAY)).expect("the names are valid")
}

/// Returns a running cluster that has the `public` certificate in its spec. Its nodes report a
/// version without public certificates.
async fn cluster_with(public: &Pem) -> TestCluster {
    let test = TestCluster::with_required_tls().await;
    test.give(public);
    test.change_spec(|spec| spec["tls"]["publicSecretName"] = json!("mine"));
    test.passes(1).await;
    test
}

fn mounted(test: &TestCluster) -> [String; 2] {
    ["public.crt", "public.key"].map(|key| test.secret_text("demo-internal", key))
}

async fn load_public(test: &TestCluster) {
    let [certificate, key] = mounted(test);
    let public = PublicCertificate::new(certificate, key).expect("it is usable");
    for node in test.nodes.tls.lock().expect("not poisoned").values_mut() {
        node.public_fingerprint = public.fingerprint.clone();
    }
    test.passes(1).await;
}

#[tokio::test]
async fn certificate_is_added_renewed_and_removed_without_a_restart_or_a_change_of_trust() {
    let test = TestCluster::with_required_tls().await;
    let set = test.api.get(STATEFULSET);
    let own = test.node_files();
    test.change_spec(|spec| spec["tls"]["publicSecretName"] = json!("mine"));

    for has_ca in [false, true] {
        let public = issue(&[NAME]);
        test.give(&Pem {
            ca: if has_ca { public.ca.clone() } else { String::new() },
            ..public.clone()
        });
        test.passes(1).await;
        assert_eq!(mounted(&test), [public.certificate, public.key]);
        assert_eq!(test.condition_summary("TLSReady"), "False NodesLoading");
        load_public(&test).await;
        assert_eq!(test.condition_summary("Ready"), "True Settled");
        assert_eq!(test.node_files(), own);
        assert_eq!(test.secret_text("demo-ca", "ca.crt"), own.ca);
    }
    let status = test.status().tls.unwrap();
    assert_eq!(status.public_names, [NAME]);
    assert!(status.public_certificate_expires_at.is_some());
    test.assert_idle().await;

    test.change_spec(|spec| spec["tls"]["publicSecretName"] = Value::Null);
    test.passes(1).await;
    assert_eq!(test.field(&secret_path("demo-internal"), "/data/public.key"), Value::Null);
    assert_eq!(test.status().tls.unwrap().public_certificate_expires_at, None);
    assert_eq!(test.api.get(STATEFULSET), set);
}

#[tokio::test]
async fn unusable_or_missing_secret_is_reported_and_the_last_certificate_stays() {
    let good = issue(&[NAME]);
    let test = cluster_with(&good).await;
    let before = mounted(&test);
    let check = async |advice: &str| {
        test.passes(1).await;
        assert_eq!(test.condition_summary("Ready"), "False CertificateUnusable");
        let message = test.condition("TLSReady").message;
        assert!(message.contains("publicSecretName") && message.contains(advice), "{message}");
        assert_eq!(mounted(&test), before);
    };

    let yesterday = SystemTime::now() - 2 * DAY..SystemTime::now() - DAY;
    for (bad, advice) in [
        (Pem { key: issue(&[NAME]).key, ..good.clone() }, "must belong to the first certificate"),
        (Pem { key: String::new(), ..good.clone() }, "tls.key is missing"),
        (authority("public").issue(&[NAME], yesterday).unwrap(), "has expired"),
        (issue(&[NAME, "demo.flin.svc"]), "internal name demo.flin.svc"),
        (issue(&["*.flin.svc.cluster.local"]), "internal name"),
    ] {
        test.give(&bad);
        check(advice).await;
    }
    test.api.remove(&secret_path("mine"));
    check("does not exist").await;
}

#[tokio::test]
async fn new_cluster_forms_while_its_certificate_is_being_issued() {
    let test = TestCluster::with_tls(json!({"mode": "Required", "publicSecretName": "mine"}));
    let test = test.started().await;
    test.load(&[0, 1, 2]).await;
    assert_eq!(test.condition("Available").status, "True");
    assert_eq!(test.condition_summary("Ready"), "False CertificateUnusable");
    assert!(!test.has_condition("Stalled"));
}

#[tokio::test]
async fn nodes_that_lack_the_certificate_are_reported_and_do_not_delay_a_new_ca() {
    let test = cluster_with(&issue(&[NAME])).await;
    let message = test.condition("TLSReady").message;
    assert!(message.contains("has not loaded the public certificate"), "{message}");

    let old = test.node_files();
    test.change_spec(|spec| spec["tls"]["caGeneration"] = json!(1));
    for _ in 0..4 {
        test.load(&[0, 1, 2]).await;
    }
    assert!(!test.node_files().ca.contains(&old.ca));
}
