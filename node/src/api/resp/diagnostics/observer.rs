//! Feeds executed requests to the slow log and the activity tables. A request that is neither slow
//! nor sampled takes no lock and allocates nothing.

use bytes::Bytes;
use flin_commands::{Command, CommandCategory, Exec, Flag};
use flin_data::database::Database;
use flin_dispatch::Executed;
use flin_script::Digest;

use super::activity::{Name, Sample};
use super::redaction::NAME_BYTES_MAX;
use super::slow_log::Entry;
use crate::api::resp::RespOptions;
use crate::api::resp::clients::ConnectionInfo;

/// The maximum number of keys that are counted for a sampled request.
const KEYS_MAX: usize = 16;

/// The observer of one client's requests.
#[derive(Clone, Copy)]
pub(in crate::api::resp) struct Observer<'a> {
    pub(in crate::api::resp) options: &'a RespOptions,
    pub(in crate::api::resp) client: &'a ConnectionInfo,
    pub(in crate::api::resp) user: &'a str,
}

impl Observer<'_> {
    #[inline]
    pub(in crate::api::resp) fn observe(self, request: Executed<'_>, duration_us: u32) {
        let stats = &self.options.stats;
        if stats.slow_log.is_slow(duration_us) {
            self.log(request, duration_us);
        }
        if let Some(weight) = stats.activity.draw(duration_us) {
            self.count(request, duration_us, weight);
        }
    }

    #[cold]
    fn log(self, request: Executed<'_>, duration_us: u32) {
        let (command, arguments, other_commands) = match request {
            Executed::Command(command, _, arguments) => (command, arguments, 0),
            Executed::Exec(exec) => likely_culprit(exec),
        };

        let detail = detail(command, arguments);
        let key = keys(command, arguments).next().map(|key| truncated(key));
        let shown = 1 + usize::from(detail.is_some()) + usize::from(key.is_some());
        let more = |count, what| (count > 0).then(|| format!("... ({count} more {what})").into());
        let words = [
            Some(command.name.to_uppercase().into()),
            key,
            more(arguments.len().saturating_sub(shown), "arguments"),
            more(other_commands, "commands in EXEC"),
        ];

        self.options.stats.slow_log.push(Entry {
            unix_seconds: self.options.clock.now().0 / 1_000,
            duration_us,
            words: words.into_iter().flatten().collect(),
            detail,
            peer: self.client.peer,
            client_name: self.client.labels().name.chars().take(NAME_BYTES_MAX).collect(),
            user: self.user.chars().take(NAME_BYTES_MAX).collect(),
        });
    }

    #[cold]
    fn count(self, request: Executed<'_>, duration_us: u32, weight: f64) {
        let mut names = Vec::new();
        let mut add_keys = |command, database: Database, arguments| {
            for key in keys(command, arguments).take(KEYS_MAX - names.len()) {
                names.push(Name { database: database.number(), text: truncated(key) });
            }
        };

        let command = match request {
            Executed::Command(command, database, arguments) => {
                add_keys(command, database, arguments);
                match detail(command, arguments) {
                    Some(detail) => [command.name.as_bytes(), b" ", &detail].concat().into(),
                    None => Bytes::from_static(command.name.as_bytes()),
                }
            }
            Executed::Exec(exec) => {
                for call in exec.calls() {
                    add_keys(call.command, call.database, &call.arguments);
                }
                Bytes::from_static(b"exec")
            }
        };
        names.sort_unstable();
        names.dedup();

        let user = truncated(self.user.as_bytes());
        let sample = Sample { user, command, keys: names, duration_us, weight };
        self.options.stats.activity.record(sample, self.options.clock.monotonic_ms());
    }
}

/// Returns the command and the arguments after which a slow `exec` is named, and the number of its
/// other commands.
fn likely_culprit(exec: &Exec) -> (&'static Command, &[Bytes], usize) {
    // Scripts are the likeliest to be slow, followed by the commands that are not marked as fast.
    let culprit = exec.calls().min_by_key(|call| {
        (call.command.category != CommandCategory::Scripting, call.command.has(Flag::Fast))
    });
    match culprit {
        Some(call) => (call.command, &call.arguments, exec.steps.len() - 1),
        None => (Command::find(b"exec").expect("EXEC is a command"), &[], exec.steps.len()),
    }
}

/// Returns the subcommand, the digest of the script or the function that a request runs.
fn detail(command: &Command, arguments: &[Bytes]) -> Option<Bytes> {
    let digits = |digest: Digest| Bytes::copy_from_slice(digest.as_str().as_bytes());
    match command.name {
        "eval" | "eval_ro" => Some(digits(Digest::of(&arguments[1]))),
        "evalsha" | "evalsha_ro" => Digest::parse(&arguments[1]).map(digits),
        "fcall" | "fcall_ro" => Some(truncated(&arguments[1])),
        _ => Some(command.subcommand(arguments.get(1)?)?.name.to_uppercase().into()),
    }
}

/// Returns the keys of a request. The command table lists shard channels as keys so that they can
/// be routed, but they are left out here.
fn keys<'a>(command: &'static Command, arguments: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> {
    command.keys(arguments).filter(|_| command.category != CommandCategory::PubSub)
}

/// Copies the start of `name`. A slice would keep the client's whole input buffer in memory.
fn truncated(name: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&name[..name.len().min(NAME_BYTES_MAX)])
}
