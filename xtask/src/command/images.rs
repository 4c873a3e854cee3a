//! `cargo xtask images`: builds the node and operator images, and loads them into Docker.

use anyhow::Result;

use super::up;
use crate::cargo::Profile;
use crate::progress::Progress;
use crate::workspace::Workspace;

pub(crate) fn images(workspace: &Workspace) -> Result<()> {
    let progress = Progress::start(workspace);
    up::prepare(workspace, &progress)?;
    up::compile(workspace, &progress, Profile::Tested)?;
    up::make_images(workspace, &progress, &up::PRODUCT, Profile::Tested)?;
    Ok(())
}
