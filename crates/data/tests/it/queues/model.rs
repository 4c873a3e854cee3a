//! The model of a queue.

use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Place {
    Ready,
    Delayed(u64),
    Leased(u64),
    Dead(&'static str),
}

#[derive(Clone, Debug)]
pub struct ModelMessage {
    id: u64,
    payload: Bytes,
    priority: u8,
    deliveries: u32,
    forgiven: u32,
    expires: Option<u64>,
    pub place: Place,
}

/// A model queue that keeps all of its messages in id order.
#[derive(Default)]
pub struct Model {
    pub messages: Vec<ModelMessage>,
    pub known: BTreeMap<Bytes, (u64, u64)>,
    settings: BTreeMap<QueueSetting, u64>,
    now: u64,
}

impl Model {
    fn setting(&self, setting: QueueSetting) -> u64 {
        let default = || QueueSettings::default().get(setting);
        self.settings.get(&setting).copied().unwrap_or_else(default)
    }

    /// Advances the clock to `now`, processing due events one at a time.
    pub fn settle(&mut self, now: u64) {
        self.now = now;
        loop {
            let returns = self.messages.iter().filter_map(|held| match held.place {
                Place::Delayed(moment) | Place::Leased(moment) => Some((moment, 0, held.id)),
                Place::Ready | Place::Dead(_) => None,
            });
            let ends = self.messages.iter().filter_map(|held| match held.place {
                Place::Ready | Place::Delayed(_) => Some((held.expires?, 1, held.id)),
                Place::Leased(_) | Place::Dead(_) => None,
            });
            let Some((_, what, id)) = returns.chain(ends).filter(|due| due.0 <= now).min() else {
                return;
            };

            let at = self.messages.iter().position(|held| held.id == id).expect("it is there");
            if what == 1 {
                self.messages.remove(at);
            } else if let Place::Leased(_) = self.messages[at].place {
                self.take_back(at, 0, "its lease ended");
            } else {
                self.make_ready(at);
            }
        }
    }

    fn make_ready(&mut self, at: usize) {
        if self.messages[at].expires.is_some_and(|moment| moment <= self.now) {
            self.messages.remove(at);
        } else {
            self.messages[at].place = Place::Ready;
        }
    }

    fn take_back(&mut self, at: usize, delay_ms: u64, reason: &'static str) {
        let limit = self.setting(QueueSetting::MaxDeliveries);
        let held = &mut self.messages[at];
        if limit > 0 && u64::from(held.deliveries - held.forgiven) >= limit {
            held.place = Place::Dead(reason);
        } else if delay_ms > 0 && held.expires.is_none_or(|moment| moment > self.now) {
            held.place = Place::Delayed(self.now + delay_ms);
        } else {
            self.make_ready(at);
        }
    }

    /// Returns the indexes of the ready messages, in the order in which they will be leased.
    pub fn ready(&self) -> Vec<usize> {
        let is_ready = |at: &usize| self.messages[*at].place == Place::Ready;
        let mut ready: Vec<_> = (0..self.messages.len()).filter(is_ready).collect();
        ready.sort_by_key(|at| std::cmp::Reverse(self.messages[*at].priority));
        ready
    }

    fn count(&self, counts: impl Fn(Place) -> bool) -> usize {
        self.messages.iter().filter(|held| counts(held.place)).count()
    }

    /// Returns the index of the message that `receipt` refers to, if the receipt is still valid.
    fn find_leased(&self, receipt: Receipt) -> Option<usize> {
        let at = self.messages.iter().position(|held| held.id == receipt.id)?;
        let held = &self.messages[at];
        let is_leased = matches!(held.place, Place::Leased(_));
        (is_leased && held.deliveries == receipt.delivery).then_some(at)
    }

    /// Applies a write. `ids` are the message ids that the partition assigned.
    pub fn change(&mut self, write: &QueueWrite, mut ids: impl Iterator<Item = u64>) -> Reply {
        match write {
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, .. } => {
                let mut replies = Vec::new();
                for message in messages {
                    let id = ids.next().unwrap_or_default();
                    match self.push(message, *priority, *delay_ms, *ttl_ms, id) {
                        Err(refusal) if replies.is_empty() => return refusal.into(),
                        Err(refusal) => replies.push(refusal.into()),
                        Ok(id) => replies.push(Reply::Int(id as i64)),
                    }
                }
                Reply::Array(replies)
            }
            QueueWrite::Lease { count, visible_ms, taker: None } => {
                let default = self.setting(QueueSetting::VisibilityMs);
                let visible_ms = visible_ms.unwrap_or(default);
                let mut next = self.ready();
                next.truncate(*count as usize);
                let leased = next.iter().map(|at| {
                    let held = &mut self.messages[*at];
                    held.deliveries += 1;
                    held.place = Place::Leased(self.now + visible_ms);
                    let receipt = Receipt { id: held.id, delivery: held.deliveries };
                    message_reply(held, (visible_ms > 0).then(|| receipt.to_string()))
                });
                let leased = leased.collect();
                if visible_ms == 0 {
                    let gone: Vec<_> = next.iter().map(|at| self.messages[*at].id).collect();
                    self.messages.retain(|held| !gone.contains(&held.id));
                }
                Reply::Array(leased)
            }
            QueueWrite::Acknowledge { receipts } => self.for_each_leased(receipts, |model, at| {
                model.messages.remove(at);
            }),
            QueueWrite::Return { receipts, delay_ms, .. } => {
                self.for_each_leased(receipts, |model, at| model.take_back(at, *delay_ms, "no"))
            }
            QueueWrite::Extend { receipts, visible_ms } => {
                self.for_each_leased(receipts, |model, at| {
                    model.messages[at].place = Place::Leased(model.now + visible_ms.max(&1));
                })
            }
            QueueWrite::Redrive { count, after, reason } => {
                let reason_part = std::str::from_utf8(reason).expect("words");
                let mut dead = Vec::new();
                let mut last = 0;
                let mut all = self.messages.iter().filter_map(|held| match &held.place {
                    Place::Dead(reason) if held.id > *after => Some((held.id, *reason)),
                    _ => None,
                });
                let has_more = loop {
                    let Some((id, reason)) = all.next() else { break false };
                    if dead.len() == *count as usize {
                        break true;
                    }
                    last = id;
                    dead.extend(reason.contains(reason_part).then_some(id));
                };
                for id in &dead {
                    let at = self.messages.iter().position(|held| held.id == *id).expect("there");
                    self.messages[at].forgiven = self.messages[at].deliveries;
                    self.make_ready(at);
                }
                let last = if has_more { last as i64 } else { 0 };
                Reply::Array(vec![Reply::Int(dead.len() as i64), Reply::Int(last)])
            }
            QueueWrite::RedriveOne { id } | QueueWrite::RemoveDead { id } => {
                let is_target =
                    |held: &ModelMessage| held.id == *id && matches!(held.place, Place::Dead(_));
                let Some(at) = self.messages.iter().position(is_target) else {
                    return Reply::Int(0);
                };
                if let QueueWrite::RedriveOne { .. } = write {
                    if self.messages[at].expires.is_some_and(|expires| expires <= self.now) {
                        return Reply::Int(-1);
                    }
                    self.messages[at].forgiven = self.messages[at].deliveries;
                    self.make_ready(at);
                } else {
                    self.messages.remove(at);
                }
                Reply::Int(1)
            }
            QueueWrite::Remove { .. } => unreachable!("requires feature level 4"),
            QueueWrite::Purge => {
                self.known.clear();
                Reply::Int(std::mem::take(&mut self.messages).len() as i64)
            }
            QueueWrite::Delete => {
                let existed = !self.messages.is_empty() || !self.known.is_empty();
                let is_set = QueueSetting::ALL
                    .into_iter()
                    .any(|setting| self.setting(setting) != QueueSettings::default().get(setting));
                (self.messages, self.known, self.settings) = Default::default();
                Reply::Int(i64::from(existed || is_set))
            }
            QueueWrite::Configure { settings, schedule: None } => {
                let shards = self.setting(QueueSetting::Shards);
                let is_fewer = |(setting, value): &(_, u64)| {
                    *setting == QueueSetting::Shards && *value < shards
                };
                if settings.iter().any(is_fewer) {
                    return Refusal::FewerShards.into();
                }
                self.settings.extend(settings.iter().copied());
                Reply::Ok
            }
            _ => unreachable!("the model has no writes of feature level 5"),
        }
    }

    fn push(
        &mut self,
        message: &Message,
        priority: u8,
        delay_ms: u64,
        ttl_ms: Option<u64>,
        id: u64,
    ) -> Result<u64, Refusal> {
        if let Some(deduplication_id) = &message.deduplication
            && let Some((until, id)) = self.known.get(deduplication_id)
            && *until > self.now
        {
            return Ok(*id);
        }

        let limit = self.setting(QueueSetting::MaxLength);
        if limit > 0 && self.count(|place| !matches!(place, Place::Dead(_))) as u64 >= limit {
            let ready = self.ready();
            let lowest = ready.last().map(|at| self.messages[*at].priority);
            let oldest = ready.iter().find(|at| Some(self.messages[**at].priority) == lowest);
            match oldest.filter(|_| self.setting(QueueSetting::DropOldest) == 1) {
                Some(at) => drop(self.messages.remove(*at)),
                None => return Err(Refusal::QueueFull),
            }
        }

        if let Some(deduplication_id) = &message.deduplication {
            let until = self.now + self.setting(QueueSetting::DeduplicationMs);
            self.known.insert(deduplication_id.clone(), (until, id));
        }

        let kept_ms = ttl_ms.unwrap_or(self.setting(QueueSetting::RetentionMs));
        let place = if delay_ms > 0 { Place::Delayed(self.now + delay_ms) } else { Place::Ready };
        self.messages.push(ModelMessage {
            id,
            payload: message.payload.clone(),
            priority,
            deliveries: 0,
            forgiven: 0,
            expires: (kept_ms > 0).then_some(self.now + kept_ms),
            place,
        });
        Ok(id)
    }

    fn for_each_leased(
        &mut self,
        receipts: &[Receipt],
        mut act: impl FnMut(&mut Self, usize),
    ) -> Reply {
        let mut valid_count = 0;
        for receipt in receipts {
            if let Some(at) = self.find_leased(*receipt) {
                act(self, at);
                valid_count += 1;
            }
        }
        Reply::Int(valid_count)
    }

    /// Returns the lengths as observed at `now`, without moving any messages.
    pub fn lengths(&self, now: u64) -> Reply {
        let ready = self.count(|place| match place {
            Place::Ready => true,
            Place::Delayed(moment) | Place::Leased(moment) => moment <= now,
            Place::Dead(_) => false,
        });
        let leased = self.count(|place| matches!(place, Place::Leased(moment) if moment > now));
        let delayed = self.count(|place| matches!(place, Place::Delayed(moment) if moment > now));
        let dead = self.count(|place| matches!(place, Place::Dead(_)));
        Reply::Array([ready, leased, delayed, dead].map(|count| Reply::Int(count as i64)).to_vec())
    }

    /// Returns the ids of all messages in a state, in listing order.
    pub fn listed(&self, state: MessageState, now: u64) -> Vec<u64> {
        let order = |held: &ModelMessage| match (held.place, state) {
            (Place::Ready, MessageState::Ready) => Some(u64::from(9 - held.priority)),
            (Place::Delayed(until) | Place::Leased(until), MessageState::Ready) => {
                (until <= now).then_some(until)
            }
            (Place::Delayed(until), MessageState::Delayed)
            | (Place::Leased(until), MessageState::Leased) => (until > now).then_some(until),
            (Place::Dead(_), MessageState::Dead) => Some(0),
            _ => None,
        };
        let mut found: Vec<_> =
            self.messages.iter().filter_map(|held| Some((order(held)?, held.id))).collect();
        found.sort_unstable();
        found.into_iter().map(|(_, id)| id).collect()
    }
}

pub fn message_reply(held: &ModelMessage, note: Option<String>) -> Reply {
    Reply::Array(vec![
        Reply::Int(held.id as i64),
        Reply::from_value(note.map(Bytes::from)),
        Reply::Bytes(held.payload.clone()),
        Reply::Int(i64::from(held.deliveries)),
        Reply::Array(Vec::new()),
    ])
}
