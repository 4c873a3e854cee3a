//! Pins the encoding of reads.

use flin_data::database::Database;
use flin_data::event::ChangesRequest;
use flin_data::operation::*;
use flin_data::transaction::{Fetch, TransactionRead};
use flin_storage::ids::{LogIndex, NodeId, Timestamp};
use flin_storage::merge::Direction;

use super::{a, b, id, k, pin_read};

#[test]
fn key_read_encoding_is_stable() {
    use Read::*;
    let pin = pin_read;
    pin(Get { key: k() }, "01016b");
    pin(GetWithTtl { key: k() }, "02016b");
    pin(GetMany { keys: vec![a(), b()] }, "030201610162");
    pin(Exists { keys: vec![a(), b()] }, "040201610162");
    pin(Length { key: k() }, "05016b");
    pin(GetRange { key: k(), start: 300, end: -5 }, "06016bd80409");
    pin(Ttl { key: k(), unit: TtlUnit::Seconds, absolute: true }, "07016b0001");
    pin(Ttl { key: k(), unit: TtlUnit::Milliseconds, absolute: false }, "07016b0100");
    pin(Type { key: k() }, "08016b");
    pin(Json { key: k() }, "29016b");
    pin(Version { key: k() }, "12016b");
    pin(Count, "09");
    pin(ScanByHash { position: 300, count: 5, pattern: Some(a()), kind: None }, "0aac0205010161");
    pin(
        ScanByHash { position: 300, count: 5, pattern: None, kind: Some(Kind::List) },
        "0cac02050004",
    );
    pin(ScanRange { from: a(), to: Some(b()), limit: 300 }, "0b0161010162ac02");
    pin(Changes(ChangesRequest { after: LogIndex(300), wait_ms: 5 }), "28ac0205");
}

#[test]
fn blocked_client_request_encoding_is_stable() {
    let pin = |what, hex| pin_read(Read::Await { key: k(), what, ms: 300 }, hex);
    pin(WaitFor::Value, "10016b04ac02");
    pin(WaitFor::Member, "10016b08ac02");
    pin(WaitFor::Message, "10016b05ac02");
    pin(WaitFor::Entry { after: id(5) }, "10016b06000506ac02");
    pin(WaitFor::Delivery { group: a() }, "10016b06010161ac02");

    let id = WaiterId { since: Timestamp(300), node: NodeId(7), sequence: 9 };
    let request = |step| WaiterRequest { key: k(), id, what: WaitFor::Value, step };
    let pin = |step, hex| pin_read(Read::Waiter(request(step).into()), hex);
    pin(WaiterStep::Wait { ms: 5 }, "1d016bac020709040005");
    pin(WaiterStep::Leave { has_taken: true }, "1d016bac020709040101");
    pin(WaiterStep::Yield, "1d016bac0207090402");
}

#[test]
fn bitmap_read_encoding_is_stable() {
    use BitmapRead::*;
    let pin = |read, hex| pin_read(Read::Bitmap { key: k(), read }, hex);
    pin(Fields(vec![BitField::new(7, false).unwrap().at(300)]), "16016b01010700ac02");
    pin(Count(BitRange { start: 300, end: Some(-5), in_bits: true }), "16016b02d804010901");
    pin(Find(true, BitRange { start: -5, end: None, in_bits: false }), "16016b0301090000");
}

#[test]
fn hash_and_set_read_encoding_is_stable() {
    use MembersRead::*;
    let pin = |read, hex| pin_read(Read::Members { key: k(), kind: Kind::Hash, read }, hex);
    pin(Count, "0d016b0201");
    pin(Get { member: a() }, "0d016b02020161");
    pin(GetMany { members: vec![a(), b()] }, "0d016b02030201610162");
    pin(Has { members: vec![a(), b()] }, "0d016b02040201610162");
    pin(Length { member: a() }, "0d016b02050161");
    pin(Ttl { members: vec![a()], absolute: true }, "0d016b022801016101");
    pin(All { part: MemberPart::Member }, "0d016b020600");
    pin(Random { count: -300, dice: 5, part: MemberPart::Value }, "0d016b0207d7040501");
    pin(
        Scan { position: 300, count: 5, pattern: Some(a()), part: MemberPart::Both },
        "0d016b0208ac020501016102",
    );
}

#[test]
fn list_read_encoding_is_stable() {
    use ListRead::*;
    let pin = |read, hex| pin_read(Read::List { key: k(), read }, hex);
    pin(Length, "0e016b01");
    pin(Get { index: -300 }, "0e016b02d704");
    pin(Range { start: 300, stop: -5 }, "0e016b03d80409");
    pin(
        Find { value: a(), from: End::Front, skip: 300, count: 5, within: 7 },
        "0e016b04000161ac020507",
    );
}

#[test]
fn sorted_set_read_encoding_is_stable() {
    use SortedSetRead::*;
    let pin = |read, hex| pin_read(Read::SortedSet { key: k(), read }, hex);
    let direction = Direction::Descending;
    pin(Count { range: SortedRange::ALL }, "15016b01010001");
    pin(Scores { members: vec![a(), b()] }, "15016b020201610162");
    pin(Rank { member: a(), direction }, "15016b03016101");
    pin(
        Range { range: SortedRange::Rank(2, 3), direction, offset: 300, limit: 5 },
        "15016b0401040601ac0205",
    );
    pin(Random { count: -300, seed: 5 }, "15016b05d70405");
    pin(Scan { position: 300, count: 5, pattern: Some(a()) }, "15016b06ac0205010161");
}

#[test]
fn queue_read_encoding_is_stable() {
    use QueueRead::*;
    let pin = |read, hex| pin_read(Read::Queue { key: k(), read }, hex);
    let from = MessagePosition { order: 300, id: 5 };
    let list = |state| Inspect(Inspection::List { state, from, count: 7, reason: a() });
    pin(Peek { count: 300 }, "0f016b01ac02");
    pin(Dead { count: 300 }, "0f016b02ac02");
    pin(Lengths, "0f016b03");
    pin(Settings, "0f016b04");
    pin(Pinned, "0f016b06");
    pin(QueueRead::Configuration, "0f016b08");
    pin(QueueRead::Find { job_id: "a".into() }, "0f016b090161");
    pin(Existing { ids: vec![300] }, "0f016b0701ac02");
    pin(list(MessageState::Ready), "0f016b050100ac0205070161");
    pin(list(MessageState::Delayed), "0f016b050101ac0205070161");
    pin(list(MessageState::Leased), "0f016b050102ac0205070161");
    pin(list(MessageState::Dead), "0f016b050103ac0205070161");
    pin(Inspect(Inspection::Message { id: 300 }), "0f016b0502ac02");
    pin(Inspect(Inspection::Reasons { containing: a() }), "0f016b05030161");
    pin(Inspect(Inspection::JobIds { ids: vec![300] }), "0f016b050401ac02");
}

#[test]
fn stream_read_encoding_is_stable() {
    use StreamRead::*;
    let pin = |read, hex| pin_read(Read::Stream { key: k(), read }, hex);
    let from = id(5);
    let to = id(7);
    pin(Length, "11016b01");
    pin(Last, "11016b02");
    pin(
        Range { from, to, count: Some(300), reversed: false, with_keys: false },
        "11016b030506070801ac0200",
    );
    pin(After { id: from, count: 300, with_keys: false }, "11016b040506ac02");
    pin(Batches { id: from, count: 300, with_keys: false }, "11016b0c0506ac02");
    pin(
        Range { from, to, count: Some(300), reversed: false, with_keys: true },
        "11016b0f0506070801ac0200",
    );
    pin(After { id: from, count: 300, with_keys: true }, "11016b100506ac02");
    pin(Batches { id: from, count: 300, with_keys: true }, "11016b110506ac02");
    pin(Behind { id: from }, "11016b0b0506");
    pin(Lag { id: from }, "11016b0d0506");
    pin(Summary, "11016b0a");
    pin(Info, "11016b05");
    pin(Groups, "11016b06");
    pin(Consumers { group: a() }, "11016b070161");
    pin(Pending { group: a() }, "11016b080161");
    pin(LongestIdle { group: a() }, "11016b0e0161");
    pin(
        PendingRange { group: a(), consumer: Some(b()), from, to, count: 300, idle_ms: 9 },
        "11016b09016101016205060708ac0209",
    );
}

#[test]
fn topic_read_encoding_is_stable() {
    let pin = |read, hex| pin_read(Read::Topic { key: k(), read }, hex);
    pin(TopicRead::Shards, "13016b01");
    pin(TopicRead::Groups, "13016b02");
    pin(TopicRead::Group { name: a() }, "13016b030161");
}

#[test]
fn database_read_encoding_is_stable() {
    use DatabaseRead::{Catalog, Count, Scan, Size, Statistics};
    let pin = |read, hex| pin_read(Read::Database(read), hex);
    let database = Database::new(3).unwrap();
    let delimiter = Some(200);
    let browse =
        Browse { database, prefix: a(), delimiter, from: b(), count: 300, with_values: true };
    pin(Count(database), "190103");
    pin(
        Scan { database, position: 300, count: 5, pattern: Some(a()), kind: Some(Kind::List) },
        "190203ac02050101610104",
    );
    pin(Statistics, "1903");
    pin(Size(k()), "1904016b");
    pin(DatabaseRead::Browse(browse.into()), "190503016101c80162ac0201");
    pin(Catalog { from: a() }, "19060161");
}

#[test]
fn coordinator_read_encoding_is_stable() {
    use TransactionRead::*;
    let pin = |read, hex| pin_read(Read::Transaction(read), hex);
    let direction = Direction::Descending;
    let range = Fetch::Range { from: a(), to: Some(b()), direction, limit: 300 };
    pin(Rows { key: k(), fetch: Fetch::Record }, "1401016b01");
    pin(Rows { key: k(), fetch: Fetch::Header }, "1401016b04");
    pin(Rows { key: k(), fetch: Fetch::Element(a()) }, "1401016b020161");
    pin(Rows { key: k(), fetch: range }, "1401016b03016101016201ac02");
    pin(Unlocked { keys: vec![a(), b()] }, "14020201610162");
    pin(Commits, "1403");
    pin(Applied, "1404");
}
