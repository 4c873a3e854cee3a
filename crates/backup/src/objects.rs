//! Reads and writes the objects of one backup.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use flin_storage::ids::PartitionId;
use prost::Message;

use crate::error::{Error, Result};
use crate::format::key::Key;
use crate::format::manifest::{CLOCK_SKEW_MS_MAX, Manifest, Snapshot};
use crate::format::object;
use crate::format::payload::{Checkpoint, Chunk, Position, User, Users};
use crate::history::HistoryCheck;
use crate::parallel::{self, WORKERS};
use crate::store::Store;

pub(crate) const USERS_DIR: &str = "users";

/// The directory that contains a backup's rows, log and users.
pub(crate) struct Objects<'a> {
    store: &'a dyn Store,
    dir: String,
    pub key: Option<Key>,
    /// The number of bytes written, before compression.
    pub data_bytes: AtomicU64,
    /// The number of bytes written, after compression.
    pub stored_bytes: AtomicU64,
}

/// The name of a log chunk. Each writer's chunks form a complete log on their own, so it is safe
/// for two writers to run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChunkName {
    pub sequence: u64,
    pub writer: u64,
    /// The time of the chunk's checkpoint, if it has one.
    pub time_ms: Option<u64>,
}

impl ChunkName {
    pub fn path(&self) -> String {
        let time = self.time_ms.map(|time| format!("-{time}")).unwrap_or_default();
        format!("log/{:010}-{}{time}", self.sequence, self.writer)
    }

    fn parse(name: &str) -> Option<ChunkName> {
        let numbers: Vec<u64> =
            name.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        let [sequence, writer, ref time @ ..] = numbers[..] else { return None };
        Some(ChunkName { sequence, writer, time_ms: time.first().copied() })
    }
}

/// A range of a log that ends with a checkpoint.
pub(crate) struct LogSpan {
    /// For each partition, the index that precedes the span's first entry.
    pub after: Vec<u64>,
    /// The positions that the reader has already seen, if any. The log must be consistent with
    /// them.
    pub known: Vec<Position>,
    /// The chunks to read. They may start with entries from before the span.
    pub chunks: Vec<ChunkName>,
    /// If set, the entries of all other partitions are skipped.
    pub only: Option<PartitionId>,
}

impl LogSpan {
    /// Returns whether the span starts with the log's first chunk and skips no sequence number.
    fn has_every_chunk(&self) -> bool {
        self.chunks.first().is_some_and(|first| first.sequence == 0)
            && self.chunks.windows(2).all(|pair| pair[1].sequence <= pair[0].sequence + 1)
    }
}

/// Returns the position and time of each checkpoint in `chunks`. Checkpoints that a wrong clock
/// dated in the future are excluded, because they lack writes from before their claimed time. Such
/// checkpoints can be recognized because the time jumps forward before them and back again after
/// them.
pub(crate) fn checkpoints(chunks: &[ChunkName]) -> Vec<(usize, u64)> {
    let jumps = |from_ms: u64, to_ms: u64| to_ms.saturating_sub(from_ms) > CLOCK_SKEW_MS_MAX;
    let mut kept: Vec<(usize, u64)> = Vec::new();
    for (position, chunk) in chunks.iter().enumerate() {
        let Some(time_ms) = chunk.time_ms else { continue };
        if let Some(before) = kept.iter().rposition(|(_, kept_ms)| !jumps(time_ms, *kept_ms))
            && kept.get(before + 1).is_some_and(|(_, next_ms)| jumps(kept[before].1, *next_ms))
        {
            kept.truncate(before + 1);
        }
        kept.push((position, time_ms));
    }
    kept
}

pub(crate) fn part_path(snapshot: &Snapshot, number: u32) -> String {
    format!("rows/{:04}-{}-{number:06}", snapshot.partition.0, snapshot.index)
}

impl<'a> Objects<'a> {
    pub fn new(store: &'a dyn Store, cluster_id: &str, id: &str, key: Option<Key>) -> Self {
        let (data_bytes, stored_bytes) = Default::default();
        Objects { store, dir: format!("{cluster_id}/data/{id}"), key, data_bytes, stored_bytes }
    }

    pub fn put(&self, path: &str, payload: impl Message) -> Result<()> {
        let name = format!("{}/{path}", self.dir);
        let object = object::encode(&name, self.key.as_ref(), &payload.encode_to_vec())?;
        self.data_bytes.fetch_add(payload.encoded_len() as u64, Relaxed);
        self.stored_bytes.fetch_add(object.len() as u64, Relaxed);
        drop(payload);
        self.store.put(&name, object)
    }

    pub fn get<M: Message + Default>(&self, path: &str) -> Result<M> {
        let name = format!("{}/{path}", self.dir);
        M::decode(object::decode(&name, self.key.as_ref(), self.read(&name)?)?)
            .map_err(|error| Error::damaged(&name, error))
    }

    /// Checks that an object exists and has a valid checksum. This does not require the key.
    pub fn check(&self, path: &str) -> Result<()> {
        let name = format!("{}/{path}", self.dir);
        object::verify_checksum(&name, &mut Vec::from(self.read(&name)?)).map(drop)
    }

    fn read(&self, name: &str) -> Result<Bytes> {
        self.store.get(name)?.ok_or_else(|| Error::damaged(name, "it is missing"))
    }

    pub fn delete_all(&self) -> Result<()> {
        self.store.delete_dir(&self.dir)
    }

    /// Lists the chunks of the log, in order.
    pub fn chunks(&self) -> Result<Vec<ChunkName>> {
        self.chunks_from(0)
    }

    /// Lists the chunks of the log from the given `sequence` onwards.
    pub fn chunks_from(&self, sequence: u64) -> Result<Vec<ChunkName>> {
        let directory = format!("{}/log", self.dir);
        let after = format!("{sequence:010}");
        let names = self.store.list_after(&directory, &after)?;
        let mut chunks: Vec<_> = names.iter().filter_map(|name| ChunkName::parse(name)).collect();
        chunks.sort_unstable();
        Ok(chunks)
    }

    /// Returns the paths of all objects that contain users.
    pub fn user_paths(&self) -> Result<Vec<String>> {
        let names = self.store.list(&format!("{}/{USERS_DIR}", self.dir))?;
        let names = names.iter().filter(|name| hex::decode(name).is_ok());
        Ok(names.map(|name| format!("{USERS_DIR}/{name}")).collect())
    }

    /// Returns the users of the last checkpoint at or before `time_ms`, or `None` if that
    /// checkpoint does not include users.
    pub fn users_at(&self, time_ms: u64) -> Result<Option<Vec<User>>> {
        let chunks = self.chunks()?.into_iter();
        let earlier = chunks.filter(|chunk| chunk.time_ms.is_some_and(|time| time <= time_ms));
        let last = earlier.max_by_key(|chunk| chunk.time_ms).ok_or_else(|| self.incomplete())?;
        let path =
            self.get::<Chunk>(&last.path())?.checkpoint.and_then(|checkpoint| checkpoint.users);
        path.map(|path| Ok(self.get::<Users>(&path)?.users)).transpose()
    }

    pub fn incomplete(&self) -> Error {
        Error::damaged(format!("{}/log", self.dir), "a chunk is missing")
    }

    /// Returns the span of the log from the snapshots to the first checkpoint at or after
    /// `time_ms`.
    pub fn log_until(&self, manifest: &Manifest, time_ms: u64) -> Result<LogSpan> {
        let mut chunks = self.chunks()?;
        let reaching = checkpoints(&chunks).into_iter().find(|(_, until_ms)| *until_ms >= time_ms);
        chunks.truncate(reaching.ok_or_else(|| self.incomplete())?.0 + 1);
        Ok(LogSpan { after: manifest.snapshot_indexes(), known: Vec::new(), chunks, only: None })
    }

    /// Reads `span`, calling `take` exactly once for each entry and `visit` for each checkpoint.
    /// Returns the last checkpoint.
    pub fn read_log(
        &self,
        span: &LogSpan,
        mut take: impl FnMut(PartitionId, u64, Bytes) -> Result<()>,
        mut visit: impl FnMut(&ChunkName, &Checkpoint),
    ) -> Result<Checkpoint> {
        let incomplete = || self.incomplete();
        let mut reached = span.after.clone();
        let mut history = HistoryCheck::new(&span.known);
        let mut checkpoint = None;

        for names in span.chunks.chunks(WORKERS) {
            let chunks = parallel::map(names, |name| self.get::<Chunk>(&name.path()))?;
            for (name, chunk) in names.iter().zip(chunks) {
                checkpoint = chunk.checkpoint.inspect(|checkpoint| visit(name, checkpoint));
                for run in chunk.runs {
                    let reached = reached.get_mut(run.partition as usize).ok_or_else(incomplete)?;
                    history.check(&run).map_err(|fork| fork.into_error(&self.dir))?;

                    // Skip a run that starts after a gap. Another writer's chunks may fill the gap,
                    // and if they do not, the check at the end fails.
                    let known = reached.checked_sub(run.after).unwrap_or(u64::MAX);
                    for command in run.commands.into_iter().skip(known as usize) {
                        *reached += 1;
                        let partition = PartitionId(run.partition as u16);
                        if span.only.is_none_or(|only| only == partition) {
                            take(partition, *reached, command)?;
                        }
                    }
                }
            }
        }

        let is_reached = |Checkpoint { ceilings, ends, .. }: &Checkpoint| {
            [ceilings.len(), ends.len()] == [reached.len(); 2]
                && ends.iter().zip(&reached).all(|(end, reached)| end.index <= *reached)
        };
        checkpoint.filter(is_reached).ok_or_else(|| {
            if span.known.is_empty() || !span.has_every_chunk() {
                return incomplete();
            }
            Error::Discontinued(
                "the archive has no log between the standby's data and the next backup, because \
                 retention deleted it, the archiver was stopped, or the source was rolled back"
                    .into(),
            )
        })
    }
}
