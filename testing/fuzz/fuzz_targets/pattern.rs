//! Fuzzes the glob patterns of SCAN. The matcher must agree with a naive implementation and must
//! never be slow.
//!
//! The first byte is the length of the pattern, which follows it. The remaining bytes are the text.

#![no_main]

use flin_data::read::matches;
use flin_fuzz::input::Input;
use libfuzzer_sys::fuzz_target;

/// The maximum pattern length for the naive matcher, whose running time is exponential in the
/// number of stars.
const SIMPLE_PATTERN_BYTES_MAX: usize = 12;
const SIMPLE_TEXT_BYTES_MAX: usize = 16;

fuzz_target!(|data: &[u8]| {
    let mut input = Input::new(data);
    let pattern = input.bytes(255);
    let text = input.rest();
    let found = matches(pattern, text);
    if pattern.len() <= SIMPLE_PATTERN_BYTES_MAX && text.len() <= SIMPLE_TEXT_BYTES_MAX {
        assert_eq!(found, naive_match(pattern, text), "{}", pattern.escape_ascii());
    }
    let escaped: Vec<u8> = text.iter().flat_map(|byte| [b'\\', *byte]).collect();
    assert!(matches(&escaped, text));
    assert!(matches(b"*", text));
});

/// Implements Redis's `stringmatchlen` with naive backtracking.
fn naive_match(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern, text) {
        ([], text) => text.is_empty(),
        ([b'*', rest @ ..], text) => {
            naive_match(rest, text) || (!text.is_empty() && naive_match(pattern, &text[1..]))
        }
        (_, []) => false,
        ([b'?', rest @ ..], [_, text @ ..]) => naive_match(rest, text),
        ([b'[', rest @ ..], [byte, text @ ..]) => {
            let (within, rest) = match_class(rest, *byte);
            within && naive_match(rest, text)
        }
        ([b'\\', literal, rest @ ..], [byte, text @ ..]) => {
            literal == byte && naive_match(rest, text)
        }
        ([literal, rest @ ..], [byte, text @ ..]) => literal == byte && naive_match(rest, text),
    }
}

/// Parses the character class that follows a `[`. Returns whether `byte` matches it, and the rest
/// of the pattern.
fn match_class(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    let (negated, mut rest) = match pattern {
        [b'^', rest @ ..] => (true, rest),
        rest => (false, rest),
    };

    let mut within = false;
    loop {
        rest = match rest {
            [] => return (within != negated, rest),
            [b']', rest @ ..] => return (within != negated, rest),
            [b'\\', literal, rest @ ..] => {
                within |= *literal == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                within |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [literal, rest @ ..] => {
                within |= *literal == byte;
                rest
            }
        };
    }
}
