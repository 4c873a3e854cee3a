use flin_crds::{FlinBackupSchedule, FlinCluster};
use serde_json::json;

#[test]
fn store_needs_exactly_one_location_and_one_kind_of_credentials() {
    let example = include_str!("../../../examples/backup.yaml");
    let mut schedule: FlinBackupSchedule = serde_yaml::from_str(example).unwrap();
    schedule.validate_cel().unwrap();
    let s3 = json!(schedule.spec.store.s3);
    for (store, message) in [
        (json!({}), "either s3 or volume"),
        (json!({"s3": s3, "volume": {"claimName": "c"}}), "either s3 or volume"),
        (json!({"s3": {"bucket": "b"}}), "either credentialsSecretName or serviceAccountName"),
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
