//! Compares the source and the target at the end of a migration.
//!
//! Both sides are read with the same commands that applications use, so that a bug in the RDB
//! decoder or in the replay shows up as a difference. The target's expected contents depend on the
//! source:
//!
//! | source | the target must match |
//! |---|---|
//! | a server that was followed | its current state, with no extra keys if the target was empty |
//! | a server that refuses to be read again | the [`Ledger`] of what was read from it |
//! | any other server | its current state |
//! | a file | the file, read a second time |
//!
//! After an export to a file, both the source and the file must match the ledger. Keys that were
//! reported as omitted are skipped, as is any data that has expired. If the comparison lacks
//! permissions or temporary space, a notice reports this.

mod checker;
mod findings;
mod fingerprint;
mod ledger;

pub(crate) use ledger::Ledger;

use std::io::{self, Read};

use flin_rdb::read_file;

use crate::client::{Client, is_forbidden};
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::load::Target;
use crate::monitor::{Monitor, Notice, Progress, Stage};
use crate::selection::Selection;
use crate::source::read_all_keys;
use crate::source::scan::ReadMode;
use crate::threads::in_parallel;
use checker::{Checker, Expect};
use findings::Findings;
use fingerprint::{Clock, Difference, Fingerprint, Fingerprinter};

/// Compares the source and target after the cut-over, when the source no longer receives writes.
pub(crate) fn compare_after_follow(
    sources: &[Endpoint],
    target: &Target,
    monitor: &Monitor,
) -> Result {
    run_and_report(monitor, || {
        let checker = Checker::new(sources, &target.endpoint, monitor)?;
        let mut parts = in_parallel(sources, |source| checker.check_server(source, true))?;
        let extra_keys = checker.find_extra_keys(sources)?;
        if !target.replace {
            parts.push(extra_keys);
        } else if extra_keys.count() > 0 {
            monitor.notify(Notice::ExtraKeys(extra_keys.count()));
        }
        Ok(Findings::merge(parts))
    })
}

/// Compares the source and target after a copy.
pub(crate) fn compare_after_copy(
    sources: &[Endpoint],
    ledgers: Vec<Ledger>,
    target: &Target,
    monitor: &Monitor,
) -> Result {
    run_and_report(monitor, || {
        let checker = Checker::new(sources, &target.endpoint, monitor)?;
        let compare_with_now = || {
            let mut parts = in_parallel(sources, |source| checker.check_server(source, false))?;
            // If the source has fewer keys than were copied, some have expired or been deleted, so
            // look for them in the target.
            let Progress { compared, keys, .. } = monitor.progress();
            if compared < keys && !target.replace {
                parts.push(checker.find_extra_keys(sources)?);
            }
            Ok(Findings::merge(parts))
        };

        let reason = match compare_with_now() {
            Ok(findings) => return Ok(findings),
            Err(error @ Error::Refused { .. }) => format!("it was not read again: {error}"),
            Err(error) => return Err(error),
        };

        monitor.update(|progress| progress.compared = 0);
        let findings = Findings::merge(in_parallel(ledgers, |mut ledger| {
            checker.check(|expect| {
                let mut fingerprints = ledger.fingerprints().map_err(Error::Ledger)?;
                fingerprints.try_for_each(|fingerprint| expect(fingerprint.map_err(Error::Ledger)?))
            })
        })?);
        if findings.count() == 0 {
            monitor.notify(Notice::ComparedAsRead(reason));
        }
        Ok(findings)
    })
}

pub(crate) fn compare_imported_file(
    file: &mut dyn Read,
    target: &Endpoint,
    monitor: &Monitor,
) -> Result {
    run_and_report(monitor, || {
        let checker = Checker::new(&[], target, monitor)?;
        checker.check(|expect| read_fingerprints(file, &target.selection, expect))
    })
}

/// Checks that both the source and an exported file still match the ledger of the export.
pub(crate) fn compare_after_export(
    source: &Endpoint,
    file: &mut dyn Read,
    mut ledger: Ledger,
    monitor: &Monitor,
) -> Result {
    run_and_report(monitor, || {
        require_unchanged(source, &mut ledger, monitor)?;
        check_exported_file(file, &mut ledger, monitor)
    })
}

/// Reads the source a second time, and fails unless it has the same keys and values as `first`. If
/// it has, they are the source's data at the moment between the two passes.
fn require_unchanged(source: &Endpoint, first: &mut Ledger, monitor: &Monitor) -> Result {
    let mut second = Ledger::new();
    read_all_keys(&mut Client::lazy(source), ReadMode::Dump, &mut |event| {
        second.record(&event);
        Ok(())
    })?;

    // Only now is it known which data may have expired in the meantime.
    let clock = Checker::new(&[], source, monitor)?.clock();
    if lasting_hash(first, clock, monitor)? != lasting_hash(&mut second, clock, monitor)? {
        return Err(Error::ChangedDuringExport);
    }
    Ok(())
}

/// Returns a hash of the keys in `ledger` that does not depend on their order.
fn lasting_hash(ledger: &mut Ledger, clock: Clock, monitor: &Monitor) -> Result<u64> {
    let mut sum = 0_u64;
    for fingerprint in ledger.fingerprints().map_err(Error::Ledger)? {
        let fingerprint = fingerprint.map_err(Error::Ledger)?;
        if !monitor.is_omitted(fingerprint.key.database, &fingerprint.key.name) {
            sum = sum.wrapping_add(fingerprint.lasting_hash(clock));
        }
    }
    Ok(sum)
}

/// Compares an exported file with its ledger, which lists the keys in the same order.
fn check_exported_file(
    file: &mut dyn Read,
    ledger: &mut Ledger,
    monitor: &Monitor,
) -> Result<Findings> {
    // Nothing expires in a file.
    const CLOCK: Clock = Clock { horizon_ms: 0, is_exact: true };
    let is_kept = |fingerprint: &Fingerprint| {
        !monitor.is_omitted(fingerprint.key.database, &fingerprint.key.name)
    };

    let fingerprints = ledger.fingerprints().map_err(Error::Ledger)?;
    let mut expected = fingerprints
        .filter(|fingerprint: &io::Result<_>| fingerprint.as_ref().map_or(true, is_kept));
    let mut findings = Findings::default();
    read_fingerprints(file, &Selection::default(), &mut |actual| {
        if !is_kept(&actual) {
            return Ok(());
        }
        monitor.update(|progress| progress.compared += 1);
        for fingerprint in expected.by_ref() {
            let fingerprint = fingerprint.map_err(Error::Ledger)?;
            if fingerprint.key.database == actual.key.database
                && fingerprint.key.name == actual.key.name
            {
                findings.set(&fingerprint.key, fingerprint.difference(Some(&actual), CLOCK));
                return Ok(());
            }
            findings.set(&fingerprint.key, Some(Difference::Missing));
        }
        findings.set(&actual.key, Some(Difference::Extra));
        Ok(())
    })?;

    for fingerprint in expected {
        findings.set(&fingerprint.map_err(Error::Ledger)?.key, Some(Difference::Missing));
    }
    Ok(findings)
}

fn read_fingerprints(file: &mut dyn Read, selection: &Selection, visit: Expect<'_>) -> Result {
    let mut fingerprinter = Fingerprinter::default();
    read_file(
        file,
        selection.filter(|event| fingerprinter.push(&event).map_or(Ok(()), &mut *visit)),
    )
}

/// Runs a comparison, and reports its findings or the reason that it is not possible.
fn run_and_report(monitor: &Monitor, compare: impl FnOnce() -> Result<Findings>) -> Result {
    monitor.update(|progress| progress.stage = Stage::Comparing);
    let error = match compare() {
        Ok(findings) => return findings.report(monitor),
        Err(error) => error,
    };

    // Missing permissions or an unusable ledger only skip the comparison. They do not fail the
    // migration.
    match &error {
        Error::Refused { reason, .. } if is_forbidden(reason) => {}
        Error::Ledger(_) => {}
        _ => return Err(error),
    }

    monitor.update(|progress| progress.compared = 0);
    monitor.notify(Notice::NotCompared(error.to_string()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;
    use std::sync::mpsc::channel;

    use flin_rdb::{Element, Event, FileWriter, Flavor, Key};

    use super::*;

    fn events(pairs: &[(&'static str, &'static str)]) -> impl Iterator<Item = Event> {
        pairs.iter().flat_map(|&(name, value)| {
            let key = Key { name: name.into(), ..Key::default() };
            [Event::Key(key), Event::Element(Element::String(value.into())), Event::EndOfKey]
        })
    }

    #[test]
    fn hash_of_a_ledger_covers_names_and_values_but_not_order_or_expired_keys() {
        let hash = |events: Vec<Event>| {
            let mut ledger = Ledger::new();
            events.iter().for_each(|event| ledger.record(event));
            let clock = Clock { horizon_ms: 100, is_exact: true };
            lasting_hash(&mut ledger, clock, &Monitor::default()).unwrap()
        };
        let original = hash(events(&[("a", "1"), ("b", "2")]).collect());

        let mut same: Vec<_> = events(&[("brief", "0"), ("b", "2"), ("a", "1")]).collect();
        same[0] = Event::Key(Key { name: "brief".into(), expiry_ms: Some(100), database: 0 });
        assert_eq!(hash(same), original);

        for changed in [&[("a", "1"), ("c", "2")][..], &[("a", "2"), ("b", "1")], &[("a", "1")]] {
            assert_ne!(hash(events(changed).collect()), original, "{changed:?}");
        }
    }

    #[test]
    fn keys_that_an_exported_file_lacks_or_changes_are_named() {
        let mut ledger = Ledger::new();
        let mut file = Vec::new();
        events(&[("a", "1"), ("b", "2"), ("c", "3"), ("d", "4")])
            .for_each(|event| ledger.record(&event));
        let mut writer = FileWriter::new(Cursor::new(&mut file), Flavor::Any).unwrap();
        events(&[("b", "2"), ("c", "9")]).for_each(|event| _ = writer.write(event).unwrap());
        writer.finish().unwrap();

        let (sender, notices) = channel();
        let monitor = Monitor::new(move |notice| sender.send(notice.to_string()).unwrap());
        let findings = check_exported_file(&mut &file[..], &mut ledger, &monitor).unwrap();
        assert!(matches!(findings.report(&monitor), Err(Error::Different(3))));
        assert_eq!(
            notices.try_iter().collect::<Vec<_>>(),
            [
                "differs: key \"a\" of database 0: it is missing from the target",
                "differs: key \"c\" of database 0: it has a different value in the target",
                "differs: key \"d\" of database 0: it is missing from the target",
            ]
        );
    }
}
