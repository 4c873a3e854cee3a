//! Names, values and payloads, which are arbitrary bytes but usually text.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A name, a value or a payload.
///
/// Arguments are read as raw bytes. Human-readable output escapes unprintable bytes.
/// Machine-readable output encodes text as a string and anything else as `{"base64": "..."}`, so no
/// data is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Written", try_from = "Written")]
pub(crate) struct Data(pub(crate) Bytes);

#[derive(Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Written {
    Text(String),
    Binary { base64: String },
}

impl From<Data> for Written {
    fn from(Data(bytes): Data) -> Written {
        match str::from_utf8(&bytes) {
            Ok(text) => Written::Text(text.to_owned()),
            Err(_) => Written::Binary { base64: BASE64_STANDARD.encode(&bytes) },
        }
    }
}

impl TryFrom<Written> for Data {
    type Error = base64::DecodeError;

    fn try_from(written: Written) -> Result<Data, Self::Error> {
        Ok(match written {
            Written::Text(text) => Data(text.into()),
            Written::Binary { base64 } => Data(BASE64_STANDARD.decode(base64)?.into()),
        })
    }
}

impl Data {
    /// Decodes a name from the catalog service, which encodes each byte that is not valid UTF-8 as
    /// the character U+F700 plus that byte.
    pub(crate) fn from_catalog(name: &str) -> Data {
        let mut bytes = Vec::with_capacity(name.len());
        for character in name.chars() {
            match character {
                '\u{F780}'..='\u{F7FF}' => bytes.push(character as u8),
                _ => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        Data(bytes.into())
    }
}

impl From<OsString> for Data {
    fn from(argument: OsString) -> Data {
        Data(argument.into_vec().into())
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for chunk in self.0.utf8_chunks() {
            // Leave quotes unescaped. They are harmless, and JSON is easier to read without the
            // backslashes.
            let text = chunk.valid().escape_debug().to_string();
            f.write_str(&text.replace("\\\"", "\"").replace("\\'", "'"))?;
            for byte in chunk.invalid() {
                write!(f, "\\x{byte:02x}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: [(&[u8], &str, &str); 5] = [
        (b"hello", "hello", r#""hello""#),
        ("grüße 👋".as_bytes(), "grüße 👋", r#""grüße 👋""#),
        (br#"{"a": "b\c"}"#, r#"{"a": "b\\c"}"#, r#""{\"a\": \"b\\c\"}""#),
        (b"a\n\x1b[2J", r"a\n\u{1b}[2J", r#""a\n\u001b[2J""#),
        (b"a\xff\x00", r"a\xff\0", r#"{"base64":"Yf8A"}"#),
    ];

    #[test]
    fn human_readable_output_has_no_bytes_that_could_confuse_a_terminal() {
        for (bytes, text, _) in ROWS {
            assert_eq!(Data(Bytes::from_static(bytes)).to_string(), text);
        }
    }

    #[test]
    fn machine_readable_output_is_lossless() {
        for (bytes, _, json) in ROWS {
            let data = Data(Bytes::from_static(bytes));
            assert_eq!(serde_json::to_string(&data).unwrap(), json);
            assert_eq!(serde_json::from_str::<Data>(json).unwrap(), data);
        }
    }
}
