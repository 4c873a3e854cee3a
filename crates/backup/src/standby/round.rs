//! Runs one round of a follower, which copies entries from the archive to the staged log and then
//! applies them to the keys.

use std::mem;

use bytes::Bytes;
use flin_data::apply::append_staged_entry;
use flin_data::standby::StandbyWrite;
use flin_storage::ids::{FeatureLevel, PartitionId};
use prost::Message;

use super::cursor::Cursor;
use super::logs::new_checkpoints;
use super::partitions::{FIRST_PARTITION, Partitions, source_state, standby_changed_error};
use super::{Follower, Round};
use crate::catalog::now_ms;
use crate::error::{Error, Result};
use crate::format::manifest::{CLOCK_SKEW_MS_MAX, Manifest, is_from_future};
use crate::format::payload::{Checkpoint, Position, Users};
use crate::history::rolled_back;
use crate::objects::{ChunkName, LogSpan, Objects};
use crate::restore::{Log, Scratch, cut};

/// The size of the pieces in which the staged log is sent, in bytes.
const PIECE_BYTES: usize = 256 << 10;

impl<'a> Follower<'a> {
    /// Runs the round after `cursor`, using the first log that continues from it. `completed` is
    /// the result of bringing the standby to `cursor`.
    pub(super) fn advance(
        &mut self,
        partitions: Partitions<'a>,
        cursor: &Cursor,
        completed: Result<()>,
    ) -> Result<Round> {
        let source = &cursor.cluster_id;
        if let Some(other) = self.cluster_id.as_ref().filter(|wanted| *wanted != source) {
            return Err(Error::Refused(format!(
                "this standby follows cluster {source}: create a new standby for {other}"
            )));
        }

        let news = self.backups.new_log_spans(cursor);
        completed?;

        let mut problem: Option<Error> = None;
        for (backup, span) in news? {
            match self.follow_log(&partitions, cursor, &backup, span) {
                Ok(Round::Idle) => {}
                Err(error) if !error.is_transient() && self.moment.is_some() => {
                    self.backups.forget();

                    // A problem in one log also leaves a gap before the next, so report the first
                    // problem, unless a later one is something that the user can correct.
                    problem = match problem {
                        Some(first) if !first.ends_archive() || error.ends_archive() => Some(first),
                        _ => Some(error),
                    };
                }
                result => return result,
            }
        }
        self.current = problem.is_none().then(|| (partitions, cursor.clone()));
        problem.map_or(Ok(Round::Idle), Err)
    }

    /// Runs a round that reads `span`. If the span is corrupted or too new for the standby, retries
    /// with only the chunks up to its first new checkpoint.
    pub(super) fn follow_log(
        &mut self,
        partitions: &Partitions<'a>,
        cursor: &Cursor,
        backup: &Manifest,
        mut span: LogSpan,
    ) -> Result<Round> {
        self.renew_ties(backup);
        let objects = self.backups.open(backup)?;
        let first = new_checkpoints(cursor, backup, &span.chunks).first().map_or(0, |at| at + 1);
        match self.run_round(partitions, cursor, (&objects, backup), &span) {
            Err(Error::Damaged { .. } | Error::Refused(_))
                if (1..span.chunks.len()).contains(&first) =>
            {
                span.chunks.truncate(first);
                self.run_round(partitions, cursor, (&objects, backup), &span)
            }
            result => result,
        }
    }

    /// Stages, decides and completes the round that reads `span`.
    fn run_round(
        &mut self,
        partitions: &Partitions<'a>,
        cursor: &Cursor,
        (objects, backup): (&Objects<'_>, &Manifest),
        span: &LogSpan,
    ) -> Result<Round> {
        let scratch = Scratch::create(self.scratch, &self.repository.progress)?;
        let time_ms = span.chunks.last().and_then(|chunk| chunk.time_ms).unwrap_or_default();
        let mut seen = Vec::new();
        let note =
            |name: &ChunkName, checkpoint: &Checkpoint| seen.push((*name, checkpoint.clone()));
        let mut log = Log::download(&scratch, (objects, backup), span, time_ms, note)?;
        cut::make_consistent(&mut log)?;

        let Some(mut next) = next_cursor(cursor, backup, &log, &seen)? else {
            return Ok(Round::Idle);
        };
        if next.feature_level > cursor.feature_level {
            partitions.check_level(FeatureLevel(next.feature_level))?;
        }
        if next.users_path != cursor.users_path {
            next.users =
                next.users_path.as_ref().map(|path| objects.get::<Users>(path)).transpose()?;
        }

        next.offsets = partitions.map(|partition| {
            stage(partitions, &log, partition, cursor.offsets[usize::from(partition.0)])
        })?;
        drop(scratch);

        // Another follower may have decided this round.
        let decide =
            StandbyWrite::Decide { round: next.round, cursor: next.encode_to_vec().into() };
        let status = partitions.send(FIRST_PARTITION, decide)?;
        if partitions.standby(FIRST_PARTITION, status.role)?.round != next.round {
            return Err(standby_changed_error());
        }
        let decided = Cursor::parse(status.cursor.ok_or_else(standby_changed_error)?)?;
        self.complete(partitions, &decided, Some(cursor))?;
        self.current = Some((partitions.clone(), decided));
        Ok(Round::Advanced)
    }

    /// Brings the standby to the cut of `cursor`. `reached` is a cursor that the standby is known
    /// to have reached, if any.
    pub(super) fn complete(
        &mut self,
        partitions: &Partitions<'_>,
        cursor: &Cursor,
        reached: Option<&Cursor>,
    ) -> Result<()> {
        let progress = &self.repository.progress;
        let applied = partitions.map(|partition| {
            let at = usize::from(partition.0);
            let until = cursor.cut[at];
            let mut index = reached.map(|reached| reached.cut[at]);
            while index < Some(until) {
                progress.check()?;
                let standby = partitions.step(partition, StandbyWrite::Apply { until })?;
                let current = Some(source_state(&standby)?.applied.0);
                if mem::replace(&mut index, current) == current {
                    return Err(standby_changed_error());
                }
            }
            Ok(())
        });
        if matches!(applied, Err(Error::StandbyDiverged(_))) {
            self.moment = None;
        }
        applied?;

        self.users.mirror(cursor.users.as_ref(), self.target)?;
        self.moment = Some(cursor.moment());
        Ok(())
    }
}

/// Returns the cursor at the cut of `log`, with the offsets and users carried over from `last`.
/// Returns `None` if the last of the `checkpoints` is behind `last`.
fn next_cursor(
    last: &Cursor,
    backup: &Manifest,
    log: &Log<'_>,
    checkpoints: &[(ChunkName, Checkpoint)],
) -> Result<Option<Cursor>> {
    let (name, Checkpoint { ends, users, .. }) = checkpoints.last().expect("a span ends in one");
    let mut both = ends.iter().zip(&last.ends);
    if log.has_restore || both.clone().any(|(new, old)| new.term != old.term) {
        return Err(Error::Discontinued(
            "the source was restored or recovered, so its log does not continue from the standby's \
             data: take a full backup"
                .into(),
        ));
    }

    // A second archiver can lag slightly behind the first, but not by minutes.
    let is_much_later = name.time_ms > Some(last.time_ms.saturating_add(CLOCK_SKEW_MS_MAX));
    let has_forked = |(new, old): (&Position, &Position)| {
        old.excludes(new) || (is_much_later && new.index < old.index)
    };
    let mut snapshots = backup.snapshots.iter().zip(&last.ends);
    if both.clone().any(has_forked)
        || snapshots.any(|(snapshot, old)| {
            let start = Position { time_ms: snapshot.time_ms, fingerprint: 0, ..*old };
            snapshot.index == old.index && old.excludes(&start)
        })
    {
        return Err(rolled_back());
    }

    // A checkpoint that is behind the previous one would not include the commits that `forgotten`
    // relies on.
    if both.any(|(new, old)| new.index < old.index) {
        return Ok(None);
    }

    let is_applied =
        |point: &Checkpoint| point.ends.iter().zip(&log.cut).all(|(end, cut)| end.index <= *cut);
    let (resume_sequence, resume_writer) =
        match checkpoints.iter().rfind(|(_, point)| is_applied(point)) {
            Some((name, _)) => (name.sequence + 1, name.writer),
            None if backup.id == last.backup_id => (last.resume_sequence, last.resume_writer),
            None => (0, 0),
        };

    let earlier_ms = Some(last.time_ms).filter(|time_ms| !is_from_future(*time_ms, now_ms()));
    let forgotten = cut::forgotten(log, &last.forgotten_ids())?;
    Ok(Some(Cursor {
        round: last.round + 1,
        backup_id: backup.id.clone(),
        backup_time_ms: backup.time_ms,
        time_ms: name.time_ms.max(earlier_ms).unwrap_or_default(),
        sequence: name.sequence,
        ends: ends.clone(),
        resume_sequence,
        resume_writer,
        cut: log.cut.clone(),
        forgotten: forgotten.iter().flat_map(|id| [id.started.0, id.nonce]).collect(),
        index_max: log.index_max.max(last.index_max),
        users_path: users.clone(),
        feature_level: log.feature_level().0.max(last.feature_level),
        ..last.clone()
    }))
}

/// Stages a partition's entries up to the cut, starting at `offset`. Returns the offset that
/// follows them.
fn stage(
    partitions: &Partitions<'_>,
    log: &Log<'_>,
    partition: PartitionId,
    mut offset: u64,
) -> Result<u64> {
    let mut send = |piece: &[u8]| {
        let step = StandbyWrite::Stage { offset, bytes: Bytes::copy_from_slice(piece) };
        offset += piece.len() as u64;
        if partitions.step(partition, step)?.log.end < offset {
            Err(standby_changed_error())
        } else {
            Ok(())
        }
    };

    let mut unsent = Vec::new();
    log.encoded_entries(partition, |entry| {
        append_staged_entry(&mut unsent, entry);
        let whole = unsent.len() / PIECE_BYTES * PIECE_BYTES;
        unsent.drain(..whole).as_slice().chunks(PIECE_BYTES).try_for_each(&mut send)
    })?;
    unsent.chunks(PIECE_BYTES).try_for_each(send)?;
    Ok(offset)
}
