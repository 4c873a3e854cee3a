//! Commands with placeholders, and the values that replace the placeholders.

use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Context, Result};
use rand::Rng as _;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};

/// The number of plain keys.
pub(super) const PLAIN_KEYS: u64 = 10_000;

/// An LZ4 frame with one uncompressed block, which holds a `flin.v1.Batch` with the entry `n=1`.
const BATCH: &[u8] = b"\x04\x22\x4d\x18\x60\x40\x82\x0a\0\0\x80\
                       \x0a\x08\x12\x06\x0a\x01n\x12\x011\0\0\0\0";

/// The number of keys in a family, and the number of elements in each.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Size {
    pub(super) keys: u64,
    pub(super) elements: u64,
}

/// A command with placeholders.
#[derive(Debug)]
pub(super) struct Template {
    pub(super) text: &'static str,
    words: Vec<String>,
    /// The words after `...`, which are repeated for each element.
    repeated: Vec<String>,
}

/// The values of the placeholders in one repetition.
#[derive(Debug, Clone, Default)]
pub(super) struct Values {
    pub(super) keys: [u64; 2],
    pub(super) elements: [u64; 2],
    pub(super) plain_keys: [u64; 2],
    pub(super) unique: u64,
    /// The strings and integers in the reply to the preparation's last command.
    pub(super) reply: Vec<Vec<u8>>,
}

impl Template {
    pub(super) fn parse(text: &'static str) -> Template {
        // Every second part is enclosed in quotes.
        let mut words = Vec::new();
        for (index, part) in text.split('\'').enumerate() {
            if index % 2 == 1 {
                words.push(part.replace("\\n", "\n"));
            } else {
                words.extend(part.split_whitespace().map(str::to_owned));
            }
        }

        let mut repeated = Vec::new();
        if let Some(dots) = words.iter().position(|word| word == "...") {
            repeated = words.split_off(dots + 1);
            words.pop();
        }
        Template { text, words, repeated }
    }

    /// Returns the name of the command.
    pub(super) fn name(&self) -> &str {
        &self.words[0]
    }

    pub(super) fn mentions(&self, placeholder: char) -> bool {
        self.text.contains(&format!("${placeholder}"))
    }

    /// Returns whether one request can add several elements.
    pub(super) fn repeats(&self) -> bool {
        !self.repeated.is_empty()
    }

    /// Appends one request to `out`. Its repeated words appear once for each of `values`, and its
    /// other words use the first of `values`.
    ///
    /// # Errors
    /// Fails if a placeholder refers to a part that the preparation's reply does not have.
    pub(super) fn encode(&self, values: &[Values], out: &mut Vec<u8>) -> Result<()> {
        write!(out, "*{}\r\n", self.words.len() + self.repeated.len() * values.len())?;
        for word in &self.words {
            values[0].encode(word, out)?;
        }
        for values in values {
            for word in &self.repeated {
                values.encode(word, out)?;
            }
        }
        Ok(())
    }
}

impl Values {
    pub(super) fn random(size: Size, random: &mut SmallRng) -> Values {
        static UNIQUE: AtomicU64 = AtomicU64::new(1_000_000_000);

        let key = random.random_range(0..size.keys);
        Values {
            keys: [key, (key + random.random_range(1..size.keys)) % size.keys],
            elements: [(); 2].map(|()| random.random_range(1..=size.elements)),
            plain_keys: [(); 2].map(|()| random.random_range(0..PLAIN_KEYS)),
            unique: UNIQUE.fetch_add(1, Relaxed),
            reply: Vec::new(),
        }
    }

    /// Replaces the placeholders in `word`, and appends it to `out` as a bulk string.
    fn encode(&self, word: &str, out: &mut Vec<u8>) -> Result<()> {
        let mut text = Vec::new();
        let mut rest = word;
        while let Some((before, after)) = rest.split_once('$') {
            text.extend_from_slice(before.as_bytes());
            match after.bytes().next() {
                Some(b'k') => write!(text, "{}", self.keys[0])?,
                Some(b'j') => write!(text, "{}", self.keys[1])?,
                Some(b'e') => write!(text, "{}", self.elements[0])?,
                Some(b'f') => write!(text, "{}", self.elements[1])?,
                Some(b'K') => write!(text, "{}", self.plain_keys[0])?,
                Some(b'J') => write!(text, "{}", self.plain_keys[1])?,
                Some(b'u') => write!(text, "{}", self.unique)?,
                Some(b'v') => text.extend_from_slice(&[b'v'; 100]),
                Some(b'x') => write!(text, "{:.5}", self.scatter(0.754_877_666))?,
                Some(b'y') => write!(text, "{:.5}", 40.0 + self.scatter(0.569_840_291))?,
                Some(b'b') => text.extend_from_slice(BATCH),
                Some(digit @ b'1'..=b'9') => {
                    let part = self.reply.get(usize::from(digit - b'1'));
                    text.extend(part.with_context(|| format!("the reply has no part for {word}"))?);
                }
                // Stream ids and JSON paths contain a literal dollar sign.
                _ => {
                    text.push(b'$');
                    rest = after;
                    continue;
                }
            }
            rest = &after[1..];
        }
        text.extend_from_slice(rest.as_bytes());

        write!(out, "${}\r\n", text.len())?;
        out.extend_from_slice(&text);
        out.extend_from_slice(b"\r\n");
        Ok(())
    }

    /// Maps the second element to a number below 10. With the two steps of the R2 sequence, the
    /// elements cover a square evenly.
    fn scatter(&self, step: f64) -> f64 {
        (self.elements[1] as f64 * step).fract() * 10.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(text: &'static str, values: &[Values]) -> Vec<u8> {
        let mut out = Vec::new();
        Template::parse(text).encode(values, &mut out).unwrap();
        out
    }

    #[test]
    fn placeholders_are_replaced_and_other_dollar_signs_are_kept() {
        let values = Values { keys: [7, 8], reply: vec![b"id".into()], ..Values::default() };
        let expected = redis::cmd("A").arg(&["k7:8", "$", "$.a", "an id"]).get_packed_command();
        assert_eq!(encoded("A k$k:$j $ $.a 'an $1'", &[values]), expected);
    }

    #[test]
    fn words_after_the_dots_are_repeated_for_each_element() {
        let values = [1, 2].map(|element| Values { elements: [element; 2], ..Values::default() });
        let expected = redis::cmd("A").arg(&["h0", "m1", "1", "m2", "2"]).get_packed_command();
        assert_eq!(encoded("A h$k ... m$e $e", &values), expected);
    }
}
