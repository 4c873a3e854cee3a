//! The arguments of GEOSEARCH, GEORADIUS and their variants.

use bytes::Bytes;
use flin_data::database::Database;
use flin_resp::Value;
use flin_resp::commands::{Command, Flag};
use flin_storage::merge::Direction;

use super::search::{Center, Output, Search};
use super::shape::Shape;
use super::values::{length, point, unit_meters};
use crate::errors::{self, SYNTAX};
use crate::redis::arguments::{Options, integer};

pub(super) fn parse(
    command: &Command,
    arguments: &[Bytes],
    database: Database,
) -> Result<Search, Value> {
    let options = &mut Options::new(arguments);
    let (search, store) = match command.name {
        "geosearch" | "geosearchstore" => (geosearch(command, options)?, "GEOSEARCHSTORE"),
        _ => (georadius(command, options, database)?, "STORE option in GEORADIUS"),
    };
    if search.output.destination.is_some() && search.output.has_details() {
        return Err(Value::error(format!(
            "ERR {store} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
        )));
    }
    if search.output.any && search.output.count.is_none() {
        return Err(errors::constant("ERR the ANY argument requires COUNT argument"));
    }
    Ok(search)
}

fn geosearch(command: &Command, options: &mut Options<'_>) -> Result<Search, Value> {
    let destination = if command.has(Flag::Write) { Some(options.value()?.clone()) } else { None };
    let key = options.value()?.clone();
    let (mut center, mut area, mut output) =
        (None, None, Output { destination, ..Output::default() });
    while let Some(name) = options.name() {
        match name.as_str() {
            "FROMMEMBER" if center.is_none() => center = Some(member(options)?),
            "FROMLONLAT" if center.is_none() => center = Some(coordinates(options)?),
            "BYRADIUS" if area.is_none() => area = Some(circle(options)?),
            "BYBOX" if area.is_none() => area = Some(rectangle(options)?),
            "STOREDIST" if command.has(Flag::Write) => output.stores_distance = true,
            name => output_option(&mut output, name, options)?,
        }
    }
    let missing = |names: &str| {
        Value::error(format!("ERR exactly one of {names} can be specified for {}", command.name))
    };
    let center = center.ok_or_else(|| missing("FROMMEMBER or FROMLONLAT"))?;
    let (shape, unit_meters) = area.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
    Ok(Search { key, center, shape, unit_meters, output })
}

fn georadius(
    command: &Command,
    options: &mut Options<'_>,
    database: Database,
) -> Result<Search, Value> {
    let key = options.value()?.clone();
    let center =
        if command.name.contains("bymember") { member(options)? } else { coordinates(options)? };
    let (shape, unit_meters) = circle(options)?;
    let mut output = Output::default();
    while let Some(name) = options.name() {
        match name.as_str() {
            "STORE" | "STOREDIST" if command.has(Flag::Write) => {
                let destination = database.key(options.value()?);
                database
                    .check(&destination)
                    .map_err(|refusal| errors::refused(refusal, command))?;
                output.destination = Some(destination);
                output.stores_distance = name == "STOREDIST";
            }
            name => output_option(&mut output, name, options)?,
        }
    }
    Ok(Search { key, center, shape, unit_meters, output })
}

fn output_option(output: &mut Output, name: &str, options: &mut Options<'_>) -> Result<(), Value> {
    match name {
        "ASC" => output.order = Some(Direction::Ascending),
        "DESC" => output.order = Some(Direction::Descending),
        "ANY" => output.any = true,
        "WITHDIST" => output.with_distance = true,
        "WITHHASH" => output.with_hash = true,
        "WITHCOORD" => output.with_coordinates = true,
        "COUNT" => match usize::try_from(integer(options.value()?)?) {
            Ok(count @ 1..) => output.count = Some(count),
            _ => return Err(errors::constant("ERR COUNT must be > 0")),
        },
        _ => return Err(SYNTAX),
    }
    Ok(())
}

fn member(options: &mut Options<'_>) -> Result<Center, Value> {
    options.value().cloned().map(Center::Member)
}

fn coordinates(options: &mut Options<'_>) -> Result<Center, Value> {
    point(options.value()?, options.value()?).map(Center::Point)
}

/// `radius unit`: the shape, and the meters of the unit.
fn circle(options: &mut Options<'_>) -> Result<(Shape, f64), Value> {
    let radius = length("radius", options.value()?)?;
    if radius < 0.0 {
        return Err(errors::constant("ERR radius cannot be negative"));
    }
    let unit = unit_meters(options.value()?)?;
    Ok((Shape::Circle { radius: radius * unit }, unit))
}

/// `width height unit`: the shape, and the meters of the unit.
fn rectangle(options: &mut Options<'_>) -> Result<(Shape, f64), Value> {
    let (width, height) = (length("width", options.value()?)?, length("height", options.value()?)?);
    if width < 0.0 || height < 0.0 {
        return Err(errors::constant("ERR height or width cannot be negative"));
    }
    let unit = unit_meters(options.value()?)?;
    Ok((Shape::Box { width: width * unit, height: height * unit }, unit))
}
