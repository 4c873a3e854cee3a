//! The settings that a FlinCluster passes to its nodes through `spec.config`.

use crate::rules::LOG_SEGMENTS_MIN;
use crate::{SETTINGS, Setting, Settings, Value, find};

/// Returns the settings that have a field in `spec.config`.
pub fn in_spec() -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter().filter(|setting| setting.in_spec)
}

/// Returns a setting's field name in `spec.config`, such as `maxConnections`.
pub fn field_name(key: &str) -> String {
    let mut words = key.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        let (initial, rest) = word.split_at(word.len().min(1));
        name + &initial.to_uppercase() + rest
    })
}

/// Returns the minimum value of a number or size in `spec.config`. This takes into account that
/// settings without a field keep their defaults.
pub fn min_in_spec(setting: &Setting) -> Option<u64> {
    let (min, _) = setting.kind.bounds()?;
    let least = match setting.key {
        "log_budget_bytes" => LOG_SEGMENTS_MIN * default_number("log_segment_bytes"),
        _ => 0,
    };
    Some(min.max(least))
}

fn default_number(key: &str) -> u64 {
    let setting = find(key).expect("the key is in the table");
    match setting.kind.parse(setting.default.unwrap_or_default()) {
        Ok(Value::Number(number)) => number,
        _ => 0,
    }
}

/// An error for a `spec.config` value that would prevent the nodes from starting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the variant explains its fields")]
pub enum Refused {
    /// The value of the setting `key` is not allowed. `reason` describes the allowed values, using
    /// the node's own wording.
    #[error("{} = {value}: {reason}", field_name(.key))]
    Value { key: &'static str, value: String, reason: String },
    /// The value violates a rule that spans several settings. The message uses the node's own
    /// wording.
    #[error("{0}")]
    Rule(String),
}

/// Validates the given settings as a node would, using defaults for all other settings. `text_of`
/// returns a setting's text, or `None` if the setting is not given.
///
/// # Errors
/// Returns [`Refused`] for the first setting that the node would reject.
pub fn check_spec(text_of: impl Fn(&'static Setting) -> Option<String>) -> Result<(), Refused> {
    let settings = Settings::from_values(|setting| {
        // The node name is the only setting without a default, because every pod gets its own name.
        let default = || setting.default.unwrap_or("node").to_owned();
        let value = text_of(setting).unwrap_or_else(default);
        let refused = |reason| Refused::Value { key: setting.key, value: value.clone(), reason };
        setting.kind.parse(&value).map_err(refused)
    })?;
    settings.check().map_err(Refused::Rule)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(key: &str, value: u64) -> Result<(), Refused> {
        check_spec(|setting| (setting.key == key).then(|| value.to_string()))
    }

    #[test]
    fn field_names_follow_kubernetes_conventions() {
        assert_eq!(field_name("max_connections"), "maxConnections");
        assert_eq!(field_name("zone"), "zone");
    }

    #[test]
    fn every_field_accepts_its_minimum_and_maximum_and_rejects_values_beyond() {
        for setting in in_spec().filter(|setting| setting.kind.bounds().is_some()) {
            let key = setting.key;
            let least = min_in_spec(setting).unwrap();
            let (_, most) = setting.kind.bounds().unwrap();
            assert_eq!((check(key, least), check(key, most)), (Ok(()), Ok(())), "{key}");
            assert!(least == 0 || check(key, least - 1).is_err(), "{key}");
            assert!(check(key, most + 1).is_err(), "{key}");
        }
    }

    #[test]
    fn rejection_names_the_field_and_the_allowed_values() {
        let refused = check("max_connections", 0).unwrap_err().to_string();
        assert_eq!(refused, "maxConnections = 0: must be a number from 1 to 1000000");
    }
}
