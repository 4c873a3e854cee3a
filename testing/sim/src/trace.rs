//! The trace of a run: a line-by-line log of what happened, and a fingerprint of all events.

/// The trace of a run.
#[derive(Clone, Debug)]
pub struct Trace {
    /// Whether lines are kept.
    keeps_lines: bool,
    lines: Vec<String>,
    fingerprint: u64,
}

impl Trace {
    /// Creates an empty trace. Unless `keeps_lines` is set, it only computes the fingerprint.
    pub fn new(keeps_lines: bool) -> Self {
        Trace { keeps_lines, lines: Vec::new(), fingerprint: 0 }
    }

    /// Adds a line.
    pub fn log(&mut self, at_us: u64, line: String) {
        self.mix(at_us, u64::from(crc32fast::hash(line.as_bytes())));
        if self.keeps_lines {
            self.lines.push(format!("{:>9.3} s  {line}", at_us as f64 / 1e6));
        }
    }

    /// Mixes a value into the fingerprint without adding a line.
    pub fn mix(&mut self, at_us: u64, value: u64) {
        let mixed = (self.fingerprint ^ at_us).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.fingerprint = (mixed ^ (mixed >> 29) ^ value).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    }

    /// Returns the fingerprint, which is equal for two runs in which the same events happened at
    /// the same times.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns the logged lines.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }
}
