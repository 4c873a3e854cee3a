//! Summarizes a measurement over several rounds.

/// The median, lowest and highest value of a measurement across rounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Spread {
    pub(super) median: f64,
    pub(super) low: f64,
    pub(super) high: f64,
}

impl Spread {
    /// Returns the spread of `figures`, or `None` if there are none.
    pub(super) fn of(figures: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut figures: Vec<f64> = figures.into_iter().collect();
        figures.sort_by(f64::total_cmp);
        let low = *figures.first()?;
        let high = *figures.last()?;
        Some(Spread { median: figures[figures.len() / 2], low, high })
    }
}
