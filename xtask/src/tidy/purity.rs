//! Checks that pure code does not use clocks, randomness, files, sockets, threads or unordered
//! maps.
//!
//! The state machine must produce the same result on every replica, and a simulation must be able
//! to reproduce a whole cluster's behavior from a single seed. Neither is possible if the code
//! depends on the host.

use super::SourceFile;
use super::source::{code, line_with};

/// The directories that contain pure code. Integration tests are not listed, because they may read
/// their scripts from files.
const PURE: [&str; 10] = [
    "crates/batch/src/",
    "crates/commands/src/acl/",
    "crates/data/src/",
    "crates/meta/src/",
    "crates/rdb/src/",
    "crates/replica/src/",
    "crates/resp/src/",
    "crates/settings/src/",
    "crates/storage/src/",
    "testing/check/src/",
];

/// The names that pure code must not use, each with a description of what it would introduce.
const FORBIDDEN: &[(&str, &str)] = &[
    ("Instant", "a clock"),
    ("SystemTime", "a clock"),
    ("UNIX_EPOCH", "a clock"),
    ("rand::", "randomness"),
    ("getrandom", "randomness"),
    ("RandomState", "randomness"),
    ("HashMap", "an order that differs between runs"),
    ("HashSet", "an order that differs between runs"),
    ("std::fs", "files"),
    ("std::net", "sockets"),
    ("std::env", "the environment"),
    ("std::process", "other programs"),
    ("std::thread", "threads"),
    ("tokio::", "a runtime"),
];

/// Files that are allowed to use a forbidden name, because it cannot affect any result.
const ALLOWED: &[(&str, &str)] = &[("crates/data/src/key_map.rs", "RandomState")];

pub(super) fn check(file: &SourceFile) -> Vec<String> {
    if !PURE.iter().any(|directory| file.path.starts_with(directory)) {
        return Vec::new();
    }

    let code = code(&file.text);
    let mut problems: Vec<String> = FORBIDDEN
        .iter()
        .filter(|(word, _)| !ALLOWED.contains(&(&file.path, word)))
        .filter_map(|(word, what)| {
            let line = line_with(&code, word).or_else(|| line_with_qualified_type(&code, word))?;
            Some(format!("{}:{line}: {} is pure: `{word}` brings in {what}", file.path, file.part))
        })
        .collect();

    for (index, line) in code.lines().enumerate() {
        // A `Duration` is just a number, but the rest of `std::time` reads the clock.
        if line.contains("std::time") && !line.contains("std::time::Duration") {
            problems.push(format!(
                "{}:{}: {} is pure: `std::time` brings in a clock",
                file.path,
                index + 1,
                file.part
            ));
        }
    }
    problems
}

/// Returns the number of the first line that refers to the type `word` through a path, as in
/// `std::collections::HashMap`.
fn line_with_qualified_type(code: &str, word: &str) -> Option<usize> {
    let path = format!("::{word}");
    let is_type = word.starts_with(char::is_uppercase);
    let found = |line: &str| {
        line.find(&path).is_some_and(|at| {
            let after = line[at + path.len()..].chars().next();
            !after.is_some_and(|c| c.is_alphanumeric() || c == '_')
        })
    };
    code.lines().position(|line| is_type && found(line)).map(|index| index + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(part: &str, text: &str) -> Vec<String> {
        let path = format!("crates/{part}/src/a.rs");
        check(&SourceFile { path, part: part.into(), text: text.into() })
    }

    #[test]
    fn clock_in_pure_code_is_found() {
        assert!(!problems("data", "use std::time::Instant;\n").is_empty());
        assert!(!problems("resp", "let now = std::time::SystemTime::now();\n").is_empty());
        assert!(problems("data", "use std::time::Duration;\n").is_empty());
    }

    #[test]
    fn unordered_map_in_pure_code_is_found() {
        let found = problems("meta", "\nuse std::collections::{BTreeMap, HashMap};\n");
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with("crates/meta/src/a.rs:2:"), "{found:?}");
        assert_eq!(problems("data", "let a = std::collections::HashMap::new();\n").len(), 1);
    }

    #[test]
    fn imperative_shell_may_use_apis_that_pure_code_may_not() {
        assert!(problems("node", "use std::time::Instant;\nuse std::fs;\n").is_empty());
    }

    #[test]
    fn module_can_be_pure_in_a_crate_that_is_not() {
        let problems = |path: &str| {
            let text = "use rand::Rng;\n".into();
            check(&SourceFile { path: path.into(), part: "commands".into(), text })
        };
        assert_eq!(problems("crates/commands/src/acl/user.rs").len(), 1);
        assert!(problems("crates/commands/src/call.rs").is_empty());
    }

    #[test]
    fn tests_of_pure_code_are_exempt() {
        let text = "fn a() {}\n\n#[cfg(test)]\nmod tests {\n    use std::fs;\n}\n";
        assert!(problems("data", text).is_empty());
    }
}
