//! Removes the fields of objects in which users may have put credentials.

use serde_json::Value;

const REDACTED: &str = "REDACTED";

/// Fields with free text: of variables and HTTP headers, command lines, ACL rules, and options of
/// volume drivers.
const FREE_TEXT: [&str; 6] = ["value", "command", "args", "rules", "volumeAttributes", "options"];

pub(crate) fn object(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    "annotations" => annotations(field),
                    name if FREE_TEXT.contains(&name) => *field = REDACTED.into(),
                    _ => object(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(object),
        _ => {}
    }
}

/// Those of other tools may hold anything; one of kubectl has a copy of the whole object.
fn annotations(annotations: &mut Value) {
    for (name, value) in annotations.as_object_mut().into_iter().flatten() {
        if !name.starts_with("flin.io/") {
            *value = REDACTED.into();
        }
    }
}

/// Removes user and password from the URLs in a text.
pub(crate) fn urls(text: &str) -> String {
    let mut parts = text.split("://");
    let mut redacted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let url = part.split([' ', '"', '\n']).next().unwrap_or_default();
        redacted += &match url.rfind('@') {
            Some(at) => format!("://{REDACTED}{}", &part[at..]),
            None => format!("://{part}"),
        };
    }
    redacted
}
