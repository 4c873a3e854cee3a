//! Implements the Kubernetes strategic merge for pod templates. Maps are merged, certain lists are
//! merged by a key in their elements, and everything else is replaced.

use serde_json::{Map, Value};

/// The directive key. A map that sets it to `replace` replaces the target instead of being merged
/// into it.
pub(super) const DIRECTIVE: &str = "$patch";

/// Merges `patch` into `target`, which is the value of `field`. `null` removes a field.
pub(super) fn merge(target: &mut Value, patch: &Value, field: &str) {
    match patch {
        Value::Object(fields) => *target = merge_map(target.take(), fields).into(),
        Value::Array(elements) => *target = merge_list(target.take(), elements, field).into(),
        scalar => *target = scalar.clone(),
    }
}

fn merge_map(target: Value, patch: &Map<String, Value>) -> Map<String, Value> {
    let mut merged = match target {
        Value::Object(fields) if !patch.contains_key(DIRECTIVE) => fields,
        _ => Map::new(),
    };
    for (key, value) in patch {
        if value.is_null() {
            merged.remove(key);
        } else if key != DIRECTIVE || value != "replace" {
            merge(merged.entry(key).or_insert(Value::Null), value, key);
        }
    }
    merged
}

fn merge_list(target: Value, patch: &[Value], field: &str) -> Vec<Value> {
    let key = merge_key(field);
    let mut merged = match target {
        Value::Array(elements) if key.is_some() => elements,
        _ => Vec::new(),
    };

    for element in patch {
        let same = key.and_then(|key| merged.iter().position(|other| other[key] == element[key]));
        let index = same.unwrap_or_else(|| {
            merged.push(Value::Null);
            merged.len() - 1
        });
        if field == "env" {
            // Replace the whole variable, because it cannot have both `value` and `valueFrom`.
            merged[index] = Value::Null;
        }
        merge(&mut merged[index], element, "");
    }
    merged
}

/// Returns the merge key for a list field. Only lists that have elements in the operator's template
/// need one.
fn merge_key(field: &str) -> Option<&'static str> {
    match field {
        "containers" | "env" | "volumes" | "imagePullSecrets" => Some("name"),
        "volumeMounts" => Some("mountPath"),
        "topologySpreadConstraints" => Some("topologyKey"),
        _ => None,
    }
}
