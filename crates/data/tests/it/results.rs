//! Tests that result types match the replies that released nodes send. A single field list drives
//! both encoding and decoding, so only the replies spelled out here can detect that two fields were
//! swapped.

use std::fmt::Debug;

use bytes::Bytes;
use flin_data::operation::Reply::{Array, Int, Nil, Type};
use flin_data::operation::{
    AssignedShard, BrowsePage, BrowseRow, EntryId, GroupDescription, Kind, MemberDescription,
    MessageDescription, MessagePage, MessagePosition, MessageState, QueueLengths, QueueMessage,
    QueueSettings, Redriven, Refusal, Reply, ShardDescription, StreamEntry, StreamGroup,
    StreamSummary,
};
use flin_data::{ReplyForm, UnexpectedReply};

const ID: EntryId = EntryId { ms: 7, sequence: 8 };

fn text(text: &'static str) -> Reply {
    Reply::Bytes(Bytes::from(text))
}

#[track_caller]
fn assert_form<T: ReplyForm + Debug + PartialEq>(result: T, fields: Vec<Reply>) {
    let reply = Array(fields);
    assert_eq!(reply.clone().parse::<T>().as_ref(), Ok(&result));
    assert_eq!(Reply::of(result), reply);
}

#[test]
fn queue_result_format_is_stable() {
    let note = Some("note".into());
    let payload = "body".into();
    let headers = vec!["header".into()];
    assert_form(
        QueueMessage { id: 1, note, payload, deliveries: 2, headers },
        vec![Int(1), text("note"), text("body"), Int(2), Array(vec![text("header")])],
    );
    let lengths = QueueLengths { ready: 1, leased: 2, delayed: 3, dead: 4 };
    assert_form(lengths, [1, 2, 3, 4].map(Int).into());
    assert_form(Redriven { count: 1, last: 2 }, vec![Int(1), Int(2)]);
    assert_form(QueueSettings::default(), [16, 30_000, 0, 0, 0, 300_000, 1].map(Int).into());

    let message = MessageDescription {
        id: 1,
        state: MessageState::Leased,
        priority: 3,
        deliveries: 4,
        until_ms: 5,
        expires_ms: 6,
        bytes: 7,
        reason: None,
        payload: Some("body".into()),
        headers: Vec::new(),
    };
    let described = (1..=7).map(Int).chain([Nil, text("body"), Array(Vec::new())]).collect();
    assert_form(
        MessagePage { next: Some(MessagePosition { order: 1, id: 2 }), messages: vec![message] },
        vec![Array(vec![Int(1), Int(2)]), Array(vec![Array(described)])],
    );
}

#[test]
fn stream_result_format_is_stable() {
    assert_form(StreamEntry { id: "7-8".into(), fields: None, key: None }, vec![text("7-8"), Nil]);
    let keyed = StreamEntry { id: "7-8".into(), fields: None, key: Some("ada".into()) };
    assert_form(keyed, vec![text("7-8"), Nil, text("ada")]);

    let summary = StreamSummary {
        entries: 1,
        bytes: 2,
        last_id: ID,
        max_length: 3,
        retention_ms: 4,
        max_bytes: 5,
        compact: 6,
    };
    assert_form(summary, vec![Int(1), Int(2), text("7-8"), Int(3), Int(4), Int(5), Int(6)]);

    let name = "group".into();
    assert_form(
        StreamGroup { name, consumers: 1, pending: 2, last_id: ID, entries_read: 3, lag: None },
        vec![text("group"), Int(1), Int(2), text("7-8"), Int(3), Nil],
    );
}

#[test]
fn topic_result_format_is_stable() {
    assert_form(
        AssignedShard {
            shard: 2,
            stream: "a[2]".into(),
            generation: 3,
            position: ID,
            wanted: true,
        },
        vec![Int(2), text("a[2]"), Int(3), text("7-8"), Int(1)],
    );

    let members = vec![MemberDescription { name: "one".into(), shards: 1, idle_ms: 2 }];
    let shards = vec![ShardDescription { shard: 0, owner: Some("one".into()), position: ID }];
    let member = Array(vec![text("one"), Int(1), Int(2)]);
    let shard = Array(vec![Int(0), text("one"), text("7-8")]);
    assert_form(
        GroupDescription { name: "group".into(), members, shards },
        vec![text("group"), Array(vec![member]), Array(vec![shard])],
    );
}

#[test]
fn browsed_row_may_lack_its_value() {
    let kind = Some(Kind::Hash);
    let name = Bytes::from("key");
    let row = || BrowseRow { name: name.clone(), kind, expires_ms: 1, bytes: 2, value: None };
    let mut fields = vec![text("key"), Type(kind), Int(1), Int(2)];
    assert_eq!(Array(fields.clone()).parse::<BrowseRow>(), Ok(row()));

    fields.push(Nil);
    assert_form(
        BrowsePage { next: None, rows: vec![row()] },
        vec![Nil, Array(vec![Array(fields)])],
    );
}

#[test]
fn reply_with_an_unexpected_format_is_an_error() {
    for fields in [vec![Int(1)], vec![Int(1), text("2")], vec![Int(1), Int(2), Int(3)]] {
        assert!(matches!(Array(fields).parse::<Redriven>(), Err(UnexpectedReply::Form(_))));
    }
    let refused = Reply::Refused(Refusal::WrongType).parse::<Option<StreamSummary>>();
    assert_eq!(refused, Err(UnexpectedReply::Refused(Refusal::WrongType)));
}
