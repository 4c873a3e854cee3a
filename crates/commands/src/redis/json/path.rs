//! Parses paths. Redis's two path syntaxes are translated to standard JSONPath (RFC 9535), which a
//! library then parses.

use std::cell::RefCell;
use std::rc::Rc;

use ahash::AHashMap;
use flin_resp::Value;
use jsonpath_rust::parser::model::{Segment, Selector};
use jsonpath_rust::parser::parse_json_path;

use super::number::Number;
use crate::errors::quoted;
use crate::{Args, Result, Tx};

const PATH_BYTES_MAX: usize = 4_096;
/// The maximum nesting of brackets and parentheses.
const NESTING_MAX: usize = 16;
/// The maximum nesting of function calls. The parser backtracks, so its time is exponential in this
/// number.
const CALL_NESTING_MAX: usize = 3;
const FUNCTIONS: [&str; 5] = ["count", "length", "match", "search", "value"];
/// The largest number that the standard allows before a fraction or an exponent.
const STANDARD_INTEGER_MAX: u64 = (1 << 53) - 1;
/// The number of parsed paths that a thread keeps. Parsing costs more than the rest of a request.
const CACHED_PATHS_MAX: usize = 256;

const SYNTAX: &str = "expected a path such as $.a[0], $[\"a b\"] or $..a[?(@.b > 1)]";
const FILTER_SYNTAX: &str = "expected a filter such as [?(@.a > 1 && @.b =~ \"x\")]. Each side of \
    a comparison must be a single value, so test an array's elements with [?@.tags[?@ == 1]]";

thread_local! {
    static CACHE: RefCell<AHashMap<Box<[u8]>, Rc<Path>>> = RefCell::default();
}

/// A parsed path.
pub(super) struct Path {
    /// The path as the client sent it.
    pub text: String,
    pub segments: Vec<Segment>,
    /// Whether the path has the syntax without `$`. Commands then reply for one match instead of
    /// all matches.
    pub is_legacy: bool,
}

impl Path {
    pub fn parse(tx: &mut Tx, text: &[u8]) -> Result<Rc<Path>> {
        if let Some(path) = CACHE.with_borrow(|cache| cache.get(text).cloned()) {
            return Ok(path);
        }

        // Parsing a byte takes about one step of the time slice.
        tx.transaction()?.spend(text.len().min(PATH_BYTES_MAX))?;
        let invalid =
            |reason| Value::error(format!("ERR invalid JSON path {}: {reason}", quoted(text)));
        let path = Rc::new(Path::parse_uncached(text).map_err(invalid)?);
        CACHE.with_borrow_mut(|cache| {
            if cache.len() == CACHED_PATHS_MAX {
                cache.clear();
            }
            cache.insert(text.into(), path.clone());
        });
        Ok(path)
    }

    /// Consumes the next argument as a path. Without an argument, the path is the legacy root.
    pub fn next_or_root(tx: &mut Tx, args: &mut Args) -> Result<Rc<Path>> {
        Path::parse(tx, args.value().map_or(b".", |text| text))
    }

    fn parse_uncached(text: &[u8]) -> Result<Path, &'static str> {
        if text.len() > PATH_BYTES_MAX {
            return Err("it is longer than 4096 bytes");
        }
        let text = str::from_utf8(text).map_err(|_| "it is not UTF-8")?;

        let is_legacy = !matches!(text.as_bytes(), b"$" | [b'$', b'.' | b'[', ..]);
        let from_root = match text {
            _ if !is_legacy => text.to_owned(),
            "." => "$".to_owned(),
            _ if text.starts_with(['.', '[']) => format!("${text}"),
            _ => format!("$.{text}"),
        };

        let advice = if text.contains("[?") { FILTER_SYNTAX } else { SYNTAX };
        let query = parse_json_path(&Translator::translate(&from_root)?).map_err(|_| advice)?;
        Ok(Path { text: text.to_owned(), segments: query.segments, is_legacy })
    }

    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns whether the path consists only of names and indexes.
    pub fn is_static(&self) -> bool {
        self.segments.iter().all(|segment| {
            matches!(segment, Segment::Selector(Selector::Name(_) | Selector::Index(_)))
        })
    }
}

/// Rewrites the parts of Redis's dialect that the standard lacks:
///
/// | Redis | standard |
/// |---|---|
/// | `.user-id` | `["user-id"]` |
/// | `.[0]` | `[0]` |
/// | `@.a =~ "x"` | `search(@.a, "x")` |
/// | `"\d"` | `"\\d"` |
/// | a tab or a line break in a string | `\u0009`, `\u000A` |
/// | `9007199254740993` | `value("9007199254740993")`, which the evaluator reads as a number |
#[derive(Default)]
struct Translator {
    out: String,
    current: Group,
    enclosing: Vec<Group>,
}

/// The state of the translation inside one pair of brackets or parentheses.
#[derive(Default)]
struct Group {
    /// The position in the output at which the current condition starts.
    condition_start: usize,
    /// Whether the current condition contains `=~`, so that a `search(` is open.
    is_search: bool,
    /// Whether any condition in the group contains `=~`.
    has_search: bool,
    is_call: bool,
    /// The deepest nesting of calls in the group so far.
    call_nesting: usize,
}

impl Translator {
    fn translate(mut rest: &str) -> Result<String, &'static str> {
        let mut translator = Translator::default();
        while let Some(first) = rest.chars().next() {
            rest = translator.token(first, &rest[first.len_utf8()..])?;
        }

        let is_complete = translator.enclosing.is_empty() && !translator.current.has_search;
        if is_complete { Ok(translator.out) } else { Err(SYNTAX) }
    }

    /// Translates the token that starts with `first`, and returns the input that follows it.
    fn token<'a>(&mut self, first: char, rest: &'a str) -> Result<&'a str, &'static str> {
        match first {
            '"' | '\'' => return self.string(first, rest),
            '.' => return Ok(self.dot_segment(rest)),
            '-' | '0'..='9' => return Ok(self.number(first, rest)),
            '=' if rest.starts_with('~') && !self.current.is_search => {
                self.out.insert_str(self.current.condition_start, "search(");
                self.out.push(',');
                self.current.is_search = true;
                self.current.has_search = true;
                return Ok(&rest[1..]);
            }
            '(' | '[' => self.open(first)?,
            ')' | ']' => self.close(first)?,
            '?' | '!' | '&' | '|' | ',' => {
                self.end_condition();
                self.out.push(first);
                self.current.condition_start = self.out.len();
            }
            _ => self.out.push(first),
        }
        Ok(rest)
    }

    fn string<'a>(&mut self, quote: char, rest: &'a str) -> Result<&'a str, &'static str> {
        if self.out.trim_end().ends_with("value(") {
            return Err("the argument of value must be a path");
        }

        self.out.push(quote);
        let mut characters = rest.chars();
        loop {
            let character = characters.next().ok_or("a string has no closing quote")?;
            if character < ' ' {
                self.out += &format!("\\u{:04X}", u32::from(character));
                continue;
            }

            self.out.push(character);
            if character == quote {
                return Ok(characters.as_str());
            }

            if character == '\\' {
                let escaped = characters.next().ok_or("a string has no closing quote")?;
                if escaped != quote && !"bfnrtu/\\".contains(escaped) {
                    self.out.push('\\');
                }
                self.out.push(escaped);
            }
        }
    }

    fn number<'a>(&mut self, first: char, rest: &'a str) -> &'a str {
        let ends_number = |next: char| !next.is_ascii_digit() && !".eE+-".contains(next);
        let (tail, rest) = rest.split_at(rest.find(ends_number).unwrap_or(rest.len()));
        let number = format!("{first}{tail}");

        let whole =
            number.trim_start_matches('-').split(['.', 'e', 'E']).next().unwrap_or_default();
        let is_large = whole.starts_with(|digit| matches!(digit, '1'..='9'))
            && !whole.parse().is_ok_and(|whole: u64| whole <= STANDARD_INTEGER_MAX);
        if is_large && Number::parse(number.as_bytes()).is_some() {
            self.out += &format!("value(\"{number}\")");
        } else {
            self.out += &number;
        }
        rest
    }

    fn dot_segment<'a>(&mut self, mut rest: &'a str) -> &'a str {
        let is_descendant = rest.starts_with('.');
        if is_descendant {
            self.out.push_str("..");
            rest = &rest[1..];
        }

        let ends_name = |next: char| next.is_whitespace() || ".[](),=!<>&|*\"'".contains(next);
        let name = &rest[..rest.find(ends_name).unwrap_or(rest.len())];

        // A trailing `~` is an operator of Redis 8.10, which must not be taken for part of a name.
        let (name, rest) = rest.split_at(name.trim_end_matches('~').len());
        if !name.is_empty() {
            self.out += &format!("[{}]", serde_json::Value::from(name));
        } else if !is_descendant && !rest.starts_with('[') {
            self.out.push('.');
        }
        rest
    }

    fn open(&mut self, bracket: char) -> Result<(), &'static str> {
        let is_name = |character: char| character.is_ascii_alphabetic() || character == '_';
        let before = self.out.trim_end();
        let function = &before[before.trim_end_matches(is_name).len()..];
        let is_call = bracket == '(' && !function.is_empty();
        if is_call && !FUNCTIONS.contains(&function) {
            return Err("a filter can only call count, length, match, search and value");
        }
        if self.enclosing.len() == NESTING_MAX {
            return Err("it nests more than 16 brackets and parentheses");
        }

        self.out.push(bracket);
        let inner = Group { condition_start: self.out.len(), is_call, ..Group::default() };
        self.enclosing.push(std::mem::replace(&mut self.current, inner));
        Ok(())
    }

    fn close(&mut self, bracket: char) -> Result<(), &'static str> {
        self.end_condition();
        self.out.push(bracket);

        let Group { is_call, has_search, call_nesting, .. } = self.current;
        let call_nesting = call_nesting + usize::from(is_call) + usize::from(has_search);
        if call_nesting > CALL_NESTING_MAX {
            return Err("it nests more than 3 functions and regular expressions");
        }
        self.current = self.enclosing.pop().ok_or(SYNTAX)?;
        self.current.call_nesting = self.current.call_nesting.max(call_nesting);
        Ok(())
    }

    fn end_condition(&mut self) {
        if std::mem::take(&mut self.current.is_search) {
            self.out.push(')');
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_dialect_is_translated_to_the_standard() {
        for (redis, standard) in [
            ("$.user-id.$ref", r#"$["user-id"]["$ref"]"#),
            ("$.[0]..a.*", r#"$[0]..["a"].*"#),
            ("$[?(@.a>1.5)]", r#"$[?(@["a"]>1.5)]"#),
            (r#"$[?(@.a=~"\d"&&@.b)]"#, r#"$[?(search(@["a"],"\\d")&&@["b"])]"#),
            ("$[:9007199254740991]", "$[:9007199254740991]"),
            ("$[?@>-9007199254740992]", r#"$[?@>value("-9007199254740992")]"#),
            ("$[?@=~@.b]", r#"$[?search(@,@["b"])]"#),
            (r#"$['a.b=~\'']"#, r#"$['a.b=~\'']"#),
        ] {
            assert_eq!(Translator::translate(redis).as_deref(), Ok(standard));
        }
    }

    #[test]
    fn paths_that_would_make_the_parser_backtrack_exponentially_are_rejected_first() {
        let calls = format!("$[?{}@ @{}]", "length(".repeat(12), ")".repeat(12));
        let searches = format!("${}{}", "[?@".repeat(12), "=~1 1]".repeat(12));
        for path in [calls, searches] {
            let reason = Translator::translate(&path).unwrap_err();
            assert!(reason.contains("more than 3 functions"), "{path}: {reason}");
        }
    }
}
