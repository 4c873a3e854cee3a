//! Points on the earth and their geohashes. The constants are the same as in Redis, so that scores
//! are interchangeable.

use flin_data::operation::Score;

pub(super) const EARTH_RADIUS_METERS: f64 = 6_372_797.560_856;
pub(super) const LONGITUDE_MAX: f64 = 180.0;
/// The latitude limit of the Web Mercator projection.
pub(super) const LATITUDE_MAX: f64 = 85.051_128_78;
/// The number of bits per coordinate in a geohash.
const BITS: u32 = 26;
/// The number of cells along each axis.
pub(super) const CELLS: i64 = 1 << BITS;

/// A point on the earth, with coordinates in degrees.
#[derive(Clone, Copy)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    /// Returns the center of the cell whose geohash is `score`.
    pub(super) fn from_score(score: Score) -> Point {
        let center = |hash: i64, max: f64| {
            let cell: i64 = (0..BITS).map(|bit| ((hash >> (2 * bit)) & 1) << bit).sum();
            let edge = |cell: i64| cell as f64 / CELLS as f64 * (2.0 * max) - max;
            edge(cell).midpoint(edge(cell + 1))
        };
        let hash = score.get() as i64;
        Point { longitude: center(hash >> 1, LONGITUDE_MAX), latitude: center(hash, LATITUDE_MAX) }
    }

    pub(super) fn score(self) -> Score {
        geohash_to_score(self.geohash(LATITUDE_MAX))
    }

    /// Returns the standard geohash string, whose latitude range extends to the poles. As in Redis,
    /// the eleventh character is always `0`.
    pub(super) fn geohash_text(self) -> Vec<u8> {
        const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let hash = self.geohash(90.0);
        (1..=10)
            .map(|place| DIGITS[((hash >> (2 * BITS - 5 * place)) & 31) as usize])
            .chain(*b"0")
            .collect()
    }

    /// Returns the great-circle distance to `other`, using the haversine formula.
    pub(super) fn distance_meters(self, other: Point) -> f64 {
        let haversine =
            |from: f64, to: f64| ((to.to_radians() - from.to_radians()) / 2.0).sin().powi(2);
        let cosines = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum = haversine(self.latitude, other.latitude)
            + cosines * haversine(self.longitude, other.longitude);
        2.0 * EARTH_RADIUS_METERS * sum.sqrt().min(1.0).asin()
    }

    fn geohash(self, latitude_max: f64) -> i64 {
        let cell = |degrees, max| cell(degrees, max).min(CELLS - 1);
        interleave(cell(self.longitude, LONGITUDE_MAX), cell(self.latitude, latitude_max))
    }
}

/// Returns the cell index of a coordinate on an axis from `-max` to `max`. The index is not
/// clamped, so it continues beyond both ends of the axis.
pub(super) fn cell(degrees: f64, max: f64) -> i64 {
    ((degrees + max) / (2.0 * max) * CELLS as f64).floor() as i64
}

/// Returns the geohash of a cell. Columns wrap around the earth.
pub(super) fn interleave(column: i64, row: i64) -> i64 {
    let spread = |cell: i64| (0..BITS).map(|bit| ((cell >> bit) & 1) << (2 * bit)).sum::<i64>();
    (spread(column) << 1) | spread(row)
}

pub(super) fn geohash_to_score(geohash: i64) -> Score {
    Score::new(geohash as f64).expect("an integer is a number")
}
