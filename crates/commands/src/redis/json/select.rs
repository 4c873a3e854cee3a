//! Finds the values that a path selects.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ptr;
use std::rc::Rc;

use jsonpath_rust::parser::model::{
    Comparable, Comparison, Filter, FilterAtom, FnArg, Literal, Segment, Selector, SingularQuery,
    SingularQuerySegment, Test, TestFunction,
};

use super::budget::STEP_WORK;
use super::node::{Node, Type};
use super::number::Number;
use super::pattern::Pattern;

/// The work of selecting a value. It covers the command's work for that value too, and limits a
/// path to about a million matches.
const MATCH_WORK: usize = STEP_WORK;
/// The work of applying a selector or evaluating a condition.
const EVALUATION_WORK: usize = 8;

/// Returns the values below `root` that `segments` select, in the order that RFC 9535 defines.
pub(super) fn select<'d>(root: Node<'d>, segments: &[Segment]) -> Vec<Node<'d>> {
    Evaluator { root, patterns: BTreeMap::new(), absolute_results: BTreeMap::new() }
        .select(root, segments)
}

struct Evaluator<'d> {
    root: Node<'d>,
    /// The compiled regular expressions, or `None` for the invalid ones.
    patterns: BTreeMap<String, Option<Pattern>>,
    /// The results of the queries in filters that start at `$`, by the address of the query. They
    /// are the same for every value that a filter tests.
    absolute_results: BTreeMap<usize, Rc<[Node<'d>]>>,
}

/// A value that a filter compares.
enum Operand<'a> {
    /// The result of a query that selects no value, or of a function that does not apply.
    Nothing,
    Null,
    Boolean(bool),
    Number(Number<'a>),
    String(Cow<'a, [u8]>),
    Container(Node<'a>),
}

impl<'d> Evaluator<'d> {
    fn select(&mut self, from: Node<'d>, segments: &[Segment]) -> Vec<Node<'d>> {
        let mut nodes = vec![from];
        let mut next = Vec::new();
        for segment in segments {
            nodes.drain(..).for_each(|node| self.apply_segment(node, segment, &mut next));
            std::mem::swap(&mut nodes, &mut next);
        }
        nodes
    }

    fn apply_segment(&mut self, node: Node<'d>, segment: &Segment, out: &mut Vec<Node<'d>>) {
        if !node.has_children() || node.budget.is_exhausted() {
            return;
        }

        match segment {
            Segment::Selector(selector) => self.apply_selector(node, selector, out),
            Segment::Selectors(selectors) => {
                selectors.iter().for_each(|selector| self.apply_selector(node, selector, out));
            }
            Segment::Descendant(inner) => {
                self.apply_segment(node, inner, out);
                node.children().for_each(|child| self.apply_segment(child, segment, out));
            }
        }
    }

    fn apply_selector(&mut self, node: Node<'d>, selector: &Selector, out: &mut Vec<Node<'d>>) {
        node.budget.spend(EVALUATION_WORK);
        let mut add = |child: Node<'d>| {
            node.budget.spend(MATCH_WORK);
            out.push(child);
        };

        match selector {
            Selector::Name(name) => node.member(name.as_bytes()).into_iter().for_each(add),
            Selector::Index(index) => node.element(*index).into_iter().for_each(add),
            Selector::Wildcard => node.children().for_each(add),
            Selector::Filter(filter) => {
                node.children().filter(|child| self.holds(filter, *child)).for_each(add);
            }
            Selector::Slice(start, end, step) if node.is_array() => {
                let step = step.unwrap_or(1);
                let is_selected = slice_filter(node.length(), *start, *end, step);
                let mut count = 0;
                for (child, _) in node.children().zip(0..).filter(|(_, index)| is_selected(*index))
                {
                    add(child);
                    count += 1;
                }

                if step < 0 {
                    let first = out.len() - count;
                    out[first..].reverse();
                }
            }
            Selector::Slice(..) => {}
        }
    }

    fn holds(&mut self, filter: &Filter, current: Node<'d>) -> bool {
        current.budget.spend(EVALUATION_WORK);
        match filter {
            Filter::Or(filters) => filters.iter().any(|filter| self.holds(filter, current)),
            Filter::And(filters) => filters.iter().all(|filter| self.holds(filter, current)),
            Filter::Atom(FilterAtom::Filter { expr, not }) => self.holds(expr, current) != *not,
            Filter::Atom(FilterAtom::Test { expr, not }) => self.passes(expr, current) != *not,
            Filter::Atom(FilterAtom::Comparison(comparison)) => self.compare(comparison, current),
        }
    }

    fn passes(&mut self, test: &Test, current: Node<'d>) -> bool {
        match test {
            Test::Function(function) => {
                matches!(self.call(function, current), Operand::Boolean(true))
            }
            query => !self.query(query, current).is_empty(),
        }
    }

    fn query(&mut self, query: &Test, current: Node<'d>) -> Rc<[Node<'d>]> {
        match query {
            Test::RelQuery(segments) => self.select(current, segments).into(),
            Test::AbsQuery(absolute) => {
                self.absolute_result(query, |this| this.select(this.root, &absolute.segments))
            }
            Test::Function(_) => Rc::default(),
        }
    }

    /// Returns the result of a `query` that starts at the root. Only the first call evaluates it.
    fn absolute_result<Q>(
        &mut self,
        query: &Q,
        evaluate: impl FnOnce(&mut Self) -> Vec<Node<'d>>,
    ) -> Rc<[Node<'d>]> {
        let address = ptr::from_ref(query).addr();
        if let Some(result) = self.absolute_results.get(&address) {
            return result.clone();
        }

        let result: Rc<[_]> = evaluate(self).into();
        self.absolute_results.insert(address, result.clone());
        result
    }

    fn compare(&mut self, comparison: &Comparison, current: Node<'d>) -> bool {
        let (left, right) = comparison.vals();
        let order = self.operand(left, current).compare(&self.operand(right, current));
        match comparison {
            Comparison::Eq(..) => order.is_some_and(Ordering::is_eq),
            Comparison::Ne(..) => !order.is_some_and(Ordering::is_eq),
            Comparison::Gt(..) => order.is_some_and(Ordering::is_gt),
            Comparison::Gte(..) => order.is_some_and(Ordering::is_ge),
            Comparison::Lt(..) => order.is_some_and(Ordering::is_lt),
            Comparison::Lte(..) => order.is_some_and(Ordering::is_le),
        }
    }

    fn operand<'a>(&mut self, comparable: &'a Comparable, current: Node<'d>) -> Operand<'a>
    where
        'd: 'a,
    {
        let found = match comparable {
            Comparable::Literal(literal) => return literal.into(),
            Comparable::Function(function) => return self.call(function, current),
            Comparable::SingularQuery(SingularQuery::Current(segments)) => {
                follow(current, segments)
            }
            Comparable::SingularQuery(SingularQuery::Root(segments)) => {
                let evaluate = |this: &mut Self| follow(this.root, segments).into_iter().collect();
                self.absolute_result(comparable, evaluate).first().copied()
            }
        };
        found.map_or(Operand::Nothing, Operand::from)
    }

    fn call<'a>(&mut self, function: &'a TestFunction, current: Node<'d>) -> Operand<'a>
    where
        'd: 'a,
    {
        let count = |count: usize| Operand::Number(Number::Integer(count as i128));
        match function {
            // The translator of paths writes a large number in this way.
            TestFunction::Value(FnArg::Literal(Literal::String(text))) => {
                current.budget.spend(text.len());
                Number::parse(text.as_bytes()).map_or(Operand::Nothing, Operand::Number)
            }
            TestFunction::Value(argument) => self.argument(argument, current),
            TestFunction::Count(FnArg::Test(query)) => count(self.query(query, current).len()),
            TestFunction::Length(argument) => match self.argument(argument, current) {
                Operand::String(string) => count(String::from_utf8_lossy(&string).chars().count()),
                Operand::Container(node) => count(node.children().count()),
                _ => Operand::Nothing,
            },
            TestFunction::Search(string, pattern) | TestFunction::Match(string, pattern) => {
                let is_anchored = matches!(function, TestFunction::Match(..));
                match (self.argument(string, current), self.argument(pattern, current)) {
                    (Operand::String(string), Operand::String(pattern)) => {
                        Operand::Boolean(self.is_match(&string, &pattern, is_anchored))
                    }
                    _ => Operand::Nothing,
                }
            }
            TestFunction::Count(_) | TestFunction::Custom(..) => Operand::Nothing,
        }
    }

    fn argument<'a>(&mut self, argument: &'a FnArg, current: Node<'d>) -> Operand<'a>
    where
        'd: 'a,
    {
        match argument {
            FnArg::Literal(literal) => {
                if let Literal::String(text) = literal {
                    current.budget.spend(text.len());
                }
                literal.into()
            }
            FnArg::Filter(filter) => Operand::Boolean(self.holds(filter, current)),
            FnArg::Test(test) => match &**test {
                Test::Function(function) => self.call(function, current),
                query => match self.query(query, current)[..] {
                    [only] => only.into(),
                    _ => Operand::Nothing,
                },
            },
        }
    }

    /// Matches a regular expression. As in Redis, an invalid expression matches nothing.
    fn is_match(&mut self, string: &[u8], pattern: &[u8], is_anchored: bool) -> bool {
        let budget = self.root.budget;
        let pattern = String::from_utf8_lossy(pattern);
        let pattern = if is_anchored { format!("^(?:{pattern})$") } else { pattern.into_owned() };
        budget.spend(pattern.len());

        let compile = |pattern: &String| Pattern::compile(pattern, budget);
        let compiled = self.patterns.entry(pattern).or_insert_with_key(compile).as_mut();
        !budget.is_exhausted() && compiled.is_some_and(|pattern| pattern.is_match(string, budget))
    }
}

/// Follows a path of names and indexes.
fn follow<'d>(from: Node<'d>, segments: &[SingularQuerySegment]) -> Option<Node<'d>> {
    segments.iter().try_fold(from, |node, segment| match segment {
        SingularQuerySegment::Name(name) => node.member(name.as_bytes()),
        SingularQuerySegment::Index(index) => node.element(*index),
    })
}

/// Returns a predicate for the indexes that the slice `[start:end:step]` selects from an array of
/// the given `length`.
fn slice_filter(
    length: i64,
    start: Option<i64>,
    end: Option<i64>,
    step: i64,
) -> impl Fn(i64) -> bool {
    let from_front = |index: i64| if index < 0 { index + length } else { index };
    let start = start.map(from_front);
    let end = end.map(from_front);

    move |index| {
        let (distance, is_before_end) = match step {
            1.. => (index - start.unwrap_or(0).max(0), index < end.unwrap_or(length)),
            _ => (start.unwrap_or(length).min(length - 1) - index, index > end.unwrap_or(-1)),
        };
        is_before_end && distance >= 0 && distance.checked_rem(step) == Some(0)
    }
}

impl Operand<'_> {
    /// Orders two numbers or two strings. Other values of the same type are either equal or
    /// unordered.
    fn compare(&self, other: &Operand<'_>) -> Option<Ordering> {
        let is_equal = match (self, other) {
            (Operand::Number(left), Operand::Number(right)) => return left.compare(*right),
            (Operand::String(left), Operand::String(right)) => return Some(left.cmp(right)),
            (Operand::Null, Operand::Null) => true,
            (Operand::Boolean(left), Operand::Boolean(right)) => left == right,
            (Operand::Container(left), Operand::Container(right)) => left.equals(*right),
            _ => false,
        };
        is_equal.then_some(Ordering::Equal)
    }
}

impl<'a> From<Node<'a>> for Operand<'a> {
    fn from(node: Node<'a>) -> Self {
        match node.value_type() {
            Type::Null => Operand::Null,
            Type::Boolean => Operand::Boolean(node.text() == b"true"),
            Type::Integer | Type::Float => node.number().map_or(Operand::Nothing, Operand::Number),
            Type::String => node.string().map_or(Operand::Nothing, Operand::String),
            Type::Array | Type::Object => Operand::Container(node),
        }
    }
}

impl<'a> From<&'a Literal> for Operand<'a> {
    fn from(literal: &'a Literal) -> Self {
        match literal {
            Literal::Null => Operand::Null,
            Literal::Bool(truth) => Operand::Boolean(*truth),
            Literal::Int(integer) => Operand::Number(Number::Integer((*integer).into())),
            Literal::Float(float) => Operand::Number(Number::Float(*float)),
            Literal::String(string) => Operand::String(string.as_bytes().into()),
        }
    }
}
