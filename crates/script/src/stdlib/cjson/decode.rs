//! Implements `cjson.decode`.

use std::borrow::Cow;

use super::{ARRAY_METATABLE, DEPTH_MAX, Setting};
use crate::errors::{Error, Result, message_error};
use crate::limits::Meter;
use crate::lua::{Lua, Table, Value};

/// Parses the JSON `text` and pushes the resulting value.
pub(super) fn decode(lua: &Lua, text: &[u8]) -> Result<()> {
    if matches!(text, [0, _, ..] | [_, 0, ..]) {
        return Err(message_error("JSON parser does not support UTF-16 or UTF-32"));
    }
    let lenient = Setting::DecodeInvalidNumbers.is_on(lua)?;
    let depth_max = Setting::DecodeDepth.get(lua)?.min(DEPTH_MAX);
    let marks_arrays = Setting::MarkArrays.is_on(lua)?;
    let registered = marks_arrays.then(|| lua.registered(ARRAY_METATABLE)).transpose()?;
    let array_metatable = registered.as_ref().and_then(|held| held.value().as_table());

    let mut lexer = Lexer { text, at: 0, start: 0, lenient };
    let meter = Meter::new(lua.limits());
    let mut parser = Parser { lua, token: lexer.token(), lexer, depth_max, array_metatable, meter };
    parser.push_value(1)?;
    if parser.token == Token::End { Ok(()) } else { Err(parser.expected("the end")) }
}

#[derive(PartialEq)]
enum Token<'a> {
    Punctuation(u8),
    String(Cow<'a, [u8]>),
    Number(f64),
    Boolean(bool),
    Null,
    End,
    Invalid(&'static str),
}

impl Token<'_> {
    /// Returns the token's name as it appears in Redis's error messages.
    fn name(&self) -> &'static str {
        match self {
            Token::Punctuation(b'{') => "T_OBJ_BEGIN",
            Token::Punctuation(b'}') => "T_OBJ_END",
            Token::Punctuation(b'[') => "T_ARR_BEGIN",
            Token::Punctuation(b']') => "T_ARR_END",
            Token::Punctuation(b':') => "T_COLON",
            Token::Punctuation(_) => "T_COMMA",
            Token::String(_) => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::End => "T_END",
            Token::Invalid(reason) => reason,
        }
    }
}

struct Parser<'a> {
    lua: &'a Lua,
    lexer: Lexer<'a>,
    /// The next token to be parsed.
    token: Token<'a>,
    depth_max: i64,
    array_metatable: Option<Table<'a>>,
    meter: Meter<'a>,
}

impl Parser<'_> {
    fn push_value(&mut self, depth: i64) -> Result<()> {
        let (end, expected) = match self.token {
            Token::Punctuation(b'[') => (b']', "comma or array end"),
            Token::Punctuation(b'{') => (b'}', "comma or object end"),
            _ => return self.push_scalar(),
        };
        self.push_table(depth)?;
        if let (b']', Some(metatable)) = (end, self.array_metatable) {
            self.lua.set_metatable(metatable)?;
        }

        let mut count = 0;
        while !self.skip(end) {
            if count > 0 && !self.skip(b',') {
                return Err(self.expected(expected));
            }
            count += 1;
            if end == b']' {
                self.push_value(depth + 1)?;
                self.lua.set_item(count)?;
            } else {
                self.push_key()?;
                self.push_value(depth + 1)?;
                self.lua.set_pair()?;
            }
        }
        Ok(())
    }

    fn push_table(&mut self, depth: i64) -> Result<()> {
        if depth > self.depth_max {
            let at = self.lexer.at;
            return Err(message_error(format!(
                "Found too many nested data structures ({depth}) at character {at}"
            )));
        }
        self.meter.work(1)?;
        self.token = self.lexer.token();
        self.lua.push_table(0, 0)
    }

    fn push_key(&mut self) -> Result<()> {
        let Token::String(_) = self.token else { return Err(self.expected("object key string")) };
        self.push_scalar()?;
        if self.skip(b':') { Ok(()) } else { Err(self.expected("colon")) }
    }

    fn push_scalar(&mut self) -> Result<()> {
        self.meter.work(self.lexer.at - self.lexer.start)?;
        self.lua.push(match &self.token {
            Token::String(bytes) => Value::String(bytes),
            Token::Number(number) => Value::Number(*number),
            Token::Boolean(truth) => Value::Boolean(*truth),
            Token::Null => Value::Null,
            _ => return Err(self.expected("value")),
        })?;
        self.token = self.lexer.token();
        Ok(())
    }

    fn skip(&mut self, punctuation: u8) -> bool {
        let found = self.token == Token::Punctuation(punctuation);
        if found {
            self.token = self.lexer.token();
        }
        found
    }

    fn expected(&self, what: &str) -> Error {
        let offset =
            if let Token::Invalid(_) = self.token { self.lexer.at } else { self.lexer.start };
        let found = self.token.name();
        message_error(format!("Expected {what} but found {found} at character {}", offset + 1))
    }
}

struct Lexer<'a> {
    text: &'a [u8],
    at: usize,
    /// The offset at which the most recent token starts.
    start: usize,
    /// Whether to accept numbers that JSON forbids, such as `+1`, `01`, `0x1` and `nan`.
    lenient: bool,
}

impl<'a> Lexer<'a> {
    fn token(&mut self) -> Token<'a> {
        self.at += prefix_len(&self.text[self.at..], |byte| b" \t\r\n".contains(byte));
        self.start = self.at;
        let rest = &self.text[self.at..];

        let (token, len) = match rest.first() {
            None | Some(0) => (Token::End, 0),
            Some(byte @ (b'{' | b'}' | b'[' | b']' | b':' | b',')) => {
                (Token::Punctuation(*byte), 1)
            }
            Some(b'"') => return self.string().map_or_else(Token::Invalid, Token::String),
            _ if rest.starts_with(b"true") => (Token::Boolean(true), 4),
            _ if rest.starts_with(b"false") => (Token::Boolean(false), 5),
            _ if rest.starts_with(b"null") => (Token::Null, 4),
            Some(first) => match number(rest).filter(|_| self.lenient || is_strict_number(rest)) {
                Some((number, len)) => (Token::Number(number), len),
                None if matches!(first, b'+' | b'-' | b'0'..=b'9') => {
                    (Token::Invalid("invalid number"), 0)
                }
                None => (Token::Invalid("invalid token"), 0),
            },
        };

        self.at += len;
        token
    }

    /// Reads a string token. The string is only copied if it contains escapes.
    fn string(&mut self) -> Result<Cow<'a, [u8]>, &'static str> {
        let mut bytes = Cow::Borrowed(&[][..]);
        self.at += 1;
        loop {
            let rest = &self.text[self.at..];
            let (plain, rest) =
                rest.split_at(memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len()));
            if bytes.is_empty() {
                bytes = Cow::Borrowed(plain);
            } else {
                bytes.to_mut().extend_from_slice(plain);
            }
            self.at += plain.len();

            let (character, len) = match rest {
                [b'"', ..] => break,
                [b'\\', b'u', ..] => unicode_escape(rest).ok_or("invalid unicode escape code")?,
                [b'\\', code @ ..] => {
                    (code.first().and_then(|code| escape(*code)).ok_or("invalid escape code")?, 2)
                }
                _ => return Err("unexpected end of string"),
            };
            bytes.to_mut().extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            self.at += len;
        }
        self.at += 1;
        Ok(bytes)
    }
}

fn escape(code: u8) -> Option<char> {
    Some(match code {
        b'"' | b'\\' | b'/' => code.into(),
        b'b' => '\x08',
        b'f' => '\x0c',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => return None,
    })
}

/// Decodes the `\uXXXX` escape or surrogate pair at the start of `text`. Returns the character and
/// the number of bytes consumed.
fn unicode_escape(text: &[u8]) -> Option<(char, usize)> {
    let units = text.chunks_exact(6).map_while(|escape| {
        let digits = escape.strip_prefix(b"\\u")?;
        digits.iter().all(u8::is_ascii_hexdigit).then(|| hexadecimal(digits) as u16)
    });
    let character = char::decode_utf16(units).next()?.ok()?;
    Some((character, 6 * character.len_utf16()))
}

fn is_strict_number(text: &[u8]) -> bool {
    match text.strip_prefix(b"-").unwrap_or(text) {
        [b'0', b'x' | b'X' | b'0'..=b'9', ..] => false,
        digits => digits.first().is_some_and(u8::is_ascii_digit),
    }
}

/// Parses the number at the start of `text`. Returns the number and its length in bytes.
fn number(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(matches!(text, [b'+' | b'-', ..]));
    let len = match &text[sign..] {
        [b'0', b'x' | b'X', digits @ ..] if digits.first().is_some_and(u8::is_ascii_hexdigit) => {
            let len = prefix_len(digits, u8::is_ascii_hexdigit);
            let number = hexadecimal(&digits[..len]);
            return Some((if text[0] == b'-' { -number } else { number }, sign + 2 + len));
        }
        digits @ [b'0'..=b'9', ..] => prefix_len(digits, |byte| b"0123456789.eE+-".contains(byte)),
        word => prefix_len(word, u8::is_ascii_alphabetic),
    };
    Some((str::from_utf8(&text[..sign + len]).ok()?.parse().ok()?, sign + len))
}

fn hexadecimal(digits: &[u8]) -> f64 {
    digits
        .iter()
        .filter_map(|digit| char::from(*digit).to_digit(16))
        .fold(0.0, |number, digit| number * 16.0 + f64::from(digit))
}

fn prefix_len(text: &[u8], accepts: impl Fn(&u8) -> bool) -> usize {
    text.iter().take_while(|byte| accepts(byte)).count()
}
