//! Scripts and libraries that are known to compile. They are not tied to any interpreter.

use bytes::Bytes;

use crate::shebang::Flags;

/// The SHA-1 hash of a source text, as 40 lowercase hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{}", self.as_str())]
pub struct Digest([u8; 40]);

impl Digest {
    /// Computes the digest of `source`.
    pub fn of(source: &[u8]) -> Digest {
        let digits = sha1_smol::Sha1::from(source).digest().to_string();
        Digest::parse(digits.as_bytes()).expect("SHA-1 has 40 digits")
    }

    /// Parses a digest from hexadecimal digits in upper or lower case.
    pub fn parse(digits: &[u8]) -> Option<Digest> {
        let mut digits: [u8; 40] = digits.try_into().ok()?;
        digits.make_ascii_lowercase();
        digits.iter().all(u8::is_ascii_hexdigit).then_some(Digest(digits))
    }

    /// Returns the hexadecimal digits.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("digits are ASCII")
    }
}

/// A script, which `EVAL` runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Script {
    /// The source text, including the shebang.
    pub source: Bytes,
    /// The digest of `source`.
    pub digest: Digest,
    /// The flags from the shebang, or `None` if there is no shebang.
    pub flags: Option<Flags>,
}

/// A library of functions, which `FUNCTION LOAD` loads.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Library {
    /// The source text, including the shebang.
    pub source: Bytes,
    /// The digest of `source`.
    pub digest: Digest,
    /// The library name from the shebang.
    pub name: String,
    /// The library's functions, in registration order. There is at least one.
    pub functions: Vec<Function>,
}

/// A function in a library, which `FCALL` runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Function {
    /// The function's name, which is unique within its library, ignoring case.
    pub name: String,
    /// The description that `FUNCTION LIST` shows.
    pub description: Option<Bytes>,
    /// The flags that the function was registered with.
    pub flags: Flags,
}
