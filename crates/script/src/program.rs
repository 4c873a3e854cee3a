//! Scripts and libraries that are known to compile. They belong to no interpreter.

use bytes::Bytes;

use crate::shebang::Flags;

/// The SHA-1 of source text, as 40 hexadecimal digits in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{}", self.as_str())]
pub struct Digest([u8; 40]);

impl Digest {
    /// The digest of `source`.
    pub fn of(source: &[u8]) -> Digest {
        let digits = sha1_smol::Sha1::from(source).digest().to_string();
        Digest::parse(digits.as_bytes()).expect("SHA-1 has 40 digits")
    }

    /// Parses digits in any case.
    pub fn parse(digits: &[u8]) -> Option<Digest> {
        let mut digits: [u8; 40] = digits.try_into().ok()?;
        digits.make_ascii_lowercase();
        digits.iter().all(u8::is_ascii_hexdigit).then_some(Digest(digits))
    }

    /// The digits.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("digits are ASCII")
    }
}

/// What `EVAL` runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Script {
    /// Its text, with the shebang.
    pub source: Bytes,
    /// The digest of `source`.
    pub digest: Digest,
    /// `None` without a shebang.
    pub flags: Option<Flags>,
}

/// What `FUNCTION LOAD` loads.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Library {
    /// Its text, with the shebang.
    pub source: Bytes,
    /// The digest of `source`.
    pub digest: Digest,
    /// The name in its shebang.
    pub name: String,
    /// At least one, in the order of their registration.
    pub functions: Vec<Function>,
}

/// What `FCALL` runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Function {
    /// Unique in its library, ignoring case.
    pub name: String,
    /// A text for `FUNCTION LIST`.
    pub description: Option<Bytes>,
    /// The flags that it was registered with.
    pub flags: Flags,
}
