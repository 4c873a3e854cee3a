//! Extracts the key from a keyspace event's channel name or message.

/// Returns the key in a channel name such as `__keyspace@0__:key`.
pub(crate) fn key_in_channel(channel: &[u8]) -> Option<&[u8]> {
    strip_database(channel.strip_prefix(b"__keyspace@")?)
}

/// Returns the key that a message refers to, if the message is a keyspace event.
pub(super) fn key_of_event<'a>(channel: &'a [u8], payload: &'a [u8]) -> Option<&'a [u8]> {
    let event = channel.strip_prefix(b"__keyevent@").and_then(strip_database);
    event.map(|_| payload).or_else(|| key_in_channel(channel))
}

/// Strips the database number and separator, so that `12__:rest` becomes `rest`.
fn strip_database(text: &[u8]) -> Option<&[u8]> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    text[digits..].strip_prefix(b"__:")
}
