//! Implements `GEOSEARCH`, `GEORADIUS` and their variants, which find the members within an area.

use bytes::Bytes;
use flin_data::operation::{Score, SortedSetRead, scored_members};
use flin_resp::Value;
use flin_storage::merge::Direction;

use super::point::Point;
use super::shape::Shape;
use super::values::{distance_reply, length, point, point_reply, unit_meters};
use crate::errors::{self, SYNTAX};
use crate::reply::check_size;
use crate::{Args, Result, Tx};

struct Search {
    key: Bytes,
    center: Center,
    shape: Shape,
    unit_meters: f64,
    output: Output,
}

pub(super) enum Center {
    Member(Bytes),
    Point(Point),
}

/// The options that control how matches are sorted, limited, and returned or stored.
#[derive(Default)]
struct Output {
    order: Option<Direction>,
    count: Option<usize>,
    /// Whether to accept any `count` matches, instead of the nearest ones.
    any: bool,
    with_distance: bool,
    with_hash: bool,
    with_coordinates: bool,
    destination: Option<Bytes>,
    stores_distance: bool,
}

struct Match {
    member: Bytes,
    score: Score,
    /// The distance from the center, in the request's unit.
    distance: Score,
}

pub(super) fn geosearch(tx: &mut Tx, args: &mut Args, stores: bool) -> Result {
    let destination = if stores { Some(args.parse()?) } else { None };
    let key = args.parse()?;
    let mut center = None;
    let mut area = None;
    let mut output = Output { destination, ..Output::default() };
    while let Some(name) = args.option() {
        match name.as_str() {
            "FROMMEMBER" if center.is_none() => center = Some(member(args)?),
            "FROMLONLAT" if center.is_none() => center = Some(coordinates(args)?),
            "BYRADIUS" if area.is_none() => area = Some(circle(args)?),
            "BYBOX" if area.is_none() => area = Some(rectangle(args)?),
            "STOREDIST" if stores => output.stores_distance = true,
            name => output.option(name, args)?,
        }
    }

    let missing = |names: &str| {
        Value::error(format!("ERR exactly one of {names} can be specified for {}", args.name))
    };
    let center = center.ok_or_else(|| missing("FROMMEMBER or FROMLONLAT"))?;
    let (shape, unit_meters) = area.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
    output.check("GEOSEARCHSTORE")?;

    Search { key, center, shape, unit_meters, output }.run(tx)
}

pub(super) fn georadius(
    tx: &mut Tx,
    args: &mut Args,
    parse_center: fn(&mut Args) -> Result<Center, Value>,
    may_store: bool,
) -> Result {
    let key = args.parse()?;
    let center = parse_center(args)?;
    let (shape, unit_meters) = circle(args)?;
    let mut output = Output::default();
    while let Some(name) = args.option() {
        match name.as_str() {
            "STORE" | "STOREDIST" if may_store => {
                // The command table does not declare this key, so it has no database prefix yet.
                let destination = tx.database.key(args.value()?);
                tx.database.check(&destination)?;
                output.destination = Some(destination);
                output.stores_distance = name == "STOREDIST";
            }
            name => output.option(name, args)?,
        }
    }

    output.check("STORE option in GEORADIUS")?;

    Search { key, center, shape, unit_meters, output }.run(tx)
}

impl Search {
    fn run(&self, tx: &mut Tx) -> Result {
        tx.begin()?;
        let output = &self.output;
        let mut matches =
            if tx.sorted_set_size(&self.key)? == 0 { Vec::new() } else { self.matches(tx)? };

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
        tx.store_sorted_set(destination, matches.map(scored).collect())
    }

    fn matches(&self, tx: &mut Tx) -> Result<Vec<Match>> {
        let center = self.center(tx)?;
        let mut matches = Vec::new();
        let mut bytes = 0;

        for range in self.shape.cover(center) {
            let candidates = tx.read_sorted_set(&self.key, SortedSetRead::ascending(range))?;
            for (member, score) in scored_members(candidates) {
                let point = Point::from_score(score);
                if self.shape.contains(center, point) {
                    let distance = Score::new(center.distance_meters(point) / self.unit_meters)
                        .unwrap_or_default();
                    bytes += member.len() + size_of::<Score>();
                    matches.push(Match { member, score, distance });
                }
                if self.output.any && self.output.count == Some(matches.len()) {
                    return Ok(matches);
                }
            }
            check_size(bytes)?;
        }
        Ok(matches)
    }

    fn center(&self, tx: &mut Tx) -> Result<Point> {
        let members = match &self.center {
            Center::Point(point) => return Ok(*point),
            Center::Member(member) => vec![member.clone()],
        };
        match tx.scores(&self.key, members)?.next().flatten() {
            Some(score) => Ok(Point::from_score(score)),
            None => Err(errors::static_error("ERR could not decode requested zset member").into()),
        }
    }
}

impl Output {
    fn option(&mut self, name: &str, args: &mut Args) -> Result<(), Value> {
        match name {
            "ASC" => self.order = Some(Direction::Ascending),
            "DESC" => self.order = Some(Direction::Descending),
            "ANY" => self.any = true,
            "WITHDIST" => self.with_distance = true,
            "WITHHASH" => self.with_hash = true,
            "WITHCOORD" => self.with_coordinates = true,
            "COUNT" => match usize::try_from(args.parse::<i64>()?) {
                Ok(count @ 1..) => self.count = Some(count),
                _ => return Err(errors::static_error("ERR COUNT must be > 0")),
            },
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    /// Rejects incompatible options. `store` is the name that the error message uses for the
    /// storing command or option.
    fn check(&self, store: &str) -> Result<(), Value> {
        if self.destination.is_some() && self.has_details() {
            return Err(Value::error(format!(
                "ERR {store} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        if self.any && self.count.is_none() {
            return Err(errors::static_error("ERR the ANY argument requires COUNT argument"));
        }
        Ok(())
    }

    fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_coordinates
    }

    fn reply(&self, Match { member, score, distance }: Match) -> Value {
        if !self.has_details() {
            return Value::Bulk(member);
        }
        let mut parts = vec![Value::Bulk(member)];
        parts.extend(self.with_distance.then(|| distance_reply(distance.get())));
        parts.extend(self.with_hash.then(|| Value::Integer(score.get() as i64)));
        parts.extend(self.with_coordinates.then(|| point_reply(Point::from_score(score))));
        Value::Array(parts)
    }
}

pub(super) fn member(args: &mut Args) -> Result<Center, Value> {
    args.parse().map(Center::Member)
}

pub(super) fn coordinates(args: &mut Args) -> Result<Center, Value> {
    point(args.value()?, args.value()?).map(Center::Point)
}

/// Parses `radius unit`. Returns the shape and the length of the unit in meters.
fn circle(args: &mut Args) -> Result<(Shape, f64), Value> {
    let radius = length("radius", args.value()?)?;
    if radius < 0.0 {
        return Err(errors::static_error("ERR radius cannot be negative"));
    }
    let unit = unit_meters(args.value()?)?;
    Ok((Shape::Circle { radius: radius * unit }, unit))
}

/// Parses `width height unit`. Returns the shape and the length of the unit in meters.
fn rectangle(args: &mut Args) -> Result<(Shape, f64), Value> {
    let width = length("width", args.value()?)?;
    let height = length("height", args.value()?)?;
    if width < 0.0 || height < 0.0 {
        return Err(errors::static_error("ERR height or width cannot be negative"));
    }
    let unit = unit_meters(args.value()?)?;
    Ok((Shape::Box { width: width * unit, height: height * unit }, unit))
}
