//! Whether a node speaks TLS.

use std::path::Path;
use std::str::FromStr;

use strum::{Display, IntoStaticStr};

use crate::{Error, MODE_FILE, files};

/// Whether a node speaks TLS. Nodes with neighbouring modes work together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Display, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Mode {
    /// Plain connections only.
    #[default]
    Off,
    /// Both kinds are accepted, and nodes prefer TLS.
    Optional,
    /// TLS only, except for health checks over HTTP.
    Required,
}

impl Mode {
    /// All modes, in order.
    pub const ALL: [Mode; 3] = [Mode::Off, Mode::Optional, Mode::Required];

    /// Reads the file [`MODE_FILE`] of a directory; `None` if there is none.
    ///
    /// # Errors
    /// The file cannot be read, or names no mode.
    pub fn read(directory: &Path) -> Result<Option<Mode>, Error> {
        files::read(&directory.join(MODE_FILE))?.map(|text| text.parse()).transpose()
    }

    /// The name in lower case.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl FromStr for Mode {
    type Err = Error;

    fn from_str(text: &str) -> Result<Mode, Error> {
        let mode = Mode::ALL.into_iter().find(|mode| text.trim().eq_ignore_ascii_case(mode.name()));
        mode.ok_or_else(|| Error::invalid(MODE_FILE, "must be off, optional or required"))
    }
}
