//! The released versions of Flin, from which scenarios upgrade.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

/// Names the folder that has a folder for each release.
const RELEASES_DIR: &str = "RELEASES_DIR";
const REMEDY: &str = "`cargo xtask test --long` builds the releases and loads their images";

/// An entry of `releases.toml`.
#[derive(Debug, Deserialize)]
pub(crate) struct ReleasedVersion {
    pub(crate) version: String,
    /// The newest feature level that it knows.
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
    /// All releases, the last one first.
    ///
    /// # Errors
    /// If one of them was not prepared for scenarios.
    pub(crate) fn all() -> Result<Vec<Self>> {
        let list: ReleaseList = toml::from_str(include_str!("../../../releases.toml"))?;
        for release in &list.release {
            let chart = release.chart()?;
            ensure!(Path::new(&chart).is_dir(), "{chart} is missing; {REMEDY}");
        }
        Ok(list.release.into_iter().rev().collect())
    }

    /// Whether its nodes can be upgraded to this version one by one.
    pub(crate) fn allows_rolling_upgrade(&self) -> bool {
        self.upgrades_through.is_none()
    }

    /// The folder of its chart.
    pub(crate) fn chart(&self) -> Result<String> {
        let releases = std::env::var(RELEASES_DIR)
            .with_context(|| format!("{RELEASES_DIR} is not set; {REMEDY}"))?;
        Ok(format!("{releases}/{}/source/charts/flin", self.version))
    }

    /// The name of a scenario's namespace for this release.
    pub(crate) fn namespace(&self, prefix: &str) -> String {
        format!("{prefix}-{}", self.version.replace('.', "-"))
    }
}
