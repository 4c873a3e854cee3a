//! Finds the members in an area.

use bytes::Bytes;
use flin_data::operation::{REPLY_BYTES_MAX, Refusal, Score, SortedSetRead, scored_members};
use flin_resp::Value;
use flin_storage::merge::Direction;

use super::point::Point;
use super::shape::Shape;
use super::values::{distance_reply, point_reply};
use crate::errors;
use crate::redis::sorted_sets::access::scores_of;
use crate::transaction::atomic::{Atomic, Stop};

pub(super) struct Search {
    pub(super) key: Bytes,
    pub(super) center: Center,
    pub(super) shape: Shape,
    pub(super) unit_meters: f64,
    pub(super) output: Output,
}

pub(super) enum Center {
    Member(Bytes),
    Point(Point),
}

/// What becomes of the matches.
#[derive(Default)]
pub(super) struct Output {
    pub(super) order: Option<Direction>,
    pub(super) count: Option<usize>,
    /// Whether any `count` matches will do, instead of the nearest.
    pub(super) any: bool,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_coordinates: bool,
    pub(super) destination: Option<Bytes>,
    pub(super) stores_distance: bool,
}

struct Match {
    member: Bytes,
    score: Score,
    /// In the unit of the request.
    distance: Score,
}

impl Search {
    pub(super) fn run(&self, atomic: &mut Atomic<'_, '_>) -> Result<Value, Stop> {
        let output = &self.output;
        let mut matches = if atomic.sorted_set_size(&self.key)? == 0 {
            Vec::new()
        } else {
            self.matches(atomic)?
        };
        if output.order.is_some() || (output.count.is_some() && !output.any) {
            matches.sort_by_key(|found| found.distance);
        }
        let matches = output.order.unwrap_or(Direction::Ascending).order(matches.into_iter());
        let matches = matches.take(output.count.unwrap_or(usize::MAX));
        let Some(destination) = &output.destination else {
            return Ok(Value::Array(matches.map(|found| output.reply(found)).collect()));
        };
        let scored = |Match { member, score, distance }| {
            (member, if output.stores_distance { distance } else { score })
        };
        atomic.store_sorted_set(destination, matches.map(scored).collect())
    }

    fn matches(&self, atomic: &mut Atomic<'_, '_>) -> Result<Vec<Match>, Stop> {
        let center = self.center(atomic)?;
        let (mut matches, mut bytes) = (Vec::new(), 0);
        for range in self.shape.cover(center) {
            let candidates = atomic.read_sorted_set(&self.key, SortedSetRead::ascending(range))?;
            for (member, score) in scored_members(candidates) {
                let point = Point::of_score(score);
                if self.shape.contains(center, point) {
                    let distance =
                        Score::new(center.meters_to(point) / self.unit_meters).unwrap_or_default();
                    bytes += member.len() + size_of::<Score>();
                    matches.push(Match { member, score, distance });
                }
                if self.output.any && self.output.count == Some(matches.len()) {
                    return Ok(matches);
                }
            }
            if bytes > REPLY_BYTES_MAX {
                return Err(Refusal::ReplyTooLarge.into());
            }
        }
        Ok(matches)
    }

    fn center(&self, atomic: &mut Atomic<'_, '_>) -> Result<Point, Stop> {
        let members = match &self.center {
            Center::Point(point) => return Ok(*point),
            Center::Member(member) => vec![member.clone()],
        };
        match scores_of(atomic.read_sorted_set(&self.key, SortedSetRead::Scores { members })?)[..] {
            [Some(score)] => Ok(Point::of_score(score)),
            _ => Err(errors::constant("ERR could not decode requested zset member").into()),
        }
    }
}

impl Output {
    pub(super) fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_coordinates
    }

    fn reply(&self, Match { member, score, distance }: Match) -> Value {
        if !self.has_details() {
            return Value::Bulk(member);
        }
        let mut parts = vec![Value::Bulk(member)];
        parts.extend(self.with_distance.then(|| distance_reply(distance.get())));
        parts.extend(self.with_hash.then(|| Value::Integer(score.get() as i64)));
        parts.extend(self.with_coordinates.then(|| point_reply(Point::of_score(score))));
        Value::Array(parts)
    }
}
