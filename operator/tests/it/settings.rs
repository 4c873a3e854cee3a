//! Tests for `spec.config` values that would prevent a node from starting.

use flin_crds::FlinCluster;
use flin_operator::platform::Platform;
use flin_operator::validate::{Defaults, validate};
use flin_settings::{Setting, Settings, field_name, in_spec, min_in_spec};
use kube::CustomResourceExt;
use serde_json::{Value, json};

/// Returns the error that a node reports when `given` is set to `text` and all other settings have
/// their defaults.
fn node_error(given: &Setting, text: &str) -> Option<String> {
    let value = |setting: &'static Setting| {
        let text =
            if setting.key == given.key { text } else { setting.default.unwrap_or("demo-0") };
        setting.kind.parse(text)
    };
    Settings::from_values(value).and_then(|settings| settings.check()).err()
}

fn operator_error(field: &str, value: &Value) -> Option<String> {
    let cluster: FlinCluster = serde_json::from_value(json!({
        "apiVersion": "flin.io/v1alpha1", "kind": "FlinCluster",
        "metadata": {"name": "demo", "namespace": "flin", "uid": "1"},
        "spec": {"storage": {"size": "2Gi"}, "config": {field: value}},
    }))
    .expect("it fits the types");
    let defaults = Defaults {
        node_image: "flin-node".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        platform: Platform::default(),
    };
    validate(&cluster, &defaults).err().map(|invalid| invalid.to_string())
}

fn schema_allows(schema: &Value, value: &Value) -> bool {
    let bound = |name: &str| schema[name].as_f64();
    match (schema["type"].as_str(), value) {
        (Some("integer"), Value::Number(number)) => {
            let number = number.as_f64().expect("it is finite");
            bound("minimum").is_none_or(|min| number >= min)
                && bound("maximum").is_none_or(|max| number <= max)
        }
        (Some("string"), Value::String(_)) => {
            schema["enum"].as_array().is_none_or(|allowed| allowed.contains(value))
        }
        _ => false,
    }
}

#[test]
fn value_rejected_by_the_node_is_rejected_by_schema_and_operator() {
    let definition = serde_json::to_value(FlinCluster::crd()).expect("it is JSON");
    let fields =
        "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/config/properties";
    let fields = definition.pointer(fields).expect("config has fields");

    for setting in in_spec() {
        let field = field_name(setting.key);
        let mut values = vec![json!("loud"), json!("")];
        if let (Some(least), Some((min, max))) = (min_in_spec(setting), setting.kind.bounds()) {
            values = [min.saturating_sub(1), min, least.saturating_sub(1), least, max, max + 1]
                .map(|n| json!(n))
                .into();
        }

        let mut refused = 0;
        for value in values {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let is_allowed = schema_allows(&fields[&field], &value);
            let by_operator = operator_error(&field, &value);
            let Some(reason) = node_error(setting, &text) else {
                assert!(is_allowed && by_operator.is_none(), "{field} = {value}: {by_operator:?}");
                continue;
            };
            assert!(!is_allowed, "the schema allows {field} = {value}: {reason}");
            let by_operator = by_operator.expect("the operator rejects it too");
            assert!(by_operator.contains(&reason), "{by_operator:?} does not say {reason:?}");
            refused += 1;
        }
        assert!(refused > 0, "no rejected value of {field} was tried");
    }
}
