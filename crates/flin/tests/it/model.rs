//! Compares the database with a sorted map while it is repeatedly closed and reopened.

use std::collections::BTreeMap;

use flin::{Batch, Error, Flin, Swap};
use proptest::prelude::*;
use proptest::sample::select;

type Key = &'static str;

#[derive(Clone, Debug)]
enum Step {
    Set(Key, Key),
    Insert(Key, Key),
    Delete(Key),
    Take(Key),
    Increment(Key, i64),
    CompareAndSet(Key, Option<Key>, Option<Key>),
    Write(Vec<(Key, Option<Key>)>),
    Clear,
    Scan(Key, Key),
    Open,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = || select(vec!["", "a", "a\0", "b", "b/1", "b/2", "c"]);
    // These values are long enough to stay in the log.
    let long = [("y", 4_096), ("z", 9_000)].map(|(text, count)| &*text.repeat(count).leak());
    let value = move || select(vec!["", "1", "41", "x", long[0], long[1]]);
    let maybe = move || prop::option::of(value());

    let step = prop_oneof![
        6 => (key(), value()).prop_map(|(key, value)| Step::Set(key, value)),
        2 => (key(), value()).prop_map(|(key, value)| Step::Insert(key, value)),
        2 => key().prop_map(Step::Delete),
        2 => key().prop_map(Step::Take),
        3 => (key(), -2..3_i64).prop_map(|(key, by)| Step::Increment(key, by)),
        3 => {
            (key(), maybe(), maybe()).prop_map(|(key, old, new)| Step::CompareAndSet(key, old, new))
        },
        3 => prop::collection::vec((key(), maybe()), 0..5).prop_map(Step::Write),
        1 => Just(Step::Clear),
        3 => (key(), key()).prop_map(|(from, to)| Step::Scan(from, to)),
        2 => Just(Step::Open),
    ];
    prop::collection::vec(step, 1..60)
}

type Model = BTreeMap<String, String>;

fn set(model: &mut Model, key: Key, value: Option<Key>) {
    match value {
        Some(value) => drop(model.insert(key.to_owned(), value.to_owned())),
        None => drop(model.remove(key)),
    }
}

/// Applies one step to both the database and the model, and compares the results.
fn step(db: &Flin, model: &mut Model, step: Step) {
    match step {
        Step::Set(key, value) => {
            db.set(key, value).unwrap();
            set(model, key, Some(value));
        }
        Step::Insert(key, value) => {
            assert_eq!(db.insert(key, value).unwrap(), !model.contains_key(key));
            model.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
        Step::Delete(key) => {
            assert_eq!(db.delete(key).unwrap(), model.remove(key).is_some());
        }
        Step::Take(key) => {
            let taken = db.take(key).unwrap();
            assert_eq!(taken.as_deref(), model.remove(key).as_ref().map(String::as_bytes));
        }
        Step::Increment(key, by) => {
            match model.get(key).map_or(Ok(0), |text| text.parse::<i64>()) {
                Ok(number) => {
                    assert_eq!(db.increment(key, by).unwrap(), number + by);
                    model.insert(key.to_owned(), (number + by).to_string());
                }
                Err(_) => assert!(matches!(db.increment(key, by), Err(Error::Refused(_)))),
            }
        }
        Step::CompareAndSet(key, expected, new) => {
            let current = model.get(key).cloned();
            match db.compare_and_set(key, expected, new).unwrap() {
                Swap::Done => {
                    assert_eq!(current.as_deref(), expected);
                    set(model, key, new);
                }
                Swap::Found(found) => {
                    assert_ne!(current.as_deref(), expected);
                    assert_eq!(found.as_deref(), current.as_ref().map(String::as_bytes));
                }
            }
        }
        Step::Write(changes) => {
            let mut batch = Batch::new();
            for (key, value) in changes {
                match value {
                    Some(value) => batch.set(key, value),
                    None => batch.delete(key),
                };
                set(model, key, value);
            }
            db.write(batch).unwrap();
        }
        Step::Clear => {
            db.clear().unwrap();
            model.clear();
        }
        Step::Scan(from, to) => {
            let found = pairs(db.scan(from..=to));
            let expected = model.iter().filter(|(key, _)| (from..=to).contains(&key.as_str()));
            assert_eq!(found, expected.map(|(k, v)| (k.clone(), v.clone())).collect::<Vec<_>>());
        }
        Step::Open => unreachable!("the caller opens the database"),
    }
}

fn pairs(scan: flin::Scan) -> Vec<(String, String)> {
    let text = |bytes: flin::Bytes| String::from_utf8(bytes.into()).unwrap();
    scan.map(|pair| pair.map(|(key, value)| (text(key), text(value))).unwrap()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn database_behaves_like_a_sorted_map(steps in steps()) {
        let directory = tempfile::tempdir().unwrap();
        let mut db = Some(Flin::open(directory.path()).unwrap());
        let mut model = Model::new();

        for next in steps {
            if let Step::Open = next {
                drop(db.take());
                db = Some(Flin::open(directory.path()).unwrap());
            }
            let db = db.as_ref().unwrap();
            if !matches!(next, Step::Open) {
                step(db, &mut model, next);
            }

            prop_assert_eq!(db.count().unwrap(), model.len() as u64);
            prop_assert_eq!(
                pairs(db.scan_prefix("")),
                model.clone().into_iter().collect::<Vec<_>>()
            );
        }
    }
}

#[test]
fn long_scan_returns_every_key_once_and_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let db = Flin::open(directory.path()).unwrap();
    let mut batch = Batch::new();
    for number in 0..10_000 {
        batch.set(format!("{number:05}"), [7; 10]);
    }
    db.write(batch).unwrap();
    let keys = db.scan_prefix("0").map(|pair| pair.unwrap().0);
    assert!(keys.eq((0..10_000).map(|number| format!("{number:05}"))));
}
