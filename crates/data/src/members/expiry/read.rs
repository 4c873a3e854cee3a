//! Hides expired fields from reads.

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_storage::mutant::{Bug, is_active};

use super::layout::{RESERVED, expiry_of, expiry_time_key, parse_expiry_time_key};
use crate::collection::{Elements, continue_if};
use crate::keys::{Extent, FieldExpiries, successor};
use crate::limits::PAGE_BYTES_MAX;
use crate::members::layout::element_of;
use crate::members::operation::{NO_EXPIRY, NO_FIELD};
use crate::read::collection::StoredCollection;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::Reply;
use flin_storage::engine::{Result, Visit};
use flin_storage::ids::Timestamp;

/// The maximum number of fields that are read before their expiry times are looked up.
const PAGE_FIELDS_MAX: usize = 8;

/// The members of a hash or set that have not expired.
pub(crate) struct LiveMembers<'a> {
    stored: StoredCollection<'a>,
    expiries: Option<FieldExpiries>,
    /// The number of expired fields among the fields that the read covers.
    expired: u64,
    now: Timestamp,
}

impl<'a> LiveMembers<'a> {
    /// Creates the view for a read of the `named` members, or of all members if `named` is empty.
    pub fn new(
        view: &PartitionView<'_>,
        stored: StoredCollection<'a>,
        named: &[Bytes],
    ) -> ReadResult<Self> {
        let expiries = FieldExpiries::parse(&stored.metadata);
        let now = view.now;
        let mut expired = 0;
        let mut latest = None;
        let mut count = |expires: Option<Timestamp>| {
            if expires.is_some_and(|expires| expires <= now) {
                expired += 1;
                latest = latest.max(expires);
            }
        };

        let due =
            expiries.filter(|bounds| bounds.earliest <= now && !is_active(Bug::ReadExpiredFields));
        if let Some(FieldExpiries { earliest, .. }) = due {
            for member in named {
                count(expiry_of(&stored, &element_of(member))?);
            }
            if named.is_empty() {
                let from = expiry_time_key(earliest, &[]);
                let to = expiry_time_key(now, RESERVED);
                stored.visit_range(&from, Some(&to), &mut |element, _| {
                    count(parse_expiry_time_key(element).map(|(expires, _)| expires));
                    ControlFlow::Continue(())
                })?;
            }
        }

        // The read cannot reply until all replicas agree that these fields have expired.
        view.has_expired(latest)?;
        Ok(LiveMembers { stored, expiries, expired, now })
    }

    fn has_expired(&self, field: &[u8]) -> Result<bool> {
        Ok(self.expired > 0 && expiry_of(&self.stored, field)?.is_some_and(|at| at <= self.now))
    }

    /// Reads a page of stored fields with their values. Paging is necessary because an engine does
    /// not have to allow lookups during a scan.
    fn page(&self, from: &[u8], to: Option<&[u8]>) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let mut page = Vec::new();
        let mut bytes = 0;
        self.stored.visit_range(from, to, &mut |field, value| {
            page.push((field.to_vec(), value.to_vec()));
            bytes += value.len();
            continue_if(page.len() < PAGE_FIELDS_MAX && bytes < PAGE_BYTES_MAX)
        })?;
        Ok(page)
    }

    /// Returns a member's expiry time in milliseconds, relative to now or, if `absolute` is set, to
    /// the Unix epoch.
    pub fn ttl(&self, member: &[u8], absolute: bool) -> Result<Reply> {
        let field = element_of(member);
        if self.get(&field)?.is_none() {
            return Ok(NO_FIELD);
        }
        let since = if absolute { 0 } else { self.now.0 };
        let expires = expiry_of(&self.stored, &field)?;
        Ok(expires.map_or(NO_EXPIRY, |expires| Reply::from_count(expires.0.saturating_sub(since))))
    }
}

impl Elements for LiveMembers<'_> {
    fn extent(&self) -> Extent {
        let extent = self.stored.extent();
        let fields = self.expiries.map_or(extent.count, |expiries| expiries.fields(extent));
        Extent { count: fields.saturating_sub(self.expired), ..extent }
    }

    fn get(&self, element: &[u8]) -> Result<Option<Bytes>> {
        if self.has_expired(element)? { Ok(None) } else { self.stored.get(element) }
    }

    fn visit_range(&self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        let to = to.or(self.expiries.map(|_| RESERVED));
        if self.expired == 0 {
            return self.stored.visit_range(from, to, visit);
        }

        let mut page = self.page(from, to)?;
        while let Some((last, _)) = page.last() {
            for (field, value) in &page {
                if !self.has_expired(field)? && visit(field, value).is_break() {
                    return Ok(());
                }
            }
            page = self.page(&successor(last), to)?;
        }
        Ok(())
    }
}
