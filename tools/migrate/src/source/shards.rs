//! Finds the primaries of a Redis Cluster.

use flin_rdb::request;

use crate::client::Client;
use crate::error::{Error, Result};

/// A server that holds a subset of the keys.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Shard {
    pub(crate) address: String,
    slots: String,
}

/// Returns the shards of the client's cluster. A standalone server is treated as a single shard.
pub(crate) fn shards(client: &mut Client) -> Result<Vec<Shard>> {
    let address = client.endpoint.address.clone();
    if !client.is_cluster()? {
        return Ok(vec![Shard { address, slots: String::new() }]);
    }
    if client.is_flin()? {
        return Err(Error::ClusterTarget(address));
    }

    let nodes = client.text(request!["CLUSTER", "NODES"])?;
    let mut shards: Vec<_> = nodes.lines().filter_map(|line| primary(line, &address)).collect();
    // `CLUSTER NODES` lists migrating slots in brackets.
    if shards.is_empty() || shards.iter().any(|shard| shard.slots.contains('[')) {
        return Err(Error::Resharding);
    }
    shards.sort();
    Ok(shards)
}

/// Parses `id ip:port@bus[,hostname] flags primary ping pong epoch link slots...`.
fn primary(line: &str, own_address: &str) -> Option<Shard> {
    let words: Vec<_> = line.splitn(9, ' ').collect();
    let [_, addresses, flags, _, _, _, _, _, slots] = words[..] else { return None };
    let (ip, port) = addresses.split('@').next()?.rsplit_once(':')?;
    let address = match addresses.split(',').nth(1).filter(|name| !name.is_empty()) {
        Some(hostname) => format!("{hostname}:{port}"),
        None if flags.contains("myself") && ip.is_empty() => own_address.to_owned(),
        None if ip.contains(':') => format!("[{ip}]:{port}"),
        None => format!("{ip}:{port}"),
    };
    flags.contains("master").then(|| Shard { address, slots: slots.to_owned() })
}
