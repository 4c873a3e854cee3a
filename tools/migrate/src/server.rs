//! Copies from one server to another.

use std::thread;

use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::error::{Error, join, root_cause};
use crate::follow::Followers;
use crate::load::{Target, load};
use crate::monitor::{Monitor, Notice, Stage};
use crate::source::read_all;
use crate::source::replication::Replica;
use crate::source::shards::shards;

/// How a server is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// At one moment, as a replica. If the server refuses that, it is scanned.
    Snapshot,
    /// As a replica, with all later writes until [`Monitor::cut_over`].
    Follow,
    /// Key by key.
    Scan,
}

/// Copies all keys and functions of a server, or of all shards of its Redis Cluster.
///
/// # Errors
/// [`Error`]; keys that were written before it stay.
pub fn copy_server(
    source: &Endpoint,
    target: &Target,
    method: Method,
    monitor: &Monitor,
) -> Result<(), Error> {
    let mut client = Client::connect(source)?;
    target.check()?;
    if target.replace && may_be_same_server(&mut client, &mut Client::lazy(&target.endpoint))? {
        return Err(Error::SameServer);
    }
    let before = shards(&mut client)?;
    let sources: Vec<_> = before
        .iter()
        .map(|shard| Endpoint { address: shard.address.clone(), ..source.clone() })
        .collect();
    for source in &sources {
        // Only the two shards of a migrating slot know of it.
        shards(&mut Client::connect(source)?)?;
        monitor.set_source(&source.address, Stage::Preparing, 0);
    }
    if method == Method::Follow {
        let followers = Followers::new(target, sources.len(), monitor);
        let followed = in_parallel(&sources, monitor, |source| followers.follow(source));
        followed.and(followers.finish())?;
    } else {
        in_parallel(&sources, monitor, |source| {
            copy_once(source, &target.endpoint, method, monitor)
        })?;
    }
    if before.len() > 1 && shards(&mut client)? != before {
        return Err(Error::Resharding);
    }
    Ok(())
}

/// A large key would be deleted while it is read. The ids of Flin's nodes do not tell their cluster.
fn may_be_same_server(source: &mut Client, target: &mut Client) -> Result<bool, Error> {
    let id = source.info("server", "run_id")?;
    let has_same_id = id.is_some() && id == target.info("server", "run_id")?;
    Ok(has_same_id || source.is_flin()? && target.is_flin()?)
}

fn in_parallel(
    sources: &[Endpoint],
    monitor: &Monitor,
    copy: impl Fn(&Endpoint) -> Result<(), Error> + Sync,
) -> Result<(), Error> {
    let copy = &|source| copy(source).inspect_err(|_| monitor.abort());
    thread::scope(|scope| {
        let threads: Vec<_> =
            sources.iter().map(|source| scope.spawn(move || copy(source))).collect();
        root_cause(threads.into_iter().map(join))
    })
}

fn copy_once(
    source: &Endpoint,
    target: &Endpoint,
    method: Method,
    monitor: &Monitor,
) -> Result<(), Error> {
    monitor.set_source(&source.address, Stage::Copying, 0);
    load(target, monitor, &|_| {}, |loader| {
        let mut emit = |event| loader.write(event);
        if method == Method::Snapshot {
            match Replica::start(source, false)
                .and_then(|mut replica| replica.read_snapshot(&mut emit))
            {
                Err(Error::NoReplication(reason)) => monitor.notify(Notice::Scanning(reason)),
                result => return result,
            }
        }
        read_all(&mut Client::lazy(source), &mut emit)
    })
}
