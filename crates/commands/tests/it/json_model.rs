//! Compares random JSON updates with a plain tree in memory.

use bytes::Bytes;
use flin_commands::{Call, Command, Standalone, Tx};
use flin_data::database::Database;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::OptimisticTxn;
use flin_resp::Value;
use flin_storage::ids::FeatureLevel;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::rows::{Empty, NOW, PARTITIONS};

const NAMES: [&str; 4] = ["a", "b", "c-d", "\"é\\,}"];

#[derive(Clone, Debug, PartialEq)]
enum Tree {
    Null,
    Boolean(bool),
    Integer(i64),
    String(String),
    Array(Vec<Tree>),
    Object(Vec<(&'static str, Tree)>),
}

#[derive(Clone, Debug)]
enum Step {
    Name(&'static str),
    Index(i64),
    Wildcard,
    Descendant(&'static str),
    GreaterThan(i64),
}

#[derive(Clone, Debug)]
enum Update {
    Replace(Tree),
    Merge(Tree),
    Delete,
    Clear,
    Toggle,
    Increment(i64),
    AppendString(String),
    Append(Tree),
    Prepend(Tree),
    Pop(i64),
    Trim(i64, i64),
}

/// The location of a value, as the position of each of its ancestors among their siblings.
type Location = Vec<usize>;

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

impl Tree {
    fn text(&self) -> String {
        match self {
            Tree::Null => "null".to_owned(),
            Tree::Boolean(truth) => truth.to_string(),
            Tree::Integer(integer) => integer.to_string(),
            Tree::String(string) => quote(string),
            Tree::Array(items) => {
                format!("[{}]", items.iter().map(Tree::text).collect::<Vec<_>>().join(","))
            }
            Tree::Object(members) => {
                let member =
                    |(name, value): &(&str, Tree)| format!("{}:{}", quote(name), value.text());
                format!("{{{}}}", members.iter().map(member).collect::<Vec<_>>().join(","))
            }
        }
    }

    fn children(&mut self) -> Vec<(Option<&'static str>, &mut Tree)> {
        match self {
            Tree::Array(items) => items.iter_mut().map(|item| (None, item)).collect(),
            Tree::Object(members) => {
                members.iter_mut().map(|(name, value)| (Some(*name), value)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn at(&mut self, location: &[usize]) -> &mut Tree {
        location.iter().fold(self, |tree, position| tree.children().swap_remove(*position).1)
    }

    fn select(&mut self, path: &[Step]) -> Vec<Location> {
        path.iter().fold(vec![Vec::new()], |parents, step| {
            parents.iter().flat_map(|parent| self.select_below(parent, step)).collect()
        })
    }

    fn select_below(&mut self, parent: &Location, step: &Step) -> Vec<Location> {
        let below = |position| [&parent[..], &[position]].concat();
        let children = self.at(parent).children();
        let count = children.len();

        let mut found = Vec::new();
        for (position, (name, child)) in children.into_iter().enumerate() {
            let indexes = [position as i64, position as i64 - count as i64];
            let is_selected = match step {
                Step::Name(wanted) | Step::Descendant(wanted) => name == Some(*wanted),
                Step::Index(index) => name.is_none() && indexes.contains(index),
                Step::Wildcard => true,
                Step::GreaterThan(bound) => matches!(child, Tree::Integer(own) if *own > *bound),
            };
            found.extend(is_selected.then(|| below(position)));
        }

        if let Step::Descendant(_) = step {
            found.extend((0..count).flat_map(|position| self.select_below(&below(position), step)));
        }
        found
    }

    /// Applies `update` to the matches of `path`. It starts with the last and innermost match, so
    /// that the locations of the others stay valid.
    fn update(&mut self, path: &[Step], update: &Update) {
        let mut locations = self.select(path);
        locations.sort();
        locations.dedup();

        for location in locations.iter().rev() {
            match (update, location.split_last()) {
                (Update::Delete, Some((position, parent))) => match self.at(parent) {
                    Tree::Array(items) => drop(items.remove(*position)),
                    Tree::Object(members) => drop(members.remove(*position)),
                    _ => unreachable!("a parent has children"),
                },
                _ => self.at(location).change(update),
            }
        }
    }

    fn change(&mut self, update: &Update) {
        let from_front = |index: i64, items: &[Tree]| match usize::try_from(index) {
            Ok(index) => index,
            Err(_) => items.len().saturating_sub(index.unsigned_abs() as usize),
        };

        match (update, self) {
            (Update::Replace(value), tree) => *tree = value.clone(),
            (Update::Merge(patch), tree) => tree.merge(patch),
            (Update::Clear, Tree::Array(items)) => items.clear(),
            (Update::Clear, Tree::Object(members)) => members.clear(),
            (Update::Clear, Tree::Integer(integer)) => *integer = 0,
            (Update::Toggle, Tree::Boolean(truth)) => *truth = !*truth,
            (Update::Increment(by), Tree::Integer(integer)) => *integer += by,
            (Update::AppendString(suffix), Tree::String(string)) => string.push_str(suffix),
            (Update::Append(value), Tree::Array(items)) => items.push(value.clone()),
            (Update::Prepend(value), Tree::Array(items)) => items.insert(0, value.clone()),
            (Update::Pop(index), Tree::Array(items)) if !items.is_empty() => {
                items.remove(from_front(*index, items).min(items.len() - 1));
            }
            (Update::Trim(start, stop), Tree::Array(items)) => {
                let start = from_front(*start, items);
                items.truncate(from_front(*stop, items) + 1);
                items.drain(..start.min(items.len()));
            }
            _ => {}
        }
    }

    fn merge(&mut self, patch: &Tree) {
        let Tree::Object(changes) = patch else { return *self = patch.clone() };
        let mut members = match self {
            Tree::Object(members) => std::mem::take(members),
            _ => Vec::new(),
        };

        for (name, change) in changes {
            if *change == Tree::Null {
                members.retain(|(own, _)| own != name);
                continue;
            }
            if !members.iter().any(|(own, _)| own == name) {
                members.push((name, Tree::Null));
            }
            members.iter_mut().find(|(own, _)| own == name).expect("it was added").1.merge(change);
        }
        *self = Tree::Object(members);
    }
}

fn path_text(path: &[Step]) -> String {
    let step = |step: &Step| match step {
        Step::Name(name) if name.is_ascii() => format!(".{name}"),
        Step::Name(name) => format!("[{}]", quote(name)),
        Step::Index(index) => format!("[{index}]"),
        Step::Wildcard => ".*".to_owned(),
        Step::Descendant(name) => format!("..[{}]", quote(name)),
        Step::GreaterThan(bound) => format!("[?(@ > {bound})]"),
    };
    format!("${}", path.iter().map(step).collect::<String>())
}

/// Returns the command for `update`, and its arguments after the path.
fn request(update: &Update) -> (&'static str, Vec<String>) {
    match update {
        Update::Replace(value) => ("json.set", vec![value.text(), "XX".to_owned()]),
        Update::Merge(patch) => ("json.merge", vec![patch.text()]),
        Update::Delete => ("json.del", Vec::new()),
        Update::Clear => ("json.clear", Vec::new()),
        Update::Toggle => ("json.toggle", Vec::new()),
        Update::Increment(by) => ("json.numincrby", vec![by.to_string()]),
        Update::AppendString(suffix) => ("json.strappend", vec![quote(suffix)]),
        Update::Append(value) => ("json.arrappend", vec![value.text()]),
        Update::Prepend(value) => ("json.arrinsert", vec!["0".to_owned(), value.text()]),
        Update::Pop(index) => ("json.arrpop", vec![index.to_string()]),
        Update::Trim(start, stop) => ("json.arrtrim", vec![start.to_string(), stop.to_string()]),
    }
}

fn name() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&NAMES[..])
}

fn string() -> impl Strategy<Value = String> {
    prop::sample::select(&["", "x", "],", "\\\"\n", "ü😀"][..]).prop_map(String::from)
}

fn tree() -> impl Strategy<Value = Tree> {
    let leaf = prop_oneof![
        Just(Tree::Null),
        any::<bool>().prop_map(Tree::Boolean),
        (-3..12_i64).prop_map(Tree::Integer),
        string().prop_map(Tree::String),
    ];
    leaf.prop_recursive(4, 60, 4, |inner| {
        let object = |members: Vec<(_, _)>| {
            Tree::Object(
                members.into_iter().collect::<indexmap::IndexMap<_, _>>().into_iter().collect(),
            )
        };
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Tree::Array),
            prop::collection::vec((name(), inner), 0..5).prop_map(object),
        ]
    })
}

fn path() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        1 => name().prop_map(Step::Name),
        2 => (-3..3_i64).prop_map(Step::Index),
        4 => Just(Step::Wildcard),
        3 => name().prop_map(Step::Descendant),
        1 => (0..5_i64).prop_map(Step::GreaterThan),
    ];
    prop::collection::vec(step, 1..4)
}

fn update() -> impl Strategy<Value = Update> {
    prop_oneof![
        tree().prop_map(Update::Replace),
        tree().prop_map(Update::Merge),
        Just(Update::Delete),
        Just(Update::Clear),
        Just(Update::Toggle),
        (-20..20_i64).prop_map(Update::Increment),
        string().prop_map(Update::AppendString),
        tree().prop_map(Update::Append),
        tree().prop_map(Update::Prepend),
        (-5..5_i64).prop_map(Update::Pop),
        (-5..5_i64, -5..5_i64).prop_map(|(start, stop)| Update::Trim(start, stop)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1_000,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn updates_and_reads_match_the_model(
        items in prop::collection::vec(tree(), 2..5),
        updates in prop::collection::vec((path(), update()), 1..10),
    ) {
        let environment = Standalone::new(NOW);
        let mut database = OptimisticTxn::new(Partitioner::new(PARTITIONS), NOW)
            .with_feature_level(FeatureLevel::NEWEST);
        let mut transaction = database.transaction(&Empty);
        let mut run = |name: &'static str, path: &[Step], rest: Vec<String>| {
            let start = [name.to_owned(), "key".to_owned(), path_text(path)];
            let words = start.into_iter().chain(rest);
            let command = Command::find(name.as_bytes()).unwrap();
            let call = Call::new(command, Database::DEFAULT, words.map(Bytes::from).collect());
            let reply = call.run(&mut Tx::new(&mut transaction, &environment)).ok().unwrap();
            assert!(!reply.is_error(), "{name}: {reply:?}");
            reply
        };

        let mut model = Tree::Array(items);
        run("json.set", &[], vec![model.text()]);
        for (path, update) in updates {
            let matches = model.select(&path);
            let values = matches.iter().map(|location| model.at(location).clone()).collect();
            let expected = Value::bulk(Tree::Array(values).text());
            prop_assert_eq!(run("json.get", &path, Vec::new()), expected);
            if matches.is_empty() {
                continue;
            }

            let (name, rest) = request(&update);
            run(name, &path, rest);
            model.update(&path, &update);

            let document = run("json.get", &[], Vec::new());
            if model == Tree::Array(Vec::new()) {
                prop_assert_eq!(document, Value::Null);
                break;
            }
            prop_assert_eq!(document, Value::bulk(format!("[{}]", model.text())));
        }
    }
}
