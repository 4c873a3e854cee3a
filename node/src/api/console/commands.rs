//! API calls that run Redis commands on a single key.
//!
//! **A key is only changed if it still is as the user saw it.** A change lists some reads with the
//! replies that the page has shown. The node repeats those reads, and runs the writes as one `EXEC`
//! that watches the key. A write to another element makes that `EXEC` fail, but not the reads, so
//! the node then starts over.

use bytes::Bytes;
use flin_commands::{Call as CommandCall, Command, CommandCategory, Flag, Procedure, Scope};
use flin_data::database::Database;
use flin_data::operation::Read;
use flin_data::partitioner::Partitioner;
use flin_dispatch::keyspace::reply::unexpected;
use flin_resp::Value as Resp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::Call;
use super::error::{ApiError, ApiResult};
use super::text::{Text, digest, excerpt};
use crate::api::auth::RequestContext;

/// The maximum number of strings in a reply.
const STRINGS_MAX: usize = 2_000;
/// The maximum number of reads, and of writes, in a change.
const COMMANDS_MAX: usize = 4;
/// The maximum number of attempts to change a key that others keep writing.
const ATTEMPTS_MAX: usize = 64;

/// A command name and its arguments.
type Words = Vec<Text>;

#[derive(Deserialize)]
pub(super) struct ReadRequest {
    #[serde(default)]
    database: i64,
    words: Words,
    /// For a download, the sequence of array indexes that leads to a string in the reply.
    #[serde(default)]
    path: Vec<usize>,
    /// For a download, the digest that this string must have.
    digest: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct ChangeRequest {
    #[serde(default)]
    database: i64,
    /// Reads of the key, each with the reply that it must [still have](is_as_shown).
    shown: Vec<(Words, Value)>,
    writes: Vec<Words>,
}

/// Runs a read, and returns its reply in RESP2 form with each string reduced to an excerpt.
pub(super) async fn read(call: &Call, request: ReadRequest) -> ApiResult {
    let (command, key) = authorize_read(call, request.database, &request.words)?;
    let mut strings_left = STRINGS_MAX;
    to_json(accepted(run_read(call, command, &key).await?)?, &mut strings_left)
}

/// Runs a read, and returns one string from its reply.
pub(super) async fn download(call: &Call, request: ReadRequest) -> ApiResult<Bytes> {
    let (command, key) = authorize_read(call, request.database, &request.words)?;
    let reply = accepted(run_read(call, command, &key).await?)?;
    let found = request.path.iter().try_fold(reply, |reply, at| match reply {
        Resp::Array(values) => values.into_iter().nth(*at),
        _ => None,
    });

    match found {
        Some(Resp::Bulk(bytes)) if request.digest.is_none_or(|shown| shown == digest(&bytes)) => {
            Ok(bytes)
        }
        _ => Err(ApiError::not_found("the value no longer exists")),
    }
}

/// Runs writes atomically, if the key still is as it was shown.
pub(super) async fn change(call: &Call, request: ChangeRequest) -> ApiResult {
    let ChangeRequest { database, shown, writes } = request;
    if [shown.len(), writes.len()].iter().any(|count| !(1..=COMMANDS_MAX).contains(count)) {
        let message =
            format!("a change needs 1 to {COMMANDS_MAX} reads and 1 to {COMMANDS_MAX} writes");
        return Err(ApiError::invalid(message));
    }

    let (first, key) = authorize_command(call, database, &writes[0])?;
    let on_key = |(command, own_key)| match own_key == key {
        true => Ok(command),
        false => Err(ApiError::invalid("all commands of a change must use one key")),
    };
    let mut commands = vec![first];
    for words in &writes[1..] {
        commands.push(on_key(authorize_command(call, database, words)?)?);
    }
    let mut checks = Vec::new();
    for (words, reply) in &shown {
        checks.push((on_key(authorize_read(call, database, words)?)?, reply));
    }

    for command in &commands {
        call.audit(command.command.name, Database::name_of(&key));
    }
    let reader = &call.console.reader;
    for _ in 0..ATTEMPTS_MAX {
        let version = reader.read(Read::Version { key: key.clone() }).await?;
        let version = version.to_integer().map_err(|_| unexpected())?.cast_unsigned();
        for (read, shown) in &checks {
            if !is_as_shown(&accepted(run_read(call, read.clone(), &key).await?)?, shown) {
                let message = "somebody has changed the value meanwhile, so nothing was saved";
                return Err(ApiError::conflict(message));
            }
        }

        let watched = vec![(key.clone(), version)];
        if let Some(reply) = reader.keyspace()?.call(commands.clone(), watched).await {
            return accepted(reply).map(|_| json!({}));
        }
    }
    Err(ApiError::unavailable("the key changes too often, so nothing was saved; try again"))
}

/// Returns whether `reply` equals what a page has shown. The page can give a string as text, or as
/// the digest of its excerpt.
fn is_as_shown(reply: &Resp, shown: &Value) -> bool {
    match (reply, shown) {
        (Resp::Array(replies), Value::Array(shown)) => {
            replies.len() == shown.len()
                && replies.iter().zip(shown).all(|(reply, shown)| is_as_shown(reply, shown))
        }
        (Resp::Bulk(bytes), Value::String(text)) => *bytes == Text::from(text.clone()).0,
        (Resp::Bulk(bytes), excerpt) => excerpt["digest"] == digest(bytes),
        // JavaScript has rounded a large integer.
        (Resp::Integer(number), shown) => shown.as_f64() == Some(*number as f64),
        (reply, shown) => to_json(reply.clone(), &mut 0).is_ok_and(|reply| reply == *shown),
    }
}

async fn run_read(call: &Call, command: CommandCall, key: &Bytes) -> ApiResult<Resp> {
    let reader = &call.console.reader;
    let keyspace = reader.keyspace()?;
    let read = async { keyspace.call(vec![command], Vec::new()).await.ok_or_else(unexpected) };
    Ok(reader.limited(key, read).await?)
}

fn accepted(reply: Resp) -> ApiResult<Resp> {
    match reply {
        Resp::Error(message) => Err(ApiError::from_error_reply(&message)),
        reply => Ok(reply),
    }
}

/// Works like [`authorize_command`], but rejects a write.
fn authorize_read(call: &Call, database: i64, words: &[Text]) -> ApiResult<(CommandCall, Bytes)> {
    let (command, key) = authorize_command(call, database, words)?;
    if command.command.has(Flag::Write) {
        return Err(ApiError::invalid("a write must be part of a change"));
    }
    Ok((command, key))
}

/// Returns the command that `words` represent and its key in stored form, if the user may send that
/// command.
fn authorize_command(
    call: &Call,
    database: i64,
    words: &[Text],
) -> ApiResult<(CommandCall, Bytes)> {
    let database = call.select(database)?;
    let arguments = words.iter().map(|word| word.0.clone());
    let (command, key) = simple_command(database, arguments.collect()).ok_or_else(|| {
        ApiError::invalid("the console runs only simple commands on one key; use a Redis client")
    })?;
    call.login.authorize(command.command, &command.arguments, RequestContext::TopLevel)?;
    Ok((command, key))
}

/// Parses `arguments` as a non-blocking command on one key. Returns `None` for any other command.
fn simple_command(database: Database, arguments: Vec<Bytes>) -> Option<(CommandCall, Bytes)> {
    let command = Command::find(arguments.first()?).filter(|command| {
        // Exclude queues and topics, because they may have several shards.
        !matches!(
            command.category,
            CommandCategory::Queue
                | CommandCategory::Topic
                | CommandCategory::Scripting
                | CommandCategory::PubSub
        ) && !command.has(Flag::Blocking)
            && command.subcommands.is_empty()
            && command.accepts(arguments.len())
    })?;

    let [name] = command.keys(&arguments).collect::<Vec<_>>()[..] else { return None };
    let key = database.key(name);
    let call = CommandCall::new(command, database, arguments);
    let is_simple = match call.procedure(&Partitioner::new(1)) {
        Ok(Some(procedure)) => matches!(procedure, Procedure::Operations(_)),
        // The command runs as a transaction. `SORT` could read keys that it does not name.
        Ok(None) => command.scope == Scope::Key,
        // Let invalid arguments through, so that the user gets the command's own error.
        Err(_) => true,
    };
    is_simple.then_some((call, key))
}

fn to_json(value: Resp, strings_left: &mut usize) -> ApiResult {
    Ok(match value {
        Resp::Array(values) => {
            let values = values.into_iter().map(|value| to_json(value, strings_left));
            Value::Array(values.collect::<ApiResult<_>>()?)
        }
        Resp::Bulk(bytes) => {
            let too_long = || ApiError::invalid("the reply is too long; ask for a part of it");
            *strings_left = strings_left.checked_sub(1).ok_or_else(too_long)?;
            excerpt(&bytes)
        }
        Resp::Simple(message) | Resp::Error(message) => json!(message),
        Resp::Integer(number) => json!(number),
        // The only remaining RESP2 type is null.
        _ => Value::Null,
    })
}
