//! A mock server with one topic and one consumer group, used to test group members. It follows the
//! rules in docs/build/topics.md, but it stores no keys, and its user may not call `T.DRAIN`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_batch::Batch;
use flin_client::EntryId;
use flin_resp::Value;

use crate::server::{Action, Server};

/// The mock topic's state. Clones share the same state.
#[derive(Clone, Default)]
pub struct Topics(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    shards: Vec<Shard>,
    /// The time at which each member's session expires.
    members: BTreeMap<String, Instant>,
    published: u64,
}

#[derive(Default)]
struct Shard {
    entries: Vec<(EntryId, Vec<Bytes>)>,
    owner: Option<String>,
    generation: u64,
    position: EntryId,
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn number<T: std::str::FromStr<Err: std::fmt::Debug>>(bytes: &Bytes) -> T {
    text(bytes).parse().unwrap()
}

fn bulk(text: impl ToString) -> Value {
    Value::bulk(text.to_string())
}

fn stream(shard: usize) -> Value {
    bulk(format!("orders[{shard}]"))
}

fn shard_of(stream: &Bytes) -> usize {
    text(stream)["orders[".len()..stream.len() - 1].parse().unwrap()
}

impl Topics {
    pub fn serve(&self) -> Server {
        let topics = self.clone();
        Server::start(move |request| Action::Reply(topics.answer(request)))
    }

    /// Returns the number of entries that the group has not committed.
    pub fn lag(&self) -> usize {
        let state = self.0.lock().unwrap();
        let lag =
            |shard: &Shard| shard.entries.iter().filter(|(id, _)| *id > shard.position).count();
        state.shards.iter().map(lag).sum()
    }

    pub fn members(&self) -> usize {
        self.0.lock().unwrap().members.len()
    }

    /// Reassigns all shards to an unrelated owner, as if every member's session had expired.
    pub fn revoke_shards(&self) {
        let mut state = self.0.lock().unwrap();
        for shard in &mut state.shards {
            shard.generation += 1;
            shard.owner = Some("somebody else".into());
        }
    }

    fn answer(&self, request: &[Bytes]) -> Value {
        if request[0] == "T.READ" {
            return self.read(request);
        }
        let mut state = self.0.lock().unwrap();
        match &request[0][..] {
            b"T.CREATE" => {
                let is_new = state.shards.is_empty();
                state.shards.resize_with(number(&request[2]), Shard::default);
                Value::Integer(is_new.into())
            }
            b"T.SHARDS" => Value::Array((0..state.shards.len()).map(stream).collect()),
            b"T.PUBLISH" => {
                let id = state.add(shard_of(&request[1]), [request[3..].to_vec()]).0;
                Value::Array(vec![Value::Bulk(request[1].clone()), bulk(id)])
            }
            b"T.BATCH" => {
                let batch = Batch::open(request[2].clone()).unwrap().entries().unwrap();
                let entries = batch.into_iter().map(|entry| entry.into_parts().1);
                let (first, last) = state.add(shard_of(&request[1]), entries);
                Value::Array(vec![bulk(first), bulk(last)])
            }
            b"T.JOIN" => {
                let session = Duration::from_millis(number(&request[5]));
                state.join(&text(&request[3]), session)
            }
            b"T.COMMIT" => state.commit(&request[3..], false),
            b"T.RELEASE" => state.commit(&request[3..], true),
            b"T.LEAVE" => Value::Integer(state.leave(&text(&request[3])).into()),
            b"T.DRAIN" => Value::error("NOPERM this user may not run 't.drain'"),
            _ => Value::Null,
        }
    }

    /// Handles `T.READ COUNT count BLOCK ms WITHKEYS STREAMS stream ... id ...`.
    fn read(&self, request: &[Bytes]) -> Value {
        let count: usize = number(&request[2]);
        let deadline = Instant::now() + Duration::from_millis(number(&request[4]));
        let (streams, places) = request[7..].split_at((request.len() - 7) / 2);

        loop {
            let state = self.0.lock().unwrap();
            let found = streams.iter().zip(places).filter_map(|(stream, place)| {
                let after: EntryId = number(place);
                let entries =
                    state.shards[shard_of(stream)].entries.iter().filter(|(id, _)| *id > after);
                let entries: Vec<_> = entries.take(count).map(entry).collect();
                (!entries.is_empty()).then(|| (Value::Bulk(stream.clone()), Value::Array(entries)))
            });
            let found: Vec<_> = found.collect();
            drop(state);

            if !found.is_empty() {
                return Value::Named(found);
            }
            if Instant::now() > deadline {
                return Value::NullArray;
            }
            thread::sleep(Duration::from_millis(1));
        }
    }
}

fn entry((id, fields): &(EntryId, Vec<Bytes>)) -> Value {
    let fields = fields.iter().cloned().map(Value::Bulk).collect();
    Value::Array(vec![bulk(id), Value::Array(fields)])
}

impl State {
    /// Adds entries and returns the ids of the first and last entry.
    fn add(
        &mut self,
        shard: usize,
        entries: impl IntoIterator<Item = Vec<Bytes>>,
    ) -> (EntryId, EntryId) {
        self.published += 1;
        let id = |sequence| EntryId { ms: self.published, sequence };
        let shard_entries = &mut self.shards[shard].entries;
        shard_entries.extend((0..).map(id).zip(entries));
        (id(0), shard_entries.last().unwrap().0)
    }

    fn join(&mut self, member: &str, session: Duration) -> Value {
        let now = Instant::now();
        let expired: Vec<_> = self
            .members
            .iter()
            .filter(|(_, end)| **end < now)
            .map(|(name, _)| name.clone())
            .collect();
        for name in expired {
            self.leave(&name);
        }
        self.members.insert(member.to_owned(), now + session);

        // Grant unowned shards to the member up to its fair share, and mark any excess as wanted.
        let fair = self.shards.len().div_ceil(self.members.len());
        let mut owned = 0;
        let mut grants = Vec::new();
        for shard in &mut self.shards {
            owned += usize::from(shard.owner.as_deref() == Some(member));
        }
        for (number, shard) in self.shards.iter_mut().enumerate() {
            if shard.owner.is_none() && owned < fair {
                shard.owner = Some(member.to_owned());
                shard.generation += 1;
                owned += 1;
            }
            if shard.owner.as_deref() != Some(member) {
                continue;
            }
            let is_wanted = grants.len() >= fair;
            grants.push(Value::Map(vec![
                (Value::text("shard"), Value::Integer(number as i64)),
                (Value::text("stream"), stream(number)),
                (Value::text("generation"), Value::Integer(shard.generation as i64)),
                (Value::text("position"), bulk(shard.position)),
                (Value::text("wanted"), Value::Integer(is_wanted.into())),
            ]));
        }
        Value::Array(grants)
    }

    /// Commits positions given as `shard generation id ...`, and releases the shards if `releases`
    /// is set.
    fn commit(&mut self, positions: &[Bytes], releases: bool) -> Value {
        let commit = |position: &[Bytes]| {
            let shard = &mut self.shards[number::<usize>(&position[0])];
            let is_good = shard.owner.is_some() && shard.generation == number::<u64>(&position[1]);
            if is_good {
                shard.position = number(&position[2]);
                shard.owner = shard.owner.take().filter(|_| !releases);
            }
            Value::Integer(is_good.into())
        };
        Value::Array(positions.chunks(3).map(commit).collect())
    }

    fn leave(&mut self, member: &str) -> bool {
        for shard in &mut self.shards {
            shard.owner = shard.owner.take().filter(|owner| owner != member);
        }
        self.members.remove(member).is_some()
    }
}
