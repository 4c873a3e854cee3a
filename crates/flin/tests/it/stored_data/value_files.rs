//! Covers the data that format 4 adds to stored databases: records that point into value files, the
//! collector's byte counts, and the number of keys that were counted twice.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use flin::{Batch, Durability, Flin, Options, Ttl};

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
const HUNDRED_YEARS: Duration = Duration::from_secs(100 * YEAR.as_secs());

/// The number of times that the database is opened and written to. In the stored sample, each
/// session left a value file, and the collector has run.
const SESSIONS: usize = 7;
const KEYS_PER_SESSION: usize = 100;
/// Value lengths just below and at the thresholds for staying in the log (one for relaxed
/// durability and one for `Fsync`), plus a length that spans many blocks.
const LENGTHS: [usize; 5] = [255, 256, 4_095, 4_096, 300_000];

/// With this few overwritten keys, the database stores how many keys it counted twice.
const FEW_OVERWRITTEN: usize = 5;
/// With this many overwritten keys, the database only records that it has to recount.
const MANY_OVERWRITTEN: usize = 200;
/// The number of keys that are overwritten just before the process exits.
const LATE_OVERWRITTEN: usize = 50;

/// Returns a compressible value that is unique to the key and generation.
fn value(key: &str, generation: u8, length: usize) -> Vec<u8> {
    format!("{key} {generation};").bytes().cycle().take(length).collect()
}

/// Returns a numbered key and its value in the given generation.
fn numbered(number: usize, generation: u8) -> (String, Vec<u8>) {
    let key = format!("value/{number:03}");
    let value = value(&key, generation, 256 + number);
    (key, value)
}

/// Returns one key-value pair for each of the [`LENGTHS`].
fn pairs_of_each_length(prefix: &str) -> [(String, Vec<u8>); 5] {
    LENGTHS.map(|length| (format!("{prefix}/{length}"), value(prefix, 0, length)))
}

fn set_all(db: &Flin, pairs: impl IntoIterator<Item = (String, Vec<u8>)>) -> flin::Result<()> {
    pairs.into_iter().try_for_each(|(key, value)| db.set(key, value))
}

fn open_relaxed(path: &Path) -> flin::Result<Flin> {
    Options::new().durability(Durability::Relaxed).open(path)
}

/// Writes a new database and closes it.
pub fn write_closed(path: &Path) -> flin::Result<()> {
    write(path, FEW_OVERWRITTEN)
}

/// Writes a new database and returns it still open, so its last writes are only in the log.
pub fn write_unclosed(path: &Path) -> flin::Result<Flin> {
    write(path, MANY_OVERWRITTEN)?;

    let db = open_relaxed(path)?;
    set_all(&db, pairs_of_each_length("late"))?;
    set_all(&db, (0..LATE_OVERWRITTEN).map(|number| numbered(number, 2)))?;
    db.delete("relaxed/300000")?;
    Ok(db)
}

fn write(path: &Path, overwritten: usize) -> flin::Result<()> {
    for session in 0..SESSIONS {
        let db = open_relaxed(path)?;
        if session == 0 {
            set_all(&db, pairs_of_each_length("relaxed"))?;
            for key in ["expiring", "persisted"] {
                db.set_with_ttl(key, value(key, 0, 1_000), HUNDRED_YEARS)?;
            }
            for key in ["expiring-later", "deleted", "shortened"] {
                db.set(key, value(key, 0, 1_000))?;
            }
        }

        let mut batch = Batch::new();
        for number in session * KEYS_PER_SESSION..(session + 1) * KEYS_PER_SESSION {
            let (key, value) = numbered(number, 0);
            batch.set(key, value);
        }
        db.write(batch)?;
    }

    let db = Flin::open(path)?;
    set_all(&db, pairs_of_each_length("fsync"))?;
    db.persist("persisted")?;
    db.expire("expiring-later", HUNDRED_YEARS)?;
    db.delete("deleted")?;
    db.set("shortened", "short")?;

    // This step comes last, because sets skip their lookup only after a background thread has built
    // the key filter.
    let mut batch = Batch::new();
    for (key, value) in (0..overwritten).map(|number| numbered(number, 1)) {
        batch.set(key, value);
    }
    db.write(batch)
}

/// Checks and then modifies a copy of the database that [`write_closed`] created.
pub fn check_closed(path: &Path) {
    check(path, expected(FEW_OVERWRITTEN));
}

/// Checks and then modifies a copy of the database that [`write_unclosed`] created.
pub fn check_killed(path: &Path) {
    let mut expected = expected(MANY_OVERWRITTEN);
    expected.extend(pairs_of_each_length("late"));
    expected.extend((0..LATE_OVERWRITTEN).map(|number| numbered(number, 2)));
    expected.remove("relaxed/300000");
    check(path, expected);
}

/// Returns the keys and values that are expected after [`write`].
fn expected(overwritten: usize) -> BTreeMap<String, Vec<u8>> {
    let numbers = 0..SESSIONS * KEYS_PER_SESSION;
    let mut expected: BTreeMap<_, _> =
        numbers.map(|number| numbered(number, u8::from(number < overwritten))).collect();
    expected.extend(pairs_of_each_length("relaxed"));
    expected.extend(pairs_of_each_length("fsync"));
    for key in ["expiring", "persisted", "expiring-later"] {
        expected.insert(key.into(), value(key, 0, 1_000));
    }
    expected.insert("shortened".into(), "short".into());
    expected
}

fn check(path: &Path, mut expected: BTreeMap<String, Vec<u8>>) {
    let mut files = path.join("log").read_dir().unwrap().map(|file| file.unwrap().path());
    assert!(files.any(|file| file.extension().is_some_and(|extension| extension == "values")));

    let db = open_relaxed(path).unwrap();
    assert_content(&db, &expected);

    // New values must not overwrite the stored values.
    set_all(&db, pairs_of_each_length("new")).unwrap();
    expected.extend(pairs_of_each_length("new"));
    drop(db);
    assert_content(&Flin::open(path).unwrap(), &expected);
}

fn assert_content(db: &Flin, expected: &BTreeMap<String, Vec<u8>>) {
    assert_eq!(db.count().unwrap(), expected.len() as u64);
    for (key, value) in expected {
        assert!(db.get(key).unwrap().is_some_and(|found| found == *value), "{key}");
    }

    let scanned = db.scan_prefix("").map(Result::unwrap).map(|(key, value)| (key, value.to_vec()));
    assert!(scanned.eq(expected.iter().map(|(key, value)| (key.clone().into(), value.clone()))));

    assert_eq!(db.ttl("persisted").unwrap(), Some(Ttl::Forever));
    for key in ["expiring", "expiring-later"] {
        let ttl = db.ttl(key).unwrap();
        assert!(matches!(ttl, Some(Ttl::Left(left)) if left > YEAR), "{key}: {ttl:?}");
    }
}
