//! An in-memory cluster that uses the real state machine and a clock that the tests control.

use std::ops::ControlFlow;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use flin_backup::{
    Error, Layout, Manifest, Position, Positions, Repository, Restored, Result, Selection, Source,
    StandbyTarget, Target, Until, User,
};
use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::envelope::{Envelope, Section};
use flin_data::keys::{Kind, PartitionState, Space, space_range};
use flin_data::operation::{MembersWrite, Read, Reply, Write, check_level};
use flin_data::partitioner::{KeyFamilies, Partitioner};
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::restore::{RestoreWrite, Row, read_pages};
use flin_data::standby::ArchivedEntry;
use flin_data::transaction::{
    self, Abort, Fetch, OptimisticTxn, Rows, TransactionRead, TransactionWrite,
};
use flin_fakes::MemoryEngine;
use flin_storage::engine::{Engine, Reader, WriteBatch};
use flin_storage::ids::{ClusterId, FeatureLevel, PartitionId, Term, Timestamp};

pub struct Cluster {
    partitions: u16,
    engine: MemoryEngine,
    state: Mutex<State>,
}

#[derive(Default)]
pub struct State {
    pub id: u128,
    pub now_ms: u64,
    /// The feature level that the cluster reports, and the level at which its leaders write log
    /// entries.
    pub feature_level: FeatureLevel,
    pub entry_level: FeatureLevel,
    /// The Raft term, which changes when the cluster is recovered.
    pub term: u64,
    /// The index up to which log entries have been discarded.
    pub compacted: u64,
    /// The number of restore writes that will succeed before all further ones fail.
    pub restore_writes_left: Option<usize>,
    pub partitions: Vec<(PartitionState, Vec<Bytes>)>,
    /// The users, or `None` to simulate a cluster that cannot report them.
    pub users: Option<Vec<User>>,
    /// Whether the restore or the follower logs in as `default`, and is thus locked out by any
    /// change to that user.
    pub is_client_default: bool,
    /// The layout that the cluster reports. It has no effect on storage, where keys are always
    /// placed by their slots.
    pub layout: Layout,
    /// The number of times that the cluster has adopted a backup's ties.
    pub adopted_ties: usize,
}

/// Returns a write that sets a hash field. The value is too long for the record, so the field gets
/// its own row.
pub fn put_field(key: &str, field: &str) -> Write {
    let write = MembersWrite::Put {
        members: vec![(field.to_owned().into(), vec![7; 5_000].into())],
        if_absent: false,
    };
    Write::Members { key: key.to_owned().into(), kind: Kind::Hash, write }
}

pub fn user(name: &str, rule: &str) -> User {
    User { name: name.into(), rules: vec![rule.into()], managed_by: String::new() }
}

/// Returns a disabled `default` user with a password and few permissions.
pub fn restricted_default() -> User {
    User { rules: ["off", "#5e88", "~a*", "+get"].map(String::from).into(), ..user("default", "") }
}

/// The rules that copy the permissions of [`restricted_default`].
pub const RESTRICTING_RULES: &str = "resetkeys resetchannels clearselectors -@all off ~a* +get";

impl Cluster {
    pub fn new(partitions: u16) -> Cluster {
        let blank_partitions = vec![(PartitionState::blank(), Vec::new()); partitions.into()];
        Cluster {
            partitions,
            engine: MemoryEngine::new(),
            state: Mutex::new(State {
                id: 7,
                feature_level: FeatureLevel::NEWEST,
                entry_level: FeatureLevel::NEWEST_DATA_LEVEL,
                partitions: blank_partitions,
                ..State::default()
            }),
        }
    }

    /// Restores a backup into a new cluster with three partitions.
    pub fn restored(repository: &Repository, until: Until) -> Cluster {
        let cluster = Cluster::new(3);
        cluster.restore_from(repository, until).unwrap();
        cluster
    }

    pub fn restore_from(&self, repository: &Repository, until: Until) -> Result<Restored> {
        repository.restore(&Selection::default(), until, self, &std::env::temp_dir())
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Sets the clock.
    pub fn at(&self, now_ms: u64) -> &Cluster {
        self.lock().now_ms = now_ms;
        self
    }

    pub fn set_levels(&self, reported: u32, entry_level: u32) {
        let mut state = self.lock();
        state.feature_level = FeatureLevel(reported);
        state.entry_level = FeatureLevel(entry_level);
    }

    /// Returns the rules that were last applied to `default`, if any.
    pub fn default_rules(&self) -> Option<String> {
        let state = self.lock();
        let default = state.users.iter().flatten().find(|user| user.name == "default")?;
        Some(default.rules.join(" "))
    }

    /// Sets a different cluster id.
    pub fn with_id(self, id: u128) -> Cluster {
        self.lock().id = id;
        self
    }

    pub fn write(&self, write: Write) -> Reply {
        self.write_to(Partitioner::new(self.partitions).partition_of(&write.keys()[0]), write)
    }

    pub fn write_to(&self, partition: PartitionId, write: Write) -> Reply {
        let mut state = self.lock();
        let command = Command { stamp: Timestamp(state.now_ms), writes: vec![write] };
        let level = state.entry_level;
        let (stored, log) = &mut state.partitions[usize::from(partition.0)];

        let index = stored.applied.next();
        let content = Content::Command(command.clone());
        let mut run = Apply::begin(&self.engine, partition, stored.clone());
        let entry = Committed { index, term: Term(0), content };
        let mut replies = run.entry(partition, level, entry).unwrap();
        log.push(if level >= FeatureLevel::THIRD {
            let sections =
                vec![Section::new(partition, index, run.digest(partition), &command.writes)];
            Envelope { level, stamp: command.stamp, sections, step: None }.encode()
        } else {
            command.encode()
        });

        let mut batch = WriteBatch::default();
        run.finish(&mut batch, |_, after| *stored = after).unwrap();
        self.engine.write(batch).unwrap();
        replies.remove(0)
    }

    pub fn read(&self, read: Read) -> Reply {
        transaction::Source::read(
            self,
            Partitioner::new(self.partitions).partition_of(&read.keys()[0]),
            read,
        )
        .unwrap()
    }

    /// Returns the keys that exist, where each letter in `keys` is one key.
    pub fn existing(&self, keys: &str) -> String {
        let exists = |key: &char| {
            self.read(Read::Exists { keys: vec![key.to_string().into()] }) == Reply::Int(1)
        };
        keys.chars().filter(exists).collect()
    }

    /// Returns all records and elements, without their partition prefixes.
    pub fn rows(&self) -> Vec<(Bytes, Bytes)> {
        let mut rows = Vec::new();
        for partition in (0..self.partitions).map(PartitionId) {
            let take = |page| Row::decode_page(page).map(|page| rows.extend(page));
            read_pages(&self.engine, partition, take).unwrap().unwrap();
        }
        rows.retain(|row| row.key[2] != Space::Removal as u8);
        let mut rows: Vec<_> =
            rows.into_iter().map(|row| (row.key.slice(2..), row.value)).collect();
        rows.sort();
        rows
    }

    /// Checks that a follower, which applies many entries in one run, produces the same digests and
    /// rows as this leader.
    pub fn assert_follower_agrees(&self) {
        let engine = MemoryEngine::new();
        for (partition, (_, log)) in (0..).map(PartitionId).zip(&self.lock().partitions) {
            let mut state = PartitionState::blank();
            let mut entries = log.iter().peekable();
            while entries.peek().is_some() {
                let mut run = Apply::begin(&engine, partition, state.clone());
                while let Some(entry) = entries.next_if(|_| !run.is_full()) {
                    let Envelope { level, stamp, sections, .. } =
                        Envelope::decode(entry.clone()).unwrap();
                    run.section(&sections[0], level, stamp, sections[0].writes().unwrap()).unwrap();
                    assert_eq!(run.digest(partition), sections[0].digest);
                }
                let mut batch = WriteBatch::default();
                run.finish(&mut batch, |_, after| state = after).unwrap();
                engine.write(batch).unwrap();
            }
        }

        let [leader, follower] = [&self.engine, &engine].map(|engine| {
            let mut rows = Vec::new();
            let mut add = |key: &[u8], value: &[u8]| {
                rows.extend((!Space::Meta.has(key)).then(|| (key.to_vec(), value.to_vec())));
                ControlFlow::Continue(())
            };
            engine.scan(&[], &[u8::MAX], &mut add).unwrap();
            rows
        });
        assert!(leader == follower, "{} and {} rows", leader.len(), follower.len());
    }

    /// Returns whether the cluster has any rows in this key space.
    pub fn has_rows_in(&self, space: Space) -> bool {
        // Skip the first partition, where a standby stores its cursor.
        let mut ranges = (1..self.partitions).map(|id| space_range(PartitionId(id), space));
        ranges.any(|(from, to)| self.engine.has_any(&from, &to).unwrap())
    }

    /// Runs a transaction, and returns the `Prepare` for each of its partitions, in partition
    /// order.
    pub fn prepares(&self, writes: impl IntoIterator<Item = Write>) -> Vec<TransactionWrite> {
        let mut txn =
            OptimisticTxn::new(Partitioner::new(self.partitions), Timestamp(self.lock().now_ms));
        for write in writes {
            txn.transaction(self).write(write).unwrap();
        }
        txn.into_commit()
            .unwrap()
            .prepares
            .into_values()
            .map(|share| TransactionWrite::Prepare(share.into()))
            .collect()
    }
}

impl Source for Cluster {
    fn positions(&self) -> Result<Positions> {
        let state = self.lock();
        Ok(Positions {
            cluster_id: ClusterId(state.id).to_string(),
            feature_level: state.feature_level,
            time_ms: state.now_ms,
            revision: 0,
            layout: state.layout.clone(),
            ends: state
                .partitions
                .iter()
                .map(|(stored, log)| Position {
                    index: stored.applied.0,
                    term: state.term,
                    time_ms: stored.last_time.0,
                    fingerprint: log.last().map_or(0, ArchivedEntry::fingerprint),
                })
                .collect(),
        })
    }

    fn snapshot(
        &self,
        partition: PartitionId,
        take: &mut dyn FnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        let state = self.lock();
        take(state.partitions[usize::from(partition.0)].0.encode())?;
        read_pages(&self.engine, partition, take)?
    }

    fn log(&self, partition: PartitionId, after: Position, _: u64) -> Result<(Vec<Bytes>, u64)> {
        let state = self.lock();
        if after.index < state.compacted {
            return Err(Error::Gap(partition, "the entries were dropped".into()));
        }
        Ok((
            vec![state.partitions[usize::from(partition.0)].1[after.index as usize].clone()],
            state.term,
        ))
    }

    fn users(&self) -> Result<Option<Vec<User>>> {
        Ok(self.lock().users.clone())
    }
}

/// Each row is applied as a separate write, so that a restore can be interrupted at any point.
impl Target for Cluster {
    fn restore(&self, write: Write) -> Result<Vec<Reply>> {
        let Write::Restore { id, write } = write else { panic!("{write:?}") };
        let apply = |partition, write| self.restore_in(partition, Write::Restore { id, write });
        let store = |row: Row| {
            apply(
                Partitioner::new(self.partitions).partition_of(row.user_key().unwrap()),
                RestoreWrite::Rows(vec![row]),
            )
        };
        match write {
            RestoreWrite::Rows(rows) => rows.into_iter().map(store).collect(),
            write => (0..self.partitions)
                .map(|partition| apply(PartitionId(partition), write.clone()))
                .collect(),
        }
    }

    fn adopt_ties(&self, _: &Manifest) -> Result<()> {
        self.lock().adopted_ties += 1;
        Ok(())
    }

    fn user_names(&self) -> Result<Vec<String>> {
        Ok(self.lock().users.iter().flatten().map(|user| user.name.clone()).collect())
    }

    fn put_user(&self, user: &User) -> Result<()> {
        if user.rules.iter().any(|rule| rule == "+unknown") {
            return Err(Error::Refused("unknown command".into()));
        }
        let mut state = self.lock();
        let users = state.users.get_or_insert_default();
        users.retain(|other| other.name != user.name);
        users.push(user.clone());
        Ok(())
    }

    fn is_default_user_unrestricted(&self) -> Result<bool> {
        Ok(self.default_rules().is_none())
    }

    fn update_user(&self, user: &User) -> Result<()> {
        self.put_user(user)
    }
}

impl StandbyTarget for Cluster {
    fn restore_in(&self, partition: PartitionId, write: Write) -> Result<Reply> {
        if self.lock().is_client_default && self.default_rules().is_some() {
            return Err(Error::Denied("`default` is restricted".into()));
        }
        if let Some(left) = &mut self.lock().restore_writes_left {
            *left = left.checked_sub(1).ok_or(Error::Cancelled)?;
        }
        if let Err(refusal) = check_level(self.lock().feature_level, write.required_level()) {
            return Ok(refusal.into());
        }
        Ok(self.write_to(partition, write))
    }

    fn adopt_key_families(&self, families: &KeyFamilies) -> Result<()> {
        self.lock().layout.key_families = families.clone();
        Ok(())
    }

    fn delete_user(&self, name: &str) -> Result<()> {
        self.lock().users.get_or_insert_default().retain(|user| user.name != name);
        Ok(())
    }
}

impl transaction::Source for Cluster {
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> std::result::Result<Rows, Abort> {
        Ok(Rows::from_reply(
            self.read(Read::Transaction(TransactionRead::Rows { key: key.clone(), fetch })),
        )
        .unwrap())
    }

    fn read(&self, partition: PartitionId, read: Read) -> std::result::Result<Reply, Abort> {
        let stored = &self.lock().partitions[usize::from(partition.0)].0;
        match read_partition(&self.engine, partition, stored, stored.last_time, &read).unwrap() {
            ReadOutcome::Reply(reply) => Ok(reply),
            ReadOutcome::ExpireFirst => panic!("no key can be due at the partition's own time"),
        }
    }
}
