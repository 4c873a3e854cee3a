//! Fuzzes the settings from the configuration file, the environment and the flags. They must be
//! either accepted or rejected with a reason, and it must be possible to read the printed effective
//! settings back.
//!
//! The input is split at zero bytes. The first part is the file, and the remaining parts are flags
//! and environment variables (`NAME=value`).
//!
//! The `settings` module is included by path, because its crate links against RocksDB.

#![no_main]

use std::cell::RefCell;

use clap::{ArgMatches, Command};
use flin_fuzz::file::MemoryFile;
use libfuzzer_sys::fuzz_target;
use settings::{Given, Settings, SettingsError, effective, flags};

#[allow(dead_code, missing_docs, unused_imports, reason = "the node uses all of it")]
#[path = "../../../node/src/settings/mod.rs"]
mod settings;

/// The settings that name files to read. The fuzz target clears them, because a path could point to
/// a device that never reaches end of file, and because the file at a default path may only be
/// missing if the path is not set explicitly.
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

/// Checks that the printed effective settings produce the same settings when they are used as a
/// configuration file.
fn read_back(given: &Given, text: &str, file: &mut MemoryFile) {
    file.fill(text.as_bytes());
    let matches = matches(file, &[]).expect("the file alone");
    let again = Given::gather(&matches, []).expect("the effective settings can be read back");
    let values =
        |text: &str| -> toml::Table { text.parse().expect("the effective settings are TOML") };
    let text_again = effective(&again).expect("the effective settings are valid");
    assert_eq!(values(&text_again), values(text), "{given:?}");
}

/// Checks that every listed setting is accepted in the form in which it is listed.
fn check_listing(settings: &Settings) {
    let listing = settings.listing();
    let mut given = Given::default();
    for (key, value) in &listing {
        given.flag(key, value);
    }
    let again = Settings::load(&given).expect("every listed value is accepted");
    assert_eq!(again.listing(), listing);
}
