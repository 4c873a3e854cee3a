use std::path::Path;
use std::{env, fs};

use flin_crds::{FlinCluster, chart_template, definitions, manifest};
use kube::CustomResourceExt;
use serde::de::DeserializeOwned;

fn committed(path: &str) -> String {
    // Read the variable at run time, because several checkouts may share one build.
    let package = env::var("CARGO_MANIFEST_DIR").expect("cargo sets the package directory");
    let path = Path::new(&package).join("..").join(path);
    fs::read_to_string(path).expect("the file is committed")
}

const REGENERATE_HINT: &str = "run `cargo run -p flin-crds -- --write` in the project's root";

#[test]
fn committed_manifest_matches_the_types() {
    assert!(committed("crds/flin.yaml") == manifest().expect("it is YAML"), "{REGENERATE_HINT}");
}

#[test]
fn committed_chart_template_matches_the_types() {
    let template = chart_template().expect("it is YAML");
    assert!(committed("charts/flin/templates/crd.yaml") == template, "{REGENERATE_HINT}");
    let kept = template.matches("helm.sh/resource-policy: keep").count();
    assert_eq!(kept, template.matches("\nkind: ").count(), "an object would not be kept");
    assert!(kept > definitions().len(), "the admission policies are missing");
}

#[test]
fn argo_cd_prunes_no_definition_and_no_policy() {
    for text in [manifest(), chart_template()].map(|text| text.expect("it is YAML")) {
        let kept = text.matches("\n    argocd.argoproj.io/sync-options: Prune=false").count();
        assert_eq!(kept, text.matches("\nkind: ").count());
    }
}

#[test]
fn scale_subresource_names_a_string_selector() {
    let version = &FlinCluster::crd().spec.versions[0];
    let scale = version.subresources.as_ref().and_then(|all| all.scale.as_ref()).expect("scale");
    assert_eq!(scale.spec_replicas_path, ".spec.replicas");
    assert_eq!(scale.status_replicas_path, ".status.replicas");
    assert_eq!(scale.label_selector_path.as_deref(), Some(".status.selector"));
    let schema = version.schema.as_ref().and_then(|schema| schema.open_api_v3_schema.as_ref());
    let status = &schema.and_then(|root| root.properties.as_ref()).expect("properties")["status"];
    let selector = &status.properties.as_ref().expect("properties")["selector"];
    assert_eq!(selector.type_.as_deref(), Some("string"));
}

#[test]
fn conditions_are_a_map_by_type() {
    for definition in definitions() {
        let json = serde_json::to_value(definition).expect("it is JSON");
        let status = "/spec/versions/0/schema/openAPIV3Schema/properties/status/properties";
        let conditions = json.pointer(&format!("{status}/conditions")).expect("conditions");
        assert_eq!(conditions["x-kubernetes-list-type"], "map");
        assert_eq!(conditions["x-kubernetes-list-map-keys"][0], "type");
    }
}

fn columns(kind: &str) -> String {
    let definition = definitions().into_iter().find(|crd| crd.spec.names.kind == kind).expect(kind);
    let columns = definition.spec.versions[0].additional_printer_columns.iter().flatten();
    columns.map(|column| &*column.name).collect::<Vec<_>>().join(" ")
}

#[test]
fn printer_columns_are_stable() {
    let of_clusters =
        "Ready Replicas Partitions Phase Scale Version Groups Status Age Lag Message Progress";
    assert_eq!(columns("FlinCluster"), of_clusters);
    let of_queues = "Ready Cluster Waiting Leased Delayed Dead Age Message";
    assert_eq!(columns("FlinQueue"), of_queues);
    let of_topics = "Ready Cluster Shards Entries Bytes Lag Age Message";
    assert_eq!(columns("FlinTopic"), of_topics);
}

#[test]
fn settings_have_the_bounds_of_the_node() {
    let json = serde_json::to_value(FlinCluster::crd()).expect("it is JSON");
    let config =
        "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/config/properties";
    let bound = |field: &str, end: &str| json.pointer(&format!("{config}/{field}/{end}")).cloned();
    for (field, most) in [
        ("maxConnections", 1_000_000_u64),
        ("maxRequestBytes", 48 << 20),
        ("blockCacheBytes", 1 << 40),
        ("writeBufferBytes", 64 << 30),
        ("logBudgetBytes", 1 << 40),
        ("evictAboveBytes", 1 << 50),
    ] {
        let written = bound(field, "maximum").and_then(|most| most.as_f64());
        assert_eq!(written, Some(most as f64), "{field}");
        assert!(bound(field, "minimum").is_some(), "{field}");
    }
}

#[test]
fn every_format_is_known_to_kubernetes() {
    let yaml = manifest().expect("it is YAML");
    for format in ["uint8", "uint16", "uint32", "uint64", "format: uint"] {
        assert!(!yaml.contains(format), "{format} makes kubectl warn");
    }
}

/// Helm and Flux treat a resource that has no status as ready.
#[test]
fn every_resource_has_a_readable_initial_status() {
    fn read<Status: DeserializeOwned>(kind: &str) {
        let definition = definitions().into_iter().find(|crd| crd.spec.names.kind == kind);
        let definition = serde_json::to_value(definition).expect("it is JSON");
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let status = &schema["properties"]["status"];
        assert_eq!(status["default"]["observedGeneration"], -1, "{kind}");
        assert!(status["properties"]["observedGeneration"].is_object(), "{kind}");
        assert!(status["required"].is_null(), "{kind} requires {}", status["required"]);
        serde_json::from_value::<Status>(status["default"].clone()).expect(kind);
    }
    read::<flin_crds::FlinClusterStatus>("FlinCluster");
    read::<flin_crds::FlinQueueStatus>("FlinQueue");
    read::<flin_crds::FlinTopicStatus>("FlinTopic");
    read::<flin_crds::FlinUserStatus>("FlinUser");
    read::<flin_crds::FlinBackupStatus>("FlinBackup");
    read::<flin_crds::FlinBackupScheduleStatus>("FlinBackupSchedule");
}
