//! Emulates nodes that run an older version, which only supports lower feature levels.
//!
//! Their processes run the current code. This module checks or reproduces whatever an older version
//! would do differently.

use bytes::Bytes;
use flin_data::envelope::Envelope;
use flin_data::operation::{DatabaseWrite, Write};
use flin_meta::{Change, ClusterState};
use flin_storage::engine::{Edit, Engine, WriteBatch};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::GroupId;
use flin_storage::log::{Entry, EntryKind};

/// The newest feature level that the older version supports. The current version rejects real nodes
/// that are this old, but a cluster may remain at this level and must then avoid all features of
/// later levels.
pub(crate) const LEVEL: FeatureLevel = FeatureLevel::OLDEST_SERVED;

/// Returns the feature level that a node needs in order to read a committed entry. A node that does
/// not support the level stops at that entry.
pub(crate) fn required_feature_level(group: GroupId, entry: &Entry) -> FeatureLevel {
    match entry.kind {
        EntryKind::Command if entry.data.is_empty() => FeatureLevel::FIRST,
        EntryKind::Command if group == GroupId::META => {
            Change::decode(&entry.data).map_or(FeatureLevel::FIRST, |change| change.feature_level())
        }
        EntryKind::Command => Envelope::level_of(&entry.data).max(level_of_writes(entry)),
        EntryKind::Configuration => FeatureLevel::FIRST,
    }
}

/// Returns the feature level that a node needs in order to decode and apply an entry's writes.
fn level_of_writes(entry: &Entry) -> FeatureLevel {
    let Ok(envelope) = Envelope::decode(entry.data.clone()) else { return FeatureLevel::FIRST };
    let writes = envelope.sections.iter().flat_map(|section| section.writes().unwrap_or_default());
    let levels = writes.map(|write| match write {
        // This is the only level 4 write that a leader may log before it has learned that the
        // cluster is at level 4.
        Write::Database(DatabaseWrite::ResetTime { .. }) => FeatureLevel::FOURTH,
        _ => write.required_level(),
    });
    levels.max().unwrap_or(FeatureLevel::FIRST)
}

/// Rewrites the cluster state the way an older node stores it, dropping every field that the node
/// does not recognize.
pub(crate) fn drop_new_fields(engine: &dyn Engine) {
    if let Ok(Some(known)) = ClusterState::load(engine) {
        let key = ClusterState::key();
        let value = Bytes::from(known.to_json());
        let batch = WriteBatch { edits: vec![Edit::Put { key, value }] };
        // If the engine is failing, its state is compared as is.
        let _ = engine.write(batch);
    }
}
