//! A point-in-time snapshot of the catalog, with each queue's and topic's counts summed over its
//! shards.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, split_shard};
use flin_proto::admin::{GroupBacklog, QueueBacklog};

use super::bullmq;
use super::scan::{FoundKey, Inventory};
use crate::api::auth::Login;
use crate::api::console::groups::{self, ConsumerGroup};
use crate::api::console::reader::{Gaps, Reader};
use crate::api::console::text::text;

/// The maximum number of shards whose lag is read for one snapshot.
const LAG_READS_MAX: u32 = 256;

/// The catalog data that is shown to viewers.
pub(in crate::api::console) struct Snapshot {
    /// The Flin and BullMQ queues, in descending order of dead letters and then of ready messages.
    queues: Vec<Row>,
    /// The topics and streams, ordered by name.
    topics: Vec<Row>,
    /// Messages that explain why data may be missing.
    pub(in crate::api::console) gaps: Vec<String>,
    pub(in crate::api::console) time_ms: u64,
    /// False for the empty placeholder snapshot that is used during the first scan.
    pub(super) is_ready: bool,
}

/// A queue, topic or stream.
pub(in crate::api::console) struct Row {
    key: Bytes,
    pub(in crate::api::console) database: u8,
    pub(in crate::api::console) name: Bytes,
    /// The key type. A BullMQ queue has the type of its event stream.
    pub(in crate::api::console) kind: Kind,
    pub(in crate::api::console) shards: u32,
    /// For a queue, the number of ready, leased and delayed messages and of dead letters. For a
    /// stream, the number of entries, bytes and consumer groups.
    pub(in crate::api::console) counts: [u64; 4],
    /// The consumer groups, or `None` if they were not read.
    groups: Option<Vec<ConsumerGroup>>,
}

impl Default for Snapshot {
    fn default() -> Self {
        let gaps = vec!["The node is still scanning all keys.".to_owned()];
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
                "There are too many queues and topics to list them all. Look for the others under \
                 Keys."
                    .into(),
            );
        }
        if reads >= LAG_READS_MAX && topics.iter().any(|row| row.groups.is_none()) {
            gaps.push(
                "There are too many topics to show the lag of each. Open a topic to see its lag."
                    .into(),
            );
        }
        Snapshot { queues, topics, gaps, time_ms: reader.now_ms(), is_ready: true }
    }

    /// Returns the time since the snapshot was taken.
    pub(in crate::api::console) fn age_ms(&self, now_ms: u64) -> u64 {
        if self.is_ready { now_ms.saturating_sub(self.time_ms) } else { 0 }
    }

    /// Returns the queues whose counts `login` may see.
    pub(in crate::api::console) fn queues(&self, login: &Login) -> impl Iterator<Item = &Row> {
        self.queues.iter().filter(|row| match row.kind {
            Kind::Queue => row.allows(login, "q.len"),
            _ => row.may_select(login) && bullmq::may_count(login, &row.name),
        })
    }

    /// Returns the topics and streams whose counts `login` may see.
    pub(in crate::api::console) fn topics(&self, login: &Login) -> impl Iterator<Item = &Row> {
        self.topics.iter().filter(|row| row.allows(login, "t.info"))
    }

    /// Returns the `count` queues that most need attention.
    pub(in crate::api::console) fn queue_backlog(
        &self,
        login: &Login,
        count: usize,
    ) -> Vec<QueueBacklog> {
        self.queues(login).take(count).map(Row::queue_backlog).collect()
    }

    /// Returns the `count` consumer groups that are furthest behind.
    pub(in crate::api::console) fn group_backlog(
        &self,
        login: &Login,
        count: usize,
    ) -> Vec<GroupBacklog> {
        let rows = self.topics(login);
        let mut groups: Vec<_> =
            rows.filter_map(|row| row.group_backlogs(login)).flatten().collect();
        groups.sort_by_key(|group| Reverse((group.lag_ms, group.lag)));
        groups.truncate(count);
        groups
    }
}

impl Row {
    fn new(key: Bytes, kind: Kind) -> Row {
        let (database, name) = Database::split(&key);
        let database = database.number();
        Row { key, database, name, kind, shards: 0, counts: [0; 4], groups: None }
    }

    /// Returns whether `login` may select this row's database and run `command` on its key.
    fn allows(&self, login: &Login, command: &'static str) -> bool {
        self.may_select(login) && login.allows(&[command.into(), self.name.clone()])
    }

    fn may_select(&self, login: &Login) -> bool {
        self.database == 0 || login.allows(&["select".into(), self.database.to_string().into()])
    }

    pub(in crate::api::console) fn queue_backlog(&self) -> QueueBacklog {
        let [ready, leased, delayed, dead] = self.counts;
        let name = text(&self.name);
        let database = self.database.into();
        let bullmq = self.kind != Kind::Queue;
        QueueBacklog { database, name, ready, leased, delayed, dead, bullmq }
    }

    /// Returns the backlog of each consumer group. Returns `None` if the groups were not read or
    /// `login` may not see them.
    pub(in crate::api::console) fn group_backlogs(
        &self,
        login: &Login,
    ) -> Option<Vec<GroupBacklog>> {
        let needed = groups::required_permission(&self.name, self.kind == Kind::Topic);
        let backlog = |group: &ConsumerGroup| GroupBacklog {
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

/// Returns the BullMQ queues whose event streams are among `streams`, and whether all candidates
/// were examined.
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

/// Adds each shard's counts to the totals of its queue or topic. A queue's first shard is the
/// queue's own key.
fn fold_shards(keys: &BTreeMap<Bytes, FoundKey>) -> impl Iterator<Item = Row> {
    let mut rows = BTreeMap::new();
    for (key, found) in keys {
        let parent = split_shard(key).and_then(|(parent, shard)| {
            let kind = keys.get(&parent)?.kind;
            let is_shard = (kind, found.kind) == (Kind::Topic, Kind::Stream)
                || ((kind, found.kind) == (Kind::Queue, Kind::Queue) && shard > 0);
            is_shard.then_some((parent, kind))
        });
        let (key, kind) = parent.unwrap_or_else(|| (key.clone(), found.kind));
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
    fn shards_count_toward_their_queue_or_topic() {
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
        let keys = keys
            .map(|(key, kind, count)| (key.into(), FoundKey { kind, counts: [count, 0, 0, 0] }));
        let rows: Vec<_> = fold_shards(&keys.into())
            .map(|row| format!("{} {} {}", text(&row.name), row.shards, row.counts[0]))
            .collect();
        assert_eq!(
            rows,
            ["jobs 2 5", "jobs[0] 1 2", "jobs[2] 1 8", "orders 2 48", "other[1] 1 64"]
        );
    }
}
