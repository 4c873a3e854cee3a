//! The sources of settings. Flags take precedence over the environment, the environment over the
//! configuration file, and the file over the defaults.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use clap::{Arg, ArgMatches};
use flin_settings::{Kind, SETTINGS, Setting, Value, find, flag_name, variable_name};

use super::SettingsError;
use super::nearest::nearest;

/// The setting that names the configuration file. It cannot be set in the file itself.
pub(super) const CONFIG_FILE: &str = "config_file";

/// Environment variables that have the `FLIN_` prefix but belong to the build, the tests, clients
/// or the `flin` tool.
const FOREIGN_VARIABLES: [&str; 18] = [
    "FLIN_ADDRESS",
    "FLIN_BACKUP_AMBIENT_CREDENTIALS",
    "FLIN_BACKUP_IF_NOT_EXISTS",
    "FLIN_BACKUP_KEY",
    "FLIN_BACKUP_RATE",
    "FLIN_BACKUP_RESULT_FILE",
    "FLIN_BACKUP_SCRATCH",
    "FLIN_BACKUP_SERIES",
    "FLIN_BACKUP_STORE",
    "FLIN_CA_FILE",
    "FLIN_CACHE_DIR",
    "FLIN_IP_FAMILY",
    "FLIN_NODE_IMAGE",
    "FLIN_PASSWORD",
    "FLIN_REDIS_PASSWORD",
    "FLIN_TLS",
    "FLIN_URL",
    "FLIN_USER",
];

/// The source of a setting. Later variants take precedence over earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The default.
    Default,
    /// The configuration file.
    File,
    /// An environment variable.
    Environment,
    /// A command line flag.
    Flag,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Source::Default => "default",
            Source::File => "configuration file",
            Source::Environment => "environment",
            Source::Flag => "flag",
        })
    }
}

/// The explicitly given settings, as text, with their sources. Unknown settings have already been
/// rejected.
#[derive(Clone, Debug, Default)]
pub struct Given {
    texts: BTreeMap<&'static str, (Source, String)>,
}

impl Given {
    /// Collects settings from flags, the environment and the configuration file.
    ///
    /// # Errors
    /// Returns [`SettingsError::Unknown`] for an unknown setting, and [`SettingsError::File`] for
    /// an unusable file. Values are not validated yet.
    pub(crate) fn gather(
        flags: &ArgMatches,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Given, SettingsError> {
        let mut given = Given::default();
        for setting in SETTINGS {
            if let Some(value) = flags.get_one::<String>(setting.key) {
                given.add(setting.key, Source::Flag, value.clone());
            }
        }
        given.read_environment(environment)?;
        given.read_file()?;
        Ok(given)
    }

    /// Adds a setting as if it had been passed as a flag.
    ///
    /// # Panics
    /// Panics if the setting does not exist. `key` must come from the code, not from a user.
    pub fn flag(&mut self, key: &str, value: &str) {
        let setting = find(key).expect("the code only names settings that exist");
        self.add(setting.key, Source::Flag, value.to_owned());
    }

    /// Replaces the default of a setting.
    pub(crate) fn set_default(&mut self, key: &'static str, value: &str) {
        self.add(key, Source::Default, value.to_owned());
    }

    /// Returns the source of the value for `key`.
    pub(crate) fn source(&self, key: &str) -> Source {
        self.texts.get(key).map_or(Source::Default, |(source, _)| *source)
    }

    /// Returns the values of all settings, each validated individually.
    pub(crate) fn values(&self) -> Result<flin_settings::Settings, SettingsError> {
        flin_settings::Settings::from_values(|setting| self.value(setting))
    }

    /// Returns a setting's value from the source with the highest precedence.
    pub(super) fn value(&self, setting: &Setting) -> Result<Value, SettingsError> {
        let key = setting.key;
        let (place, text) = match self.texts.get(key) {
            Some((source, text)) => (*source, text.as_str()),
            None => (Source::Default, setting.default.ok_or(SettingsError::Missing { key })?),
        };
        let invalid =
            |reason| SettingsError::Invalid { key, value: text.to_owned(), place, reason };
        setting.kind.parse(text).map_err(invalid)
    }

    fn add(&mut self, key: &'static str, source: Source, text: String) {
        let entry = self.texts.entry(key).or_insert_with(|| (source, text.clone()));
        if source > entry.0 {
            *entry = (source, text);
        }
    }

    fn read_environment(
        &mut self,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), SettingsError> {
        for (name, value) in environment {
            let Some(rest) = name.strip_prefix("FLIN_") else { continue };
            match find(&rest.to_lowercase()) {
                Some(setting) if variable_name(setting.key) == name => {
                    self.add(setting.key, Source::Environment, value);
                }
                _ if is_foreign(&name) => {}
                _ => return Err(unknown_setting_error(&name, "the environment", variable_name)),
            }
        }
        Ok(())
    }

    fn read_file(&mut self) -> Result<(), SettingsError> {
        let named = self.source(CONFIG_FILE) != Source::Default;
        let setting = find(CONFIG_FILE).expect("it is in the table");
        let Value::Path(path) = self.value(setting)? else { return Ok(()) };
        if path.as_os_str().is_empty() || (!named && !path.exists()) {
            return Ok(());
        }

        for (name, value) in parse_file(&path)? {
            let Some(setting) = find(&name) else {
                return Err(unknown_setting_error(
                    &name,
                    &path.display().to_string(),
                    str::to_owned,
                ));
            };
            let wrong = |reason: String| SettingsError::File { path: path.clone(), reason };
            if setting.key == CONFIG_FILE {
                return Err(wrong("config_file cannot be set in the file itself".to_owned()));
            }
            let text = scalar_to_string(&value)
                .ok_or_else(|| wrong(format!("{name} must be {}", setting.kind)))?;
            self.add(setting.key, Source::File, text);
        }
        Ok(())
    }
}

/// Returns one flag per setting, for the subcommands that accept settings.
pub fn flags() -> impl Iterator<Item = Arg> {
    SETTINGS.iter().map(flag)
}

fn flag(setting: &'static Setting) -> Arg {
    let description = setting.description();
    let default = setting.default.filter(|text| !text.is_empty());
    let default = default.map(|text| format!(", default: {text}")).unwrap_or_default();
    let arg = Arg::new(setting.key)
        .long(flag_name(setting.key))
        .help(format!("{description} [env: {}{default}]", variable_name(setting.key)));

    match setting.kind {
        Kind::Flag => arg
            .value_name("BOOL")
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true"),
        Kind::Text | Kind::OptionalText => arg.value_name("TEXT"),
        Kind::Path | Kind::OptionalPath => arg.value_name("PATH"),
        Kind::Address => arg.value_name("IP:PORT"),
        Kind::OptionalHostPort => arg.value_name("HOST:PORT"),
        Kind::Number { .. } => arg.value_name("NUMBER"),
        Kind::Bytes { .. } | Kind::OptionalBytes { .. } => arg.value_name("SIZE"),
        Kind::OptionalKeyFamilies => arg.value_name("LIST"),
        Kind::OneOf(_) | Kind::LogFilter => arg.value_name("WORD"),
    }
}

fn parse_file(path: &Path) -> Result<toml::Table, SettingsError> {
    let wrong = |reason: String| SettingsError::File { path: path.to_owned(), reason };
    let text =
        flin_text::read_file(path).map_err(|error| wrong(format!("cannot read it: {error}")))?;
    text.parse().map_err(|error: toml::de::Error| wrong(error.to_string()))
}

/// Returns a scalar as text. Returns `None` for tables, arrays, dates and floats, which no setting
/// accepts.
fn scalar_to_string(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        toml::Value::Boolean(flag) => Some(flag.to_string()),
        _ => None,
    }
}

/// Returns the error for an unknown name, suggesting the most similar known name in the same
/// notation.
fn unknown_setting_error(name: &str, place: &str, spell: impl Fn(&str) -> String) -> SettingsError {
    let key = name.strip_prefix("FLIN_").unwrap_or(name).to_lowercase().replace('-', "_");
    let nearest = nearest(&key, SETTINGS.iter().map(|setting| setting.key)).map(spell);
    SettingsError::Unknown { name: name.to_owned(), place: place.to_owned(), nearest }
}

/// Returns whether a variable is known to belong to something else, and so is not a mistyped
/// setting. Kubernetes sets variables for every Service in the namespace, and a Service's name may
/// start with `flin`.
fn is_foreign(name: &str) -> bool {
    let numbered = |rest: &str| rest.starts_with(|c: char| c.is_ascii_digit());
    FOREIGN_VARIABLES.contains(&name)
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT")
        || name.split_once("_PORT_").is_some_and(|(_, rest)| numbered(rest))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use clap::Command;

    use super::*;

    fn gather(args: &[&str], environment: &[(&str, &str)]) -> Result<Given, SettingsError> {
        let command = Command::new("server").no_binary_name(true).args(flags());
        let matches = command.try_get_matches_from(args).unwrap();
        let environment = environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        Given::gather(&matches, environment)
    }

    fn file(content: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(content.as_bytes()).unwrap();
        file
    }

    fn path(file: &tempfile::NamedTempFile) -> &str {
        file.path().to_str().unwrap()
    }

    #[test]
    fn flag_has_precedence_over_environment_file_and_default() {
        let file = file("tick_ms = 20\nelection_ticks = 20\nlog_level = 'warn'\n");
        let environment = [
            ("FLIN_TICK_MS", "30"),
            ("FLIN_ELECTION_TICKS", "30"),
            ("FLIN_CONFIG_FILE", path(&file)),
        ];
        let given = gather(&["--tick-ms", "40"], &environment).unwrap();
        let value = |key| given.value(find(key).unwrap()).unwrap();
        assert_eq!(value("tick_ms"), Value::Number(40));
        assert_eq!(value("election_ticks"), Value::Number(30));
        assert_eq!(value("log_level"), Value::Text("warn".into()));
        assert_eq!(value("heartbeat_ticks"), Value::Number(2));
        assert_eq!(given.source("election_ticks"), Source::Environment);
    }

    #[test]
    fn unknown_names_are_rejected_with_the_nearest_known_one() {
        let error = gather(&[], &[("FLIN_DATADIR", "/x")]).unwrap_err().to_string();
        assert!(error.contains("unknown setting FLIN_DATADIR in the environment"), "{error}");
        assert!(error.contains("did you mean FLIN_DATA_DIR?"), "{error}");

        let file = file("tick-ms = 20\n");
        let error = gather(&["--config-file", path(&file)], &[]).unwrap_err().to_string();
        assert!(error.contains("did you mean tick_ms?"), "{error}");
    }

    #[test]
    fn variables_for_services_named_flin_are_ignored() {
        let environment = [
            ("FLIN_SERVICE_HOST", "10.96.0.7"),
            ("FLIN_SERVICE_PORT_RESP", "6380"),
            ("FLIN_PORT", "tcp://10.96.0.7:6380"),
            ("FLIN_PORT_6380_TCP_ADDR", "10.96.0.7"),
            ("FLIN_OPERATOR_PORT", "tcp://10.96.0.8:8080"),
            ("FLIN_CACHE_DIR", "/tmp"),
        ];
        gather(&[], &environment).unwrap();
        assert!(SETTINGS.iter().all(|setting| !is_foreign(&variable_name(setting.key))));
    }

    #[test]
    fn variables_documented_for_the_cli_are_accepted() {
        let page = include_str!("../../../docs/reference/cli.md");
        let words = page.split(|c: char| !c.is_ascii_uppercase() && c != '_');
        for name in words.filter(|word| word.starts_with("FLIN_")) {
            assert!(gather(&[], &[(name, "some-value")]).is_ok(), "{name}");
        }
    }

    #[test]
    fn bad_file_is_rejected_with_the_line() {
        let file = file("tick_ms = 20\nlog_level = \n");
        let error = gather(&["--config-file", path(&file)], &[]).unwrap_err().to_string();
        assert!(error.contains("line 2"), "{error}");
    }

    #[test]
    fn table_or_fraction_in_the_file_is_rejected_with_the_setting() {
        for content in ["tick_ms = 1.5", "[tick_ms]\nvalue = 1"] {
            let file = file(content);
            let error = gather(&["--config-file", path(&file)], &[]).unwrap_err().to_string();
            assert!(error.contains("tick_ms must be a number from 10 to 10000"), "{error}");
        }
    }

    #[test]
    fn named_file_must_exist() {
        assert!(gather(&["--config-file", "/nowhere/flin.toml"], &[]).is_err());
        gather(&["--config-file", ""], &[]).unwrap();
    }

    #[test]
    fn boolean_flag_needs_no_value() {
        let given = gather(&["--allow-no-auth"], &[]).unwrap();
        let value = given.value(find("allow_no_auth").unwrap());
        assert_eq!(value.unwrap(), Value::Flag(true));
    }
}
