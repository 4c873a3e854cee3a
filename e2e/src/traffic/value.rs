//! Values that identify the write that produced them. Each value is a short tag, repeated up to the
//! requested size. Histories only store the tag, but a change to any byte is still detected.

/// The conversions between values and the tags that represent them in a history.
pub(crate) struct Tagged;

impl Tagged {
    /// Returns the value that `tag` stands for. It is `bytes` bytes long, or longer if the tag
    /// needs more space.
    pub(crate) fn expand(tag: &str, bytes: usize) -> Vec<u8> {
        let unit = format!("{tag}|");
        unit.bytes().cycle().take(bytes.max(unit.len())).collect()
    }

    /// Returns the tag that stands for `value`. If the value was altered, returns a description
    /// that matches no tag.
    pub(crate) fn recognize(value: &[u8], bytes: usize) -> String {
        let tag = value.split(|byte| *byte == b'|').next().unwrap_or_default();
        match std::str::from_utf8(tag) {
            Ok(tag) if Self::expand(tag, bytes) == value => tag.to_owned(),
            _ => {
                let start = String::from_utf8_lossy(&value[..value.len().min(40)]).into_owned();
                format!("altered: {} bytes beginning {start:?}", value.len())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_recognized_by_its_tag() {
        for bytes in [0, 1, 5, 256] {
            let value = Tagged::expand("17.3", bytes);
            assert!(value.len() >= bytes);
            assert_eq!(Tagged::recognize(&value, bytes), "17.3");
        }
    }

    #[test]
    fn one_changed_byte_anywhere_is_detected() {
        let value = Tagged::expand("17.3", 64);
        for at in 0..value.len() {
            let mut altered = value.clone();
            altered[at] ^= 1;
            assert_ne!(Tagged::recognize(&altered, 64), "17.3", "byte {at}");
        }
    }

    #[test]
    fn truncated_value_is_detected() {
        let value = Tagged::expand("17.3", 64);
        assert!(Tagged::recognize(&value[..60], 64).starts_with("altered: 60 bytes"));
    }
}
