//! Geospatial commands. A geospatial index is a sorted set whose scores are geohashes.
//!
//! All geometry is computed outside of the state machine, because trigonometric functions can
//! return different results on different hosts.

mod point;
mod search;
mod shape;
mod values;

use flin_data::operation::{AddCondition, SortedSetWrite};
use flin_resp::Value;

use self::point::Point;
use self::search::{coordinates, georadius, geosearch, member};
use super::sorted_sets::scores::changed_count;
use crate::errors::SYNTAX;
use crate::reply::first;
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("geoadd", -5, &[Write, DenyOom], Geo)
            .handler(geoadd)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]",
                "Sets the positions of members and returns the number of new members.",
            ),
        command("geodist", -4, &[ReadOnly], Geo)
            .handler(geodist)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key member1 member2 [M|KM|FT|MI]", "Returns the distance between two members."),
        command("geohash", -2, &[ReadOnly], Geo)
            .handler(geohash)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [member ...]", "Returns the geohashes of members."),
        command("geopos", -2, &[ReadOnly], Geo)
            .handler(geopos)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [member ...]", "Returns the longitudes and latitudes of members."),
        command("georadius", -6, &[Write, DenyOom], Geo)
            .handler(|tx, args| georadius(tx, args, coordinates, true))
            .key_spec(ONE_KEY, Scope::Partition)
            .docs(
                "key longitude latitude radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] \
                 [WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]",
                "Returns or stores the members within a radius of a point.",
            ),
        command("georadius_ro", -6, &[ReadOnly], Geo)
            .handler(|tx, args| georadius(tx, args, coordinates, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key longitude latitude radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] \
                 [WITHCOORD] [WITHDIST] [WITHHASH]",
                "The read-only variant of `GEORADIUS`.",
            ),
        command("georadiusbymember", -5, &[Write, DenyOom], Geo)
            .handler(|tx, args| georadius(tx, args, member, true))
            .key_spec(ONE_KEY, Scope::Partition)
            .docs(
                "key member radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] \
                 [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]",
                "Returns or stores the members within a radius of another member.",
            ),
        command("georadiusbymember_ro", -5, &[ReadOnly], Geo)
            .handler(|tx, args| georadius(tx, args, member, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key member radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] \
                 [WITHDIST] [WITHHASH]",
                "The read-only variant of `GEORADIUSBYMEMBER`.",
            ),
        command("geosearch", -7, &[ReadOnly], Geo)
            .handler(|tx, args| geosearch(tx, args, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius \
                 M|KM|FT|MI | BYBOX width height M|KM|FT|MI> [ASC|DESC] [COUNT count [ANY]] \
                 [WITHCOORD] [WITHDIST] [WITHHASH]",
                "Returns the members within a circle or a box.",
            ),
        command("geosearchstore", -8, &[Write, DenyOom], Geo)
            .handler(|tx, args| geosearch(tx, args, true))
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "destination source <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS \
                 radius M|KM|FT|MI | BYBOX width height M|KM|FT|MI> [ASC|DESC] [COUNT count [ANY]] \
                 [STOREDIST]",
                "Stores the result of `GEOSEARCH`.",
            ),
    ]
};

fn geoadd(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let mut condition = AddCondition::default();
    let mut counts_updates = false;
    loop {
        match () {
            () if args.flag("nx") => condition.if_absent = true,
            () if args.flag("xx") => condition.if_present = true,
            () if args.flag("ch") => counts_updates = true,
            () => break,
        }
    }

    let (places @ [_, ..], []) = args.rest().as_chunks::<3>() else { return Ok(SYNTAX) };
    if condition.if_absent && condition.if_present {
        return Ok(SYNTAX);
    }

    let members = places.iter().map(|[longitude, latitude, member]| {
        Ok((member.clone(), values::point(longitude, latitude)?.score()))
    });
    let members = members.collect::<Result<_, Value>>()?;
    let format = if counts_updates { changed_count } else { first };
    tx.write_sorted_set(key, SortedSetWrite::Add { members, condition }).map(format)
}

fn geodist(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let members = vec![args.parse()?, args.parse()?];
    let unit_meters = match args.rest() {
        [] => 1.0,
        [unit] => values::unit_meters(unit)?,
        _ => return Ok(SYNTAX),
    };

    let mut points = tx.scores(key, members)?.flatten().map(Point::from_score);
    let (Some(from), Some(to)) = (points.next(), points.next()) else { return Ok(Value::Null) };
    Ok(values::distance_reply(from.distance_meters(to) / unit_meters))
}

fn geohash(tx: &mut Tx, args: &mut Args) -> Result {
    let scores = tx.scores(args.value()?, args.rest().to_vec())?;
    let text = |score| Value::bulk(Point::from_score(score).geohash_text());
    Ok(Value::Array(scores.map(|score| score.map_or(Value::Null, text)).collect()))
}

fn geopos(tx: &mut Tx, args: &mut Args) -> Result {
    let scores = tx.scores(args.value()?, args.rest().to_vec())?;
    let position = |score| values::point_reply(Point::from_score(score));
    Ok(Value::Array(scores.map(|score| score.map_or(Value::NullArray, position)).collect()))
}
