//! How the golden scripts spell configurations, their changes, and messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use flin_storage::ids::{NodeId, ReplicaId};
use flin_storage::membership::{Configuration, ConfigurationChange};
use prost::Message as _;
use raft::eraftpb;

use crate::cluster::InFlight;

/// Parses a configuration change: `add 4`, `remove 4`, `exchange 4 for 1` or `leave`.
pub fn change(what: &[String]) -> Option<ConfigurationChange> {
    let (kind, ids) = what.split_first()?;
    let all = |ids: &[String]| -> BTreeSet<ReplicaId> {
        ids.iter().filter_map(|id| id.parse().ok()).map(ReplicaId).collect()
    };
    let (left, right) = ids.split_at(ids.iter().position(|id| id == "for").unwrap_or(ids.len()));
    let one = || ids.first()?.parse::<u64>().ok();
    Some(match kind.as_str() {
        "add" => {
            ConfigurationChange::AddLearner { replica: ReplicaId(one()?), node: NodeId(one()?) }
        }
        "remove" => ConfigurationChange::RemoveLearner { replica: ReplicaId(one()?) },
        "exchange" => ConfigurationChange::Exchange { promote: all(left), remove: all(right) },
        "leave" => ConfigurationChange::LeaveJoint,
        _ => return None,
    })
}

/// Formats a configuration's voters and learners as one line.
pub fn members(configuration: &Configuration) -> String {
    let Configuration { voters, learners, voters_outgoing, .. } = configuration;
    let mut line = "voters".to_owned();
    for (word, ids) in [("", voters), (" and", voters_outgoing), (" learners", learners)] {
        if !ids.is_empty() {
            line.push_str(word);
            ids.iter().for_each(|id| write!(line, " {id}").unwrap());
        }
    }
    line
}

/// Formats a message as one line. Outside of tests, only the replica decodes messages.
pub fn describe(in_flight: &InFlight) -> String {
    let message = &in_flight.message;
    let inner = eraftpb::Message::decode(message.bytes.slice(2..)).expect("our own message");

    let mut words = BTreeMap::new();
    let mut word = |name, value: u64| {
        if value > 0 {
            words.insert(name, value);
        }
    };
    word("term", inner.term);
    word("commit", inner.commit);
    word("index", inner.index);
    word("log_term", inner.log_term);
    word("hint", inner.reject_hint);
    if let Some(metadata) = inner.snapshot.and_then(|snapshot| snapshot.metadata) {
        word("index", metadata.index);
        word("log_term", metadata.term);
    }

    let mut line = format!("{}->{} {}", message.from, message.to, message.kind());
    for (name, value) in words {
        write!(line, " {name}={value}").unwrap();
    }
    if let (Some(first), Some(last)) = (inner.entries.first(), inner.entries.last())
        && first.index > 0
    {
        write!(line, " entries={}..={}", first.index, last.index).unwrap();
    }
    if inner.reject {
        line.push_str(" reject");
    }
    line
}
