//! Renders the effective settings as a TOML file, for `flin-node config`.

use std::fmt::Write as _;

use flin_settings::{SETTINGS, Setting, Size, Value};

use super::sources::CONFIG_FILE;
use super::{Given, SettingsError};

/// Returns the effective settings as a TOML file, each annotated with the source of its value. The
/// output contains the names of secret files, but not the secrets.
///
/// # Errors
/// Returns [`SettingsError::Invalid`] for an invalid value. A missing setting is not an error and
/// is shown as not set.
pub fn effective(given: &Given) -> Result<String, SettingsError> {
    let mut text = String::new();
    for setting in SETTINGS {
        let line = match given.value(setting) {
            Ok(value) => assignment(setting, &value),
            Err(SettingsError::Missing { key }) => format!("# {key} is not set"),
            Err(error) => return Err(error),
        };
        let source = given.source(setting.key);
        writeln!(text, "{line:<60} # {source}").expect("writing to a String does not fail");
    }
    Ok(text)
}

fn assignment(setting: &Setting, value: &Value) -> String {
    let comment = if setting.key == CONFIG_FILE { "# " } else { "" };
    let value = match value {
        Value::Number(bytes) if setting.kind.is_size() => format!("\"{}\"", Size(*bytes)),
        Value::Number(_) | Value::Flag(_) => value.to_string(),
        _ => toml::Value::String(value.to_string()).to_string(),
    };
    format!("{comment}{} = {value}", setting.key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effective_settings_can_be_read_back_as_a_file() {
        let mut given = Given::default();
        given.flag("node_name", "demo \"0\"");
        given.flag("log_segment_bytes", "8MiB");
        let table: toml::Table = effective(&given).unwrap().parse().unwrap();
        assert_eq!(table["node_name"].as_str(), Some("demo \"0\""));
        assert_eq!(table["log_segment_bytes"].as_str(), Some("8MiB"));
        assert_eq!(table["tick_ms"].as_integer(), Some(100));
        assert!(!table.contains_key("config_file"));
        assert_eq!(table.len(), SETTINGS.len() - 1);
    }
}
