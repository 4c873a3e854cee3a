//! Runs the code in README.md and docs/build/embedded.md, which this file repeats verbatim.

use std::path::Path;
use std::time::Duration;

use flin::{Batch, Durability, EntryId, Error, Flin, Options, Push, Swap, Ttl, VALUE_BYTES_MAX};

const README: &str = include_str!("../../../../README.md");
const GUIDE: &str = include_str!("../../../../docs/build/embedded.md");

/// Calls `run` with a new database and its path.
fn with_database(run: impl FnOnce(Flin, &Path) -> flin::Result<()>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    run(Flin::open(&path).unwrap(), &path).unwrap();
}

/// Returns `text` with the indentation removed from each line.
fn without_indentation(text: &str) -> String {
    text.lines().map(|line| line.trim().to_owned() + "\n").collect()
}

fn blocks(page: &str) -> Vec<String> {
    let blocks = page.split("```rust\n").skip(1);
    blocks.map(|rest| without_indentation(rest.split("```").next().unwrap())).collect()
}

#[test]
fn all_code_in_the_docs_is_tested_here() {
    let tested_code = without_indentation(include_str!("guide.rs"));
    for page in [README, GUIDE] {
        assert!(!blocks(page).is_empty());
        for block in blocks(page) {
            assert!(tested_code.contains(&block), "this code is not run:\n{block}");
        }
    }
    assert_eq!(GUIDE.matches("```").count(), 2 * blocks(GUIDE).len(), "all code blocks are Rust");
}

#[test]
fn quick_start() {
    let directory = tempfile::tempdir().unwrap();
    let run = |path| -> flin::Result<()> {
        let db = Flin::open(path)?;
        db.set("greeting", "hello")?;
        assert_eq!(db.get("greeting")?.as_deref(), Some(&b"hello"[..]));
        assert!(db.delete("greeting")?);
        Ok(())
    };
    run(directory.path()).unwrap();
}

#[test]
fn keys_that_expire() {
    with_database(|db, _| {
        db.set_with_ttl("session/4711", "ada", Duration::from_secs(1800))?;
        db.expire("session/4711", Duration::from_secs(3600))?; // an hour from now instead
        if let Some(Ttl::Left(left)) = db.ttl("session/4711")? {
            println!("ada will be logged out in {left:?}");
        }
        Ok(())
    });
}

#[test]
fn atomic_changes_of_one_key() {
    with_database(|db, _| {
        let visits = db.increment("visits", 1)?;
        let job = db.take("job/17")?; // one thread gets the value, all others None
        let locked = db.insert_with_ttl("lock/report", "me", Duration::from_secs(30))?;
        match db.compare_and_set("leader", Some("a"), Some("b"))? {
            Swap::Done => println!("b leads"),
            Swap::Found(other) => println!("another value was there: {other:?}"),
        }
        assert!((visits, job, locked) == (1, None, true));
        Ok(())
    });
}

#[test]
fn streams() {
    with_database(|db, _| {
        let orders = db.stream("orders");
        let first = orders.add([("customer", "ada"), ("total", "70")])?;
        orders.add([("customer", "bob"), ("total", "12")])?;
        for entry in orders.after(first) {
            let entry = entry?;
            println!("{}: {:?}", entry.id, entry.get("customer"));
        }
        let all = orders.after(EntryId::default()).collect::<flin::Result<Vec<_>>>()?;
        assert_eq!(
            all.iter().filter_map(|entry| entry.get("total")).collect::<Vec<_>>(),
            ["70", "12"]
        );
        assert_eq!((orders.trim(1)?, orders.length()?), (1, 1));
        Ok(())
    });
}

#[test]
fn atomic_changes_of_several_keys() {
    with_database(|db, _| {
        let mut batch = Batch::new();
        batch.set("account/ada", "70").set("account/grace", "130").delete("transfer/1");
        db.write(batch)?;
        assert_eq!(db.count()?, 2);
        Ok(())
    });
}

#[test]
fn queues() {
    with_database(|db, _| {
        let mails = db.queue("mails");
        mails.push("welcome ada")?;
        if let Some(mail) = mails.take(Duration::from_secs(30))? {
            println!("sending {:?}", mail.payload);
            mails.ack(&mail)?; // without it the message is delivered again after 30 seconds
        }
        assert_eq!(mails.lengths()?.ready, 0);
        Ok(())
    });
}

#[test]
fn queues_retry_and_keep_dead_letters() {
    with_database(|db, path| {
        let jobs = db.queue("jobs");
        jobs.set_max_deliveries(1)?;
        let low = jobs.push("low")?;
        let options = Push { priority: 9, deduplication: Some("once".into()), ..Push::default() };
        let high = jobs.push_with("high", options.clone())?;
        assert_eq!(jobs.push_with("again", options)?, high);
        assert!(low < high);

        let first = jobs.take(Duration::from_secs(60))?.expect("there are two");
        assert_eq!(first.payload, "high");
        assert!(jobs.nack(&first, Duration::ZERO, "broken")?);
        assert!(!jobs.ack(&first)?, "the nack has ended its lease");
        assert_eq!(jobs.dead()?[0].reason.as_deref(), Some(&b"broken"[..]));

        drop((jobs, db));
        let jobs = Flin::open(path)?.queue("jobs");
        assert_eq!(jobs.redrive_some(10, "lost")?, 0);
        assert_eq!(jobs.redrive()?, 1);
        let lengths = jobs.lengths()?;
        assert_eq!((lengths.ready, lengths.leased, lengths.dead), (2, 0, 0));
        Ok(())
    });
}

#[test]
fn scans() {
    with_database(|db, _| {
        db.set("account/ada", "70")?;
        for pair in db.scan_prefix("account/") {
            let (account, amount) = pair?;
            println!("{account:?} has {amount:?}");
        }
        let a_to_m = db.scan("account/a".."account/n").count();
        assert_eq!(a_to_m, 1);
        Ok(())
    });
}

#[test]
fn relaxed_durability() {
    with_database(|db, path| {
        drop(db);
        let db = Options::new().durability(Durability::Relaxed).open(path)?;
        db.set("a", "1")?; // survives the end of the process
        db.sync()?; // now it survives a power failure, too
        Ok(())
    });
}

#[test]
fn errors() {
    with_database(|db, _| {
        match db.set("film", vec![0; VALUE_BYTES_MAX + 1]) {
            Ok(()) => println!("done"),
            Err(Error::Refused(why)) => println!("invalid: {why}"),
            Err(Error::TryLater(why)) => println!("the disk is full: {why}"),
            Err(error) => return Err(error), // the disk failed: open the database again
        }
        assert_eq!(db.get("film")?, None);
        Ok(())
    });
}
