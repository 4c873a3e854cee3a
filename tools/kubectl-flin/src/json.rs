//! Reads fields of objects. Any may be missing: the operator can be older or newer than this
//! program.

use serde_json::Value;

/// A field as text; empty if it is missing.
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

/// The names of objects, for a message.
pub(crate) fn names(objects: &[Value]) -> String {
    objects.iter().map(name).collect::<Vec<_>>().join(", ")
}
