//! Commands on geospatial indexes: sorted sets whose scores are geohashes.
//!
//! Geometry stays out of the state machine, because trigonometric functions differ between machines.

mod point;
mod query;
mod search;
mod shape;
mod values;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{AddCondition, Read, Reply, SortedSetRead, SortedSetWrite};
use flin_data::slot::partition_of_key;
use flin_resp::Value;
use flin_resp::commands::Command;

use self::point::Point;
use super::sorted_sets::access::{read, scores_of, write};
use super::sorted_sets::formats::changed;
use super::{Merge, Plan, atomic};
use crate::errors::SYNTAX;
use crate::operation::Operation;
use crate::reply::{Format, first};

pub(super) fn plan(
    command: &Command,
    arguments: &[Bytes],
    partitions: u16,
    database: Database,
) -> Result<Plan, Value> {
    let (key, rest) = (&arguments[0], &arguments[1..]);
    let scores =
        |format: Format| Ok(read(key, SortedSetRead::Scores { members: rest.to_vec() }, format));
    match command.name {
        "geoadd" => add(key, rest),
        "geodist" => distance(key, rest, partitions),
        "geohash" => scores(geohashes),
        "geopos" => scores(positions),
        _ => {
            let search = query::parse(command, arguments, database)?;
            Ok(atomic(move |atomic| search.run(atomic)))
        }
    }
}

/// `[NX|XX] [CH] longitude latitude member [longitude latitude member ...]`
fn add(key: &Bytes, mut arguments: &[Bytes]) -> Result<Plan, Value> {
    let (mut condition, mut format): (_, Format) = (AddCondition::default(), first);
    while let [option, rest @ ..] = arguments {
        match &option.to_ascii_uppercase()[..] {
            b"NX" => condition.if_absent = true,
            b"XX" => condition.if_present = true,
            b"CH" => format = changed,
            _ => break,
        }
        arguments = rest;
    }
    let (places @ [_, ..], []) = arguments.as_chunks::<3>() else { return Err(SYNTAX) };
    if condition.if_absent && condition.if_present {
        return Err(SYNTAX);
    }
    let members = places.iter().map(|[longitude, latitude, member]| {
        Ok((member.clone(), values::point(longitude, latitude)?.score()))
    });
    let members = members.collect::<Result<_, Value>>()?;
    Ok(write(key, SortedSetWrite::Add { members, condition }, format))
}

/// `member member [unit]`
fn distance(key: &Bytes, arguments: &[Bytes], partitions: u16) -> Result<Plan, Value> {
    let unit_meters = match &arguments[2..] {
        [] => 1.0,
        [unit] => values::unit_meters(unit)?,
        _ => return Err(SYNTAX),
    };
    let merge: Merge = Box::new(move |replies, _| {
        match replies.into_iter().flat_map(points).collect::<Vec<_>>()[..] {
            [Some(one), Some(other)] => values::distance_reply(one.meters_to(other) / unit_meters),
            _ => Value::Null,
        }
    });
    let read = SortedSetRead::Scores { members: arguments[..2].to_vec() };
    let operation = Operation::Read(Read::SortedSet { key: key.clone(), read });
    Ok(Plan::ByPartition(vec![(partition_of_key(key, partitions), operation)], merge))
}

fn geohashes(reply: Reply, _: &'static Command) -> Value {
    let text = |point: Point| Value::bulk(point.geohash_text());
    Value::Array(points(reply).map(|point| point.map_or(Value::Null, text)).collect())
}

fn positions(reply: Reply, _: &'static Command) -> Value {
    Value::Array(
        points(reply).map(|point| point.map_or(Value::NullArray, values::point_reply)).collect(),
    )
}

fn points(scores: Reply) -> impl Iterator<Item = Option<Point>> {
    scores_of(scores).into_iter().map(|score| score.map(Point::of_score))
}
