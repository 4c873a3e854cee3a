//! The intended start times of requests at a fixed rate.

const NS_PER_SECOND: f64 = 1e9;

/// A sequence of evenly spaced start times, either for all connections or for one connection that
/// takes turns with the others.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Schedule {
    from_ns: u64,
    interval_ns: f64,
    /// The zero-based index of the next start, counted across all connections.
    next: u64,
    step: u64,
}

impl Schedule {
    /// Creates a schedule with `rate` starts per second, beginning at `from_ns`.
    pub(crate) fn new(from_ns: u64, rate: f64) -> Schedule {
        Schedule { from_ns, interval_ns: NS_PER_SECOND / rate, next: 0, step: 1 }
    }

    /// Returns the schedule for connection `index` out of `connections`.
    pub(crate) fn of(self, index: usize, connections: usize) -> Schedule {
        Schedule { next: index as u64, step: connections as u64, ..self }
    }

    /// Returns the connection whose turn is next.
    pub(crate) fn next_connection(&self, connections: usize) -> usize {
        (self.next % connections as u64) as usize
    }

    /// Returns the time between two consecutive starts, across all connections.
    pub(crate) fn interval_ns(&self) -> u64 {
        self.interval_ns as u64
    }

    /// Returns the next intended start time.
    pub(crate) fn next_ns(&self) -> u64 {
        self.from_ns + (self.interval_ns * self.next as f64) as u64
    }

    /// Advances to the following start time.
    pub(crate) fn advance(&mut self) {
        self.next += self.step;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_take_turns_at_the_combined_rate() {
        let mut all = Schedule::new(7_000_000, 3e3);
        let mut each = [0, 1, 2].map(|index| all.of(index, 3));
        for number in 0..1_000_000 {
            let schedule = &mut each[all.next_connection(3)];
            // The times must match to the nanosecond, because a connection that is polled too early
            // would miss its turn.
            assert_eq!(schedule.next_ns(), all.next_ns());
            assert!(all.next_ns().abs_diff(7_000_000 + number * 1_000_000 / 3) <= 1);
            schedule.advance();
            all.advance();
        }
    }
}
