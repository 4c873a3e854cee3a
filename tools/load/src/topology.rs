//! The leaders of the hash slots, and the assignment of connections to servers.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};

use flin_resp::Value;

/// The number of hash slots of the Redis Cluster protocol.
const SLOTS: usize = 16_384;

/// The servers of a run, each with a fixed index.
#[derive(Clone, Debug)]
pub(crate) struct Topology {
    servers: Vec<Server>,
    /// The leader of each slot. Empty if every server accepts every key.
    leaders: Vec<usize>,
}

#[derive(Clone, Debug)]
struct Server {
    name: String,
    address: SocketAddr,
}

impl Topology {
    /// Creates a topology in which every server accepts every key.
    ///
    /// # Errors
    /// Returns the name that could not be resolved, and the error.
    pub(crate) fn without_slots(names: &[String]) -> Result<Topology, (String, std::io::Error)> {
        let mut topology = Topology { servers: Vec::new(), leaders: Vec::new() };
        for name in names {
            topology.index_of(name).map_err(|error| (name.clone(), error))?;
        }
        Ok(topology)
    }

    /// Updates the leaders from the `CLUSTER SLOTS` response of the server with index `asked`.
    ///
    /// # Errors
    /// Returns the reason that the response is invalid.
    pub(crate) fn update_from_slots(&mut self, answer: &Value, asked: usize) -> Result<(), String> {
        let asked = self.servers[asked].name.clone();
        let ranges = ranges(answer, &asked).ok_or_else(|| match answer {
            Value::Error(message) => message.to_string(),
            other => format!("CLUSTER SLOTS returned {other:?}"),
        })?;
        let mut leaders = vec![usize::MAX; SLOTS];
        for (first, last, name) in ranges {
            let leader = self.index_of(&name).map_err(|error| format!("{name}: {error}"))?;
            leaders[first..=last].fill(leader);
        }
        self.leaders = leaders;
        Ok(())
    }

    /// Returns whether the server leads the key's slot.
    pub(crate) fn leads(&self, server: usize, key: &[u8]) -> bool {
        self.leaders.is_empty() || self.leaders[key_slot(key)] == server
    }

    /// Returns whether the topology assigns slots to leaders.
    pub(crate) fn is_cluster(&self) -> bool {
        !self.leaders.is_empty()
    }

    pub(crate) fn address(&self, server: usize) -> SocketAddr {
        self.servers[server].address
    }

    pub(crate) fn name(&self, server: usize) -> &str {
        &self.servers[server].name
    }

    pub(crate) fn servers(&self) -> usize {
        self.servers.len()
    }

    /// Returns the servers that lead at least one slot.
    pub(crate) fn leaders(&self) -> Vec<usize> {
        (0..self.servers.len())
            .filter(|server| self.leaders.is_empty() || self.leaders.contains(server))
            .collect()
    }

    fn index_of(&mut self, name: &str) -> std::io::Result<usize> {
        if let Some(known) = self.servers.iter().position(|server| server.name == name) {
            return Ok(known);
        }
        let address = name.to_socket_addrs()?.next();
        let address = address.ok_or_else(|| std::io::Error::other("the name has no address"))?;
        self.servers.push(Server { name: name.to_owned(), address });
        Ok(self.servers.len() - 1)
    }
}

/// Returns a key's hash slot. Hash tags are not handled, because the generator's keys never contain
/// them.
fn key_slot(key: &[u8]) -> usize {
    usize::from(crc16::State::<crc16::XMODEM>::calculate(key)) % SLOTS
}

/// Parses the first slot, last slot and leader of each range. An empty host refers to the server
/// that was queried.
fn ranges(answer: &Value, asked: &str) -> Option<Vec<(usize, usize, String)>> {
    let Value::Array(ranges) = answer else { return None };
    let asked_host = asked.rsplit_once(':').map_or(asked, |(host, _)| host);
    let range = |range: &Value| {
        let Value::Array(fields) = range else { return None };
        let [Value::Integer(first), Value::Integer(last), Value::Array(leader), ..] = &fields[..]
        else {
            return None;
        };
        let first = usize::try_from(*first).ok()?;
        let last = usize::try_from(*last).ok()?;

        let host = match leader.first()? {
            Value::Bulk(host) if !host.is_empty() => std::str::from_utf8(host).ok()?,
            _ => asked_host,
        };
        let Value::Integer(port) = leader.get(1)? else { return None };
        (first <= last && last < SLOTS).then(|| (first, last, format!("{host}:{port}")))
    };
    ranges.iter().map(range).collect()
}

/// Spreads connections evenly across the leaders, moving as few connections as possible.
///
/// `current` holds each connection's current server, and the result holds its new server.
pub(crate) fn assign(current: &[usize], leaders: &[usize]) -> Vec<usize> {
    let share = current.len() / leaders.len();
    let mut extra = current.len() % leaders.len();
    let mut counts: BTreeMap<usize, usize> = leaders.iter().map(|server| (*server, 0)).collect();
    let mut admit = |server: usize| {
        let Some(count) = counts.get_mut(&server) else { return false };
        let is_extra = *count == share;
        let admitted = *count < share || (is_extra && extra > 0);
        if admitted {
            *count += 1;
            extra -= usize::from(is_extra);
        }
        admitted
    };

    // Keep each connection on its server while that server has capacity, then assign the rest
    // round-robin.
    let stays: Vec<Option<usize>> =
        current.iter().map(|&server| admit(server).then_some(server)).collect();
    let mut others = leaders.iter().copied().cycle();
    let mut next = || {
        others.find(|server| admit(*server)).expect("the leaders have room for every connection")
    };
    stays.into_iter().map(|stays| stays.unwrap_or_else(&mut next)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: i64, last: i64, host: &'static str, port: i64) -> Value {
        let leader = vec![Value::text(host), Value::Integer(port)];
        Value::Array(vec![Value::Integer(first), Value::Integer(last), Value::Array(leader)])
    }

    #[test]
    fn keys_belong_to_the_leaders_of_their_slots() {
        assert_eq!(key_slot(b"foo"), 12_182);
        let mut topology = Topology::without_slots(&["127.0.0.1:1".into()]).unwrap();
        assert!(topology.leads(0, b"foo"));

        let answer =
            Value::Array(vec![range(0, 9_999, "", 1), range(10_000, 16_383, "127.0.0.2", 2)]);
        topology.update_from_slots(&answer, 0).unwrap();
        assert_eq!([topology.leads(0, b"foo"), topology.leads(1, b"foo")], [false, true]);
        assert_eq!(topology.name(1), "127.0.0.2:2");

        let answer = Value::Array(vec![range(0, 16_383, "127.0.0.2", 2)]);
        topology.update_from_slots(&answer, 0).unwrap();
        assert_eq!(topology.leaders(), [1]);

        let rejection = Value::error("ERR This instance has cluster support disabled");
        assert!(topology.update_from_slots(&rejection, 0).unwrap_err().contains("disabled"));
        assert!(
            topology.update_from_slots(&Value::Array(vec![range(0, 16_384, "a", 1)]), 0).is_err()
        );
    }

    #[test]
    fn connections_are_assigned_evenly_and_moved_rarely() {
        // The only server is gone.
        assert_eq!(assign(&[9; 6], &[0, 1, 2]), [0, 1, 2, 0, 1, 2]);
        assert_eq!(assign(&[9; 4], &[0, 1, 2]), [0, 1, 2, 0]);
        assert_eq!(assign(&[9; 1], &[0, 1, 2]), [0]);
        // Server 2 is gone.
        assert_eq!(assign(&[0, 1, 2, 0], &[0, 1]), [0, 1, 1, 0]);
        // Server 3 is new.
        assert_eq!(assign(&[0, 1, 0, 1], &[0, 1, 3]), [0, 1, 0, 3]);
        assert_eq!(assign(&[1; 4], &[0, 1]), [1, 1, 0, 0]);
    }
}
