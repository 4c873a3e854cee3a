//! Parsed setting values, and their conversion to the fields of [`Settings`](crate::Settings).

use core::net::SocketAddr;
use std::path::{Path, PathBuf};

use flin_families::KeyFamilies;

/// A value that was parsed according to its setting's [`Kind`](crate::Kind).
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Value {
    /// A string, a keyword, or a host and port.
    Text(String),
    /// A path.
    #[display("{}", _0.display())]
    Path(PathBuf),
    /// An address to listen on.
    Address(SocketAddr),
    /// A boolean.
    Flag(bool),
    /// A number, such as a size in bytes.
    Number(u64),
}

/// The Rust type of a setting's field.
pub(crate) trait FromValue: Sized {
    /// Converts a parsed value. Returns `None` if the setting's kind does not match its field type,
    /// which a test rules out.
    fn from_value(value: &Value) -> Option<Self>;

    /// Returns text that would parse to this value.
    fn to_text(&self) -> String;
}

macro_rules! from_value {
    ($($type:ty: $variant:ident, $from:expr, $to:expr;)+) => {
        $(impl FromValue for $type {
            fn from_value(value: &Value) -> Option<Self> {
                let Value::$variant(inner) = value else { return None };
                $from(inner)
            }

            fn to_text(&self) -> String {
                $to(self)
            }
        })+
    };
}

from_value! {
    String: Text, |text: &String| Some(text.clone()), String::clone;
    Option<String>: Text, |text: &String| Some(Some(text.clone()).filter(|text| !text.is_empty())),
        |text: &Option<String>| text.clone().unwrap_or_default();
    PathBuf: Path, |path: &PathBuf| Some(path.clone()), |path: &PathBuf| path.display().to_string();
    Option<PathBuf>: Path, |path: &PathBuf| optional_path(path), |path: &Option<PathBuf>| {
        path.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
    };
    SocketAddr: Address, |address: &SocketAddr| Some(*address), SocketAddr::to_string;
    bool: Flag, |flag: &bool| Some(*flag), bool::to_string;
    u64: Number, |number: &u64| Some(*number), u64::to_string;
    u32: Number, |number: &u64| u32::try_from(*number).ok(), u32::to_string;
    usize: Number, |number: &u64| usize::try_from(*number).ok(), usize::to_string;
}

impl FromValue for Option<u64> {
    fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::Number(number) => Some(Some(*number)),
            Value::Text(text) if text.is_empty() => Some(None),
            _ => None,
        }
    }

    fn to_text(&self) -> String {
        self.map(|number| number.to_string()).unwrap_or_default()
    }
}

impl FromValue for Option<KeyFamilies> {
    fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::Text(text) if text.is_empty() => Some(None),
            Value::Text(text) => text.parse().ok().map(Some),
            _ => None,
        }
    }

    fn to_text(&self) -> String {
        self.as_ref().map(KeyFamilies::to_string).unwrap_or_default()
    }
}

fn optional_path(path: &Path) -> Option<Option<PathBuf>> {
    Some(Some(path.to_owned()).filter(|path| !path.as_os_str().is_empty()))
}
