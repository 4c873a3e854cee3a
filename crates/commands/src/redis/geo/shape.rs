//! Search areas, and the geohash ranges that cover them.

use std::collections::BTreeSet;
use std::f64::consts::PI;

use flin_data::operation::{Boundary, SortedRange};

use super::point::{
    CELLS, EARTH_RADIUS_METERS, LATITUDE_MAX, LONGITUDE_MAX, Point, cell, geohash_to_score,
    interleave,
};

/// An area around a center point, with dimensions in meters.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Shape {
    pub(super) fn contains(self, center: Point, point: Point) -> bool {
        match self {
            Shape::Circle { radius } => center.distance_meters(point) <= radius,
            Shape::Box { width, height } => {
                let corner = Point { latitude: point.latitude, ..center };
                center.distance_meters(corner) <= height / 2.0
                    && corner.distance_meters(point) <= width / 2.0
            }
        }
    }

    /// Returns at most nine disjoint geohash ranges, in ascending order, that contain every point
    /// of the shape.
    pub(super) fn cover(self, center: Point) -> impl Iterator<Item = SortedRange> {
        let (across, up) = self.extent_degrees(center);
        let [west, east] = [-across, across].map(|by| cell(center.longitude + by, LONGITUDE_MAX));
        let [south, north] =
            [-up, up].map(|by| cell(center.latitude + by, LATITUDE_MAX).clamp(0, CELLS - 1));

        // An aligned square of cells corresponds to one geohash range. Choose squares that are more
        // than half as wide as the area.
        let shift = (east - west).max(north - south).max(1).ilog2();
        let squares = move |from: i64, to: i64| {
            (from >> shift..=to >> shift).map(move |square| square << shift)
        };
        let starts: BTreeSet<i64> = squares(west, east)
            .flat_map(|column| squares(south, north).map(move |row| interleave(column, row)))
            .collect();

        let before = |geohash| Boundary::Before(geohash_to_score(geohash));
        starts
            .into_iter()
            .map(move |start| SortedRange::Score(before(start), before(start + (1 << (2 * shift)))))
    }

    /// Returns how far the shape extends from `center`, in degrees of longitude and of latitude.
    fn extent_degrees(self, center: Point) -> (f64, f64) {
        let meters = match self {
            Shape::Circle { radius } => [radius, radius],
            Shape::Box { width, height } => [width / 2.0, height / 2.0],
        };
        let [across, up] = meters.map(|meters| (meters / EARTH_RADIUS_METERS).min(PI));
        let nearest_to_pole = (center.latitude.abs() + up.to_degrees()).min(LATITUDE_MAX);
        let sine = (across / 2.0).sin() / nearest_to_pole.to_radians().cos();
        (2.0 * sine.min(1.0).asin().to_degrees(), up.to_degrees())
    }
}
