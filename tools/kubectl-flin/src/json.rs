//! Helpers for reading fields of Kubernetes objects. Any field may be missing, because the operator
//! can be older or newer than this plugin.

use serde_json::Value;

/// Returns a field as text, or an empty string if it is missing.
pub(crate) fn text(object: &Value, pointer: &str) -> String {
    match object.pointer(pointer) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}

pub(crate) fn items<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    object.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

pub(crate) fn name(object: &Value) -> String {
    text(object, "/metadata/name")
}

/// Returns the objects' names as a comma-separated list.
pub(crate) fn names(objects: &[Value]) -> String {
    objects.iter().map(name).collect::<Vec<_>>().join(", ")
}
