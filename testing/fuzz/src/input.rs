//! Decodes the fuzzer's bytes into choices, so that the fuzzer can change one choice by mutating
//! one byte.

/// The remaining input bytes. Once they run out, every choice yields its first option, so every
/// input is valid and a short input acts as a prefix of a longer one.
#[derive(Clone, Debug)]
pub struct Input<'a> {
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    /// Creates an input that reads from the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Input { rest: bytes }
    }

    /// Returns whether all bytes have been consumed.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Returns the remaining bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads one byte, or returns 0 if the input is exhausted.
    pub fn byte(&mut self) -> u8 {
        match self.rest.split_first() {
            Some((byte, rest)) => {
                self.rest = rest;
                *byte
            }
            None => 0,
        }
    }

    /// Reads a boolean.
    pub fn flag(&mut self) -> bool {
        self.byte() & 1 == 1
    }

    /// Reads a number below `bound`, which must be between 1 and 256.
    pub fn below(&mut self, bound: usize) -> usize {
        usize::from(self.byte()) % bound
    }

    /// Picks one of `choices`.
    pub fn choose<'c, T>(&mut self, choices: &'c [T]) -> &'c T {
        &choices[self.below(choices.len())]
    }

    /// Reads eight bytes as a number.
    pub fn word(&mut self) -> u64 {
        u64::from_le_bytes(std::array::from_fn(|_| self.byte()))
    }

    /// Reads a number that is usually small, but is sometimes arbitrary or near the limit of an
    /// integer type.
    pub fn number(&mut self) -> u64 {
        const EDGES: [u64; 8] = [
            u64::MAX,
            u64::MAX - 1,
            1 << 63,
            (1 << 63) - 1,
            1 << 56,
            (1 << 56) + 1,
            1 << 32,
            (1 << 32) - 1,
        ];
        match self.byte() {
            small @ 0..=199 => u64::from(small % 32),
            edge @ 200..=247 => EDGES[usize::from(edge) % EDGES.len()],
            _ => self.word(),
        }
    }

    /// Reads a signed number, with the same distribution as [`Input::number`].
    pub fn signed(&mut self) -> i64 {
        let number = self.number() as i64;
        if self.flag() { number.wrapping_neg() } else { number }
    }

    /// Reads a length byte and then that many bytes, up to `max`.
    pub fn bytes(&mut self, max: usize) -> &'a [u8] {
        let wanted = usize::from(self.byte()).min(max).min(self.rest.len());
        let (bytes, rest) = self.rest.split_at(wanted);
        self.rest = rest;
        bytes
    }
}
