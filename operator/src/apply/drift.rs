//! Detects whether an object differs from its desired state. Only the fields that the operator sets
//! are compared, because the other fields belong to the API server and to other field managers. To
//! detect that the operator has stopped setting a field, each object carries an annotation with a
//! hash of its desired state.

use serde::Serialize;
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use crate::desired::SerializeError;

/// The annotation that holds the hash of the applied object.
pub(super) const ANNOTATION_APPLIED: &str = "flin.io/applied";
const HASH_BYTES: usize = 8;

/// The JSON form of a desired object, including the hash annotation.
pub(super) struct DesiredJson {
    pub(super) json: Value,
    pub(super) hash: String,
}

impl DesiredJson {
    pub(super) fn new(object: &impl Serialize) -> Result<Self, SerializeError> {
        let mut json = as_json(object)?;
        let hash = hex::encode(&Sha256::digest(json.to_string())[..HASH_BYTES]);
        let annotations = json
            .get_mut("metadata")
            .and_then(Value::as_object_mut)
            .map(|metadata| metadata.entry("annotations").or_insert(Value::Object(Map::new())));
        if let Some(Value::Object(annotations)) = annotations {
            annotations.insert(ANNOTATION_APPLIED.to_owned(), Value::String(hash.clone()));
        }
        Ok(Self { json, hash })
    }

    /// Reduces `observed` to the fields that the desired object has.
    pub(super) fn project(&self, observed: &impl Serialize) -> Result<Value, SerializeError> {
        Ok(project(&self.json, &as_json(observed)?))
    }
}

fn as_json(object: &impl Serialize) -> Result<Value, SerializeError> {
    serde_json::to_value(object).map_err(|source| SerializeError { what: "an object", source })
}

/// Reduces `observed` to the fields of `desired`. Lists of equal length are reduced element by
/// element. If the lengths differ, the observed list is kept whole.
fn project(desired: &Value, observed: &Value) -> Value {
    match (desired, observed) {
        (Value::Object(desired), Value::Object(observed)) => {
            let fields = desired.iter().filter_map(|(key, desired)| {
                observed.get(key).map(|observed| (key.clone(), project(desired, observed)))
            });
            Value::Object(fields.collect())
        }
        (Value::Array(desired), Value::Array(observed)) if desired.len() == observed.len() => {
            let elements = desired.iter().zip(observed);
            elements.map(|(desired, observed)| project(desired, observed)).collect()
        }
        _ => observed.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn differs(desired: Value, change: impl FnOnce(&mut Value)) -> bool {
        let desired = DesiredJson::new(&desired).expect("it is JSON");
        let mut observed = desired.json.clone();
        change(&mut observed);
        desired.project(&observed).expect("it is JSON") != desired.json
    }

    fn service() -> Value {
        json!({"metadata": {"name": "demo"}, "spec": {"ports": [{"name": "resp", "port": 6380}]}})
    }

    #[test]
    fn fields_added_by_the_server_are_not_drift() {
        assert!(!differs(service(), |observed| {
            observed["metadata"]["resourceVersion"] = json!("7");
            observed["spec"]["clusterIP"] = json!("10.0.0.1");
            observed["spec"]["ports"][0]["nodePort"] = json!(30001);
        }));
    }

    #[test]
    fn changed_removed_and_additional_fields_are_drift() {
        assert!(differs(service(), |observed| observed["spec"]["ports"][0]["port"] = json!(1)));
        assert!(differs(service(), |observed| observed["spec"] = json!({})));
        assert!(differs(service(), |observed| {
            observed["spec"]["ports"] = json!([{"name": "resp", "port": 6380}, {"name": "x"}]);
        }));
    }

    #[test]
    fn field_that_is_no_longer_set_changes_the_hash() {
        let hash = |value: Value| DesiredJson::new(&value).expect("it is JSON").hash;
        let mut with = service();
        with["spec"]["ports"][0]["nodePort"] = json!(30001);
        assert_ne!(hash(with), hash(service()));
    }
}
