//! Losslessly encodes arbitrary bytes as text for JSON and URLs.
//!
//! Valid UTF-8 is left unchanged. Any other byte is mapped to the private-use character U+F700 plus
//! the byte's value. If the input contains one of those characters, its bytes are escaped in the
//! same way. The pages display escaped bytes as `\xNN`.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

const ESCAPE: u32 = 0xF700;

/// The number of bytes of a value that the browser receives, unless the user asks for the whole
/// value.
pub(super) const EXCERPT_BYTES: usize = 4 << 10;

/// Bytes that are encoded as text in a request.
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

/// Encodes bytes as text. This is the inverse of [`Text::from`].
pub(super) fn text(bytes: &[u8]) -> String {
    let escape = |byte: u8| char::from_u32(ESCAPE + u32::from(byte)).expect("not a surrogate");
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

/// Returns the beginning of a value along with its total size. The excerpt never splits a
/// character.
pub(super) fn excerpt(bytes: &[u8]) -> Value {
    let is_boundary = |end: &usize| bytes.get(*end).is_none_or(|byte| byte & 0xC0 != 0x80);
    let limit = bytes.len().min(EXCERPT_BYTES);
    let end = (limit.saturating_sub(3)..=limit).rev().find(is_boundary).unwrap_or(limit);
    json!({
        "text": text(&bytes[..end]),
        "bytes": bytes.len(),
        "isCut": end < bytes.len(),
        "digest": digest(bytes),
    })
}

/// Returns a hash of a whole value, with which a later request can refer to it.
pub(super) fn digest(bytes: &[u8]) -> String {
    format!("{:x}", xxh3_64(bytes))
}

fn escaped_byte(character: char) -> Option<u8> {
    u8::try_from(u32::from(character).checked_sub(ESCAPE)?).ok().filter(|byte| !byte.is_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arbitrary_bytes_round_trip() {
        let all: Vec<u8> = (0..=u8::MAX).collect();
        for bytes in [&all[..], "Zoë \\x41 \u{F741} \u{F7FF}".as_bytes(), b"\xF0\x9F", b""] {
            assert_eq!(Text::from(text(bytes)).0, bytes);
        }
        assert_eq!(text("Zoë".as_bytes()), "Zoë");
        assert_eq!(text(b"a\xFF"), "a\u{F7FF}");
    }

    #[test]
    fn excerpt_ends_at_a_character_boundary() {
        let value = format!("a{}", "é".repeat(EXCERPT_BYTES));
        let cut = excerpt(value.as_bytes());
        assert_eq!(cut["text"], value[..EXCERPT_BYTES - 1]);
        assert_eq!((&cut["bytes"], &cut["isCut"]), (&json!(value.len()), &json!(true)));
        assert_eq!(excerpt(b"ab")["isCut"], false);
    }
}
