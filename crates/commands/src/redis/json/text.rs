//! Converts the JSON that clients send to the compact text that is stored, and formats that text
//! for replies.

use std::iter;

use bytes::Bytes;
use flin_data::operation::{Refusal, VALUE_BYTES_MAX};
use flin_resp::Value;
use indexmap::IndexMap;
use jiter::{Jiter, JiterError, Peek};

use super::budget::{Budget, STEP_WORK};
use super::number::is_integer;
use crate::arguments::from_text;
use crate::errors::static_error;
use crate::reply::check_size;
use crate::{Result, Tx};

/// The maximum number of nested arrays and objects in a document.
pub(super) const DEPTH_MAX: usize = 128;

pub(super) const TOO_DEEP: Value =
    static_error("ERR a JSON document cannot nest more than 128 arrays and objects");
pub(super) const TOO_LARGE: Value =
    static_error("ERR a JSON document cannot exceed 16777216 bytes: split it across several keys");
const OUT_OF_RANGE: Value = static_error("ERR invalid JSON: number out of range of a 64-bit float");

/// A valid value in its stored form.
#[derive(Clone)]
pub(super) struct Json {
    pub text: Bytes,
    /// The greatest number of nested arrays and objects in the value.
    pub depth: usize,
}

impl Json {
    /// Parses a command's argument. Of several members with the same name, the last value wins.
    /// Integers keep their digits, and other numbers are rounded to 64-bit floats.
    pub fn parse(tx: &Tx, argument: &[u8]) -> Result<Json> {
        tx.expect_elements(argument.len() / STEP_WORK)?;

        let out = Vec::with_capacity(argument.len());
        let mut compactor = Compactor { parser: Jiter::new(argument), out, depth_max: 0 };
        match compactor.document() {
            Ok(()) if compactor.out.len() > VALUE_BYTES_MAX => Err(TOO_LARGE.into()),
            Ok(()) => Ok(Json { text: compactor.out.into(), depth: compactor.depth_max }),
            Err(ParseError::Limit(reply)) => Err(reply.into()),
            Err(ParseError::Syntax(error)) => {
                let description = error.description(&compactor.parser);
                Err(Value::error(format!("ERR invalid JSON: {description}")).into())
            }
        }
    }
}

#[derive(derive_more::From)]
enum ParseError {
    Syntax(JiterError),
    Limit(Value),
}

/// A parser that copies its input in the stored form.
struct Compactor<'a> {
    parser: Jiter<'a>,
    out: Vec<u8>,
    depth_max: usize,
}

impl Compactor<'_> {
    fn document(&mut self) -> Result<(), ParseError> {
        self.value(0)?;
        Ok(self.parser.finish()?)
    }

    fn value(&mut self, depth: usize) -> Result<(), ParseError> {
        match self.parser.peek()? {
            Peek::Array | Peek::Object if depth == DEPTH_MAX => return Err(TOO_DEEP.into()),
            Peek::Array => self.array(depth + 1)?,
            Peek::Object => self.object(depth + 1)?,
            Peek::String => write_string(self.parser.known_str()?, &mut self.out),
            first => {
                let start = self.parser.current_index();
                self.parser.known_skip(first)?;
                let text = self.parser.slice_to_current(start);
                match first {
                    Peek::Null | Peek::True | Peek::False => self.out.extend_from_slice(text),
                    _ => self.number(text)?,
                }
            }
        }
        Ok(())
    }

    fn number(&mut self, text: &[u8]) -> Result<(), Value> {
        let float = from_text::<f64>(text).filter(|float| float.is_finite()).ok_or(OUT_OF_RANGE)?;
        if is_integer(text) && text != b"-0" {
            self.out.extend_from_slice(text);
        } else {
            write_float(float, &mut self.out);
        }
        Ok(())
    }

    fn array(&mut self, depth: usize) -> Result<(), ParseError> {
        self.depth_max = self.depth_max.max(depth);
        self.out.push(b'[');

        let mut has_next = self.parser.known_array()?.is_some();
        while has_next {
            self.value(depth)?;
            has_next = self.parser.array_step()?.is_some();
            self.out.extend(has_next.then_some(b','));
        }

        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, depth: usize) -> Result<(), ParseError> {
        self.depth_max = self.depth_max.max(depth);
        self.out.push(b'{');
        let content_start = self.out.len();

        // The ranges of each member's name and of the entire member.
        let mut members = Vec::new();
        let mut next_name = self.parser.known_object()?;
        while let Some(name) = next_name {
            let start = self.out.len();
            write_string(name, &mut self.out);
            let name = start..self.out.len();
            self.out.push(b':');
            self.value(depth)?;
            members.push((name, start..self.out.len()));

            next_name = self.parser.next_key()?;
            self.out.extend(next_name.map(|_| b','));
        }

        let count = members.len();
        let unique: IndexMap<_, _, ahash::RandomState> = members
            .into_iter()
            .map(|(name, member)| (&self.out[name], &self.out[member]))
            .collect();
        if unique.len() < count {
            let content = unique.into_values().collect::<Vec<_>>().join(&b',');
            self.out.truncate(content_start);
            self.out.extend(content);
        }

        self.out.push(b'}');
        Ok(())
    }
}

pub(super) fn write_string(string: &str, out: &mut Vec<u8>) {
    serde_json::to_writer(out, string).expect("writing to memory cannot fail");
}

/// Writes the shortest text that parses as the same finite float. It always has a fraction or an
/// exponent. As in Redis, a positive exponent has no sign.
pub(super) fn write_float(float: f64, out: &mut Vec<u8>) {
    let text = serde_json::to_vec(&float).expect("writing to memory cannot fail");
    out.extend(text.into_iter().filter(|byte| *byte != b'+'));
}

/// The whitespace options of `JSON.GET`.
#[derive(Default)]
pub(super) struct Whitespace<'a> {
    pub indent: &'a [u8],
    pub newline: &'a [u8],
    pub space: &'a [u8],
}

impl Whitespace<'_> {
    /// Inserts the whitespace into a compact `text`. The text is not read once the `budget` is
    /// exhausted, because it may then be malformed.
    pub fn format(&self, text: Vec<u8>, budget: &Budget) -> Result<Vec<u8>, Refusal> {
        if [self.indent, self.newline, self.space].iter().all(|option| option.is_empty()) {
            return Ok(text);
        }

        let mut out = Vec::with_capacity(2 * text.len());
        let mut depth = 0;
        let mut rest = &text[..];
        while !rest.is_empty() && !budget.is_exhausted() {
            let written = out.len();
            let (token, after) = rest.split_at(token_length(rest));
            if let b"]" | b"}" = token {
                depth -= 1;
                self.break_line(depth, &mut out)?;
            }

            out.extend_from_slice(token);
            match token {
                b"[" | b"{" => {
                    depth += 1;
                    self.break_line(depth, &mut out)?;
                }
                b"," => self.break_line(depth, &mut out)?,
                b":" => out.extend_from_slice(self.space),
                _ => {}
            }
            check_size(out.len())?;
            budget.spend(out.len() - written);
            rest = after;
        }
        Ok(out)
    }

    fn break_line(&self, depth: usize, out: &mut Vec<u8>) -> Result<(), Refusal> {
        check_size(out.len() + depth * self.indent.len())?;
        out.extend_from_slice(self.newline);
        iter::repeat_n(self.indent, depth).for_each(|indent| out.extend_from_slice(indent));
        Ok(())
    }
}

/// Returns the length of the string, empty container or other character that `text` starts with.
fn token_length(text: &[u8]) -> usize {
    match text {
        [b'[', b']', ..] | [b'{', b'}', ..] => 2,
        [b'"', ..] => {
            let mut parser = Jiter::new(text);
            parser.next_skip().map_or(text.len(), |()| parser.current_index())
        }
        _ => 1,
    }
}
