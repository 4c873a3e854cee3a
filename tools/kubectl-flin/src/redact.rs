//! Redaction of object fields in which users may have put credentials.

use serde_json::Value;

const REDACTED: &str = "REDACTED";

/// The fields that hold free text: values of environment variables and HTTP headers, command lines,
/// ACL rules and volume driver options.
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

/// Redacts annotations that do not belong to Flin. Other tools may store anything in them, and
/// kubectl stores a copy of the whole object in one.
fn annotations(annotations: &mut Value) {
    for (name, value) in annotations.as_object_mut().into_iter().flatten() {
        if !name.starts_with("flin.io/") {
            *value = REDACTED.into();
        }
    }
}

/// Removes the user and password from every URL in `text`.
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
