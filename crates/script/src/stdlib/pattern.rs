//! Implements Lua patterns (section 5.4.1 of the Lua manual).
//!
//! Lua's own matcher is not used because it cannot be interrupted while it backtracks, which can
//! take years, and because a long pattern overflows its stack.

use std::ops::Range;

use crate::errors::{Result, message_error};
use crate::limits::{Limits, Meter};

const CAPTURES_MAX: usize = 32;
const DEPTH_MAX: usize = 200;

/// The capture for one pair of parentheses, as offsets into the subject.
#[derive(Clone)]
pub(super) enum Capture {
    Open(usize),
    Position(usize),
    Text(Range<usize>),
}

/// A backtracking matcher that matches patterns against one subject string.
pub(super) struct Matcher<'a> {
    pub(super) subject: &'a [u8],
    /// The captures of the last match.
    pub(super) captures: Vec<Capture>,
    /// The range that the last match covers.
    pub(super) found: Range<usize>,
    /// The current recursion depth of [`Matcher::matches`].
    depth: usize,
    meter: Meter<'a>,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(limits: &'a Limits, subject: &'a [u8]) -> Self {
        Matcher { subject, captures: Vec::new(), found: 0..0, depth: 0, meter: Meter::new(limits) }
    }

    /// Searches for the first match that starts at or after `from`, or exactly at `from` if the
    /// pattern is `anchored`. Returns whether a match was found.
    pub(super) fn find(&mut self, pattern: &[u8], from: usize, anchored: bool) -> Result<bool> {
        self.captures.clear();
        for start in from..=if anchored { from } else { self.subject.len() } {
            if let Some(end) = self.matches(pattern, start)? {
                self.found = start..end;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Matches `pattern` at offset `at` and returns the end of the match. If there is no match, the
    /// captures are left unchanged.
    fn matches(&mut self, pattern: &[u8], at: usize) -> Result<Option<usize>> {
        if self.depth > DEPTH_MAX {
            return Err(message_error("pattern too complex"));
        }
        self.depth += 1;
        let end = self.match_items(pattern, at);
        self.depth -= 1;
        end
    }

    fn match_items(&mut self, mut pattern: &[u8], mut at: usize) -> Result<Option<usize>> {
        loop {
            self.meter.work(1)?;
            let (end, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.subject.len()).then_some(at)),
                [b'(', b')', rest @ ..] => {
                    return self.open_capture(Capture::Position(at), rest, at);
                }
                [b'(', rest @ ..] => return self.open_capture(Capture::Open(at), rest, at),
                [b')', rest @ ..] => return self.close_capture(rest, at),
                [b'%', b'b', open, close, rest @ ..] => {
                    (self.match_balanced(*open, *close, at)?, rest)
                }
                [b'%', b'b', ..] => return Err(message_error("unbalanced pattern")),
                [b'%', b'f', b'[', ..] => {
                    let (set, rest) = split_class(&pattern[2..])?;
                    (self.is_frontier(set, at)?.then_some(at), rest)
                }
                [b'%', b'f', ..] => return Err(message_error("missing '[' after '%f' in pattern")),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.back_reference(*digit, at)?, rest),
                _ => match split_class(pattern)? {
                    (class, [b'?', rest @ ..]) => return self.match_greedy(class, 0..2, rest, at),
                    (class, [b'*', rest @ ..]) => {
                        return self.match_greedy(class, 0..usize::MAX, rest, at);
                    }
                    (class, [b'+', rest @ ..]) => {
                        return self.match_greedy(class, 1..usize::MAX, rest, at);
                    }
                    (class, [b'-', rest @ ..]) => return self.match_lazy(class, rest, at),
                    (class, rest) => (self.accepts(class, at)?.then_some(at + 1), rest),
                },
            };
            let Some(end) = end else { return Ok(None) };
            at = end;
            pattern = rest;
        }
    }

    fn accepts(&mut self, class: &[u8], at: usize) -> Result<bool> {
        self.meter.work(class.len())?;
        Ok(self.subject.get(at).is_some_and(|byte| in_class(class, *byte)))
    }

    fn match_greedy(
        &mut self,
        class: &[u8],
        counts: Range<usize>,
        rest: &[u8],
        at: usize,
    ) -> Result<Option<usize>> {
        let mut longest = 0;
        while longest + 1 < counts.end && self.accepts(class, at + longest)? {
            longest += 1;
        }

        for count in (counts.start..=longest).rev() {
            if let Some(end) = self.matches(rest, at + count)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn match_lazy(&mut self, class: &[u8], rest: &[u8], mut at: usize) -> Result<Option<usize>> {
        loop {
            let more = self.accepts(class, at)?;
            let end = self.matches(rest, at)?;
            if end.is_some() || !more {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open_capture(&mut self, capture: Capture, rest: &[u8], at: usize) -> Result<Option<usize>> {
        if self.captures.len() == CAPTURES_MAX {
            return Err(message_error("too many captures"));
        }
        self.captures.push(capture);
        let end = self.matches(rest, at)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close_capture(&mut self, rest: &[u8], at: usize) -> Result<Option<usize>> {
        let innermost =
            self.captures.iter().enumerate().rev().find_map(|(index, capture)| match capture {
                Capture::Open(start) => Some((index, *start)),
                _ => None,
            });
        let (index, start) = innermost.ok_or_else(|| message_error("invalid pattern capture"))?;
        self.captures[index] = Capture::Text(start..at);
        let end = self.matches(rest, at)?;
        if end.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(end)
    }

    fn match_balanced(&mut self, open: u8, close: u8, at: usize) -> Result<Option<usize>> {
        if self.subject.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut unclosed = 1usize;
        for (offset, byte) in self.subject.iter().enumerate().skip(at + 1) {
            self.meter.work(1)?;
            unclosed =
                if *byte == close { unclosed - 1 } else { unclosed + usize::from(*byte == open) };
            if unclosed == 0 {
                return Ok(Some(offset + 1));
            }
        }
        Ok(None)
    }

    fn is_frontier(&mut self, set: &[u8], at: usize) -> Result<bool> {
        self.meter.work(set.len())?;
        let has = |byte: Option<&u8>| in_class(set, byte.copied().unwrap_or(0));
        Ok(!has(self.subject[..at].last()) && has(self.subject.get(at)))
    }

    fn back_reference(&mut self, digit: u8, at: usize) -> Result<Option<usize>> {
        match digit.checked_sub(b'1').and_then(|index| self.captures.get(usize::from(index))) {
            Some(Capture::Text(range)) => {
                self.meter.work(range.len())?;
                Ok(self.subject[at..]
                    .starts_with(&self.subject[range.clone()])
                    .then_some(at + range.len()))
            }
            Some(Capture::Position(_)) => Ok(None),
            Some(Capture::Open(_)) | None => Err(message_error("invalid capture index")),
        }
    }
}

/// Splits a pattern after its first character class, which is `x`, `%x` or `[set]`.
fn split_class(pattern: &[u8]) -> Result<(&[u8], &[u8])> {
    let mut end = match pattern {
        [b'%'] => return Err(message_error("malformed pattern (ends with '%')")),
        [b'%', ..] => return Ok(pattern.split_at(2)),
        [b'[', b'^', ..] => 2,
        [b'[', ..] => 1,
        _ => return Ok(pattern.split_at(1)),
    };

    // The first character of a set may be `]`.
    while let Some(byte) = pattern.get(end) {
        end += if *byte == b'%' { 2 } else { 1 };
        if pattern.get(end) == Some(&b']') {
            return Ok(pattern.split_at(end + 1));
        }
    }
    Err(message_error("malformed pattern (missing ']')"))
}

fn in_class(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => in_named_class(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !in_set(set, byte),
        [b'[', set @ .., b']'] => in_set(set, byte),
        literal => literal == [byte],
    }
}

fn in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let found;
        (found, set) = match set {
            [] => return false,
            [b'%', letter, rest @ ..] => (in_named_class(*letter, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [literal, rest @ ..] => (*literal == byte, rest),
        };
        if found {
            return true;
        }
    }
}

fn in_named_class(letter: u8, byte: u8) -> bool {
    let found = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    found != letter.is_ascii_uppercase()
}
