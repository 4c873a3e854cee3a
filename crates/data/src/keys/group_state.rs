//! The record of a group: its applied index, configuration and time, and the number of its keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_varint};
use crate::database::Database;
use crate::keys::{EngineKey, group_range};
use crate::restore::state::RestoreState;
use crate::transaction::table::TransactionTable;
use flin_storage::engine::{Edit, Engine, EngineError, Reader, Result, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Term, Timestamp};
use flin_storage::log::{INITIAL_INDEX, INITIAL_TERM};
use flin_storage::membership::Configuration;

/// The newest version of the record. Version 1 has no [`GroupState::due_from`]. Version 2 is that of feature level 1, and is
/// written as long as it can hold everything.
const VERSION: u8 = 3;

/// The persisted state of a group besides its data. It is written in the same batch as the effects of the applied entries, so
/// that a crash keeps both or neither.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupState {
    /// The index of the last applied entry.
    pub applied: LogIndex,
    /// Its term.
    pub applied_term: Term,
    /// The members as of that entry.
    pub configuration: Configuration,
    /// The partition's time: the latest timestamp of a command.
    pub last_time: Timestamp,
    /// The number of records in the data space, including expired ones that are not removed yet.
    pub keys: u64,
    /// How many of them are in each database but the first; empty databases are left out.
    pub database_keys: BTreeMap<Database, u64>,
    /// No key expires before this time, so that a search for expired keys can skip the tombstones of removed ones.
    pub due_from: Timestamp,
    /// The transactions that the partition takes part in.
    pub transactions: TransactionTable,
    /// Its last restore.
    pub restore: RestoreState,
}

impl GroupState {
    /// A new group with its first members.
    pub fn initial(configuration: Configuration) -> Self {
        GroupState {
            applied: INITIAL_INDEX,
            applied_term: INITIAL_TERM,
            configuration,
            last_time: Timestamp(0),
            keys: 0,
            database_keys: BTreeMap::new(),
            due_from: Timestamp(0),
            restore: RestoreState::default(),
            transactions: TransactionTable::default(),
        }
    }

    /// A replica that joins a group and waits for its first snapshot.
    pub fn blank() -> Self {
        GroupState {
            applied: LogIndex(0),
            applied_term: Term(0),
            ..GroupState::initial(Configuration::default())
        }
    }

    /// Reads the record of `group`; `None` if there is none.
    ///
    /// # Errors
    /// Those of the reader, and a record that this build cannot read.
    pub fn load(reader: &dyn Reader, group: GroupId) -> Result<Option<GroupState>> {
        GroupState::found(group, reader.get(&GroupState::key(group))?)
    }

    /// Reads the record that would survive a power failure now. Log entries up to its applied index are not needed any more.
    ///
    /// # Errors
    /// As [`GroupState::load`].
    pub fn load_persisted(engine: &dyn Engine, group: GroupId) -> Result<Option<GroupState>> {
        GroupState::found(group, engine.get_persisted(&GroupState::key(group))?)
    }

    fn found(group: GroupId, record: Option<Bytes>) -> Result<Option<GroupState>> {
        record
            .map(GroupState::decode)
            .transpose()
            .map_err(|error| EngineError::new(format!("read the record of group {group}"), error))
    }

    /// The number of records of `database`.
    pub(crate) fn keys_in(&self, database: Database) -> u64 {
        match database {
            Database::DEFAULT => {
                self.database_keys.values().fold(self.keys, |rest, keys| rest.saturating_sub(*keys))
            }
            database => self.database_keys.get(&database).copied().unwrap_or(0),
        }
    }

    /// The engine key of the record.
    pub fn key(group: GroupId) -> Bytes {
        EngineKey::Meta.to_bytes(group)
    }

    /// Adds the record to `out`.
    pub fn save(&self, group: GroupId, out: &mut WriteBatch) {
        out.edits.push(Edit::Put { key: GroupState::key(group), value: self.encode() });
    }

    /// The persisted form.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(64);
        let is_first_level = self.transactions == TransactionTable::default()
            && self.database_keys.is_empty()
            && self.restore == RestoreState::default();
        let version = if is_first_level { 2 } else { VERSION };
        out.push(version);
        for number in [self.applied.0, self.applied_term.0, self.last_time.0, self.keys] {
            put_varint(&mut out, number);
        }
        let configuration = &self.configuration;
        put_replicas(&mut out, &configuration.voters);
        put_replicas(&mut out, &configuration.learners);
        put_replicas(&mut out, &configuration.voters_outgoing);
        put_replicas(&mut out, &configuration.learners_next);
        out.push(u8::from(configuration.auto_leave));
        put_varint(&mut out, configuration.nodes.len() as u64);
        for (replica, node) in &configuration.nodes {
            put_varint(&mut out, replica.0);
            put_varint(&mut out, node.0);
        }
        put_varint(&mut out, self.due_from.0);
        if version >= 3 {
            self.transactions.put(&mut out);
            put_varint(&mut out, self.database_keys.len() as u64);
            for (database, keys) in &self.database_keys {
                out.push(database.number());
                put_varint(&mut out, *keys);
            }
            self.restore.put(&mut out);
        }
        Bytes::from(out)
    }

    /// The inverse of [`GroupState::encode`].
    ///
    /// # Errors
    /// [`Malformed`] for anything that it does not produce, and for a later version.
    pub fn decode(bytes: Bytes) -> std::result::Result<GroupState, Malformed> {
        let mut input = Decoder::new(bytes);
        let error = input.expected("version");
        let version = input.byte()?;
        if !(1..=VERSION).contains(&version) {
            return Err(error);
        }
        let applied = LogIndex(input.varint()?);
        let applied_term = Term(input.varint()?);
        let last_time = Timestamp(input.varint()?);
        let keys = input.varint()?;
        let configuration = Configuration {
            voters: take_replicas(&mut input)?,
            learners: take_replicas(&mut input)?,
            voters_outgoing: take_replicas(&mut input)?,
            learners_next: take_replicas(&mut input)?,
            auto_leave: input.flag()?,
            nodes: input
                .items(|input| Ok((ReplicaId(input.varint()?), NodeId(input.varint()?))))?
                .into_iter()
                .collect::<BTreeMap<_, _>>(),
        };
        let due_from = Timestamp(if version >= 2 { input.varint()? } else { 0 });
        let (transactions, database_keys) = if version >= 3 {
            let count = |input: &mut Decoder| Ok((Database::take(input)?, input.varint()?));
            (TransactionTable::take(&mut input)?, input.items(count)?.into_iter().collect())
        } else {
            Default::default()
        };
        let restore =
            if version >= 3 { RestoreState::take(&mut input)? } else { Default::default() };
        input.end()?;
        Ok(GroupState {
            applied,
            applied_term,
            configuration,
            last_time,
            keys,
            database_keys,
            due_from,
            transactions,
            restore,
        })
    }
}

fn put_replicas(out: &mut Vec<u8>, replicas: &BTreeSet<ReplicaId>) {
    put_varint(out, replicas.len() as u64);
    replicas.iter().for_each(|replica| put_varint(out, replica.0));
}

fn take_replicas(input: &mut Decoder) -> std::result::Result<BTreeSet<ReplicaId>, Malformed> {
    Ok(input.items(|input| Ok(ReplicaId(input.varint()?)))?.into_iter().collect())
}

/// The batch that deletes everything of a group.
pub fn group_deletion(group: GroupId) -> WriteBatch {
    let (from, to) = group_range(group);
    WriteBatch { edits: vec![Edit::DeleteRange { from: from.into(), to: to.into() }] }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn replicas() -> impl Strategy<Value = BTreeSet<ReplicaId>> {
        prop::collection::btree_set(any::<u64>().prop_map(ReplicaId), 0..5)
    }

    prop_compose! {
        fn states()(
            numbers: [u64; 5],
            voters in replicas(),
            learners in replicas(),
            voters_outgoing in replicas(),
            learners_next in replicas(),
            auto_leave: bool,
            database_keys in prop::collection::btree_map(
                (1..16_i64).prop_map(|number| Database::new(number).unwrap()), any::<u64>(), 0..3),
            nodes in prop::collection::btree_map(
                any::<u64>().prop_map(ReplicaId), any::<u64>().prop_map(NodeId), 0..5),
        ) -> GroupState {
            GroupState {
                applied: LogIndex(numbers[0]),
                applied_term: Term(numbers[1]),
                last_time: Timestamp(numbers[2]),
                keys: numbers[3],
                database_keys,
                due_from: Timestamp(numbers[4]),
                restore: RestoreState::default(),
                transactions: TransactionTable::default(),
                configuration: Configuration {
                    voters, learners, voters_outgoing, learners_next, auto_leave, nodes,
                },
            }
        }
    }

    proptest! {
        #[test]
        fn group_states_round_trip(state in states()) {
            prop_assert_eq!(GroupState::decode(state.encode()), Ok(state));
        }

        #[test]
        fn group_states_of_the_build_before_are_read(state in states()) {
            let state = GroupState { due_from: Timestamp(0), database_keys: BTreeMap::new(), ..state };
            let mut bytes = state.encode().to_vec();
            (bytes[0], _) = (1, bytes.pop());
            prop_assert_eq!(GroupState::decode(bytes.into()), Ok(state));
        }

        #[test]
        fn a_cut_group_state_is_refused(state in states(), cut in any::<prop::sample::Index>()) {
            let bytes = state.encode();
            prop_assert!(GroupState::decode(bytes.slice(..cut.index(bytes.len()))).is_err());
        }

        #[test]
        fn any_bytes_decode_or_are_refused(bytes: Vec<u8>) {
            let _ = GroupState::decode(bytes.into());
        }
    }
}
