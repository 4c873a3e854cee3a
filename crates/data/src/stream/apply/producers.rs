//! Tracks idempotent producers, whose retried appends are only applied once.

use std::cmp::Ordering;

use bytes::Bytes;

use super::Stream;
use crate::apply::context::WriteResult;
use crate::collection::{Elements, Stored, load};
use crate::refusal::Refusal;
use crate::stream::layout::{PRODUCER_ALLOWANCE, ProducerState, producer};
use crate::stream::operation::Producer;
use flin_storage::engine::Result;

/// How long a producer is remembered after its last append.
const PRODUCER_RETENTION_MS: u64 = 24 * 60 * 60 * 1_000;

/// The number of producers that a stream remembers after an eviction.
const PRODUCERS_KEPT: usize = 1_000;

/// The number of new producers that a stream accepts between two evictions, from feature level 5.
const PRODUCERS_BETWEEN_EVICTIONS: u64 = 250;

impl Stream<'_> {
    /// Records the producer's sequence number, and returns whether this write is a retry of one
    /// that was already applied. Rejects a write that is out of order.
    pub(super) fn is_retry(&mut self, producer: Option<Producer>) -> WriteResult<bool> {
        let Some(producer) = producer else { return Ok(false) };
        match self.record_sequence(producer)? {
            Ordering::Less => Err(Refusal::SequenceTooSmall.into()),
            order => Ok(order.is_eq()),
        }
    }

    /// Compares a producer's sequence number with its previous one, and stores the new number if it
    /// is greater.
    fn record_sequence(&mut self, sent: Producer) -> Result<Ordering> {
        let element = producer(&sent.name);
        let known: Option<ProducerState> = load(&self.elements, &element)?;
        let order = known.map_or(Ordering::Greater, |known| sent.sequence.cmp(&known.sequence));
        if order.is_gt() {
            if known.is_none() {
                self.admit_producer()?;
            }
            let state = ProducerState { sequence: sent.sequence, seen_ms: self.now_ms };
            self.elements.put(element, state.encode())?;
        }
        Ok(order)
    }

    /// Frees up capacity for a new producer. An eviction reads all producers, so from feature level
    /// 5 many new producers share its cost.
    fn admit_producer(&mut self) -> Result<()> {
        if !self.is_format_5 {
            return self.evict_producers();
        }

        let allowance = match load::<u64>(&self.elements, PRODUCER_ALLOWANCE)? {
            Some(allowance @ 1..) => allowance - 1,
            _ => {
                self.evict_producers()?;
                PRODUCERS_BETWEEN_EVICTIONS
            }
        };
        self.elements.put(Bytes::from_static(PRODUCER_ALLOWANCE), allowance.encode()).map(drop)
    }

    /// Removes the producers that have been inactive for too long, and frees up capacity for one
    /// more.
    fn evict_producers(&mut self) -> Result<()> {
        let found = self.elements.with_prefix(&producer(b""))?;
        let mut producers = Vec::with_capacity(found.len());
        for (element, value) in found {
            let seen_ms = ProducerState::decode(value.clone())?.seen_ms;
            producers.push((seen_ms, element, value.len()));
        }

        producers.sort_unstable();
        let surplus = (producers.len() + 1).saturating_sub(PRODUCERS_KEPT);
        for (index, (seen_ms, element, bytes)) in producers.into_iter().enumerate() {
            if index < surplus || seen_ms.saturating_add(PRODUCER_RETENTION_MS) <= self.now_ms {
                self.elements.remove_existing(element, bytes);
            }
        }
        Ok(())
    }
}
