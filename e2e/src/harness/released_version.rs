//! The last release of Flin, which scenarios upgrade from.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

/// The environment variable that names the directory with one subdirectory per release.
const RELEASES_DIR: &str = "RELEASES_DIR";
const BUILD_HINT: &str = "`cargo xtask test --long` builds the release and loads its images";

/// An entry in `releases.toml`.
#[derive(Debug, Deserialize)]
pub(crate) struct ReleasedVersion {
    pub(crate) version: String,
    /// The highest feature level that this release supports.
    #[serde(rename = "format")]
    pub(crate) level: i64,
}

#[derive(Deserialize)]
struct ReleaseList {
    release: Vec<ReleasedVersion>,
}

impl ReleasedVersion {
    /// Returns the last release.
    ///
    /// # Errors
    /// Fails if the release has not been prepared for the scenarios.
    pub(crate) fn last() -> Result<Self> {
        let mut list: ReleaseList = toml::from_str(include_str!("../../../releases.toml"))?;
        let release = list.release.pop().context("there is no release")?;
        let chart = release.chart()?;
        ensure!(Path::new(&chart).is_dir(), "{chart} is missing; {BUILD_HINT}");
        Ok(release)
    }

    /// Returns the directory that contains this release's chart.
    pub(crate) fn chart(&self) -> Result<String> {
        let releases = std::env::var(RELEASES_DIR)
            .with_context(|| format!("{RELEASES_DIR} is not set; {BUILD_HINT}"))?;
        Ok(format!("{releases}/{}/source/charts/flin", self.version))
    }
}
