//! Parses and formats the coordinates and distances in requests and replies.

use bytes::Bytes;
use flin_resp::Value;

use super::point::{LATITUDE_MAX, LONGITUDE_MAX, Point};
use crate::errors;
use crate::redis::sorted_sets::scores::parse_score;

pub(super) fn point(longitude: &Bytes, latitude: &Bytes) -> Result<Point, Value> {
    let longitude = parse_score(longitude)?.get();
    let latitude = parse_score(latitude)?.get();
    if longitude.abs() > LONGITUDE_MAX || latitude.abs() > LATITUDE_MAX {
        return Err(Value::error(format!(
            "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        )));
    }
    Ok(Point { longitude, latitude })
}

pub(super) fn length(name: &str, argument: &Bytes) -> Result<f64, Value> {
    Ok(parse_score(argument).map_err(|_| Value::error(format!("ERR need numeric {name}")))?.get())
}

pub(super) fn unit_meters(unit: &Bytes) -> Result<f64, Value> {
    match &unit.to_ascii_uppercase()[..] {
        b"M" => Ok(1.0),
        b"KM" => Ok(1000.0),
        b"FT" => Ok(0.3048),
        b"MI" => Ok(1609.34),
        _ => Err(errors::static_error("ERR unsupported unit provided. please use M, KM, FT, MI")),
    }
}

pub(super) fn point_reply(point: Point) -> Value {
    Value::Array(vec![Value::Double(point.longitude), Value::Double(point.latitude)])
}

pub(super) fn distance_reply(distance: f64) -> Value {
    Value::bulk(format!("{distance:.4}"))
}
