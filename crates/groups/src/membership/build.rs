//! The version information that nodes exchange.

use flin_storage::feature_level::FeatureLevel;

/// The version of a node's binary, and the feature level that it supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// The version, or an empty string if it is unknown.
    pub version: String,
    /// The newest feature level that the binary supports.
    pub feature_level: FeatureLevel,
}

impl Build {
    /// Returns the build information of the running binary.
    pub fn current() -> Build {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        Build { version, feature_level: FeatureLevel::NEWEST }
    }
}
