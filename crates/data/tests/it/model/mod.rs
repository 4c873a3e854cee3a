//! The simplest possible model of a partition, which applies one write at a time to a single sorted
//! map.

mod lists;

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::keys::hash_of;
use flin_data::operation::{
    Condition, End, ExpireCondition, ExpireTime, Expiry, Kind, ListWrite, MemberPart, MembersRead,
    MembersWrite, Read, Refusal, Reply, TtlUnit, Write,
};

use self::lists::{change_list, query_list};

/// The value that a key holds.
#[derive(Clone, Debug, PartialEq)]
pub enum Held {
    String(Vec<u8>),
    /// The members of a hash or set with their values, in hash order.
    Members(Kind, BTreeMap<(u64, Bytes), Bytes>),
    List(Vec<Bytes>),
}

impl Held {
    pub fn kind(&self) -> Kind {
        match self {
            Held::String(_) => Kind::String,
            Held::Members(kind, _) => *kind,
            Held::List(_) => Kind::List,
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Held::String(_) => false,
            Held::Members(_, members) => members.is_empty(),
            Held::List(values) => values.is_empty(),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Model {
    pub keys: BTreeMap<Vec<u8>, (Held, Option<i64>)>,
    pub now: i64,
}

type Outcome = Result<Reply, Refusal>;

impl Model {
    pub fn write(&mut self, stamp: i64, write: &Write) -> Reply {
        self.now = self.now.max(stamp);
        match write {
            Write::Atomic(writes) => {
                Reply::Array(writes.iter().map(|write| self.write(stamp, write)).collect())
            }
            write => self.single(write).unwrap_or_else(Reply::Refused),
        }
    }

    pub fn any(&self, key: &Bytes) -> Option<(Held, Option<i64>)> {
        let entry = self.keys.get(&key[..])?;
        if entry.1.is_some_and(|at| at <= self.now) { None } else { Some(entry.clone()) }
    }

    /// Returns the value and expiry of a live string. String operations on other data types are
    /// rejected before this is called.
    fn live_string(&self, key: &Bytes) -> Option<(Vec<u8>, Option<i64>)> {
        match self.any(key)? {
            (Held::String(value), at) => Some((value, at)),
            _ => None,
        }
    }

    fn put(&mut self, key: &Bytes, value: Vec<u8>, at: Option<i64>) {
        self.store(key, Held::String(value), at);
    }

    fn store(&mut self, key: &Bytes, held: Held, at: Option<i64>) {
        if at.is_some_and(|at| at <= self.now) || held.is_empty() {
            self.keys.remove(&key[..]);
        } else {
            self.keys.insert(key.to_vec(), (held, at));
        }
    }

    fn check_kind(&self, key: &Bytes, kind: Kind) -> Result<(), Refusal> {
        match self.any(key) {
            Some((held, _)) if held.kind() != kind => Err(Refusal::WrongType),
            _ => Ok(()),
        }
    }

    fn resolve_expiry(&self, expiry: Expiry, old: Option<i64>) -> Result<Option<i64>, Refusal> {
        match expiry {
            Expiry::None => Ok(None),
            Expiry::Keep => Ok(old),
            Expiry::In(ms) if ms > 0 => {
                self.now.checked_add(ms).map(Some).ok_or(Refusal::InvalidExpire)
            }
            Expiry::At(ms) if ms > 0 => Ok(Some(ms)),
            _ => Err(Refusal::InvalidExpire),
        }
    }

    fn single(&mut self, write: &Write) -> Outcome {
        match write {
            Write::Set { key, expiry, return_old: true, .. } => {
                self.resolve_expiry(*expiry, None)?;
                self.check_kind(key, Kind::String)?;
            }
            Write::GetDel { key }
            | Write::GetEx { key, .. }
            | Write::Increment { key, .. }
            | Write::Append { key, .. }
            | Write::SetRange { key, .. }
            | Write::CompareAndSet { key, .. } => self.check_kind(key, Kind::String)?,
            _ => {}
        }

        Ok(match write {
            Write::Set { key, value, expiry, condition, return_old } => {
                let old = self.any(key);
                let at = self.resolve_expiry(*expiry, old.as_ref().and_then(|old| old.1))?;
                let holds = match condition {
                    Condition::Always => true,
                    Condition::IfAbsent => old.is_none(),
                    Condition::IfPresent => old.is_some(),
                };
                if holds {
                    self.put(key, value.to_vec(), at);
                }
                match (return_old, old) {
                    (true, Some((Held::String(old), _))) => Reply::Bytes(old.into()),
                    (true, None) => Reply::Nil,
                    _ => {
                        if holds {
                            Reply::Ok
                        } else {
                            Reply::Nil
                        }
                    }
                }
            }
            Write::SetMany { pairs } => {
                pairs.iter().for_each(|(key, value)| self.put(key, value.to_vec(), None));
                Reply::Ok
            }
            Write::GetDel { key } => {
                let old = self.live_string(key);
                self.keys.remove(&key[..]);
                Reply::from_value(old.map(|old| old.0.into()))
            }
            Write::GetEx { key, expiry } => {
                let Some((value, old)) = self.live_string(key) else { return Ok(Reply::Nil) };
                let at = self.resolve_expiry(*expiry, old)?;
                self.put(key, value.clone(), at);
                Reply::Bytes(value.into())
            }
            Write::Delete { keys } => {
                let mut deleted = 0;
                for key in keys {
                    deleted += i64::from(self.any(key).is_some());
                    self.keys.remove(&key[..]);
                }
                Reply::Int(deleted)
            }
            Write::Increment { key, by } => {
                let (text, at) = self.live_string(key).unwrap_or((b"0".to_vec(), None));
                let text = String::from_utf8(text).map_err(|_| Refusal::NotAnInteger)?;
                let number: i64 = text.parse().map_err(|_| Refusal::NotAnInteger)?;
                if number.to_string() != text {
                    return Err(Refusal::NotAnInteger);
                }
                let sum = number.checked_add(*by).ok_or(Refusal::Overflow)?;
                self.put(key, sum.to_string().into_bytes(), at);
                Reply::Int(sum)
            }
            Write::Append { key, value } => {
                let (old, at) = self.live_string(key).unwrap_or_default();
                let new = [&old[..], value].concat();
                let length = new.len() as i64;
                self.put(key, new, at);
                Reply::Int(length)
            }
            Write::SetRange { key, offset, value } => {
                let offset = usize::try_from(*offset).map_err(|_| Refusal::OffsetOutOfRange)?;
                let (mut new, at) = self.live_string(key).unwrap_or_default();
                if !value.is_empty() {
                    new.resize(new.len().max(offset + value.len()), 0);
                    new[offset..offset + value.len()].copy_from_slice(value);
                    self.put(key, new.clone(), at);
                }
                Reply::Int(new.len() as i64)
            }
            Write::Expire { key, at, condition } => {
                let new = match at {
                    ExpireTime::In(ms) => {
                        self.now.checked_add(*ms).ok_or(Refusal::InvalidExpire)?
                    }
                    ExpireTime::At(ms) => *ms,
                };
                let Some((held, old)) = self.any(key) else { return Ok(Reply::Int(0)) };
                let holds = match condition {
                    ExpireCondition::Always => true,
                    ExpireCondition::Nx => old.is_none(),
                    ExpireCondition::Xx => old.is_some(),
                    ExpireCondition::Gt => new > old.unwrap_or(i64::MAX),
                    ExpireCondition::Lt => old.is_none() || new < old.unwrap_or(i64::MAX),
                    ExpireCondition::XxLt => old.is_some() && new < old.unwrap_or(i64::MAX),
                };
                if holds {
                    self.store(key, held, Some(new));
                }
                Reply::Int(i64::from(holds))
            }
            Write::Persist { key } => match self.any(key) {
                Some((held, Some(_))) => {
                    self.store(key, held, None);
                    Reply::Int(1)
                }
                _ => Reply::Int(0),
            },
            Write::CompareAndSet { key, expected, value } => {
                let current = self.live_string(key).map(|current| Bytes::from(current.0));
                if current != *expected {
                    return Ok(Reply::from_value(current));
                }
                match value {
                    Some(value) => self.put(key, value.to_vec(), None),
                    None => drop(self.keys.remove(&key[..])),
                }
                Reply::Ok
            }
            Write::Members { key, kind, write } => {
                self.check_kind(key, *kind)?;
                let (held, at) =
                    self.any(key).unwrap_or((Held::Members(*kind, BTreeMap::new()), None));
                let Held::Members(_, mut members) = held else { return Err(Refusal::WrongType) };
                let reply = change_members(&mut members, write)?;
                self.store(key, Held::Members(*kind, members), at);
                reply
            }
            Write::List { key, write: ListWrite::Move { from, to, into } } => {
                self.check_kind(key, Kind::List)?;
                let Some((Held::List(mut source), at)) = self.any(key) else {
                    return Ok(Reply::Nil);
                };
                self.check_kind(to, Kind::List)?;
                let value = source.remove(if *from == End::Front { 0 } else { source.len() - 1 });
                if to != key {
                    self.store(key, Held::List(source), at);
                    source = Vec::new();
                }
                let (mut target, at) = match self.any(to) {
                    Some((Held::List(target), at)) if to != key => (target, at),
                    _ if to != key => (Vec::new(), None),
                    _ => (source, at),
                };
                target.insert(if *into == End::Front { 0 } else { target.len() }, value.clone());
                self.store(to, Held::List(target), at);
                Reply::Bytes(value)
            }
            Write::Json { .. }
            | Write::PutRecord { .. }
            | Write::Receipt { .. }
            | Write::Transaction { .. }
            | Write::Restore { .. }
            | Write::Database(_) => {
                panic!("{write:?} is not generated")
            }
            Write::List { key, write } => {
                self.check_kind(key, Kind::List)?;
                let (held, at) = self.any(key).unwrap_or((Held::List(Vec::new()), None));
                let Held::List(mut values) = held else { return Err(Refusal::WrongType) };
                let reply = change_list(&mut values, write)?;
                self.store(key, Held::List(values), at);
                reply
            }
            Write::SortedSet { .. }
            | Write::Queue { .. }
            | Write::Stream { .. }
            | Write::Topic { .. } => {
                panic!("sorted sets, queues, streams and topics have their own models")
            }
            Write::Atomic(_) | Write::IfUnchanged { .. } => return Err(Refusal::NestedBatch),
            Write::Ask(read) => return self.answer(read),
            Write::Flush => {
                self.keys.clear();
                Reply::Ok
            }
            // The number of records left to remove depends on which keys were accessed earlier, so
            // the test checks that separately.
            Write::ExpireDue { .. } | Write::IndexTimers => Reply::Int(0),
            Write::Rename { .. } | Write::String { .. } => unreachable!("tested against Redis"),
        })
    }

    /// Returns the reply to a non-paginated read at the time `now`.
    pub fn read(&mut self, now: i64, read: &Read) -> Reply {
        self.now = self.now.max(now);
        self.answer(read).unwrap_or_else(Reply::Refused)
    }

    fn answer(&self, read: &Read) -> Outcome {
        let value = |key: &Bytes| self.live_string(key).map(|entry| Bytes::from(entry.0));
        if let Read::Get { key } | Read::GetWithTtl { key } | Read::Length { key } = read {
            self.check_kind(key, Kind::String)?;
        }
        Ok(match read {
            Read::Get { key } => Reply::from_value(value(key)),
            Read::GetWithTtl { key } => match self.live_string(key) {
                None => Reply::Nil,
                Some((value, at)) => Reply::Array(vec![
                    Reply::Bytes(value.into()),
                    at.map_or(Reply::Nil, |at| Reply::Int(at - self.now)),
                ]),
            },
            Read::GetMany { keys } => {
                Reply::Array(keys.iter().map(|key| Reply::from_value(value(key))).collect())
            }
            Read::Exists { keys } => {
                Reply::Int(keys.iter().filter(|key| self.any(key).is_some()).count() as i64)
            }
            Read::Length { key } => Reply::Int(value(key).map_or(0, |value| value.len()) as i64),
            Read::Ttl { key, unit, absolute } => Reply::Int(match self.any(key) {
                None => -2,
                Some((_, None)) => -1,
                Some((_, Some(at))) => {
                    let ms = if *absolute { at } else { at - self.now };
                    if *unit == TtlUnit::Seconds { ms.saturating_add(500) / 1000 } else { ms }
                }
            }),
            Read::Type { key } => Reply::Type(self.any(key).map(|(held, _)| held.kind())),
            Read::Members { key, kind, read } => {
                self.check_kind(key, *kind)?;
                match self.any(key) {
                    Some((Held::Members(_, members), _)) => query_members(&members, read),
                    _ => query_members(&BTreeMap::new(), read),
                }
            }
            Read::List { key, read } => {
                self.check_kind(key, Kind::List)?;
                match self.any(key) {
                    Some((Held::List(values), _)) => query_list(&values, read),
                    _ => query_list(&[], read),
                }
            }
            Read::Count => Reply::Int(self.live_keys().len() as i64),
            other => panic!("{other:?} is covered by the paging tests"),
        })
    }

    pub fn live_keys(&self) -> Vec<Vec<u8>> {
        let live = |(_, at): &(Held, Option<i64>)| at.is_none_or(|at| at > self.now);
        self.keys.iter().filter(|(_, entry)| live(entry)).map(|(key, _)| key.clone()).collect()
    }
}

fn member_sort_key(member: &Bytes) -> (u64, Bytes) {
    (hash_of(member), member.clone())
}

fn change_members(stored: &mut BTreeMap<(u64, Bytes), Bytes>, write: &MembersWrite) -> Outcome {
    Ok(match write {
        MembersWrite::Put { members, if_absent } => {
            let before = stored.len();
            for (member, value) in members {
                if !(*if_absent && stored.contains_key(&member_sort_key(member))) {
                    stored.insert(member_sort_key(member), value.clone());
                }
            }
            Reply::Int((stored.len() - before) as i64)
        }
        MembersWrite::Remove { members } => {
            let removed =
                members.iter().filter(|member| stored.remove(&member_sort_key(member)).is_some());
            Reply::Int(removed.count() as i64)
        }
        MembersWrite::Increment { member, by } => {
            let old = stored.get(&member_sort_key(member)).map_or("0".into(), |old| old.clone());
            let text = String::from_utf8(old.to_vec()).map_err(|_| Refusal::MemberNotAnInteger)?;
            let number: i64 = text.parse().map_err(|_| Refusal::MemberNotAnInteger)?;
            if number.to_string() != text {
                return Err(Refusal::MemberNotAnInteger);
            }
            let sum = number.checked_add(*by).ok_or(Refusal::Overflow)?;
            stored.insert(member_sort_key(member), sum.to_string().into());
            Reply::Int(sum)
        }
        MembersWrite::IncrementFloat { .. } => unreachable!("tested against Redis"),
        MembersWrite::Expire { .. } | MembersWrite::Persist { .. } => unreachable!("not generated"),
        // The tests always pop every member, because popping fewer would be random.
        MembersWrite::Pop { .. } => {
            let all = std::mem::take(stored);
            Reply::Array(all.into_keys().map(|(_, member)| Reply::Bytes(member)).collect())
        }
    })
}

fn query_members(stored: &BTreeMap<(u64, Bytes), Bytes>, read: &MembersRead) -> Reply {
    let value = |member: &Bytes| stored.get(&member_sort_key(member)).cloned();
    match read {
        MembersRead::Count => Reply::Int(stored.len() as i64),
        MembersRead::Get { member } => Reply::from_value(value(member)),
        MembersRead::GetMany { members } => {
            Reply::Array(members.iter().map(|member| Reply::from_value(value(member))).collect())
        }
        MembersRead::Has { members } => Reply::Array(
            members.iter().map(|member| Reply::Int(i64::from(value(member).is_some()))).collect(),
        ),
        MembersRead::Ttl { .. } => unreachable!("not generated"),
        MembersRead::Length { member } => {
            Reply::Int(value(member).map_or(0, |value| value.len()) as i64)
        }
        MembersRead::All { part } => {
            let select_parts = |((_, member), value): (&(u64, Bytes), &Bytes)| match part {
                MemberPart::Member => vec![member.clone()],
                MemberPart::Value => vec![value.clone()],
                MemberPart::Both => vec![member.clone(), value.clone()],
            };
            Reply::Array(stored.iter().flat_map(select_parts).map(Reply::Bytes).collect())
        }
        other => panic!("{other:?} is tested separately"),
    }
}
