//! Copies data from one server to another.

use crate::client::Client;
use crate::compare::{self, Ledger};
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::follow::Followers;
use crate::load::{Target, load};
use crate::monitor::{Monitor, Notice, Stage};
use crate::source::health::Health;
use crate::source::replication::Replica;
use crate::source::scan::read_libraries;
use crate::source::shards::{Shard, shards};
use crate::source::{Method, check_selection, permissions, read_all};
use crate::threads::in_parallel;

/// Copies the selected keys and all functions from a server, or from all shards of its Redis
/// Cluster.
///
/// # Errors
/// Returns an [`Error`] on failure. Keys that were already written remain in the target.
pub fn copy_server(
    source: &Endpoint,
    target: &Target,
    method: Method,
    monitor: &Monitor,
) -> Result {
    permissions::require(source, method)?;
    let mut client = Client::connect(source)?;
    target.check()?;
    target.check_libraries(|emit| read_libraries(&mut client, emit))?;
    if target.replace && may_be_same_server(&mut client, &mut Client::lazy(&target.endpoint))? {
        return Err(Error::SameServer);
    }

    let before = shards(&mut client)?;
    let selection = target.endpoint.selection.in_source();
    let endpoint = |shard: &Shard| Endpoint {
        address: shard.address.clone(),
        selection: selection.clone(),
        ..source.clone()
    };
    let sources: Vec<_> = before.iter().map(endpoint).collect();
    check_selection(&sources, &selection)?;

    let mut healths = Vec::new();
    for source in &sources {
        // Each shard has its own users.
        permissions::require(source, method)?;
        let mut client = Client::connect(source)?;
        if method == Method::Follow {
            permissions::warn_follower(&mut client, monitor);
        }
        // Check every shard for resharding, because only the two shards involved know that a slot
        // is migrating.
        shards(&mut client)?;
        healths.push(Health::check(&mut client)?);
        monitor.set_source_stage(&source.address, Stage::Preparing);
    }

    let abort = |_: &Error| monitor.abort();
    if method == Method::Follow {
        let followers = Followers::new(target, sources.len(), monitor);
        in_parallel(&sources, |source| followers.follow(source).inspect_err(abort))?;
        require_same_shards(&mut client, &before)?;
        if target.compare {
            compare::compare_after_follow(&sources, target, monitor)?;
        }
        return Ok(());
    }

    let ledgers = in_parallel(&sources, |source| {
        copy_once(source, target, method, monitor).inspect_err(abort)
    })?;
    require_same_shards(&mut client, &before)?;
    recheck_sources(&sources, &healths)?;

    if !target.compare {
        return Ok(());
    }
    let compared = compare::compare_after_copy(&sources, ledgers, target, monitor);

    // The comparison misses a write to a key that it has already read, so ask the sources too.
    // Their answer says nothing about a selection, because other applications keep writing.
    match compared {
        compared if !selection.is_everything() => compared,
        Ok(()) | Err(Error::Different(_)) if recheck_sources(&sources, &healths)? => {
            Err(Error::SourceWritten)
        }
        compared => compared,
    }
}

fn require_same_shards(client: &mut Client, before: &[Shard]) -> Result {
    if before.len() > 1 && shards(client)? != before { Err(Error::Resharding) } else { Ok(()) }
}

/// Fails if a source may have lost data during the copy. Returns whether any source is known to
/// have received writes.
fn recheck_sources(sources: &[Endpoint], before: &[Health]) -> Result<bool> {
    let mut is_written = false;
    for (source, before) in sources.iter().zip(before) {
        is_written |= before.check_again(&mut Client::lazy(source))?;
    }
    Ok(is_written)
}

/// Returns whether the source and target may be the same server, in which case a large key would be
/// deleted while it is being read. Two Flin servers always count as possibly the same, because node
/// ids do not identify their cluster.
fn may_be_same_server(source: &mut Client, target: &mut Client) -> Result<bool> {
    let id = source.info("server", "run_id")?;
    let has_same_id = id.is_some() && id == target.info("server", "run_id")?;
    Ok(has_same_id || source.is_flin()? && target.is_flin()?)
}

/// Copies one source without following it. Returns the ledger of the keys that were read, which is
/// empty unless the target will be compared.
fn copy_once(
    source: &Endpoint,
    target: &Target,
    method: Method,
    monitor: &Monitor,
) -> Result<Ledger> {
    monitor.set_source_stage(&source.address, Stage::Copying);
    let mut ledger = Ledger::new();
    load(&target.endpoint, monitor, &|_| {}, |write| {
        let mut emit = |event| {
            if target.compare {
                ledger.record(&event);
            }
            write(event)
        };

        // Prefer a snapshot, but fall back to scanning if the source does not allow replication.
        if method == Method::Snapshot {
            let replica = Replica::start(source, false);
            match replica.and_then(|mut replica| replica.read_snapshot(&mut emit)) {
                Err(Error::NoReplication(reason)) => monitor.notify(Notice::Scanning(reason)),
                result => return result,
            }
            permissions::require(source, Method::Scan)?;
        }
        read_all(&mut Client::lazy(source), &mut emit)
    })?;
    Ok(ledger)
}
