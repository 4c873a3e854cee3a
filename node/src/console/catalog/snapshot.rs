//! The catalog at one moment: queues and topics with the sums of their shards.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, split_shard};
use flin_proto::admin::{Backlog, GroupBacklog, QueueBacklog};

use super::bullmq;
use super::scan::{Found, Inventory};
use crate::auth::Login;
use crate::console::groups::{self, Group};
use crate::console::reader::{Gaps, Reader};
use crate::console::text::text;

/// The most shards whose lags are read for one snapshot.
const LAG_READS_MAX: u32 = 256;

/// What viewers get to see.
pub(in crate::console) struct Snapshot {
    /// Those of Flin and of BullMQ. Those with the most dead messages first, then those with the
    /// most ready ones.
    queues: Vec<Row>,
    /// Topics and streams, by name.
    topics: Vec<Row>,
    /// Why something may be missing, in sentences.
    pub(in crate::console) gaps: Vec<String>,
    pub(in crate::console) time_ms: u64,
    /// False for the empty one that stands in during the first scan.
    pub(super) is_ready: bool,
}

/// A queue, topic or stream.
pub(in crate::console) struct Row {
    key: Bytes,
    pub(in crate::console) database: u8,
    pub(in crate::console) name: Bytes,
    /// A queue of BullMQ has the kind of its events, a stream.
    pub(in crate::console) kind: Kind,
    pub(in crate::console) shards: u32,
    /// Ready, leased, delayed and dead messages; or entries, bytes and the groups of a stream.
    pub(in crate::console) counts: [u64; 4],
    /// `None` if they were not read.
    groups: Option<Vec<Group>>,
}

impl Default for Snapshot {
    fn default() -> Self {
        let gaps = vec!["The node is still looking through all keys.".to_owned()];
        Snapshot { queues: Vec::new(), topics: Vec::new(), gaps, time_ms: 0, is_ready: false }
    }
}

impl Snapshot {
    pub(super) async fn take(reader: &Reader, inventory: &Inventory) -> Snapshot {
        let (mut queues, mut topics): (Vec<_>, Vec<_>) =
            fold_shards(&inventory.keys).partition(|row| row.kind == Kind::Queue);
        let mut gaps = inventory.gaps.clone();
        let mut reads = 0;
        let (of_bullmq, has_all_of_bullmq) = bullmq_queues(reader, &topics, &mut gaps).await;
        queues.extend(of_bullmq);
        queues.sort_by_key(|row| Reverse((row.counts[3], row.counts[0])));
        for row in &mut topics {
            let is_topic = row.kind == Kind::Topic;
            if !is_topic && row.counts[2] == 0 {
                row.groups = Some(Vec::new());
                continue;
            }
            if reads < LAG_READS_MAX {
                let groups = groups::read(reader, &row.key, is_topic, &mut gaps).await;
                row.groups = gaps.note(groups);
            }
            reads += row.shards + 1;
        }
        let mut gaps = gaps.sentences();
        if inventory.is_truncated || !has_all_of_bullmq {
            gaps.push(
                "There are too many queues and topics to list all. Find others under Keys.".into(),
            );
        }
        if reads >= LAG_READS_MAX && topics.iter().any(|row| row.groups.is_none()) {
            gaps.push(
                "There are too many topics to list all lags. Open a topic to see its own.".into(),
            );
        }
        Snapshot { queues, topics, gaps, time_ms: reader.now_ms(), is_ready: true }
    }

    /// The queues that `login` may count.
    pub(in crate::console) fn queues(&self, login: &Login) -> impl Iterator<Item = &Row> {
        self.queues.iter().filter(|row| match row.kind {
            Kind::Queue => row.allows(login, "q.len"),
            _ => row.may_select(login) && bullmq::may_count(login, &row.name),
        })
    }

    /// The topics and streams that `login` may count.
    pub(in crate::console) fn topics(&self, login: &Login) -> impl Iterator<Item = &Row> {
        self.topics.iter().filter(|row| row.allows(login, "t.info"))
    }

    /// The `count` queues and groups that need attention most.
    pub(in crate::console) fn backlog(&self, login: &Login, count: usize) -> Backlog {
        let queues = self.queues(login).take(count).map(Row::queue_backlog).collect();
        let rows = self.topics(login);
        let mut groups: Vec<_> =
            rows.filter_map(|row| row.group_backlogs(login)).flatten().collect();
        groups.sort_by_key(|group| Reverse((group.lag_ms, group.lag)));
        groups.truncate(count);
        Backlog { queues, groups, gaps: self.gaps.clone(), time_ms: self.time_ms }
    }
}

impl Row {
    fn new(key: Bytes, kind: Kind) -> Row {
        let (database, name) = Database::split(&key);
        let database = database.number();
        Row { key, database, name, kind, shards: 0, counts: [0; 4], groups: None }
    }

    /// Whether `login` may select its database and run `command` on it.
    fn allows(&self, login: &Login, command: &'static str) -> bool {
        self.may_select(login) && login.allows(&[command.into(), self.name.clone()])
    }

    fn may_select(&self, login: &Login) -> bool {
        self.database == 0 || login.allows(&["select".into(), self.database.to_string().into()])
    }

    pub(in crate::console) fn queue_backlog(&self) -> QueueBacklog {
        let [ready, leased, delayed, dead] = self.counts;
        let name = text(&self.name);
        let database = self.database.into();
        let bullmq = self.kind != Kind::Queue;
        QueueBacklog { database, name, ready, leased, delayed, dead, bullmq }
    }

    /// `None` if the groups were not read, or `login` may not see them.
    pub(in crate::console) fn group_backlogs(&self, login: &Login) -> Option<Vec<GroupBacklog>> {
        let needed = groups::needed_request(&self.name, self.kind == Kind::Topic);
        let backlog = |group: &Group| GroupBacklog {
            database: self.database.into(),
            topic: text(&self.name),
            name: text(&group.name),
            members: group.members,
            lag: group.lag().entries,
            lag_ms: group.lag().ms,
        };
        Some(self.groups.as_ref().filter(|_| login.allows(&needed))?.iter().map(backlog).collect())
    }
}

/// The queues of BullMQ whose events are among `streams`, and whether it has looked at all of them.
async fn bullmq_queues(reader: &Reader, streams: &[Row], gaps: &mut Gaps) -> (Vec<Row>, bool) {
    let streams = streams.iter().filter(|row| row.kind == Kind::Stream);
    let prefixes: Vec<_> = streams.filter_map(|row| bullmq::prefix_of(&row.key)).collect();
    let mut queues = Vec::new();
    for key in prefixes.iter().take(bullmq::QUEUES_MAX) {
        if let Some(Some(counts)) = gaps.note(bullmq::count(reader, key).await) {
            queues.push(Row { counts, ..Row::new(key.clone(), Kind::Stream) });
        }
    }
    (queues, prefixes.len() <= bullmq::QUEUES_MAX)
}

/// Adds the counts of shards to those of their queue or topic. The first shard of a queue is the
/// queue itself.
fn fold_shards(keys: &BTreeMap<Bytes, Found>) -> impl Iterator<Item = Row> {
    let mut rows = BTreeMap::new();
    for (key, found) in keys {
        let whole = split_shard(key).and_then(|(whole, shard)| {
            let kind = keys.get(&whole)?.kind;
            let is_shard = (kind, found.kind) == (Kind::Topic, Kind::Stream)
                || ((kind, found.kind) == (Kind::Queue, Kind::Queue) && shard > 0);
            is_shard.then_some((whole, kind))
        });
        let (key, kind) = whole.unwrap_or_else(|| (key.clone(), found.kind));
        let row = rows.entry(key.clone()).or_insert_with(|| Row::new(key, kind));
        row.shards += u32::from(found.kind != Kind::Topic);
        row.counts.iter_mut().zip(found.counts).for_each(|(sum, count)| *sum += count);
    }
    rows.into_values()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_count_for_their_queue_or_topic() {
        let keys = [
            ("jobs", Kind::Queue, 1),
            ("jobs[0]", Kind::Queue, 2),
            ("jobs[1]", Kind::Queue, 4),
            ("jobs[2]", Kind::Stream, 8),
            ("orders", Kind::Topic, 0),
            ("orders[0]", Kind::Stream, 16),
            ("orders[1]", Kind::Stream, 32),
            ("other[1]", Kind::Queue, 64),
        ];
        let keys =
            keys.map(|(key, kind, count)| (key.into(), Found { kind, counts: [count, 0, 0, 0] }));
        let rows: Vec<_> = fold_shards(&keys.into())
            .map(|row| format!("{} {} {}", text(&row.name), row.shards, row.counts[0]))
            .collect();
        assert_eq!(
            rows,
            ["jobs 2 5", "jobs[0] 1 2", "jobs[2] 1 8", "orders 2 48", "other[1] 1 64"]
        );
    }
}
