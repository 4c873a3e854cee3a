//! Any bytes as text for JSON and URLs, without loss.
//!
//! UTF-8 stays as it is. Any other byte becomes the private character U+F700 plus that byte, and so
//! do the bytes of those characters themselves. The pages show them as `\xNN`.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

const ESCAPE: u32 = 0xF700;

/// How much of a value a page gets until the user asks for all of it.
pub(super) const EXCERPT_BYTES: usize = 4 << 10;

/// Bytes that a request has as text.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "String")]
pub(super) struct Text(pub(super) Bytes);

impl From<String> for Text {
    fn from(text: String) -> Text {
        let mut bytes = Vec::with_capacity(text.len());
        for character in text.chars() {
            match escaped_byte(character) {
                Some(byte) => bytes.push(byte),
                None => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        Text(bytes.into())
    }
}

/// The inverse of [`Text::from`].
pub(super) fn text(bytes: &[u8]) -> String {
    let escape = |byte: u8| char::from_u32(ESCAPE + u32::from(byte)).expect("it is no surrogate");
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match escaped_byte(character) {
                Some(_) => text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(escape)),
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().copied().map(escape));
    }
    text
}

/// The beginning of a value, with its whole size. It does not end inside a character.
pub(super) fn excerpt(bytes: &[u8]) -> Value {
    let is_boundary = |end: &usize| bytes.get(*end).is_none_or(|byte| byte & 0xC0 != 0x80);
    let most = bytes.len().min(EXCERPT_BYTES);
    let end = (most.saturating_sub(3)..=most).rev().find(is_boundary).unwrap_or(most);
    json!({ "text": text(&bytes[..end]), "bytes": bytes.len(), "isCut": end < bytes.len() })
}

fn escaped_byte(character: char) -> Option<u8> {
    u8::try_from(u32::from(character).checked_sub(ESCAPE)?).ok().filter(|byte| !byte.is_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_come_back() {
        let all: Vec<u8> = (0..=u8::MAX).collect();
        for bytes in [&all[..], "Zoë \\x41 \u{F741} \u{F7FF}".as_bytes(), b"\xF0\x9F", b""] {
            assert_eq!(Text::from(text(bytes)).0, bytes);
        }
        assert_eq!(text("Zoë".as_bytes()), "Zoë");
        assert_eq!(text(b"a\xFF"), "a\u{F7FF}");
    }

    #[test]
    fn excerpt_ends_between_characters() {
        let value = format!("a{}", "é".repeat(EXCERPT_BYTES));
        let expected =
            json!({ "text": value[..EXCERPT_BYTES - 1], "bytes": value.len(), "isCut": true });
        assert_eq!(excerpt(value.as_bytes()), expected);
        assert_eq!(excerpt(b"ab"), json!({ "text": "ab", "bytes": 2, "isCut": false }));
    }
}
