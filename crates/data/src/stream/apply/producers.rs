//! Idempotent producers: an append that is repeated is done once.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::Stream;
use crate::collection::{Elements, Stored, load};
use crate::stream::layout::{ProducerState, producer};
use crate::stream::operation::Producer;
use flin_storage::engine::Result;

/// How long a producer is remembered after its last append.
const RETENTION_MS: u64 = 24 * 60 * 60 * 1_000;

/// The most producers that a stream remembers.
const PRODUCERS_MAX: usize = 1_000;

impl Stream<'_> {
    /// Compares a producer's sequence number with its last one, and stores it if it is greater.
    pub(super) fn record_sequence(&mut self, sent: Producer) -> Result<Ordering> {
        let element = producer(&sent.name);
        let known: Option<ProducerState> = load(&self.elements, &element)?;
        let order = known.map_or(Ordering::Greater, |known| sent.sequence.cmp(&known.sequence));
        if order.is_gt() {
            if known.is_none() {
                self.evict_producers()?;
            }
            let state = ProducerState { sequence: sent.sequence, seen_ms: self.now_ms };
            self.elements.put(element, state.encode())?;
        }
        Ok(order)
    }

    /// Removes the producers that were silent for too long, and makes room for one more.
    fn evict_producers(&mut self) -> Result<()> {
        let prefix = producer(b"");
        let mut found = Vec::new();
        self.elements.visit_prefix(&prefix, &prefix, &mut |element, value| {
            found.push((Bytes::copy_from_slice(element), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        let mut producers = Vec::with_capacity(found.len());
        for (element, value) in found {
            let seen_ms = ProducerState::decode(value.clone())?.seen_ms;
            producers.push((seen_ms, element, value.len()));
        }
        producers.sort_unstable();
        let surplus = (producers.len() + 1).saturating_sub(PRODUCERS_MAX);
        for (index, (seen_ms, element, bytes)) in producers.into_iter().enumerate() {
            if index < surplus || seen_ms.saturating_add(RETENTION_MS) <= self.now_ms {
                self.elements.remove_existing(element, bytes);
            }
        }
        Ok(())
    }
}
