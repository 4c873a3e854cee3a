//! The settings that a FlinCluster passes on to its nodes with `spec.config`.

use crate::rules::LOG_SEGMENTS_MIN;
use crate::{SETTINGS, Setting, Settings, Value, find};

/// The settings that `spec.config` has a field for.
pub fn in_spec() -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter().filter(|setting| setting.in_spec)
}

/// The name of a setting in `spec.config`: `maxConnections`.
pub fn field_name(key: &str) -> String {
    let mut words = key.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        let (initial, rest) = word.split_at(word.len().min(1));
        name + &initial.to_uppercase() + rest
    })
}

/// The lowest allowed value of a number or size in `spec.config`, where settings without a field
/// have their defaults.
pub fn least_in_spec(setting: &Setting) -> Option<u64> {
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

/// A value in `spec.config` with which no node would start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the variant explains its fields")]
pub enum Refused {
    /// The value of the setting `key` is not allowed. `reason` has the allowed ones, in the words
    /// of the node.
    #[error("{} = {value}: {reason}", field_name(.key))]
    Value { key: &'static str, value: String, reason: String },
    /// It breaks a rule between settings, in the words of the node.
    #[error("{0}")]
    Rule(String),
}

/// Checks settings as a node does that has the default of every other one. `text_of` returns the
/// text of a setting, and `None` if it is not given.
///
/// # Errors
/// [`Refused`], for the first setting that the node would refuse.
pub fn check_spec(text_of: impl Fn(&'static Setting) -> Option<String>) -> Result<(), Refused> {
    let settings = Settings::from_values(|setting| {
        // Only the name has no default: every pod gets its own.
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
    fn fields_are_named_as_kubernetes_names_them() {
        assert_eq!(field_name("max_connections"), "maxConnections");
        assert_eq!(field_name("zone"), "zone");
    }

    #[test]
    fn least_and_highest_value_of_every_field_are_allowed_and_those_beyond_are_not() {
        for setting in in_spec().filter(|setting| setting.kind.bounds().is_some()) {
            let key = setting.key;
            let least = least_in_spec(setting).unwrap();
            let (_, most) = setting.kind.bounds().unwrap();
            assert_eq!((check(key, least), check(key, most)), (Ok(()), Ok(())), "{key}");
            assert!(least == 0 || check(key, least - 1).is_err(), "{key}");
            assert!(check(key, most + 1).is_err(), "{key}");
        }
    }

    #[test]
    fn refusal_names_the_field_and_the_allowed_values() {
        let refused = check("max_connections", 0).unwrap_err().to_string();
        assert_eq!(refused, "maxConnections = 0: must be a number from 1 to 1000000");
    }
}
