//! Summarizes a measurement over several rounds.

/// The median, lowest and highest value of a measurement across rounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spread {
    /// The median. For an even number of rounds, the higher of the two middle values.
    pub median: f64,
    /// The lowest value.
    pub low: f64,
    /// The highest value.
    pub high: f64,
}

impl Spread {
    /// Returns the spread of `figures`, or `None` if there are none.
    pub fn of(figures: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut figures: Vec<f64> = figures.into_iter().collect();
        figures.sort_by(f64::total_cmp);
        let low = *figures.first()?;
        let high = *figures.last()?;
        Some(Spread { median: figures[figures.len() / 2], low, high })
    }
}
