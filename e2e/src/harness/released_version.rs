//! The released versions of Flin that scenarios upgrade from.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

/// The environment variable that names the directory with one subdirectory per release.
const RELEASES_DIR: &str = "RELEASES_DIR";
const BUILD_HINT: &str = "`cargo xtask test --long` builds the releases and loads their images";

/// An entry in `releases.toml`.
#[derive(Debug, Deserialize)]
pub(crate) struct ReleasedVersion {
    pub(crate) version: String,
    /// The highest feature level that this release supports.
    #[serde(rename = "format")]
    pub(crate) level: i64,
    /// The next release to upgrade to, if this one is too old for a direct upgrade.
    pub(crate) upgrades_through: Option<String>,
}

#[derive(Deserialize)]
struct ReleaseList {
    release: Vec<ReleasedVersion>,
}

impl ReleasedVersion {
    /// Returns all releases, newest first.
    ///
    /// # Errors
    /// Fails if a release has not been prepared for the scenarios.
    pub(crate) fn all() -> Result<Vec<Self>> {
        let list: ReleaseList = toml::from_str(include_str!("../../../releases.toml"))?;
        for release in &list.release {
            let chart = release.chart()?;
            ensure!(Path::new(&chart).is_dir(), "{chart} is missing; {BUILD_HINT}");
        }
        Ok(list.release.into_iter().rev().collect())
    }

    /// Returns whether this release's nodes can be upgraded to the current version one at a time.
    pub(crate) fn allows_rolling_upgrade(&self) -> bool {
        self.upgrades_through.is_none()
    }

    /// Returns the directory that contains this release's chart.
    pub(crate) fn chart(&self) -> Result<String> {
        let releases = std::env::var(RELEASES_DIR)
            .with_context(|| format!("{RELEASES_DIR} is not set; {BUILD_HINT}"))?;
        Ok(format!("{releases}/{}/source/charts/flin", self.version))
    }

    /// Returns the name of a scenario's namespace for this release.
    pub(crate) fn namespace(&self, prefix: &str) -> String {
        format!("{prefix}-{}", self.version.replace('.', "-"))
    }
}
