//! Tests copying a large value to another key in pages. A single partition acts as both source and
//! target.

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::database::Database;
use flin_data::operation::{
    AddCondition, ConsumerGroupWrite, DatabaseWrite, End, ExpireCondition, ExpireTime, ListRead,
    ListWrite, MembersWrite, NewEntryId, Read, Reply, Score, SortedSetWrite, StartPosition,
    StreamWrite, Write,
};
use flin_data::partitioner::Partitioner;
use flin_data::restore::{Row, read_pages};
use flin_data::transaction::{
    Abort, OptimisticTxn, Page, PagedCopy, Prepare, PrepareFlush, Source, Status, TransactionId,
    TransactionWrite,
};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};

use crate::members::{self, names, put};
use crate::partition::{PARTITION, Partition};
use crate::transactions::{COMMIT, NOW, step};

const PAGE_ELEMENTS: u32 = 3;
const ID: TransactionId = TransactionId { started: Timestamp(NOW), nonce: 1 };
const ABORT: TransactionWrite = TransactionWrite::Finish { commit: false };

fn push(key: &'static str, count: usize) -> Write {
    let values = (0..count).map(|number| format!("{number:1500}").into()).collect();
    let write = ListWrite::Push { values, end: End::Back, if_present: false };
    Write::List { key: key.into(), write }
}

fn expire(ms: i64) -> Write {
    Write::Expire { key: "k".into(), at: ExpireTime::In(ms), condition: ExpireCondition::Always }
}

/// Returns, for each data type, the writes that give `k` a value spanning several pages.
fn values() -> Vec<Vec<Write>> {
    let key = || Bytes::from("k");
    let expire_fields = members::write(MembersWrite::Expire {
        members: names(0..5),
        at: ExpireTime::In(50),
        condition: ExpireCondition::Always,
    });
    let scored = names(0..300).into_iter().map(|name| (name, Score::default())).collect();
    let add = SortedSetWrite::Add { members: scored, condition: AddCondition::default() };
    let entry = StreamWrite::Add {
        id: NewEntryId::Now,
        fields: names(0..2),
        trim: None,
        if_present: false,
    };
    let group = [
        ConsumerGroupWrite::Create {
            since: StartPosition::After(Default::default()),
            create: false,
        },
        ConsumerGroupWrite::Deliver { consumer: "c".into(), count: 4, acknowledged: false },
    ];
    let group = group.map(|write| StreamWrite::Group { name: "g".into(), write });
    let stream = vec![entry; 9].into_iter().chain(group);

    vec![
        vec![push("k", 20), expire(70)],
        vec![put(&names(0..200)), expire_fields],
        vec![Write::SortedSet { key: key(), write: add }],
        stream.map(|write| Write::Stream { key: key(), write }).collect(),
        vec![Write::SetRange { key: key(), offset: 9, value: vec![7; 40_000].into() }],
    ]
}

/// Returns a partition at feature level 3 that contains the result of `writes` and a list at
/// `target`, both written at `level`.
fn partition_with(level: FeatureLevel, writes: &[Write]) -> Partition {
    let mut partition = Partition { level, ..Partition::default() };
    partition.run([Command { stamp: Timestamp(NOW), writes: writes.to_vec() }]);
    partition.write(NOW, push("target", 100));
    partition.level = FeatureLevel::THIRD;
    partition.write(NOW, Write::Database(DatabaseWrite::CountBytes));
    partition
}

fn with_list() -> Partition {
    partition_with(FeatureLevel::THIRD, &[push("k", 20)])
}

fn txn() -> OptimisticTxn {
    OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW)).with_page_elements(PAGE_ELEMENTS)
}

fn lock(partition: &mut Partition) {
    let keys = vec!["k".into(), "target".into()];
    assert_eq!(step(partition, ID.nonce, TransactionWrite::Lock { keys }), Status::Locked);
}

fn single_prepare(txn: OptimisticTxn) -> Prepare {
    txn.with_page_elements(u32::MAX)
        .into_commit()
        .expect("it is small")
        .prepares
        .pop_first()
        .expect("it has keys")
        .1
}

fn next_page(partition: &Partition, copy: &mut PagedCopy) -> Option<Result<Page, Abort>> {
    let rows = partition.fetch(&copy.from, copy.next_fetch()?);
    Some(rows.and_then(|rows| copy.next_page(rows)))
}

/// Locks both keys, and returns the pages and the `Prepare` that rename `k` to `target` in a
/// transaction with `others` additional participants.
fn begin(partition: &mut Partition, others: u16) -> (Vec<TransactionWrite>, TransactionWrite) {
    lock(partition);
    let mut txn = txn();
    assert_eq!(txn.transaction(partition).rename(&"k".into(), &"target".into()), Ok(true));
    let mut copy = txn.paged_copy().expect("the value is large");
    let pages = std::iter::from_fn(|| next_page(partition, &mut copy));
    let pages = pages.map(|page| TransactionWrite::Stage(page.expect("it is unchanged"))).collect();
    let mut share = single_prepare(txn);
    share.participants.extend((1..=others).map(PartitionId));
    (pages, TransactionWrite::Prepare(share.into()))
}

fn stage(partition: &mut Partition, pages: &[TransactionWrite]) {
    for page in pages {
        assert_eq!(step(partition, ID.nonce, page.clone()), Status::Locked);
    }
}

/// Checks the rows, indexes and sizes, and returns the names of all keys.
fn keys(partition: &Partition) -> Vec<Bytes> {
    partition.records().into_keys().map(Bytes::from).collect()
}

/// Returns the element rows of all keys, keyed by the keys' names.
fn elements(partition: &Partition) -> Vec<Row> {
    let mut rows = Vec::new();
    let take = |page| Row::decode_page(page).map(|page| rows.extend(page));
    read_pages(&partition.store, PARTITION, take).expect("readable").expect("decodable");
    rows.retain(|row| row.key[2] == b'E');
    rows
}

#[test]
fn record_is_never_installed_without_all_its_elements() {
    // After `lost` pages, the leader assumes that the coordinator has died. A late `Lock` then
    // revives the transaction.
    for lost in 1..=7 {
        let mut partition = with_list();
        let before = elements(&partition);
        let (pages, prepare) = begin(&mut partition, 0);
        stage(&mut partition, &pages[..lost]);

        step(&mut partition, ID.nonce, TransactionWrite::Unlock);
        lock(&mut partition);
        for page in &pages[lost..] {
            assert_eq!(step(&mut partition, ID.nonce, page.clone()), Status::Aborted);
        }
        stage(&mut partition, &pages[..1]);

        assert_eq!(step(&mut partition, ID.nonce, prepare), Status::Aborted);
        assert_eq!(keys(&partition), ["k", "target"]);
        assert!(elements(&partition) == before);
    }
}

#[test]
fn paged_copy_matches_an_in_place_rename_for_every_type_and_layout() {
    let cases = values().into_iter().flat_map(|writes| [(writes.clone(), 2), (writes, 3)]);
    // Strings are only chunked at feature level 3 and above.
    let cases =
        cases.filter(|(writes, level)| *level == 3 || !matches!(writes[0], Write::SetRange { .. }));
    for (writes, level) in cases {
        let mut expected = partition_with(FeatureLevel(level), &writes);
        expected.write(NOW, Write::Rename { key: "k".into(), to: "target".into() });
        let header = |partition: &Partition| partition.records()[&b"target"[..]].header();

        // Replicas split their log into different runs, and each page arrives twice.
        for (others, run) in [(0, 1), (1, 1), (1, 2), (1, usize::MAX)] {
            let mut partition = partition_with(FeatureLevel(level), &writes);
            let (pages, prepare) = begin(&mut partition, others);
            let steps =
                pages.into_iter().flat_map(|page| [page.clone(), page]).chain([prepare, COMMIT]);
            let command = |write| Command {
                stamp: Timestamp(NOW),
                writes: vec![Write::Transaction { id: ID, write }],
            };
            for run in steps.map(command).collect::<Vec<_>>().chunks(run) {
                partition.run(run.to_vec());
            }

            assert_eq!(keys(&partition), ["target"]);
            assert_eq!(header(&partition), header(&expected));
            assert!(
                elements(&partition) == elements(&expected),
                "{:?} of level {level}",
                header(&expected)
            );
        }
    }
}

#[test]
fn pages_are_removed_however_the_transaction_ends() {
    let inquire = TransactionWrite::Inquire { after: LogIndex(0) };
    for (is_prepared, end) in [
        (false, TransactionWrite::Unlock),
        (false, inquire),
        (false, ABORT),
        (false, COMMIT),
        (true, ABORT),
    ] {
        let mut partition = with_list();
        let (pages, prepare) = begin(&mut partition, 1);
        stage(&mut partition, &pages);
        lock(&mut partition);
        if is_prepared {
            assert_eq!(step(&mut partition, ID.nonce, prepare), Status::Prepared);
        }

        assert_eq!(partition.state.keys, 3);
        step(&mut partition, ID.nonce, end);
        assert_eq!(step(&mut partition, ID.nonce, pages[0].clone()), Status::Aborted);
        assert_eq!(keys(&partition), ["k", "target"]);
    }
}

#[test]
fn value_that_expires_before_the_commit_leaves_nothing() {
    let mut partition = partition_with(FeatureLevel::THIRD, &[push("k", 20), expire(5)]);
    let (pages, prepare) = begin(&mut partition, 1);
    stage(&mut partition, &pages);
    step(&mut partition, ID.nonce, prepare);
    partition.write(NOW + 9, Write::Transaction { id: ID, write: COMMIT });
    assert_eq!(keys(&partition), [""; 0]);
}

#[test]
fn staged_pages_are_neither_counted_nor_evicted() {
    let mut partition = with_list();
    let bytes = partition.state.data_bytes();
    let (pages, _) = begin(&mut partition, 1);
    stage(&mut partition, &pages);
    let mut keys = keys(&partition);
    keys.retain(|key| Database::is_temporary_key(key));
    assert_eq!(keys.len(), 1);
    let evict = DatabaseWrite::Evict { keys, down_to_bytes: 0, all_keys: true };
    assert_eq!(partition.write(NOW, Write::Database(evict)), Reply::Int(0));
    assert_eq!(partition.state.data_bytes(), Some(bytes.expect("they are counted")));
}

#[test]
fn paged_copy_does_not_revert_a_concurrent_flush() {
    let mut partition = with_list();
    let (pages, mut prepare) = begin(&mut partition, 1);
    stage(&mut partition, &pages);
    let participants = vec![PARTITION];
    let read_index = partition.state.applied;
    let flush = PrepareFlush { participants, read_index, database: None };
    step(&mut partition, 2, TransactionWrite::PrepareFlush(flush.into()));
    assert_eq!(step(&mut partition, 2, COMMIT), Status::Committed);

    // Refresh the read index, as a coordinator does after the last page.
    let TransactionWrite::Prepare(share) = &mut prepare else { panic!("{prepare:?}") };
    share.read_index = partition.state.applied;
    assert_eq!(step(&mut partition, ID.nonce, prepare), Status::Aborted);
    assert_eq!(keys(&partition), [""; 0]);
}

#[test]
fn pages_of_two_versions_are_not_mixed() {
    let mut partition = with_list();
    let mut txn = txn();
    txn.transaction(&partition).copy(&"k".into(), &"target".into()).expect("it runs");
    let mut copy = txn.paged_copy().expect("the value is large");
    assert!(matches!(next_page(&partition, &mut copy), Some(Ok(_))));
    partition.write(NOW, push("k", 1));
    assert_eq!(next_page(&partition, &mut copy), Some(Err(Abort::Conflict)));
}

#[test]
fn transaction_may_change_the_value_before_or_after_it_renames_it() {
    for pushed in ["k", "target"] {
        let mut partition = with_list();
        let mut txn = txn();
        let mut transaction = txn.transaction(&partition);
        for key in ["k", "target"] {
            if key == pushed {
                assert_eq!(transaction.write(push(key, 1)), Ok(Reply::Int(21)));
            }
            if key == "k" {
                assert_eq!(transaction.rename(&key.into(), &"target".into()), Ok(true));
            }
        }

        assert!(txn.paged_copy().is_none());
        let prepare = TransactionWrite::Prepare(single_prepare(txn).into());
        assert_eq!(step(&mut partition, ID.nonce, prepare), Status::Committed);
        assert_eq!(keys(&partition), ["target"]);
        let all = Read::List { key: "target".into(), read: ListRead::Range { start: 0, stop: -1 } };
        let values = Partition::read(&mut partition, NOW, &all).into_array();
        assert_eq!(values.expect("a list").len(), 21);
    }
}

#[test]
fn computed_value_is_the_same_in_pages_and_in_a_single_prepare() {
    for writes in values() {
        let [whole, paged] =
            [OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW)), txn()].map(|txn| {
                let mut txn = txn.with_feature_level(FeatureLevel::FOURTH);
                let mut partition = Partition { level: FeatureLevel::FOURTH, ..with_list() };
                let mut transaction = txn.transaction(&partition);
                for write in
                    [Write::Delete { keys: vec!["k".into()] }].into_iter().chain(writes.clone())
                {
                    assert!(transaction.write(write).unwrap().accepted().is_ok());
                }
                let is_paged = transaction.has_paged_copy();

                let mut commit = txn.into_commit().unwrap();
                lock(&mut partition);
                let pages = commit.results.into_iter().flatten().map(TransactionWrite::Stage);
                let pages: Vec<_> = pages.into_iter().collect();
                assert_eq!(pages.len() > 1, is_paged);
                stage(&mut partition, &pages);

                let mut share = commit.prepares.pop_first().unwrap().1;
                share.read_index = LogIndex(u64::MAX);
                let prepare_bytes = share.size_bytes();
                let prepare = TransactionWrite::Prepare(share.into());
                assert_eq!(step(&mut partition, ID.nonce, prepare), Status::Committed);
                ((keys(&partition), elements(&partition)), is_paged, prepare_bytes)
            });
        assert_eq!((whole.0, whole.1, paged.1), (paged.0, false, true));
        assert!(paged.2 < whole.2, "the elements are not in the `Prepare`");
    }
}

#[test]
fn large_value_that_is_deleted_again_needs_no_pages() {
    let partition = with_list();
    let mut txn = txn();
    let mut transaction = txn.transaction(&partition);
    transaction.write(push("new", 20)).unwrap();
    assert!(transaction.has_paged_copy());
    transaction.write(Write::Delete { keys: vec!["new".into()] }).unwrap();
    assert!(!transaction.has_paged_copy());
}

#[test]
fn pages_are_rejected_in_level_2_entries() {
    let (pages, _) = begin(&mut with_list(), 1);
    let mut partition = Partition { level: FeatureLevel::SECOND, ..Partition::default() };
    lock(&mut partition);
    assert_eq!(step(&mut partition, ID.nonce, pages[0].clone()), Status::Aborted);
    assert_eq!(keys(&partition), [""; 0]);
}

#[test]
fn popping_a_whole_pre_format_3_list_puts_no_values_in_the_prepare() {
    for end in [End::Front, End::Back] {
        let mut partition = partition_with(FeatureLevel::SECOND, &[push("k", 200)]);
        let pop = Write::List { key: "k".into(), write: ListWrite::Pop { count: 999, end } };
        let mut txn = txn();
        let popped = txn.transaction(&partition).write(pop).unwrap();

        let mut values: Vec<_> =
            (0..200).map(|number| Reply::Bytes(format!("{number:1500}").into())).collect();
        if end == End::Back {
            values.reverse();
        }
        assert!(popped == Reply::Array(values));
        let share = single_prepare(txn);
        assert!(share.size_bytes() < 200);
        let prepare = TransactionWrite::Prepare(share.into());
        assert_eq!(step(&mut partition, ID.nonce, prepare), Status::Committed);
        assert_eq!(keys(&partition), ["target"]);
    }
}
