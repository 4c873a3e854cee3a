//! API calls about keys: browsing the tree of key names, and running Redis commands on a single
//! key.

use axum::http::StatusCode;
use bytes::Bytes;
use flin_commands::{Call as CommandCall, Command, CommandCategory, Flag, Procedure, Scope};
use flin_data::database::Database;
use flin_data::keys::{prefix_end, successor};
use flin_data::operation::{Browse, BrowsePage, BrowseRow, DatabaseRead, Kind, Read};
use flin_data::partitioner::Partitioner;
use flin_dispatch::keyspace::reply::unexpected;
use flin_resp::Value as Resp;
use flin_storage::ids::PartitionId;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::Call;
use super::error::{ApiError, ApiResult};
use super::merge::{Page, merge};
use super::reader::{Gaps, ReadResult, Reader, run_buffered};
use super::text::{Text, excerpt, text};
use crate::api::auth::RequestContext;

/// The maximum number of keys and folders on a page.
const PAGE_ROWS: usize = 200;
/// The approximate number of keys and folders that are examined for a page, across all partitions.
const EXAMINED_PER_PAGE: u32 = 1_024;
/// The maximum number of pages without visible rows that a single call skips.
const SKIPPED_PAGES_MAX: usize = 100;
/// The maximum number of strings in a reply.
const STRINGS_MAX: usize = 2_000;

/// A page of keys and folders, ordered by name.
pub(super) type KeyPage = Page<Bytes, BrowseRow>;

#[derive(Deserialize)]
pub(super) struct BrowseRequest {
    #[serde(default)]
    pub(super) database: i64,
    pub(super) prefix: Text,
    /// A single-byte delimiter, or an empty string for a flat list.
    pub(super) delimiter: Text,
    from: Option<Text>,
}

#[derive(Deserialize)]
pub(super) struct CommandRequest {
    #[serde(default)]
    database: i64,
    /// The command name and its arguments.
    words: Vec<Text>,
    /// For a download, the sequence of array indexes that leads to a string in the reply.
    #[serde(default)]
    path: Vec<usize>,
    /// For an edit, a precondition that the user's view of the key is still current.
    expected: Option<Precondition>,
}

/// A command that reads the key, and the string that it must return.
#[derive(Deserialize)]
struct Precondition {
    words: Vec<Text>,
    value: Text,
}

pub(super) async fn browse(call: &Call, request: BrowseRequest) -> ApiResult {
    call.check(&[b"scan", b"0"])?;
    let delimiter = parse_delimiter(&request.delimiter.0)?;

    let reader = &call.console.reader;
    let partitions = reader.keyspace()?.partitions;
    let browse = Browse {
        database: call.select(request.database)?,
        prefix: request.prefix.0,
        delimiter,
        from: request.from.unwrap_or_default().0,
        count: (EXAMINED_PER_PAGE / u32::from(partitions)).clamp(8, PAGE_ROWS as u32),
        with_values: false,
    };
    let (page, gaps) = visible_page(call, partitions, browse).await;

    let rows = page.items.iter().map(|(name, row)| {
        json!({
            "name": text(name),
            "type": row.kind.map_or("folder", Kind::as_str),
            "ttlMs": (row.expires_ms > 0).then(|| row.expires_ms.saturating_sub(reader.now_ms())),
            "bytes": row.bytes,
        })
    });
    let rows = rows.collect::<Vec<_>>();
    let next = page.next.as_deref().map(text);
    Ok(json!({ "rows": rows, "next": next, "gaps": gaps }))
}

pub(super) fn parse_delimiter(delimiter: &[u8]) -> ApiResult<Option<u8>> {
    match delimiter {
        [] => Ok(None),
        [byte] => Ok(Some(*byte)),
        _ => Err(ApiError::invalid("the delimiter must be one ASCII character, or empty")),
    }
}

/// Returns the first page that has rows visible to the user, along with its gaps. The next page's
/// position is derived from a visible row, because any other position would reveal the name of a
/// key that the user may not see.
async fn visible_page(call: &Call, partitions: u16, mut browse: Browse) -> (KeyPage, Vec<String>) {
    let reader = &call.console.reader;
    let user = call.login.user();
    let mut gaps = Gaps::default();

    for _ in 0..SKIPPED_PAGES_MAX {
        let _turn = call.console.scans.acquire().await;
        let pages = (0..partitions).map(|number| read_page(reader, PartitionId(number), &browse));
        let pages = run_buffered(pages.collect()).await;
        let mut page =
            merge(pages.into_iter().filter_map(|result| gaps.note(result)).collect(), PAGE_ROWS);
        page.items.retain(|(name, row)| match row.kind {
            Some(_) => call.allows(&[b"type", name]),
            None => user.sees_prefix(name),
        });
        if user.sees_all_under(&browse.prefix) {
            return (page, gaps.sentences());
        }

        let ahead = page.next.as_deref().and_then(|next| user.next_visible(next));
        page.next = match (ahead.map(Bytes::copy_from_slice), page.items.last()) {
            (None, _) => None,
            (Some(_), Some((folder, BrowseRow { kind: None, .. }))) => {
                prefix_end(folder).map(Bytes::from)
            }
            (Some(_), Some((key, _))) => Some(successor(key).into()),
            (Some(ahead), None) => {
                browse.from = ahead;
                continue;
            }
        };
        return (page, gaps.sentences());
    }

    let gap = "There are too many keys that you do not have permission to see: enter a longer \
               prefix.";
    (Page { items: Vec::new(), next: None }, vec![gap.to_owned()])
}

pub(super) async fn read_page(
    reader: &Reader,
    partition: PartitionId,
    browse: &Browse,
) -> ReadResult<KeyPage> {
    let read = Read::Database(DatabaseRead::Browse(Box::new(browse.clone())));
    let BrowsePage { next, rows } = reader.scan(partition, read).await?.parse()?;
    Ok(Page { items: rows.into_iter().map(|row| (row.name.clone(), row)).collect(), next })
}

/// Runs a command and returns its reply in RESP2 form, with each string reduced to an excerpt.
pub(super) async fn command(call: &Call, request: CommandRequest) -> ApiResult {
    let reply = run(call, &request).await?;
    let mut strings_left = STRINGS_MAX;
    to_json(reply, &mut strings_left)
}

/// Runs a command and returns one string from its reply.
pub(super) async fn download(call: &Call, request: CommandRequest) -> ApiResult<Bytes> {
    let reply = run(call, &request).await?;
    let found = request.path.iter().try_fold(reply, |reply, at| match reply {
        Resp::Array(values) => values.into_iter().nth(*at),
        _ => None,
    });
    match found {
        Some(Resp::Bulk(bytes)) => Ok(bytes),
        _ => Err(ApiError::not_found("the value no longer exists")),
    }
}

async fn run(call: &Call, request: &CommandRequest) -> ApiResult<Resp> {
    let (command, key) = authorize_command(call, request.database, &request.words)?;
    let reader = &call.console.reader;
    let keyspace = reader.keyspace()?;
    let read =
        |command| reader.limited(&key, async { Ok(keyspace.call(command, Vec::new()).await) });
    let conflict = "somebody has changed the value meanwhile, so yours was not saved";
    let changed = || ApiError::new(StatusCode::CONFLICT, conflict);

    let mut watched = Vec::new();
    if let Some(Precondition { words, value }) = &request.expected {
        let (check, checked_key) = authorize_command(call, request.database, words)?;
        if checked_key != key || check.command.has(Flag::Write) {
            return Err(ApiError::invalid(
                "the expected value must come from a read of the same \
                key",
            ));
        }
        let version = reader.read(Read::Version { key: key.clone() }).await?;
        watched
            .push((key.clone(), version.to_integer().map_err(|_| unexpected())?.cast_unsigned()));
        if read(check).await? != Some(Resp::Bulk(value.0.clone())) {
            return Err(changed());
        }
    }

    let reply = if command.command.has(Flag::Write) {
        call.audit(command.command.name, &Database::split(&key).1);
        keyspace.call(command, watched).await
    } else {
        read(command).await?
    };
    match reply.ok_or_else(changed)? {
        Resp::Error(message) => Err(ApiError::from_error_reply(&message)),
        reply => Ok(reply),
    }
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
