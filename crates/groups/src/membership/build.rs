//! What nodes tell each other about their programs.

use flin_storage::feature_level::FeatureLevel;

/// The version of a node's program, and what it can read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// Its version; empty if it is not known.
    pub version: String,
    /// The newest feature level that it knows.
    pub feature_level: FeatureLevel,
}

impl Build {
    /// This program.
    pub fn current() -> Build {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        Build { version, feature_level: FeatureLevel::NEWEST }
    }
}
