//! Tests that replicas end up with the same rows, even though they split their log into runs at
//! different points.

use flin_data::command::Command;
use flin_data::operation::{NewEntryId, Reply, StreamWrite, Write};
use flin_data::partitioner::Partitioner;
use flin_data::restore::RestoreWrite;
use flin_data::transaction::{OptimisticTxn, PrepareFlush, TransactionId, TransactionWrite};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::partition::{PARTITION, Partition};
use crate::strategies::{any_write, commands, key, transaction_write};
use crate::transactions::NOW;

/// A write, or the inputs needed to compute a write from the partition's state.
#[derive(Clone, Debug)]
enum Step {
    Write(Write),
    /// The `Prepare` of a transaction with these writes, with or without a second participant.
    Prepare(u64, Vec<Write>, bool),
}

fn transaction(nonce: u64, write: TransactionWrite) -> Write {
    Write::Transaction { id: TransactionId { started: Timestamp(NOW), nonce }, write }
}

fn step() -> impl Strategy<Value = Step> {
    let flush = PrepareFlush {
        participants: vec![PARTITION],
        read_index: LogIndex(u64::MAX),
        database: None,
    };
    let protocol = prop_oneof![
        vec(key(), 1..3).prop_map(|keys| TransactionWrite::Lock { keys }),
        Just(TransactionWrite::Unlock),
        Just(TransactionWrite::Inquire { after: LogIndex(0) }),
        Just(TransactionWrite::PrepareFlush(flush.into())),
        any::<bool>().prop_map(|commit| TransactionWrite::Finish { commit }),
        Just(TransactionWrite::Finish { commit: true }),
        any::<bool>().prop_map(|by_coordinator| TransactionWrite::Forget { by_coordinator }),
    ];
    let restore = (1..1_000_u64).prop_map(|index_offset| RestoreWrite::Begin { index_offset });
    prop_oneof![
        30 => any_write().prop_map(Step::Write),
        10 => (0..2_u64, protocol).prop_map(|(id, write)| Step::Write(transaction(id, write))),
        5 => (0..2_u64, vec(transaction_write(), 1..4), any::<bool>())
            .prop_map(|(id, writes, is_alone)| Step::Prepare(id, writes, is_alone)),
        1 => restore.prop_map(|write| Step::Write(Write::Restore { id: 1, write })),
    ]
}

impl Step {
    fn into_write(self, partition: &Partition) -> Option<Write> {
        let (nonce, writes, is_alone) = match self {
            Step::Write(write) => return Some(write),
            Step::Prepare(nonce, writes, is_alone) => (nonce, writes, is_alone),
        };
        let mut txn = OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW))
            .with_feature_level(partition.level);
        let mut running = txn.transaction(partition);
        writes.into_iter().try_for_each(|write| running.write(write).map(drop)).ok()?;
        let (_, mut prepare) = txn.into_commit().ok()?.prepares.pop_first()?;
        prepare.participants.extend((!is_alone).then_some(PartitionId(1)));
        Some(transaction(nonce, TransactionWrite::Prepare(prepare.into())))
    }
}

fn empty(is_format_3: bool) -> Partition {
    if is_format_3 { Partition::at_level_3() } else { Partition::default() }
}

/// Checks that applying `commands` in a single run matches `apart`, which applied each command in a
/// separate run and produced `replies`.
fn assert_same_in_one_run(apart: &Partition, commands: Vec<Command>, replies: &[Vec<Reply>]) {
    let mut whole = empty(apart.state.is_separate());
    assert_eq!(whole.run(commands), replies);
    assert_eq!(whole.store, apart.store);
    assert_eq!(whole.state, apart.state);
}

fn assert_independent_of_run_boundaries(commands: Vec<Command>, is_format_3: bool) {
    let mut apart = empty(is_format_3);
    let replies: Vec<_> =
        commands.iter().flat_map(|command| apart.run([command.clone()])).collect();
    assert_same_in_one_run(&apart, commands, &replies);
}

#[test]
fn inquiry_as_the_first_transaction_versions_streams_written_in_the_same_run() {
    let fields = vec!["field".into(), "value".into()];
    let write = StreamWrite::Add { id: NewEntryId::Now, fields, trim: None, if_present: false };
    let writes = [
        transaction(1, TransactionWrite::Inquire { after: LogIndex(0) }),
        Write::Stream { key: "stream".into(), write },
    ];
    let commands = writes.map(|write| Command { stamp: Timestamp(NOW), writes: vec![write] });
    for is_format_3 in [false, true] {
        assert_independent_of_run_boundaries(commands.to_vec(), is_format_3);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn plain_writes_do_not_depend_on_runs(commands in commands(), is_format_3: bool) {
        assert_independent_of_run_boundaries(commands, is_format_3);
    }

    #[test]
    fn transactions_and_restores_do_not_depend_on_runs(
        steps in vec(step(), 1..40),
        is_format_3: bool,
    ) {
        let mut apart = empty(is_format_3);
        let mut commands = Vec::new();
        let mut replies = Vec::new();
        for step in steps {
            let writes: Vec<_> = step.into_write(&apart).into_iter().collect();
            let command = Command { stamp: Timestamp(NOW), writes };
            replies.extend(apart.run([command.clone()]));
            commands.push(command);
        }
        assert_same_in_one_run(&apart, commands, &replies);
    }
}
