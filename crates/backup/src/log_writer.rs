//! Copies the log of all partitions to a backup.

use std::mem;
use std::time::Duration;

use flin_data::envelope::Envelope;
use flin_data::standby::ArchivedEntry;
use flin_storage::ids::{FeatureLevel, PartitionId};

use crate::cluster::{Positions, Source};
use crate::error::{Error, Result};
use crate::format::key::random;
use crate::format::manifest::Manifest;
use crate::format::payload::{Checkpoint, Chunk, PAYLOAD_BYTES, Position, Run, User, Users};
use crate::objects::{ChunkName, Objects, USERS_DIR};
use crate::parallel::{self, WORKERS};

/// How long the nodes keep the logs of removed replicas after a writer's last sign of life. This
/// covers a restart of the archiver, and is the longest that the nodes accept.
pub(crate) const HOLD_DURATION: Duration = Duration::from_secs(300);

/// Appends to a backup's log. After an error, it resumes with the first entries that have not been
/// stored.
pub(crate) struct LogWriter {
    cluster_id: String,
    backup_id: String,
    /// The revision of the cluster state as of which the log is known to be stored.
    revision: u64,
    /// The last stored entry of each partition.
    stored: Vec<Position>,
    next: ChunkName,
    /// The users as they were last read, and the path of the object that contains them.
    users: Option<(Vec<User>, String)>,
    /// The highest feature level of the cluster's rows and entries so far.
    feature_level: FeatureLevel,
}

impl LogWriter {
    /// Starts the log of a new backup.
    pub fn begin(backup_id: &str, start: &Positions) -> LogWriter {
        LogWriter {
            cluster_id: start.cluster_id.clone(),
            backup_id: backup_id.to_owned(),
            revision: start.revision,
            stored: start.ends.clone(),
            next: first_chunk(0),
            users: None,
            feature_level: start.feature_level.data_level(),
        }
    }

    /// Resumes the log of `backup` after the entries at `stored`. `sequence` is the sequence number
    /// of the next chunk.
    pub fn resume(backup: &Manifest, stored: Vec<Position>, sequence: u64) -> LogWriter {
        LogWriter {
            cluster_id: backup.cluster_id.clone(),
            backup_id: backup.id.clone(),
            revision: 0,
            stored,
            next: first_chunk(sequence),
            users: None,
            feature_level: backup.feature_level,
        }
    }

    /// Returns the highest feature level that the cluster's rows and entries have used so far.
    pub fn feature_level(&self) -> FeatureLevel {
        self.feature_level
    }

    /// Asks the nodes to keep the entries that this writer has not stored for `duration`, even if
    /// their replicas move. Returns whether the nodes may be waiting for a backup.
    pub fn hold(&self, source: &dyn Source, duration: Duration) -> bool {
        source.hold_log(&self.backup_id, self.revision, duration)
    }

    /// Copies all entries that are currently committed.
    pub fn catch_up(&mut self, source: &dyn Source, objects: &Objects<'_>) -> Result<()> {
        let Positions { ends, revision, .. } = self.positions(source)?;
        let runs = self.copy(source, objects, &ends)?;
        if !runs.is_empty() {
            self.put(objects, runs, None, &ends)?;
        }

        self.revision = revision;
        self.hold(source, HOLD_DURATION);
        Ok(())
    }

    /// Writes a checkpoint so that the current time can be restored, and returns that time.
    pub fn checkpoint(&mut self, source: &dyn Source, objects: &Objects<'_>) -> Result<u64> {
        let ceilings = self.positions(source)?;
        // Read the users between two reads of the positions, which verify that the same cluster is
        // still responding.
        self.copy_users(source, objects)?;
        let Positions { ends, revision, .. } = self.positions(source)?;
        let runs = self.copy(source, objects, &ends)?;
        self.put(objects, runs, Some(&ceilings), &ends)?;

        self.revision = revision;
        self.hold(source, HOLD_DURATION);
        Ok(ceilings.time_ms)
    }

    /// Stores `runs`, which end at `reached`, as the next chunk. If `ceilings` is given, the chunk
    /// ends with a checkpoint at the time of those ceilings.
    pub fn put(
        &mut self,
        objects: &Objects<'_>,
        runs: Vec<Run>,
        ceilings: Option<&Positions>,
        reached: &[Position],
    ) -> Result<()> {
        let name = ChunkName { time_ms: ceilings.map(|ceilings| ceilings.time_ms), ..self.next };
        let checkpoint = ceilings.map(|ceilings| Checkpoint {
            ceilings: ceilings.indexes(),
            ends: reached.to_vec(),
            users: self.users.as_ref().map(|(_, path)| path.clone()),
        });

        // Advance the sequence even if the write fails, because the object may still reach the
        // store.
        self.next.sequence += 1;
        objects.put(&name.path(), Chunk { runs, checkpoint })?;
        self.stored = reached.to_vec();
        Ok(())
    }

    /// Returns the number of users at the last checkpoint.
    pub fn user_count(&self) -> Option<usize> {
        self.users.as_ref().map(|(users, _)| users.len())
    }

    /// Stores the users if they have changed.
    fn copy_users(&mut self, source: &dyn Source, objects: &Objects<'_>) -> Result<()> {
        match source.users()? {
            None => self.users = None,
            Some(users) if self.users.as_ref().is_some_and(|(stored, _)| *stored == users) => {}
            Some(users) => {
                let path = format!("{USERS_DIR}/{}", hex::encode(random::<16>()));
                objects.put(&path, Users { users: users.clone() })?;
                self.users = Some((users, path));
            }
        }
        Ok(())
    }

    fn positions(&mut self, source: &dyn Source) -> Result<Positions> {
        let positions = source.positions()?;
        if positions.cluster_id != self.cluster_id || positions.ends.len() != self.stored.len() {
            return Err(Error::Unavailable(
                "this address now belongs to a different cluster".into(),
            ));
        }
        self.require_level(positions.feature_level.data_level())?;
        Ok(positions)
    }

    /// Notes the level of an entry or of the cluster. The log continues when the level rises,
    /// because each entry states its level, and readers stop at an entry that is too new for them.
    fn require_level(&mut self, level: FeatureLevel) -> Result<()> {
        check_known_level(level)?;
        self.feature_level = self.feature_level.max(level);
        Ok(())
    }

    /// Reads the entries up to `ends`. Stores them in full chunks, and returns the runs that are
    /// left over.
    fn copy(
        &mut self,
        source: &dyn Source,
        objects: &Objects<'_>,
        ends: &[Position],
    ) -> Result<Vec<Run>> {
        // Check every partition, because even one without new entries may have been rolled back and
        // written to again.
        let has_forked = |(stored, end): &(&Position, &Position)| {
            end.index < stored.index
                || stored.excludes(end)
                || (end.index == stored.index && end.term != stored.term)
        };
        if let Some(partition) = self.stored.iter().zip(ends).position(|both| has_forked(&both)) {
            return Err(forked_error(partition));
        }

        let mut reached = self.stored.clone();
        let mut runs = Vec::new();
        let mut bytes = 0;
        loop {
            // Copy the partitions round-robin, because nodes discard the oldest entries of all
            // partitions together.
            let behind: Vec<usize> =
                (0..ends.len()).filter(|p| reached[*p].index < ends[*p].index).collect();
            if behind.is_empty() {
                return Ok(runs);
            }

            for partitions in behind.chunks(WORKERS) {
                let read =
                    |p: &usize| read_run(source, PartitionId(*p as u16), reached[*p], ends[*p]);
                for (run, last) in parallel::map(partitions, read)? {
                    let end = ends[run.partition as usize];
                    if last.index == end.index && (last.term != end.term || last.excludes(&end)) {
                        return Err(forked_error(run.partition as usize));
                    }

                    // A leader may learn of a new feature level before the node that reports the
                    // positions does.
                    for entry in &run.commands {
                        self.require_level(Envelope::level_of(entry))?;
                    }
                    reached[run.partition as usize] = last;
                    bytes += prost::Message::encoded_len(&run);
                    runs.push(run);
                    if bytes >= PAYLOAD_BYTES {
                        self.put(objects, mem::take(&mut runs), None, &reached)?;
                        bytes = 0;
                    }
                }
            }
        }
    }
}

/// Checks that this program knows a cluster's feature level.
pub(crate) fn check_known_level(level: FeatureLevel) -> Result<()> {
    if level > FeatureLevel::NEWEST {
        return Err(Error::Refused(
            "the cluster is newer than this program: use the same version".into(),
        ));
    }
    Ok(())
}

fn forked_error(partition: usize) -> Error {
    let cause = "the partition was recovered, rolled back or reloaded, which replaced its log";
    Error::Gap(PartitionId(partition as u16), cause.into())
}

/// Returns the name of a new writer's first chunk.
fn first_chunk(sequence: u64) -> ChunkName {
    ChunkName { sequence, writer: u64::from_be_bytes(random()), time_ms: None }
}

/// Reads some of the entries after `after`. Returns them as a run, along with the position of the
/// last entry.
fn read_run(
    source: &dyn Source,
    partition: PartitionId,
    after: Position,
    end: Position,
) -> Result<(Run, Position)> {
    let (commands, term) = source.log(partition, after, end.index)?;
    if commands.is_empty() {
        return Err(Error::Unavailable(format!("partition {partition} has sent no log entries")));
    }

    let index = after.index + commands.len() as u64;
    let fingerprint = commands.last().map_or(0, ArchivedEntry::fingerprint);
    let last = Position { index, term, time_ms: 0, fingerprint };
    Ok((Run { partition: partition.0.into(), after: after.index, commands }, last))
}
