//! Plays nodes of an earlier version, which know only lower feature levels.
//!
//! Their processes run the current code. What an earlier version would do differently is checked or
//! done here.

use bytes::Bytes;
use flin_data::envelope::Envelope;
use flin_data::operation::{DatabaseWrite, Write};
use flin_meta::{Change, ClusterState};
use flin_storage::engine::{Edit, Engine, WriteBatch};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::GroupId;
use flin_storage::log::{Entry, EntryKind};

/// The newest feature level that the older version knows. This version rejects real nodes that are
/// so old, but a cluster may stay at this level, and must then use nothing from a later one.
pub(crate) const LEVEL: FeatureLevel = FeatureLevel::OLDEST_SERVED;

/// The feature level that a node needs to read a committed entry; one that does not know it stops
/// there.
pub(crate) fn level_of_entry(group: GroupId, entry: &Entry) -> FeatureLevel {
    match entry.kind {
        EntryKind::Command if entry.data.is_empty() => FeatureLevel::FIRST,
        EntryKind::Command if group == GroupId::META => {
            Change::decode(&entry.data).map_or(FeatureLevel::FIRST, |change| change.feature_level())
        }
        EntryKind::Command if resets_time(entry) => FeatureLevel::FOURTH,
        EntryKind::Command => Envelope::level_of(&entry.data),
        EntryKind::Configuration => FeatureLevel::FIRST,
    }
}

/// Whether an entry has the only write of level 4 that a leader logs although it does not know that
/// level yet.
fn resets_time(entry: &Entry) -> bool {
    let Ok(envelope) = Envelope::decode(entry.data.clone()) else { return false };
    let mut writes = envelope.sections.iter().flat_map(|it| it.writes().unwrap_or_default());
    writes.any(|write| matches!(write, Write::Database(DatabaseWrite::ResetTime { .. })))
}

/// Stores the cluster state as an older node does, which drops every field that it does not know.
pub(crate) fn drop_new_fields(engine: &dyn Engine) {
    if let Ok(Some(known)) = ClusterState::load(engine) {
        let key = ClusterState::key();
        let value = Bytes::from(known.to_json());
        let batch = WriteBatch { edits: vec![Edit::Put { key, value }] };
        // An engine that fails is compared as it is.
        let _ = engine.write(batch);
    }
}
