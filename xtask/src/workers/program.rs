//! The conformance programs, through which one driver tests every language.
//!
//! A program is started as `conformance ROLE NAME PROCESS [OPTION=VALUE ...]`. It connects to
//! `FLIN_URL`, and uses the queue `NAME` and the topic `NAME-events`. An absent option leaves the
//! package's default in place, and `call_timeout_ms` limits each call. The program prints each
//! event on one line, after the Unix time in milliseconds and `PROCESS`. It exits with an error if
//! a call fails.
//!
//! The roles are:
//!
//! - `work` runs a worker with the options `concurrency`, `lease_ms`, `timeout_ms`,
//!   `shutdown_timeout_ms` and `signals=off`. It prints `start PAYLOAD ID` before each job, and
//!   `done PAYLOAD ID` after each successful one.
//! - `consume` joins the group `readers`, and prints `entry KEY NUMBER` or `deleted KEY`. A missing
//!   key is printed as `-`. If the entry has a `wait` field, the handler then waits for that file.
//! - `produce` pushes and publishes 0, 1, 2 and so on, with `pause_ms` between numbers. The last
//!   digit serves as the FIFO group and the key, and every 97th job fails once. It prints
//!   `produced COUNT` and exits once it has sent `count` numbers and the file `until` exists.
//! - `publish` concurrently publishes `count` entries without a key.
//! - `compact` creates a compacted topic, publishes `gold` twice, and publishes and deletes
//!   `silver`.
//! - `manage` makes a fixed series of calls that involve IDs and batches, and prints the results.
//!
//! A job's `do` header tells the handler what to do:
//!
//! | header | the handler |
//! |---|---|
//! | `sleep MS` | sleeps, and does not check for cancellation |
//! | `block MS` | blocks its thread or event loop |
//! | `fail N` | fails on the first `N` deliveries |
//! | `postpone N` | asks for a retry in 200 ms on the first `N` deliveries |
//! | `reject REASON` | fails permanently |
//! | `need FILE` | fails unless the file exists |
//! | `wait FILE` | waits for the file, and prints `stopping` or `lost REASON` when it is told |

use std::str::FromStr;

use anyhow::{Context, Error, Result};

use super::packages::{Installed, Language};
use crate::shell::Run;

/// A conformance program.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) name: &'static str,
    pub(super) command: Run,
}

/// A line that a program has printed.
#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) time_ms: u64,
    pub(super) process: String,
    pub(super) text: String,
}

impl Program {
    /// Returns one program for each package, and another for Python's asyncio interface.
    pub(super) fn all(packages: &[Installed]) -> Vec<Self> {
        let mut programs = Vec::new();
        for package in packages {
            let name = package.language.name();
            programs.push(Self { name, command: package.command("conformance") });

            if package.language == Language::Python {
                let command = package.command("conformance_asyncio");
                programs.push(Self { name: "asyncio", command });
            }
        }
        programs
    }
}

impl Event {
    /// Returns whether the event starts with these whole words.
    pub(super) fn starts_with(&self, words: &str) -> bool {
        self.text.strip_prefix(words).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    }
}

impl FromStr for Event {
    type Err = Error;

    fn from_str(line: &str) -> Result<Self> {
        let parse = || {
            let (time_ms, rest) = line.split_once(' ')?;
            let (process, text) = rest.split_once(' ')?;
            Some(Self {
                time_ms: time_ms.parse().ok()?,
                process: process.into(),
                text: text.into(),
            })
        };
        parse().with_context(|| format!("unexpected output: {line}"))
    }
}
