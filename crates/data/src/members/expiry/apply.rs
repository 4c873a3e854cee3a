//! Sets and clears the expiry times of fields, and removes expired fields.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::layout::{
    RESERVED, expiring_fields, expiry_of, expiry_time_key, field_expiry_key, parse_expiry_time_key,
};
use crate::apply::collection::Collection;
use crate::apply::context::{ApplyContext, WriteResult};
use crate::apply::expiry::holds;
use crate::collection::{Elements, ReversibleElements, map_range};
use crate::keys::{FieldExpiries, Kind};
use crate::members::layout::element_of;
use crate::members::operation::{NO_EXPIRY, NO_FIELD};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::operation::ExpireCondition;
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

/// Removes at most `limit` expired fields from the hash at `key`. Returns the number of removed
/// fields.
pub(crate) fn remove_due(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    limit: usize,
) -> Result<usize> {
    let now = context.now();
    let Some(collection) = context.collection(key, Kind::Hash)? else { return Ok(0) };
    let mut hash = ExpiringHash::new(collection, now);
    hash.remove_due(limit)?;
    let expired = hash.finish()?;
    if expired > 0 {
        context.buffer.event_log.record(key, "hexpired");
    }
    Ok(expired)
}

/// A hash that is being modified, together with the expiry times of its fields.
pub(crate) struct ExpiringHash<'o> {
    pub collection: Collection<'o>,
    /// The number of fields that were removed because they had expired.
    expired: usize,
    pub now: Timestamp,
    /// Whether the earliest or latest expiry was removed, so that the bounds have to be recomputed.
    has_stale_bounds: bool,
}

impl<'o> ExpiringHash<'o> {
    pub fn new(collection: Collection<'o>, now: Timestamp) -> Self {
        ExpiringHash { collection, expired: 0, now, has_stale_bounds: false }
    }

    /// Removes at most `limit` expired fields, earliest first.
    pub fn remove_due(&mut self, limit: usize) -> Result<()> {
        let Some(expiries) = self.collection.field_expiries else { return Ok(()) };
        let due = expiring_fields(&self.collection, expiries.earliest..=self.now, limit)?;
        due.into_iter().try_for_each(|(expires, field)| self.remove_expired(field, expires))
    }

    /// Prepares a write to the field with this element. If the field has expired, it is removed.
    /// Otherwise, its expiry is removed unless `keeps_expiry` is set.
    pub fn prepare(&mut self, field: Bytes, keeps_expiry: bool) -> Result<()> {
        match self.expiry(&field)? {
            Some(expires) if expires <= self.now => self.remove_expired(field, expires)?,
            Some(expires) if !keeps_expiry => self.remove_expiry(&field, expires),
            _ => {}
        }
        Ok(())
    }

    /// Executes `MembersWrite::Expire`.
    pub fn expire(
        &mut self,
        members: &[Bytes],
        expires: Timestamp,
        condition: ExpireCondition,
    ) -> WriteResult {
        if self.collection.field_expiries.is_none() && self.has_reserved_element()? {
            return Err(Refusal::ReservedField.into());
        }
        let replies =
            members.iter().map(|member| self.expire_field(element_of(member), expires, condition));
        Ok(Reply::Array(replies.collect::<Result<_>>()?))
    }

    fn expire_field(
        &mut self,
        field: Bytes,
        expires: Timestamp,
        condition: ExpireCondition,
    ) -> Result<Reply> {
        let Some(value) = self.collection.get(&field)? else { return Ok(NO_FIELD) };
        let old = self.expiry(&field)?;
        if !holds(condition, old, expires) {
            return Ok(Reply::Int(0));
        }

        if let Some(old) = old {
            self.remove_expiry(&field, old);
        }
        if expires <= self.now {
            self.collection.remove_existing(field, value.len());
            return Ok(Reply::Int(2));
        }
        self.insert_expiry(&field, expires);
        Ok(Reply::Int(1))
    }

    /// Executes `MembersWrite::Persist` for one field.
    pub fn persist(&mut self, member: &[u8]) -> Result<Reply> {
        let field = element_of(member);
        let Some(expires) = self.expiry(&field)? else {
            return Ok(self.collection.get(&field)?.map_or(NO_FIELD, |_| NO_EXPIRY));
        };
        self.remove_expiry(&field, expires);
        Ok(Reply::Int(1))
    }

    /// Updates the record. Returns the number of fields that were removed because they had expired.
    pub fn finish(mut self) -> Result<usize> {
        if self.has_stale_bounds {
            self.tighten_bounds()?;
        }

        let mut hash = self.collection;
        let expires = hash.field_expiries.and_then(|expiries| expiries.record_expiry(hash.extent));
        if expires.is_some_and(|at| at <= self.now) {
            hash.clear();
        }
        hash.finish();
        Ok(self.expired)
    }

    fn expiry(&self, field: &[u8]) -> Result<Option<Timestamp>> {
        self.collection.field_expiries.map_or(Ok(None), |_| expiry_of(&self.collection, field))
    }

    fn insert_expiry(&mut self, field: &[u8], expires: Timestamp) {
        let hash = &mut self.collection;
        hash.insert_new(field_expiry_key(field), Bytes::copy_from_slice(&expires.0.to_be_bytes()));
        hash.insert_new(expiry_time_key(expires, field), Bytes::new());
        let none =
            FieldExpiries { count: 0, earliest: expires, latest: expires, of_key: hash.key_expiry };
        let all = hash.field_expiries.get_or_insert(none);
        all.count += 1;
        all.earliest = all.earliest.min(expires);
        all.latest = all.latest.max(expires);
    }

    fn remove_expiry(&mut self, field: &[u8], expires: Timestamp) {
        let hash = &mut self.collection;
        hash.remove_existing(field_expiry_key(field), size_of::<u64>());
        hash.remove_existing(expiry_time_key(expires, field), 0);
        if let Some(all) = hash.field_expiries.take().filter(|all| all.count > 1) {
            hash.field_expiries = Some(FieldExpiries { count: all.count - 1, ..all });
            self.has_stale_bounds |= expires == all.earliest || expires == all.latest;
        }
    }

    fn remove_expired(&mut self, field: Bytes, expires: Timestamp) -> Result<()> {
        self.remove_expiry(&field, expires);
        self.expired += 1;
        self.collection.remove(field).map(drop)
    }

    /// Recomputes the earliest and latest expiry. It searches only between the old bounds, because
    /// the tombstones of earlier expiries are outside them.
    fn tighten_bounds(&mut self) -> Result<()> {
        let Some(mut all) = self.collection.field_expiries else { return Ok(()) };
        let first = expiring_fields(&self.collection, all.earliest..=all.latest, 1)?.pop();
        all.earliest = first.map_or(all.earliest, |(expires, _)| expires);

        let from = expiry_time_key(all.earliest, &[]);
        let to = expiry_time_key(all.latest, RESERVED);
        self.collection.visit_back(&from, &to, &mut |element, _| {
            all.latest = parse_expiry_time_key(element).map_or(all.latest, |(expires, _)| expires);
            ControlFlow::Break(())
        })?;
        self.collection.field_expiries = Some(all);
        Ok(())
    }

    fn has_reserved_element(&self) -> Result<bool> {
        Ok(!map_range(&self.collection, (RESERVED, None), 1, |_, _| ())?.is_empty())
    }
}
