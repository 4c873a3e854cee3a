use flin_crds::{FlinBackupSchedule, FlinCluster};
use serde_json::json;

#[test]
fn store_needs_exactly_one_location_and_one_kind_of_credentials() {
    let example = include_str!("../../../examples/backup.yaml");
    let mut schedule: FlinBackupSchedule = serde_yaml::from_str(example).unwrap();
    schedule.validate_cel().unwrap();
    let s3 = json!(schedule.spec.store.s3);
    let gcs = json!({"bucket": "b", "serviceAccountName": "a"});
    let azure = json!({"account": "a", "container": "c", "sasSecretName": "s"});
    let mut azure_twice = azure.clone();
    azure_twice["serviceAccountName"] = json!("a");

    for store in [json!({"gcs": gcs}), json!({"azure": azure})] {
        schedule.spec.store = serde_json::from_value(store).unwrap();
        schedule.validate_cel().unwrap();
    }
    for (store, message) in [
        (json!({}), "exactly one of s3"),
        (json!({"s3": s3, "volume": {"claimName": "c"}}), "exactly one of s3"),
        (json!({"s3": s3, "gcs": gcs, "azure": azure}), "exactly one of s3"),
        (json!({"s3": {"bucket": "b"}}), "s3 needs either credentialsSecretName"),
        (json!({"gcs": {"bucket": "b"}}), "gcs needs either credentialsSecretName"),
        (json!({"azure": {"account": "a", "container": "c"}}), "azure needs exactly one"),
        (json!({"azure": azure_twice}), "azure needs exactly one"),
    ] {
        schedule.spec.store = serde_json::from_value(store).unwrap();
        assert!(schedule.validate_cel().unwrap_err().to_string().contains(message));
    }
}

#[test]
fn volumes_are_not_adopted_in_place_of_a_restore() {
    let bootstrap = json!({"restoreFrom": {"store": {"volume": {"claimName": "c"}}}});
    let spec = json!({"storage": {"size": "1Gi"}, "bootstrap": bootstrap});
    let mut cluster = FlinCluster::new("demo", serde_json::from_value(spec).unwrap());
    cluster.validate_cel().unwrap();
    cluster.spec.adopt = true;
    assert!(cluster.validate_cel().unwrap_err().to_string().contains("adopt excludes"));
}
