//! The versions of Flin that nodes can run in tests.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use flin_storage::feature_level::FeatureLevel;
use serde::Deserialize;

/// The environment variable that names a directory with one subdirectory of binaries for each
/// release.
const RELEASES_DIR: &str = "RELEASES_DIR";

static RELEASES: LazyLock<Vec<Release>> = LazyLock::new(|| {
    #[derive(Deserialize)]
    struct ReleaseList {
        release: Vec<Release>,
    }
    let list = toml::from_str::<ReleaseList>(include_str!("../../../../releases.toml"));
    list.expect("a list of releases").release
});

/// A version of Flin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The version under test.
    Current,
    /// An earlier release.
    Released(&'static Release),
}

impl Version {
    /// Returns the path of this version's `flin-node` binary.
    pub fn program(self) -> PathBuf {
        match self {
            Version::Current => env!("CARGO_BIN_EXE_flin-node").into(),
            Version::Released(release) => release.program(),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Current => f.write_str("this version"),
            Version::Released(release) => f.write_str(&release.version),
        }
    }
}

/// An entry of `releases.toml`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Release {
    pub version: String,
    format: u32,
}

impl Release {
    /// Returns the last release, which is the starting point for rolling upgrades.
    pub fn last() -> &'static Release {
        RELEASES.last().expect("there is a release")
    }

    /// Returns the newest feature level that the release supports.
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel(self.format)
    }

    fn program(&self) -> PathBuf {
        let program = std::env::var_os(RELEASES_DIR)
            .map(|releases| Path::new(&releases).join(&self.version).join("flin-node"));
        program.filter(|program| program.is_file()).unwrap_or_else(|| {
            panic!(
                "${RELEASES_DIR}/{}/flin-node is missing: run `cargo xtask test`, which builds it",
                self.version
            )
        })
    }
}
