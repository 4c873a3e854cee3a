//! Navigates a document's text without building a tree. The text must have the form that
//! [`Json::parse`](super::text::Json::parse) produces: valid, without whitespace, and without
//! duplicate names.

use std::borrow::Cow;
use std::iter;
use std::ops::Range;

use ahash::AHashMap;
use jiter::Jiter;
use strum::{IntoStaticStr, VariantArray};

use super::budget::Budget;
use super::number::{Number, is_integer};
use crate::arguments::from_text;

/// The work of scanning a value, in addition to its length.
const SCAN_WORK: usize = 4;

/// The type of a value, named as in the reply to `JSON.TYPE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "lowercase")]
pub(super) enum Type {
    Null,
    Boolean,
    Integer,
    #[strum(serialize = "number")]
    Float,
    String,
    Array,
    Object,
}

/// A value in a document. Its end is only computed on demand, so following a path scans each byte
/// at most once.
#[derive(Clone, Copy)]
pub(super) struct Node<'d> {
    document: &'d [u8],
    pub budget: &'d Budget,
    /// The offset of the value's name if it is a member of an object, and otherwise `start`.
    pub member_start: usize,
    /// The offset of the value.
    pub start: usize,
    /// The number of arrays and objects that contain the value.
    pub depth: usize,
}

impl<'d> Node<'d> {
    pub fn root(document: &'d [u8], budget: &'d Budget) -> Self {
        Node { document, budget, member_start: 0, start: 0, depth: 0 }
    }

    /// Returns this value as a part of the document `text`, which is the text of its `ancestor`.
    pub fn within(self, ancestor: Node<'_>, text: &'d [u8]) -> Self {
        Node {
            document: text,
            budget: self.budget,
            member_start: self.member_start - ancestor.start,
            start: self.start - ancestor.start,
            depth: self.depth - ancestor.depth,
        }
    }

    pub fn value_type(self) -> Type {
        match self.document[self.start] {
            b'n' => Type::Null,
            b't' | b'f' => Type::Boolean,
            b'"' => Type::String,
            b'[' => Type::Array,
            b'{' => Type::Object,
            _ if is_integer(self.text()) => Type::Integer,
            _ => Type::Float,
        }
    }

    pub fn is_array(self) -> bool {
        self.document[self.start] == b'['
    }

    pub fn is_object(self) -> bool {
        self.document[self.start] == b'{'
    }

    /// Returns whether this is an array or object that is not empty.
    pub fn has_children(self) -> bool {
        (self.is_array() || self.is_object()) && !b"]}".contains(&self.document[self.start + 1])
    }

    pub fn range(self) -> Range<usize> {
        self.start..self.end()
    }

    pub fn end(self) -> usize {
        if self.depth == 0 { self.document.len() } else { self.skip(self.start) }
    }

    pub fn text(self) -> &'d [u8] {
        &self.document[self.range()]
    }

    /// Returns the unescaped content of a string.
    pub fn string(self) -> Option<Cow<'d, [u8]>> {
        (self.document[self.start] == b'"').then(|| unescape(self.text()))
    }

    pub fn number(self) -> Option<Number<'d>> {
        matches!(self.document[self.start], b'-' | b'0'..=b'9')
            .then(|| Number::parse(self.text()))?
    }

    /// Returns the quoted name of an object's member.
    pub fn quoted_name(self) -> &'d [u8] {
        &self.document[self.member_start..self.start - 1]
    }

    /// Returns the unescaped name of an object's member.
    pub fn name(self) -> Cow<'d, [u8]> {
        unescape(self.quoted_name())
    }

    /// Returns the elements of an array or the members of an object. Other values have no children.
    pub fn children(self) -> impl Iterator<Item = Node<'d>> {
        let mut previous: Option<Node> = None;
        iter::from_fn(move || {
            let separator = previous.map_or(self.start, Node::end);
            let has_next = match previous {
                None => self.has_children(),
                Some(_) => self.document.get(separator) == Some(&b','),
            };
            if !has_next || self.budget.is_exhausted() {
                return None;
            }

            let member_start = separator + 1;
            let start = if self.is_object() { self.skip(member_start) + 1 } else { member_start };
            previous = Some(Node { member_start, start, depth: self.depth + 1, ..self });
            previous
        })
    }

    /// Returns the member of an object that is called `name`.
    pub fn member(self, name: &[u8]) -> Option<Node<'d>> {
        self.is_object().then(|| self.children().find(|member| member.name() == name))?
    }

    /// Returns an object's members by name.
    pub fn members(self) -> AHashMap<Cow<'d, [u8]>, Node<'d>> {
        self.children().map(|member| (member.name(), member)).collect()
    }

    /// Returns an element of an array. A negative index counts from the end.
    pub fn element(self, index: i64) -> Option<Node<'d>> {
        if !self.is_array() {
            return None;
        }
        let index = if index < 0 { index + self.length() } else { index };
        self.children().nth(usize::try_from(index).ok()?)
    }

    /// Returns the number of children.
    pub fn length(self) -> i64 {
        self.children().count() as i64
    }

    /// Returns whether two values are equal. The order of an object's members does not matter, but
    /// an integer differs from a float.
    pub fn equals(self, other: Node<'_>) -> bool {
        match (self.value_type(), other.value_type()) {
            (left, right) if left != right => false,
            (Type::Array, _) => {
                let mut others = other.children();
                self.children().all(|own| others.next().is_some_and(|other| own.equals(other)))
                    && others.next().is_none()
            }
            (Type::Object, _) => {
                let others = other.members();
                let has_equal =
                    |own: Node| others.get(&*own.name()).is_some_and(|other| own.equals(*other));
                self.length() == others.len() as i64 && self.children().all(has_equal)
            }
            // Another version may have chosen different escapes or digits for the same value.
            (Type::String, _) => self.string() == other.string(),
            (Type::Float, _) => from_text::<f64>(self.text()) == from_text(other.text()),
            _ => self.text() == other.text(),
        }
    }

    /// Returns the end of the value or name that starts at `offset`.
    fn skip(self, offset: usize) -> usize {
        let mut parser = Jiter::new(&self.document[offset..]);
        if self.budget.is_exhausted() || parser.next_skip().is_err() {
            self.budget.spend(usize::MAX);
            return offset + 1;
        }

        self.budget.spend(SCAN_WORK + parser.current_index());
        offset + parser.current_index()
    }
}

fn unescape(quoted: &[u8]) -> Cow<'_, [u8]> {
    match quoted {
        [b'"', content @ .., b'"'] if !content.contains(&b'\\') => content.into(),
        _ => Jiter::new(quoted).next_str().unwrap_or_default().as_bytes().to_vec().into(),
    }
}
