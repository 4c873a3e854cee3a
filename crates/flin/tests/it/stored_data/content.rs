//! The contents of the stored databases, which cover every feature of the library.
//!
//! Version 0.1.0 wrote the first of these databases, so the contents must not change.

use std::time::Duration;

use flin::{Batch, EntryId, Flin, Push, Ttl};

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// The longest duration that a queue accepts.
const TEN_YEARS: Duration = Duration::from_secs(10 * YEAR.as_secs());
const HUNDRED_YEARS: Duration = Duration::from_secs(100 * YEAR.as_secs());

fn value(number: usize) -> String {
    format!("value {number} {}", "x".repeat(number % 100))
}

/// Writes the full contents into a new database.
pub fn write(db: &Flin) -> flin::Result<()> {
    for number in 0..500 {
        db.set(format!("string/{number:03}"), value(number))?;
    }
    db.set("binary", (0..=255).collect::<Vec<u8>>())?;
    db.set("large", "L".repeat(100_000))?;
    db.set("empty", "")?;
    db.set_with_ttl("expiring", "later", HUNDRED_YEARS)?;
    db.set_with_ttl("expired", "gone", Duration::from_millis(1))?;
    db.increment("counter", 42)?;

    let mut batch = Batch::new();
    batch.set("batch/1", "one").set_with_ttl("batch/2", "two", HUNDRED_YEARS).delete("string/007");
    db.write(batch)?;

    let jobs = db.queue("jobs");
    jobs.set_max_deliveries(2)?;
    for payload in ["done", "dead", "leased"] {
        jobs.push_with(payload, Push { priority: 9, ..Push::default() })?;
    }

    let done = jobs.take(TEN_YEARS)?.expect("a message");
    assert!(jobs.ack(&done)?);
    for reason in ["no paper", "no ink"] {
        let failed = jobs.take(TEN_YEARS)?.expect("a message");
        assert!(jobs.nack(&failed, Duration::ZERO, reason)?);
    }
    jobs.take(TEN_YEARS)?.expect("a message");

    for (priority, payload) in [(1, "second"), (5, "first"), (1, "third")] {
        let deduplication = Some(payload.into());
        jobs.push_with(payload, Push { priority, deduplication, ..Push::default() })?;
    }
    jobs.push_with("delayed", Push { delay: TEN_YEARS, ..Push::default() })?;

    let events = db.stream("events");
    for number in 0..100 {
        events.add([("number", number.to_string()), ("text", value(number))])?;
    }
    events.trim(90).map(drop)
}

/// Checks that a copy of the database has the full contents, plus `others` additional keys. Leases
/// the messages in the queue as a side effect.
pub fn check(db: &Flin, others: u64) {
    for number in 0..500 {
        let found = db.get(format!("string/{number:03}")).unwrap();
        assert_eq!(found, (number != 7).then(|| value(number).into()), "string/{number:03}");
    }
    assert_eq!(db.get("binary").unwrap().unwrap(), (0..=255).collect::<Vec<u8>>());
    assert_eq!(db.get("large").unwrap().unwrap(), "L".repeat(100_000));
    for (key, value) in [("empty", ""), ("counter", "42"), ("batch/1", "one"), ("batch/2", "two")] {
        assert_eq!(db.get(key).unwrap().unwrap(), value, "{key}");
    }

    assert_eq!(db.get("expired").unwrap(), None);
    assert_eq!(db.ttl("batch/1").unwrap(), Some(Ttl::Forever));
    for key in ["expiring", "batch/2"] {
        // The time to live shrinks as the sample ages, but not by ninety years.
        let ttl = db.ttl(key).unwrap();
        assert!(matches!(ttl, Some(Ttl::Left(left)) if left > TEN_YEARS), "{key}: {ttl:?}");
    }

    // The count covers 499 strings, five individual keys, two keys from the batch, a queue and a
    // stream.
    assert_eq!(db.count().unwrap(), 508 + others);
    let in_order = db.scan_prefix("string/").map(|pair| pair.unwrap().0);
    assert!(in_order.eq((0..500).filter(|n| *n != 7).map(|n| format!("string/{n:03}"))));

    let jobs = db.queue("jobs");
    let lengths = jobs.lengths().unwrap();
    assert_eq!((lengths.ready + lengths.leased + lengths.delayed, lengths.dead), (5, 1));
    let dead = jobs.dead().unwrap();
    let dead = dead.iter().map(|message| (&message.payload[..], message.reason.as_deref()));
    assert!(dead.eq([(&b"dead"[..], Some(&b"no ink"[..]))]));

    // Once the sample is ten years old, the leased and the delayed message become ready too.
    let taken = std::iter::from_fn(|| jobs.take(TEN_YEARS).unwrap());
    let mut taken: Vec<_> = taken.map(|message| message.payload).collect();
    taken.retain(|payload| payload != "leased" && payload != "delayed");
    assert_eq!(taken, ["first", "second", "third"]);
    let again = Push { deduplication: Some("new".into()), ..Push::default() };
    jobs.push_with("new", again).unwrap();

    let events: Vec<_> =
        db.stream("events").after(EntryId::default()).map(Result::unwrap).collect();
    assert_eq!(events.len(), 90);
    for (event, number) in events.iter().zip(10..) {
        assert_eq!(event.get("number").unwrap(), &number.to_string());
        assert_eq!(event.get("text").unwrap(), &value(number));
    }
}
