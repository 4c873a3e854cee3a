//! Hides expired fields from reads.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::layout::{RESERVED, expiring, expiry_of};
use crate::collection::Elements;
use crate::engine::{Result, Visit};
use crate::ids::Timestamp;
use crate::keys::{Extent, FieldExpiries};
use crate::members::layout::element_of;
use crate::members::operation::{NO_EXPIRY, NO_FIELD};
use crate::read::collection::StoredCollection;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::Reply;

/// The members of a hash or set that have not expired.
pub(crate) struct LiveMembers<'a> {
    stored: StoredCollection<'a>,
    expiries: Option<FieldExpiries>,
    expired: BTreeSet<Bytes>,
    now: Timestamp,
}

impl<'a> LiveMembers<'a> {
    /// For a read of the `named` members, or of all if it names none.
    pub fn new(
        view: &PartitionView<'_>,
        stored: StoredCollection<'a>,
        named: &[Bytes],
    ) -> ReadResult<Self> {
        let expiries = FieldExpiries::parse(&stored.metadata);
        let mut expired = BTreeSet::new();
        if let Some(FieldExpiries { earliest, .. }) = expiries.filter(|it| it.earliest <= view.now)
        {
            let limit = if named.is_empty() { usize::MAX } else { 0 };
            let mut candidates = expiring(&stored, earliest..=view.now, limit)?;
            for field in named.iter().map(|member| element_of(member)) {
                candidates.extend(expiry_of(&stored, &field)?.map(|expires| (expires, field)));
            }
            for (expires, field) in candidates {
                expired.extend(view.has_expired(Some(expires))?.then_some(field));
            }
        }
        Ok(LiveMembers { stored, expiries, expired, now: view.now })
    }

    /// When a member expires, in milliseconds from now or, if `absolute`, since the Unix epoch.
    pub fn ttl(&self, member: &[u8], absolute: bool) -> Result<Reply> {
        let field = element_of(member);
        if self.get(&field)?.is_none() {
            return Ok(NO_FIELD);
        }
        let since = if absolute { 0 } else { self.now.0 };
        let expires = expiry_of(&self.stored, &field)?;
        Ok(expires.map_or(NO_EXPIRY, |expires| Reply::of_count(expires.0.saturating_sub(since))))
    }
}

impl Elements for LiveMembers<'_> {
    fn extent(&self) -> Extent {
        let extent = self.stored.extent();
        let fields = self.expiries.map_or(extent.count, |expiries| expiries.fields(extent));
        Extent { count: fields.saturating_sub(self.expired.len() as u64), ..extent }
    }

    fn get(&self, element: &[u8]) -> Result<Option<Bytes>> {
        if self.expired.contains(element) { Ok(None) } else { self.stored.get(element) }
    }

    fn visit_range(&self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        let to = to.or(self.expiries.map(|_| RESERVED));
        self.stored.visit_range(from, to, &mut |element, value| {
            if self.expired.contains(element) {
                ControlFlow::Continue(())
            } else {
                visit(element, value)
            }
        })
    }
}
