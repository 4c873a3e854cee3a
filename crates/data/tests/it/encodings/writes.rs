//! Pins the encoding of writes.

use std::num::NonZeroU32;

use flin_batch::Batch;
use flin_data::database::Database;
use flin_data::operation::*;
use flin_data::receipt::{ReceiptWrite, Ticket};
use flin_data::restore::{RestoreWrite, Row};
use flin_data::transaction::{PrepareFlush, TransactionId, TransactionWrite};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};
use flin_storage::merge::Direction;

use super::{a, b, id, k, list_of_one, pin_write};

#[test]
fn key_write_encoding_is_stable() {
    use Write::*;
    let pin = pin_write;
    let set =
        |expiry, condition, return_old| Set { key: k(), value: a(), expiry, condition, return_old };
    pin(set(Expiry::None, Condition::Always, true), "01016b01610080");
    pin(set(Expiry::Keep, Condition::IfAbsent, false), "01016b01610101");
    pin(set(Expiry::In(300), Condition::IfPresent, true), "01016b016102d80482");
    pin(SetMany { pairs: vec![(k(), a()), (b(), k())] }, "0202016b01610162016b");
    pin(GetDel { key: k() }, "03016b");
    pin(GetEx { key: k(), expiry: Expiry::At(300) }, "04016b03d804");
    pin(Delete { keys: vec![a(), b()] }, "050201610162");
    pin(Increment { key: k(), by: i64::MIN }, "06016bffffffffffffffffff01");
    pin(Append { key: k(), value: a() }, "07016b0161");
    pin(SetRange { key: k(), offset: 300, value: a() }, "08016bd8040161");
    let expire = |at, condition| Expire { key: k(), at, condition };
    pin(expire(ExpireTime::In(-300), ExpireCondition::Always), "09016b02d70400");
    pin(expire(ExpireTime::At(300), ExpireCondition::Nx), "09016b03d80401");
    pin(expire(ExpireTime::In(9), ExpireCondition::Xx), "09016b021202");
    pin(expire(ExpireTime::In(9), ExpireCondition::Gt), "09016b021203");
    pin(expire(ExpireTime::In(9), ExpireCondition::Lt), "09016b021204");
    pin(expire(ExpireTime::In(9), ExpireCondition::XxLt), "09016b021205");
    pin(Persist { key: k() }, "0a016b");
    pin(Rename { key: k(), to: a() }, "29016b0161");
    pin(CompareAndSet { key: k(), expected: Some(a()), value: None }, "0b016b01016100");
    pin(Atomic(vec![Flush, Persist { key: k() }]), "0c020d0a016b");
    pin(
        IfUnchanged { marks: vec![(k(), u64::MAX)], writes: vec![Flush] },
        "1301016bffffffffffffffffff01010d",
    );
    pin(Ask(Read::Get { key: k() }), "1401016b");
    pin(Flush, "0d");
    pin(ExpireDue { limit: u32::MAX }, "0effffffff0f");
}

#[test]
fn string_write_encoding_is_stable() {
    use StringWrite::*;
    let pin = |write, hex| pin_write(Write::String { key: k(), write }, hex);
    let field = BitField::new(64, true).unwrap().at(300);
    let bit_field = |action| BitFields(vec![(field, action)]);
    pin(SetIfEqual { expected: a(), value: b(), expiry: Expiry::Keep }, "18016b010161016201");
    pin(IncrementFloat { by: a() }, "18016b020161");
    pin(bit_field(BitFieldAction::Get), "18016b03014001ac0201");
    pin(bit_field(BitFieldAction::Set(-300, Overflow::Wrap)), "18016b03014001ac0202d70400");
    pin(bit_field(BitFieldAction::Set(5, Overflow::Saturate)), "18016b03014001ac02020a01");
    pin(bit_field(BitFieldAction::Increment(5, Overflow::Fail)), "18016b03014001ac02030a02");
    pin(AddToHyperLogLog { hashes: vec![300, 5] }, "18016b0402ac0205");
}

#[test]
fn hash_and_set_write_encoding_is_stable() {
    use MembersWrite::*;
    let pin = |write, hex| pin_write(Write::Members { key: k(), kind: Kind::Hash, write }, hex);
    pin(Put { members: vec![(a(), b())], if_absent: true }, "0f016b0201010161016201");
    pin(Remove { members: vec![a(), b()] }, "0f016b02020201610162");
    pin(Increment { member: a(), by: -300 }, "0f016b02030161d704");
    pin(IncrementFloat { member: a(), by: b() }, "0f016b020501610162");
    pin(
        Expire { members: vec![a()], at: ExpireTime::In(9), condition: ExpireCondition::Lt },
        "0f016b0228010161021204",
    );
    pin(Persist { members: vec![a()] }, "0f016b0229010161");
    pin_write(
        Write::Members { key: k(), kind: Kind::Set, write: Pop { count: 300, dice: 5 } },
        "0f016b0304ac0205",
    );
}

#[test]
fn list_write_encoding_is_stable() {
    use ListWrite::*;
    let pin = |write, hex| pin_write(Write::List { key: k(), write }, hex);
    pin(
        Push { values: vec![a(), b()], end: End::Front, if_present: true },
        "10016b0102016101620001",
    );
    pin(Pop { count: 300, end: End::Back }, "10016b02ac0201");
    pin(Move { from: End::Front, to: a(), into: End::Back }, "10016b0301610001");
    pin(Remove { count: -300, value: a() }, "10016b04d7040161");
    pin(Set { index: -300, value: a() }, "10016b05d7040161");
    pin(Insert { pivot: a(), value: b(), before: true }, "10016b060161016201");
    pin(Trim { start: 300, stop: -5 }, "10016b07d80409");
}

#[test]
fn sorted_set_write_encoding_is_stable() {
    use Boundary::{After, Before};
    use SortedSetWrite::*;
    let pin = |write, hex| pin_write(Write::SortedSet { key: k(), write }, hex);
    let score = |number| Score::new(number).unwrap();
    let condition =
        AddCondition { if_absent: true, if_present: true, if_greater: false, if_less: false };
    pin(Add { members: vec![(a(), score(1.5))], condition }, "17016b01010161bff00301010000");
    let condition = AddCondition { if_present: false, if_greater: true, ..condition };
    pin(
        Increment { member: a(), by: score(-0.1), condition },
        "17016b020161bff3e6cc99b3e6cc9a0101000100",
    );
    pin(Remove { members: vec![a(), b()] }, "17016b030201610162");
    let remove = |range| RemoveRange { range };
    pin(remove(SortedRange::Rank(300, -5)), "17016b0401d80409");
    pin(
        remove(SortedRange::Score(Before(score(1.0)), After(score(f64::INFINITY)))),
        "17016b040202bfe00303ffe003",
    );
    pin(remove(SortedRange::Lex(After(a()), Before(b()))), "17016b0403030161020162");
    pin(remove(SortedRange::Lex(Boundary::Start, Boundary::End)), "17016b04030104");
    pin(Pop { count: 300, direction: Direction::Ascending }, "17016b05ac0200");
    pin(Pop { count: 300, direction: Direction::Descending }, "17016b05ac0201");
}

#[test]
fn queue_write_encoding_is_stable() {
    use QueueWrite::*;
    let pin = |write, hex| pin_write(Write::Queue { key: k(), write }, hex);
    let messages =
        vec![Message { payload: a(), headers: vec![b()], deduplication: Some(k()), group: None }];
    let receipts = || vec![Receipt { id: 300, delivery: 5 }];
    pin(
        Push { messages, priority: 200, delay_ms: 300, ttl_ms: Some(5), to_shard: false },
        "11016b0101016101016201016bc8ac0206",
    );
    pin(
        Push { messages: vec![], priority: 3, delay_ms: 4, ttl_ms: None, to_shard: true },
        "11016b0900030400",
    );
    pin(Lease { count: 300, visible_ms: Some(0), taker: None }, "11016b02ac0201");
    pin(Lease { count: 300, visible_ms: None, taker: None }, "11016b02ac0200");
    pin(Acknowledge { receipts: receipts() }, "11016b0301ac0205");
    pin(Return { receipts: receipts(), delay_ms: 7, reason: a() }, "11016b0401ac0205070161");
    pin(Extend { receipts: receipts(), visible_ms: 7 }, "11016b0501ac020507");
    pin(Redrive { count: 300, after: 5, reason: a() }, "11016b06ac02050161");
    pin(RedriveOne { id: 300 }, "11016b0bac02");
    pin(RemoveDead { id: 300 }, "11016b0cac02");
    pin(Remove { ids: vec![300, 5] }, "11016b0d02ac0205");
    let messages = vec![Message { payload: a(), group: Some(b()), ..Message::default() }];
    pin(
        Push { messages, priority: 3, delay_ms: 4, ttl_ms: None, to_shard: false },
        "11016b0101016100020162030400",
    );
    pin_write(Write::IndexTimers, "2a");
    pin(Purge, "11016b07");
    pin(Delete, "11016b0a");
    pin(
        Configure { settings: QueueSetting::ALL.into_iter().zip(16..25).collect(), schedule: None },
        "11016b0809001001110212031304140515061607170818",
    );
}

#[test]
fn level_5_queue_write_encoding_is_stable() {
    use QueueWrite::{Add, Cancel, Configure, Lease, Postpone, Reject};
    let pin = |write, hex| pin_write(Write::Queue { key: k(), write }, hex);
    let receipts = || vec![Receipt { id: 300, delivery: 5 }];

    let job = Job {
        message: Message { payload: a(), deduplication: Some(b()), ..Message::default() },
        uniqueness: Uniqueness::Replace,
        priority: 3,
        delay_ms: 4,
        ttl_ms: Some(5),
        timeout_ms: 6,
        token: Some(a()),
    };
    pin(Add { jobs: vec![job], to_shard: true }, "11016b0e0101610001016202030401050601016101");
    pin(Cancel { job_id: a() }, "11016b0f0161");
    pin(Postpone { receipts: receipts(), delay_ms: 7 }, "11016b1001ac020507");
    pin(Reject { receipts: receipts(), reason: a() }, "11016b1101ac02050161");

    let taker = Some(Taker { name: a(), sequence: 7, is_retry: true });
    pin(Lease { count: 300, visible_ms: None, taker }, "11016b13ac020001610701");

    let settings = QueueSetting::ALL.into_iter().zip(16..).skip(9).collect();
    let cron = Some("1 2 3 4 5".parse().unwrap());
    let schedule = Some(Box::new(ScheduleChange { cron, payload: Some(a()) }));
    pin(
        Configure { settings, schedule },
        "11016b120409190a1a0b1b0c1c010931203220332034203501020408102001010161",
    );
}

#[test]
fn level_6_queue_write_encoding_is_stable() {
    let write = QueueWrite::CancelOne { job_id: a(), id: 300 };
    pin_write(Write::Queue { key: k(), write }, "11016b140161ac02");
}

#[test]
fn stream_write_encoding_is_stable() {
    use StreamWrite::{Add, Append, AppendBatch, Delete, Limit, SetLastId};
    let pin = |write, hex| pin_write(Write::Stream { key: k(), write }, hex);
    let trim = Trim { keep: TrimStrategy::Length(300), roughly: true, most: 5 };
    let producer = Some(Producer { name: b(), sequence: 300 });
    let batch = Batch::from_validated(NonZeroU32::new(300).unwrap(), a());
    let add = |id, trim| Add { id, fields: vec![a(), b()], trim, if_present: true };
    pin(add(NewEntryId::Now, Some(trim)), "12016b010002016101620100ac02010501");
    pin(add(NewEntryId::In(300), None), "12016b0101ac0202016101620001");
    pin(add(NewEntryId::Exactly(id(300)), None), "12016b0102ac02ad0202016101620001");
    pin(
        Append { entries: vec![(k(), vec![a()])], producer, if_present: false },
        "12016b0501016b010161010162ac0200",
    );
    pin(AppendBatch { batch, producer: None, if_present: true }, "12016b07ac0201610001");
    pin(Limit([Some(300), None, Some(5), Some(0)]), "12016b0601ac020001050100");
    pin(StreamWrite::Trim(Trim { keep: TrimStrategy::From(id(7)), ..trim }), "12016b020107080105");
    pin(Delete { ids: vec![id(300), id(5)] }, "12016b0302ac02ad020506");
    pin(SetLastId { id: id(300), added: Some(9), deleted: id(5) }, "12016b08ac02ad0201090506");
}

#[test]
fn consumer_group_write_encoding_is_stable() {
    use ConsumerGroupWrite as Group;
    let group = |write| StreamWrite::Group { name: b(), write };
    let pin = |write, hex| pin_write(Write::Stream { key: k(), write: group(write) }, hex);
    pin(Group::Create { since: StartPosition::Now, create: true }, "12016b040162010001");
    pin(Group::Set { since: StartPosition::After(id(300)) }, "12016b0401620201ac02ad02");
    pin(Group::SetEntriesRead { count: 300 }, "12016b0401620bac02");
    pin(Group::Delete, "12016b04016203");
    pin(Group::CreateConsumer { consumer: a() }, "12016b040162040161");
    pin(Group::DeleteConsumer { consumer: a() }, "12016b040162050161");
    pin(
        Group::Deliver { consumer: a(), count: 300, acknowledged: true },
        "12016b040162060161ac0201",
    );
    pin(
        Group::ClaimAndDeliver { consumer: a(), count: 300, acknowledged: true, idle_ms: 5 },
        "12016b0401620c0161ac020105",
    );
    pin(Group::Redeliver { consumer: a(), after: id(5), count: 300 }, "12016b0401620701610506ac02");
    pin(Group::Acknowledge { ids: vec![id(300), id(5)] }, "12016b0401620802ac02ad020506");

    let claim = Claim { idle_ms: 300, names_only: true, deliveries: Some(9), ..Claim::default() };
    pin(
        Group::Claim { consumer: a(), ids: vec![id(5)], claim, last: id(7) },
        "12016b040162090161010506ac0201000109000708",
    );
    let claim_all = |delivered| {
        let claim = Claim { delivered: Some(delivered), force: true, ..Claim::default() };
        Group::ClaimAll { consumer: a(), from: id(5), count: 7, claim }
    };
    pin(claim_all(DeliveryTime::Ago(300)), "12016b0401620a0161050607000001ac020001");
    pin(claim_all(DeliveryTime::At(300)), "12016b0401620a0161050607000002ac020001");
}

#[test]
fn topic_write_encoding_is_stable() {
    use TopicGroupWrite::*;
    pin_write(Write::Topic { key: k(), write: TopicWrite::Create { shards: 300 } }, "15016b01ac02");
    pin_write(Write::Topic { key: k(), write: TopicWrite::Delete }, "15016b03");

    let group = |write| TopicWrite::Group { name: b(), write };
    let pin = |write, hex| pin_write(Write::Topic { key: k(), write: group(write) }, hex);
    let position = Position { shard: 300, generation: 5, id: id(7), release: true };
    pin(
        Join { member: a(), session_ms: 300, start: Some(Start::After(id(5))) },
        "15016b020162010161ac0201010506",
    );
    pin(Leave { member: a() }, "15016b020162020161");
    pin(Commit { positions: vec![position] }, "15016b0201620301ac0205070801");
    pin(Seek { start: Start::AfterEach(vec![id(300), id(5)]) }, "15016b020162040202ac02ad020506");
    pin(Delete, "15016b02016205");
    pin(Drain { member: a(), cancel: true }, "15016b02016206016101");
}

#[test]
fn database_write_encoding_is_stable() {
    use DatabaseWrite::*;
    let pin = |write, hex| pin_write(Write::Database(write), hex);
    pin(Flush(None), "1b01");
    pin(Flush(Some(Database::SYSTEM)), "1b02fe");
    pin(Remove(vec![a(), b()]), "1b030201610162");
    pin(CountBytes, "1b04");
    pin(Evict { keys: vec![a()], down_to_bytes: 300, all_keys: true }, "1b05010161ac0201");
    pin(ResetTime { tolerance_ms: 300 }, "1b06ac02");
}

#[test]
fn restore_step_encoding_is_stable() {
    use RestoreWrite::*;
    let pin = |write, hex| pin_write(Write::Restore { id: 300, write }, hex);
    pin(Inquire, "28ac0201");
    pin(InquireFormat3, "28ac0205");
    pin(InquireFormat4, "28ac0206");
    pin(RestoreWrite::InquireFormat5, "28ac0208");
    pin(RestoreWrite::InquireFormat6, "28ac0209");
    pin(Begin { index_offset: 5 }, "28ac020205");
    pin(Rows(vec![Row { key: a(), value: b() }]), "28ac02030101610162");
    pin(Finish, "28ac0204");
}

#[test]
fn transaction_step_encoding_is_stable() {
    let id = TransactionId { started: Timestamp(300), nonce: 5 };
    let pin = |write, hex| pin_write(Write::Transaction { id, write }, hex);
    let flush = |database| {
        let participants = vec![PartitionId(u16::MAX), PartitionId(7)];
        let flush = PrepareFlush { participants, read_index: LogIndex(9), database };
        TransactionWrite::PrepareFlush(flush.into())
    };
    pin(TransactionWrite::Lock { keys: vec![a(), b()] }, "16ac0205010201610162");
    pin(TransactionWrite::Unlock, "16ac020506");
    pin(flush(None), "16ac02050702ffff03070900");
    pin(flush(Database::new(3)), "16ac02050702ffff0307090103");
    pin(TransactionWrite::Inquire { after: LogIndex(9) }, "16ac02050309");
    pin(TransactionWrite::Finish { commit: true }, "16ac02050401");
    pin(TransactionWrite::Forget { by_coordinator: true }, "16ac02050501");
}

/// Page and prepare steps have private fields, so the test constructs them by decoding.
#[test]
fn page_and_prepare_encoding_is_stable() {
    let pin = |hex: &str, fields: &[&str]| {
        let write = Write::decode_all(list_of_one(hex)).unwrap().remove(0);
        let shown = format!("{write:?}");
        for field in fields {
            assert!(shown.contains(field), "{field} is not in {shown}");
        }
        pin_write(write, &hex.replace(' ', ""));
    };
    pin("16 0102 08 ac02 01 0161 0162", &["offset: 300", r#"elements: [(b"a", b"b")]"#]);
    pin(
        "16 0102 02 0107 09 01016b05 01 0161 01020176 00 02 0162010163 016400 01 ac02",
        &[
            "participants: [PartitionId(7)]",
            "read_index: LogIndex(9)",
            r#"marks: [(b"k", 5)]"#,
            r#"key: b"a""#,
            r#"value: b"v""#,
            "clears: false",
            r#"elements: [(b"b", Some(b"c")), (b"d", None)]"#,
            "growth: WithinCacheLimit",
            "ids_given: 300",
        ],
    );
    pin("16 0102 02 0107 09 00 00 02 00", &["growth: BeyondCacheLimit"]);
}

#[test]
fn json_write_encoding_is_stable() {
    let pin = |write, hex| pin_write(Write::Json { key: k(), write }, hex);
    let splice = Splice { offset: 300, removed_bytes: 2, inserted: a() };
    pin(JsonWrite::Set { text: a() }, "2b016b010161");
    pin(JsonWrite::Edit { splices: vec![splice] }, "2b016b0201ac02020161");
}

#[test]
fn receipt_writes_keep_their_encoding() {
    let ticket = Ticket { key: k(), sequence: 300, issued: flin_storage::ids::Timestamp(5) };
    let receipt = |write| Write::Receipt { ticket: ticket.clone(), write };
    pin_write(receipt(ReceiptWrite::Store(a())), "2c016bac0205010161");
    pin_write(receipt(ReceiptWrite::Settle), "2c016bac020502");
}

#[test]
fn copied_record_keeps_its_encoding() {
    let record = flin_data::keys::Record::string(None, a()).into();
    pin_write(Write::PutRecord { key: k(), record }, "2d016b020161");
}
