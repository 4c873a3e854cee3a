//! Scans key-value pairs in key order across all partitions, one page at a time.
//!
//! Keys are hashed to partitions, so a page needs the first pairs from every partition. The
//! partitions are queried a few at a time, and only the smallest pairs seen so far are kept.
//! Anything past the last kept pair (the *horizon*) no longer needs to be requested. Memory use is
//! therefore bounded by the kept pairs plus the replies from the few in-flight partitions, and
//! later partitions read little more than is returned.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::operation::{PairPage, Read, Reply};
use flin_dispatch::keyspace::Keyspace;
use flin_groups::routing::requests::Route;
use flin_proto::keys::scan_response::Pair;
use flin_proto::keys::{ScanRequest, ScanResponse};
use flin_storage::ids::PartitionId;
use futures::{StreamExt, TryStreamExt};
use tonic::Status;

use super::convert;
use crate::api::auth::Login;

/// The default number of pairs per page.
const LIMIT_DEFAULT: u32 = 1_000;
/// The maximum number of pairs per page.
const LIMIT_MAX: u32 = 10_000;
/// The size limit for a page's keys and values. A page always holds at least one pair. Clients
/// limit messages to 4 MiB by default.
const PAGE_BYTES_MAX: usize = 3 << 20;
/// The number of partitions that are queried concurrently.
const PARTITION_CONCURRENCY: usize = 4;

/// The parameters of a scan.
#[derive(Debug)]
pub(super) struct Range {
    from: Bytes,
    to: Option<Bytes>,
    limit: u32,
    route: Route,
}

impl Range {
    pub(super) fn of(request: ScanRequest) -> Result<Self, Status> {
        let ScanRequest { from, to, limit, consistency } = request;
        if limit > LIMIT_MAX {
            return Err(Status::invalid_argument(format!("limit is {limit}, at most {LIMIT_MAX}")));
        }
        let limit = if limit == 0 { LIMIT_DEFAULT } else { limit };
        let route = convert::route(consistency)?;
        let range = Range { from, to: Some(to).filter(|to| !to.is_empty()), limit, route };
        range.read(range.to.clone()).check().map_err(convert::refusal)?;
        Ok(range)
    }

    fn read(&self, to: Option<Bytes>) -> Read {
        Read::ScanRange { from: self.from.clone(), to, limit: self.limit }
    }
}

/// Returns the first page of the pairs in `range` that `login` may `GET`. Neither the page's length
/// nor the next page's position depends on keys that the user may not read, because a caller could
/// otherwise infer those keys' names by varying the range.
pub(super) async fn readable_page(
    keyspace: &Keyspace<'_>,
    mut range: Range,
    login: &Login,
) -> Result<ScanResponse, Status> {
    if login.user().reads_all_under(b"") {
        return page(keyspace, &range).await;
    }

    let mut readable = Page::new(range.limit as usize);
    // Read one extra pair, whose key becomes the position of the next page.
    range.limit = LIMIT_MAX.min(range.limit + 1);
    loop {
        let ScanResponse { pairs, next } = page(keyspace, &range).await?;
        let pairs =
            pairs.into_iter().filter(|pair| login.allows(&["get".into(), pair.key.clone()]));
        let pairs = pairs.map(|Pair { key, value }| (key, value)).collect();
        readable.merge(PairPage { pairs, next: None });

        let ahead = next.as_deref().and_then(|next| login.user().next_visible(next));
        let Some(ahead) = ahead.filter(|_| readable.horizon.is_none()) else {
            return Ok(readable.into_response());
        };
        range.from = Bytes::copy_from_slice(ahead);
        range.limit = LIMIT_DEFAULT;
    }
}

/// Returns the first page of `range`.
async fn page(keyspace: &Keyspace<'_>, range: &Range) -> Result<ScanResponse, Status> {
    let mut page = Page::new(range.limit as usize);
    if range.to.as_ref().is_some_and(|to| *to <= range.from) {
        return Ok(page.into_response());
    }

    let keyspace = &Keyspace { route: range.route, ..*keyspace };
    let all: Vec<PartitionId> = (0..keyspace.partitions).map(PartitionId).collect();
    for few in all.chunks(PARTITION_CONCURRENCY) {
        let to = page.horizon.clone().or_else(|| range.to.clone());
        let read = range.read(to);
        let mut replies = futures::stream::iter(few.to_vec())
            .map(|partition| keyspace.read_partition(partition, read.clone()))
            .buffer_unordered(PARTITION_CONCURRENCY);
        while let Some(reply) = replies.try_next().await? {
            match reply {
                Reply::Pairs(found) => page.merge(found),
                reply => return Err(convert::unexpected(&reply)),
            }
        }
    }

    Ok(page.into_response())
}

/// The smallest pairs found so far. For the partitions merged so far, the page contains every pair
/// in the range that is below the horizon.
struct Page {
    limit: usize,
    pairs: BTreeMap<Bytes, Bytes>,
    bytes: usize,
    /// The first key that may be missing from the page.
    horizon: Option<Bytes>,
}

impl Page {
    fn new(limit: usize) -> Self {
        Page { limit, pairs: BTreeMap::new(), bytes: 0, horizon: None }
    }

    fn merge(&mut self, found: PairPage) {
        if let Some(next) = found.next {
            self.lower_horizon(next);
        }

        for (key, value) in found.pairs {
            if self.horizon.as_ref().is_some_and(|horizon| key >= *horizon) {
                break;
            }
            self.bytes += key.len() + value.len();
            self.pairs.insert(key, value);
            while self.pairs.len() > self.limit
                || (self.bytes > PAGE_BYTES_MAX && self.pairs.len() > 1)
            {
                let last = self.pairs.last_key_value().map(|(key, _)| key.clone());
                self.lower_horizon(last.expect("more than one pair is there"));
            }
        }
    }

    /// Lowers the horizon to `key`, unless it is already lower, and drops the pairs beyond it.
    fn lower_horizon(&mut self, key: Bytes) {
        if self.horizon.as_ref().is_some_and(|horizon| *horizon <= key) {
            return;
        }
        for (key, value) in self.pairs.split_off(&key) {
            self.bytes -= key.len() + value.len();
        }
        self.horizon = Some(key);
    }

    fn into_response(self) -> ScanResponse {
        let pairs = self.pairs.into_iter().map(|(key, value)| Pair { key, value });
        ScanResponse { pairs: pairs.collect(), next: self.horizon }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(keys: &[&'static str], next: Option<&'static str>) -> PairPage {
        let pairs = keys.iter().map(|key| (Bytes::from(*key), Bytes::from_static(b"v"))).collect();
        PairPage { pairs, next: next.map(Bytes::from) }
    }

    fn keys(response: &ScanResponse) -> Vec<&str> {
        response.pairs.iter().map(|pair| std::str::from_utf8(&pair.key).unwrap()).collect()
    }

    #[test]
    fn page_has_no_keys_beyond_the_scan_position_of_any_partition() {
        let mut page = Page::new(10);
        page.merge(found(&["a", "d", "g"], Some("h")));
        page.merge(found(&["b", "c"], Some("e")));
        page.merge(found(&["f", "z"], None));
        let response = page.into_response();
        assert_eq!(keys(&response), ["a", "b", "c", "d"]);
        assert_eq!(response.next.as_deref(), Some(&b"e"[..]));
    }

    #[test]
    fn limit_keeps_the_smallest_keys_and_returns_where_to_continue() {
        let mut page = Page::new(3);
        page.merge(found(&["b", "d", "f"], None));
        page.merge(found(&["a", "c", "e"], None));
        let response = page.into_response();
        assert_eq!(keys(&response), ["a", "b", "c"]);
        assert_eq!(response.next.as_deref(), Some(&b"d"[..]));
    }

    #[test]
    fn page_is_bounded_in_bytes_and_never_empty() {
        let large = Bytes::from(vec![0; PAGE_BYTES_MAX]);
        let pairs = |keys: &[&'static str]| PairPage {
            pairs: keys.iter().map(|key| (Bytes::from(*key), large.clone())).collect(),
            next: None,
        };
        let mut page = Page::new(10);
        page.merge(pairs(&["b", "c"]));
        page.merge(pairs(&["a"]));
        assert_eq!(page.bytes, PAGE_BYTES_MAX + 1);
        let response = page.into_response();
        assert_eq!(keys(&response), ["a"]);
        assert_eq!(response.next.as_deref(), Some(&b"b"[..]));
    }

    #[test]
    fn last_page_is_marked_as_last() {
        let mut page = Page::new(3);
        page.merge(found(&["b"], None));
        page.merge(found(&["a", "c"], None));
        assert_eq!(page.into_response().next, None);
    }
}
