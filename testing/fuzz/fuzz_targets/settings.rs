//! Settings from the configuration file, the environment and the flags: they are accepted, or
//! rejected with a reason, and the printed effective settings can be read back.
//!
//! The input is split at zero bytes: first the file, then flags and variables (`NAME=value`).
//!
//! The module is included as source, because its crate links RocksDB.

#![no_main]

use std::cell::RefCell;

use clap::{ArgMatches, Command};
use flin_fuzz::file::MemoryFile;
use libfuzzer_sys::fuzz_target;
use settings::{Given, Settings, SettingsError, effective, flags};

#[allow(dead_code, missing_docs, unused_imports, reason = "the node uses all of it")]
#[path = "../../../node/src/settings/mod.rs"]
mod settings;

/// The settings whose files are read. They are emptied: a path could be a device without an end,
/// and a default one is optional only until it is named.
const FILES_READ: [&str; 5] = [
    "client_password_file",
    "peer_secret_file",
    "operator_password_file",
    "metrics_password_file",
    "tls_dir",
];

thread_local! {
    static FILES: RefCell<[MemoryFile; 2]> = RefCell::new([MemoryFile::new(), MemoryFile::new()]);
    static COMMAND: Command = Command::new("server").no_binary_name(true).args(flags());
}

fuzz_target!(|data: &[u8]| {
    let mut parts = data.split(|byte| *byte == 0);
    let file = parts.next().unwrap_or_default();
    let mut arguments = Vec::new();
    let mut environment = Vec::new();
    for part in parts.filter_map(|part| std::str::from_utf8(part).ok()) {
        match part.split_once('=').filter(|(name, _)| name.starts_with("FLIN_")) {
            Some((name, value)) => environment.push((name.to_owned(), value.to_owned())),
            None => arguments.push(part.to_owned()),
        }
    }
    FILES.with_borrow_mut(|[first, second]| {
        first.fill(file);
        let Some(matches) = matches(first, &arguments) else { return };
        let given = match Given::gather(&matches, environment) {
            Ok(given) => given,
            Err(error) => return assert_has_message(&error),
        };
        match effective(&given) {
            Ok(text) => read_back(&given, &text, second),
            Err(error) => assert_has_message(&error),
        }
        let mut given = given;
        FILES_READ.iter().for_each(|key| given.flag(key, ""));
        given.flag("allow_no_auth", "true");
        match Settings::load(&given) {
            Ok(settings) => check_listing(&settings),
            Err(error) => assert_has_message(&error),
        }
    });
});

fn matches(file: &MemoryFile, arguments: &[String]) -> Option<ArgMatches> {
    let named = ["--config-file".to_owned(), file.path().display().to_string()];
    let all = named.iter().chain(arguments);
    COMMAND.with(|command| command.clone().try_get_matches_from(all).ok())
}

fn assert_has_message(error: &SettingsError) {
    assert!(!error.to_string().is_empty());
}

/// The printed effective settings, used as a file, have the same effect.
fn read_back(given: &Given, text: &str, file: &mut MemoryFile) {
    file.fill(text.as_bytes());
    let matches = matches(file, &[]).expect("the file alone");
    let again = Given::gather(&matches, []).expect("settings in effect are settings");
    let values = |text: &str| -> toml::Table { text.parse().expect("settings in effect are TOML") };
    let text_again = effective(&again).expect("settings in effect can be in effect");
    assert_eq!(values(&text_again), values(text), "{given:?}");
}

/// Every listed setting can be given as it is listed.
fn check_listing(settings: &Settings) {
    let listing = settings.listing();
    let mut given = Given::default();
    for (key, value) in &listing {
        given.flag(key, value);
    }
    let again = Settings::load(&given).expect("what is listed can be given");
    assert_eq!(again.listing(), listing);
}
