//! The `flin topic read` command, which prints entries and can follow new ones.

use std::collections::VecDeque;
use std::fmt::Write as _;

use bytes::Bytes;
use clap::Args;
use flin_proto::keys::fetch_response::Entry;
use flin_proto::keys::{self, FetchRequest, topic};
use serde::Serialize;
use tokio::task::JoinSet;

use super::{Id, StartPosition, find};
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::Result;
use crate::output::{Format, Printable, print_item};

/// How long a single request waits for new entries.
const WAIT_MS: u64 = 10_000;

#[derive(Debug, Args)]
pub(crate) struct Read {
    /// A topic or a stream. For example, `orders[0]` is the first shard of `orders`
    topic: Data,
    /// Where to start: `beginning`, `now`, a time ago such as 10m, or an entry id to start after
    #[arg(long, value_name = "PLACE", default_value = "beginning")]
    since: StartPosition,
    /// Keep printing new entries until you interrupt the command
    #[arg(short, long)]
    follow: bool,
}

impl Read {
    /// Prints the existing entries of all shards, oldest first, and then new entries if `follow` is
    /// set.
    ///
    /// # Errors
    /// Fails on a connection error.
    pub(super) async fn run(self, connection: &Connection, format: Format) -> Result<()> {
        let shards = find(connection, &self.topic).await?.shards.into_iter();
        let mut cursors: Vec<_> =
            shards.map(|shard| Cursor::new(connection, shard, self.since)).collect();
        while let Some(entry) = oldest(&mut cursors).await? {
            print_item(&entry, format)?;
        }
        if !self.follow {
            return Ok(());
        }

        let mut waiting: JoinSet<_> = cursors.into_iter().map(Cursor::wait).collect();
        while let Some(woken) = waiting.join_next().await {
            let mut cursor = woken.expect("a cursor never panics and is never aborted")?;
            while let Some(entry) = cursor.take() {
                print_item(&entry, format)?;
            }
            waiting.spawn(cursor.wait());
        }
        Ok(())
    }
}

/// Returns the oldest entry that has not been printed yet, or `None` once all entries that existed
/// at the start have been printed.
async fn oldest(cursors: &mut [Cursor]) -> Result<Option<EntryRow>> {
    for cursor in cursors.iter_mut() {
        if cursor.page.is_empty() && id(&cursor.after) < cursor.last {
            cursor.fetch(0).await?;
        }
    }
    let filled = cursors.iter_mut().filter(|cursor| !cursor.page.is_empty());
    let oldest = filled.min_by_key(|cursor| cursor.page.front().map(|entry| id(&entry.id)));
    Ok(oldest.and_then(Cursor::take))
}

/// The read position in a shard.
struct Cursor {
    connection: Connection,
    stream: Bytes,
    /// The id of the last entry that was fetched.
    after: String,
    /// The id of the last entry that existed when the command started.
    last: Id,
    /// The entries that have been fetched but not printed yet.
    page: VecDeque<Entry>,
}

impl Cursor {
    fn new(connection: &Connection, shard: topic::Shard, since: StartPosition) -> Cursor {
        let last = id(&shard.last_id);
        let after = match since {
            StartPosition::After(id) => id.to_string(),
            StartPosition::Now => shard.last_id,
        };
        let connection = connection.clone();
        let page = VecDeque::new();
        Cursor { connection, stream: shard.stream, after, last, page }
    }

    async fn fetch(&mut self, wait_ms: u64) -> Result<()> {
        let stream = self.stream.clone();
        let after = self.after.clone();
        let request = FetchRequest { stream, after, wait_ms, ..FetchRequest::default() };
        let mut streams = self.connection.streams();
        self.page = self.connection.answer(streams.fetch(request).await)?.entries.into();
        match self.page.back() {
            Some(entry) => self.after.clone_from(&entry.id),
            // The remaining entries were removed in the meantime.
            None => self.last = Id::default(),
        }
        Ok(())
    }

    /// Waits up to [`WAIT_MS`] for new entries. The page is empty if none arrive.
    async fn wait(mut self) -> Result<Cursor> {
        self.fetch(WAIT_MS).await?;
        Ok(self)
    }

    fn take(&mut self) -> Option<EntryRow> {
        let Entry { id, key, fields, .. } = self.page.pop_front()?;
        let field = |keys::Field { name, value }| Field { name: Data(name), value: Data(value) };
        let stream = Data(self.stream.clone());
        let key = (!key.is_empty()).then_some(Data(key));
        Some(EntryRow { id, stream, key, fields: fields.into_iter().map(field).collect() })
    }
}

/// Parses an entry id. An empty stream has no last id, and yields the default id.
fn id(text: &str) -> Id {
    text.parse().unwrap_or_default()
}

/// An entry, prepared for output.
#[derive(Debug, Serialize)]
struct EntryRow {
    id: String,
    stream: Data,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Data>,
    fields: Vec<Field>,
}

/// A field of an entry. Fields are printed as a list, because an entry may have two fields with the
/// same name. `from_entries` in `jq` converts the list to an object.
#[derive(Debug, Serialize)]
struct Field {
    name: Data,
    value: Data,
}

impl Printable for EntryRow {
    fn table(&self) -> String {
        let mut line = format!("{}\t{}", self.id, self.stream);
        for Field { name, value } in &self.fields {
            let _ = write!(line, "\t{name}={value}");
        }
        // The key comes last, so that every entry has its first field in the same column.
        let _ = match &self.key {
            Some(key) if self.fields.is_empty() => write!(line, "\t(key {key} deleted)"),
            Some(key) => write!(line, "\t(key {key})"),
            None => Ok(()),
        };
        line + "\n"
    }
}
