//! Converts values to and from the scenario format, and keeps parts of earlier replies.

use std::collections::BTreeMap;

use redis::{RedisError, Value};
use serde_json::{Value as Json, json};

/// The saved parts of replies, which later steps refer to with a `$`.
#[derive(Default)]
pub(crate) struct Kept(BTreeMap<String, String>);

impl Kept {
    pub(crate) fn keep(&mut self, step: &Json, reply: &Json) {
        for (name, path) in step["keep"].as_object().into_iter().flatten() {
            let path = path.as_array().into_iter().flatten();
            let part = path.fold(reply, |part, index| &part[index.as_u64().unwrap_or(0) as usize]);
            let part = part.as_str().map_or_else(|| part.to_string(), str::to_owned);
            self.0.insert(name.clone(), part);
        }
    }

    /// Returns the bytes to send for an argument. Each character in a scenario's strings stands for
    /// one byte.
    pub(crate) fn bytes(&self, argument: &Json) -> Vec<u8> {
        let Some(text) = argument.as_str() else { return argument.to_string().into_bytes() };
        let kept = text.strip_prefix('$').and_then(|name| self.0.get(name));
        kept.map_or(text, String::as_str).chars().map(|character| character as u8).collect()
    }
}

pub(crate) fn text(bytes: &[u8]) -> Json {
    bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into()
}

pub(crate) fn pairs(pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Json {
    let name = |name: Vec<u8>| name.into_iter().map(char::from).collect::<String>();
    pairs.into_iter().map(|(field, value)| (name(field), text(&value))).collect()
}

/// Formats an error as the server sent it.
pub(crate) fn told(error: &RedisError) -> String {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        _ => error.to_string(),
    }
}

/// Converts a reply to JSON without interpreting it.
pub(crate) fn json(value: Value) -> Json {
    match value {
        Value::Nil => Json::Null,
        Value::Int(number) => number.into(),
        Value::BulkString(bytes) => text(&bytes),
        Value::SimpleString(text) => text.into(),
        Value::Okay => "OK".into(),
        Value::Boolean(truth) => truth.into(),
        Value::Array(values) | Value::Set(values) => values.into_iter().map(json).collect(),
        Value::Map(pairs) => {
            let name = |name| json(name).as_str().unwrap_or_default().to_owned();
            pairs.into_iter().map(|(field, value)| (name(field), json(value))).collect()
        }
        Value::ServerError(error) => json!({"error": told(&error.into())}),
        other => format!("{other:?}").into(),
    }
}
