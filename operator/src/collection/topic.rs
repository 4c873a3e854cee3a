//! Compares a topic with its FlinTopic.

use flin_crds::{CollectionStatus, FlinTopic, FlinTopicSpec, FlinTopicStatus, GroupStatus, reason};
use flin_proto::keys::{self, StreamSettings, TopicGroup};

use super::{Collection, CollectionRef, Plan, milliseconds, to_unsigned};
use crate::not_ready::NotReady;
use crate::units::{saturating_i32, saturating_i64};

/// The maximum number of consumer groups that a status lists.
const GROUPS_MAX: usize = 100;

/// The state of a topic in its cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Topic {
    /// The topic's shards and settings.
    pub topic: keys::Topic,
    /// The topic's consumer groups, ordered by name.
    pub groups: Vec<TopicGroup>,
}

/// A change to a topic.
#[derive(Clone, Debug, PartialEq)]
pub enum TopicChange {
    /// Creates the topic.
    Create {
        /// The number of shards, which cannot change later.
        shards: u32,
        /// The topic's retention settings.
        settings: StreamSettings,
    },
    /// Changes the topic's retention settings.
    Configure(StreamSettings),
}

impl Collection for FlinTopic {
    type Observed = Topic;
    type Change = TopicChange;

    fn reference(&self) -> CollectionRef<'_> {
        let spec = &self.spec;
        let name = self.metadata.name.as_deref();
        CollectionRef {
            cluster: &spec.cluster,
            key: spec.topic.as_deref().or(name).unwrap_or_default(),
            deletion_policy: spec.deletion_policy,
        }
    }

    fn plan(&self, observed: Option<Topic>) -> Result<Plan<Self>, NotReady> {
        let settings = settings(&self.spec);
        let shards = self.spec.shards.max(1).unsigned_abs();
        let Some(observed) = observed else {
            return Ok(Plan::Change(TopicChange::Create { shards, settings }));
        };

        if !observed.topic.has_groups {
            return Err(NotReady::key_in_use(&self.reference(), "a stream that is not a topic"));
        }

        let existing = observed.topic.shards.len();
        if existing != shards as usize {
            let message = format!(
                "the topic has {existing} shards, but spec.shards is {shards}, and the number \
                 cannot be changed. Recreate the FlinTopic with {existing}, or delete the topic \
                 and its entries"
            );
            return Err(NotReady { reason: reason::SHARDS_FIXED, message });
        }

        if normalized(&observed.topic.settings.unwrap_or_default()) != normalized(&settings) {
            return Ok(Plan::Change(TopicChange::Configure(settings)));
        }
        Ok(Plan::Keep(observed))
    }

    fn set_observed(status: &mut FlinTopicStatus, observed: &Topic) {
        let shards = &observed.topic.shards;
        let lag = |group: &TopicGroup| group.shards.iter().map(|shard| shard.lag).sum();
        status.entries = Some(saturating_i64(shards.iter().map(|shard| shard.length).sum()));
        status.bytes = Some(saturating_i64(shards.iter().map(|shard| shard.bytes).sum()));
        status.lag = observed.groups.iter().map(lag).max().map(saturating_i64);

        let group = |group: &TopicGroup| GroupStatus {
            name: group.name.clone(),
            members: saturating_i32(group.members.len()),
            lag: saturating_i64(lag(group)),
        };
        status.groups = observed.groups.iter().take(GROUPS_MAX).map(group).collect();
    }

    fn common_status(status: &mut FlinTopicStatus) -> &mut CollectionStatus {
        &mut status.collection
    }
}

/// Converts the spec to stream settings. Every setting is specified, so that manual changes are
/// reverted.
fn settings(spec: &FlinTopicSpec) -> StreamSettings {
    StreamSettings {
        max_length: Some(to_unsigned(spec.max_length)),
        retention_ms: Some(milliseconds(spec.retention_seconds)),
        max_bytes: Some(to_unsigned(spec.max_bytes)),
        compact: Some(spec.compact),
    }
}

/// Normalizes settings for comparison by treating an absent limit as 0.
fn normalized(settings: &StreamSettings) -> ([u64; 3], bool) {
    let limits = [settings.max_length, settings.retention_ms, settings.max_bytes];
    (limits.map(Option::unwrap_or_default), settings.compact())
}
