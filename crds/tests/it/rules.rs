use flin_crds::{FlinCluster, ServiceType};
use serde_json::{Value, json};

/// Builds a FlinCluster from a user-written spec, in the form in which the API server would store
/// it.
fn cluster_named(name: &str, spec: Value) -> FlinCluster {
    let json = json!({
        "apiVersion": "flin.io/v1alpha1", "kind": "FlinCluster",
        "metadata": {"name": name, "namespace": "flin"}, "spec": spec,
    });
    serde_json::from_value(json).expect("the spec fits the types")
}

fn cluster(spec: Value) -> FlinCluster {
    cluster_named("demo", spec)
}

fn minimal_cluster() -> FlinCluster {
    cluster(json!({"storage": {"size": "2Gi"}}))
}

/// Returns the validation error, if any, for creating `new`, or for updating `old` to `new` if
/// `old` is given.
fn validation_error(new: &FlinCluster, old: Option<&FlinCluster>) -> Option<String> {
    match old {
        None => new.validate_cel(),
        Some(old) => new.validate_cel_update(old),
    }
    .err()
    .map(|errors| errors.to_string())
}

fn update_error(change: impl FnOnce(&mut FlinCluster)) -> Option<String> {
    let old = minimal_cluster();
    let mut new = minimal_cluster();
    change(&mut new);
    validation_error(&new, Some(&old))
}

#[test]
fn minimal_spec_gets_the_defaults() {
    let cluster = minimal_cluster();
    assert_eq!(validation_error(&cluster, None), None);
    let spec = &cluster.spec;
    assert_eq!((spec.replicas, spec.replication_factor, spec.partitions), (3, 3, 64));
    assert_eq!(spec.service.type_, ServiceType::ClusterIP);
    assert!(!spec.adopt);
}

#[test]
fn empty_limits_are_kept_when_the_spec_is_written_again() {
    let desired = cluster(json!({
        "storage": {"size": "2Gi"}, "resources": {"requests": {}, "limits": {}},
    }));
    assert!(desired.spec.resources.requests.is_empty() && desired.spec.resources.limits.is_empty());
    let written = serde_json::to_value(&desired).expect("a FlinCluster is JSON");
    let again: FlinCluster = serde_json::from_value(written).expect("it was just written");
    assert_eq!(again.spec, desired.spec);
}

#[test]
fn fewer_nodes_than_the_replication_factor_are_rejected() {
    let message =
        validation_error(&cluster(json!({"replicas": 2, "storage": {"size": "2Gi"}})), None);
    assert!(message.expect("refused").contains("replicas must be at least replicationFactor"));
}

#[test]
fn raft_groups_can_be_set_up_to_the_number_of_partitions() {
    assert_eq!(update_error(|new| new.spec.raft_groups = Some(64)), None);
    let message = update_error(|new| new.spec.raft_groups = Some(65)).expect("refused");
    assert!(message.contains("raftGroups must be at most partitions"), "{message}");
}

#[test]
fn store_can_be_skipped_only_in_a_forced_promotion() {
    let error = |promote: Option<&str>| {
        let store = json!({"volume": {"claimName": "backups"}});
        let standby = json!({"store": store, "promote": promote, "skipStore": true});
        validation_error(&cluster(json!({"storage": {"size": "2Gi"}, "standby": standby})), None)
    };

    assert_eq!(error(Some("Forced")), None);
    for promote in [None, Some("Planned")] {
        assert!(error(promote).expect("refused").contains("skipStore needs promote: Forced"));
    }
}

#[test]
fn malformed_key_family_is_rejected() {
    let with = |family| cluster(json!({"storage": {"size": "2Gi"}, "keyFamilies": [family]}));
    assert_eq!(validation_error(&with("jobs/*/"), None), None);

    for family in ["jobs:", "jobs:*", "a*b*:", "{a}*:", ""] {
        let message = validation_error(&with(family), None).expect("refused");
        assert!(message.contains("exactly one '*'"), "{family}: {message}");
    }
}

#[test]
fn key_families_of_an_existing_cluster_can_only_be_restated_or_unset() {
    let mut old = minimal_cluster();
    let bootstrap = json!({
        "clusterId": "1",
        "phase": "Formed",
        "partitions": 64,
        "replicationFactor": 3,
        "members": [],
    });
    old.status.get_or_insert_default().bootstrap = serde_json::from_value(bootstrap).unwrap();
    let set = |old: &FlinCluster, families: Option<&[&str]>| {
        let mut new = old.clone();
        new.spec.key_families = families.map(|all| all.iter().map(ToString::to_string).collect());
        validation_error(&new, Some(old))
    };
    assert!(set(&old, Some(&[])).expect("refused").contains("keyFamilies is fixed"));

    old.status.as_mut().unwrap().key_families = Some(vec!["a*:".into(), "b*:".into()]);
    assert_eq!(set(&old, Some(&["b*:", "a*:"])), None);
    assert!(set(&old, Some(&["a*:"])).is_some() && set(&old, Some(&["a*:", "a*:"])).is_some());

    old.spec.key_families = Some(vec!["a*:".into(), "b*:".into()]);
    assert_eq!(set(&old, None), None);
}

#[test]
fn too_long_name_is_rejected() {
    let spec = json!({"storage": {"size": "2Gi"}});
    assert_eq!(validation_error(&cluster_named(&"a".repeat(40), spec.clone()), None), None);
    let message = validation_error(&cluster_named(&"a".repeat(41), spec), None);
    assert!(message.expect("refused").contains("at most 40 characters"));
}

#[test]
fn name_that_is_invalid_for_services_is_rejected() {
    for name in ["1demo", "de.mo", "demo-"] {
        let message =
            validation_error(&cluster_named(name, json!({"storage": {"size": "2Gi"}})), None);
        assert!(message.expect("refused").contains("must begin with a letter"), "{name}");
    }
}

#[test]
fn partition_count_is_immutable_but_the_replication_factor_is_not() {
    let message = update_error(|new| new.spec.partitions = 128).expect("refused");
    assert!(message.contains("partitions is fixed"), "{message}");
    assert_eq!(update_error(|new| new.spec.replication_factor = 1), None);
    let message = update_error(|new| new.spec.replication_factor = 5).expect("refused");
    assert!(message.contains("replicas must be at least replicationFactor"), "{message}");
}

#[test]
fn storage_class_cannot_be_changed_added_or_removed() {
    let class = |name: Option<&str>| {
        let mut cluster = minimal_cluster();
        cluster.spec.storage.storage_class_name = name.map(str::to_owned);
        cluster
    };
    let steps = [(Some("fast"), Some("slow")), (None, Some("fast")), (Some("fast"), None)];
    for (old, new) in steps {
        let message = validation_error(&class(new), Some(&class(old))).expect("refused");
        assert!(message.contains("storageClassName is fixed"), "{message}");
    }
    assert_eq!(validation_error(&class(Some("fast")), Some(&class(Some("fast")))), None);
}

#[test]
fn class_and_size_can_be_corrected_until_the_cluster_is_formed() {
    let new = cluster(json!({"storage": {"size": "1Gi", "storageClassName": "fast"}}));
    for (phase, is_accepted) in [("Forming", true), ("Formed", false)] {
        let mut old = minimal_cluster();
        let bootstrap = json!({
            "clusterId": "id",
            "phase": phase,
            "partitions": 64,
            "replicationFactor": 3,
            "members": [],
        });
        old.status = serde_json::from_value(json!({"bootstrap": bootstrap})).expect("a status");
        assert_eq!(validation_error(&new, Some(&old)).is_none(), is_accepted, "{phase}");
    }
}

#[test]
fn storage_cannot_shrink_in_any_unit() {
    let message = update_error(|new| new.spec.storage.size = "2000Mi".into()).expect("refused");
    assert!(message.contains("never shrinks"), "{message}");
    assert_eq!(update_error(|new| new.spec.storage.size = "2048Mi".into()), None);
    assert_eq!(update_error(|new| new.spec.storage.size = "3Gi".into()), None);
}

#[test]
fn storage_below_a_gibibyte_is_rejected() {
    let message = validation_error(&cluster(json!({"storage": {"size": "500Mi"}})), None);
    assert!(message.expect("refused").contains("at least 1Gi"));
}

#[test]
fn node_ports_need_a_service_type_that_supports_them() {
    let with = |kind: &str| {
        let service = json!({"type": kind, "nodePorts": {"resp": 30380}});
        validation_error(&cluster(json!({"storage": {"size": "2Gi"}, "service": service})), None)
    };
    assert!(with("ClusterIP").expect("refused").contains("service.nodePorts needs"));
    assert_eq!(with("NodePort"), None);
    assert_eq!(with("LoadBalancer"), None);
}

#[test]
fn password_source_is_immutable() {
    let with = |auth: Value| cluster(json!({"storage": {"size": "2Gi"}, "auth": auth}));
    let own = with(json!({"secretName": "a"}));
    let other = with(json!({"secretName": "b"}));
    let message = validation_error(&other, Some(&own)).expect("refused");
    assert!(message.contains("auth.secretName is fixed"), "{message}");
    let message = validation_error(&own, Some(&minimal_cluster())).expect("refused");
    assert!(message.contains("auth cannot be added or removed"), "{message}");
}

#[test]
fn replicas_image_and_settings_may_change() {
    assert_eq!(update_error(|new| new.spec.replicas = 5), None);
    assert_eq!(update_error(|new| new.spec.image = Some("flin-node:2".to_owned())), None);
    let config = json!({"maxConnections": 7});
    let config = serde_json::from_value(config).expect("it is a setting");
    assert_eq!(update_error(|new| new.spec.config = config), None);
    let message = update_error(|new| new.spec.replicas = 2).expect("refused");
    assert!(message.contains("replicas must be at least replicationFactor"), "{message}");
}

#[test]
fn rate_of_moves_has_a_minimum() {
    let with = |pace: &str| {
        let rebalance = json!({"bytesPerSecond": pace});
        validation_error(
            &cluster(json!({"storage": {"size": "2Gi"}, "rebalance": rebalance})),
            None,
        )
    };
    assert!(with("63Ki").expect("refused").contains("at least 64Ki"));
    assert_eq!(with("65536"), None);
    assert_eq!(with("1.5Mi"), None);
}

#[test]
fn spec_without_rebalance_gets_the_defaults() {
    let rebalance = minimal_cluster().spec.rebalance;
    assert!(!rebalance.paused);
    assert_eq!((rebalance.max_moves, rebalance.replace_after_seconds), (4, 600));
    assert_eq!(rebalance.bytes_per_second, None);
}

#[test]
fn finalize_version_must_be_a_valid_version() {
    let with = |version: &str| {
        let upgrade = json!({"finalizeVersion": version});
        validation_error(&cluster(json!({"storage": {"size": "2Gi"}, "upgrade": upgrade})), None)
    };
    for version in ["latest", "0.2", "v0.6.0", "0.6.0 "] {
        let message = with(version).expect("refused");
        assert!(message.contains("must be a version such as 0.6.0"), "{version}: {message}");
    }
    assert_eq!(with("0.6.0"), None);
    assert_eq!(with("0.3.0-rc.1"), None);
}

#[test]
fn upgrade_is_finalized_after_a_day_by_default() {
    let upgrade = minimal_cluster().spec.upgrade;
    assert_eq!((upgrade.finalize_after_seconds, upgrade.finalize_version), (86_400, None));
    let never =
        cluster(json!({"storage": {"size": "2Gi"}, "upgrade": {"finalizeAfterSeconds": 0}}));
    assert_eq!(validation_error(&never, None), None);
}

#[test]
fn size_increase_can_be_reverted_down_to_the_current_volume_size() {
    let sized = |size: &str| cluster(json!({"storage": {"size": size}}));
    let mut old = sized("9Gi");
    old.status =
        serde_json::from_value(json!({"storage": {"size": "2Gi"}})).expect("it is a status");
    assert_eq!(validation_error(&sized("2Gi"), Some(&old)), None);
    assert!(
        validation_error(&sized("1Gi"), Some(&old)).expect("refused").contains("never shrinks")
    );
}

#[test]
fn external_access_needs_an_address_for_each_node() {
    for (access, is_valid) in [
        (json!({"type": "LoadBalancer"}), true),
        (json!({"type": "LoadBalancer", "host": "example.com"}), false),
        (json!({"type": "NodePort", "host": "example.com"}), true),
        (json!({"type": "NodePort", "port": 30000}), false),
        (json!({"type": "NodePort", "loadBalancerSourceRanges": ["192.0.6.0/24"]}), false),
        (json!({"type": "ClusterIP"}), false),
        (json!({"type": "ClusterIP", "host": "{node}.example.com"}), true),
    ] {
        let spec = json!({"storage": {"size": "2Gi"}, "externalAccess": access});
        assert_eq!(validation_error(&cluster(spec), None).is_none(), is_valid, "{access}");
    }
}
