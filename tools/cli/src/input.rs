//! Input from files and from the standard input.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::PathBuf;

use bytes::Bytes;

use crate::failure::Failure;

/// How much is read at once.
const BUFFER_BYTES: usize = 256 << 10;

/// A file, or `-` for the standard input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source(PathBuf);

impl From<OsString> for Source {
    fn from(argument: OsString) -> Source {
        Source(argument.into())
    }
}

impl Source {
    /// Whether it is the standard input.
    pub(crate) fn is_standard(&self) -> bool {
        self.0.as_os_str() == "-"
    }

    /// Begins to read it.
    ///
    /// # Errors
    /// [`Failure::Input`].
    pub(crate) fn open(&self) -> Result<BufReader<Box<dyn Read>>, Failure> {
        let input: Box<dyn Read> = if self.is_standard() {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(&self.0).map_err(|error| self.failure(error))?)
        };
        Ok(BufReader::with_capacity(BUFFER_BYTES, input))
    }

    /// Everything in it.
    ///
    /// # Errors
    /// [`Failure::Input`].
    pub(crate) fn read(&self) -> Result<Bytes, Failure> {
        let mut bytes = Vec::new();
        self.open()?.read_to_end(&mut bytes).map_err(|error| self.failure(error))?;
        Ok(bytes.into())
    }

    /// The failure for an error while reading.
    pub(crate) fn failure(&self, source: io::Error) -> Failure {
        let name = if self.is_standard() {
            "the standard input".to_owned()
        } else {
            self.0.display().to_string()
        };
        Failure::Input { name, source }
    }
}
