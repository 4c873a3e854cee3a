//! Decodes the bytes of the fuzzer into choices, so that it can change a choice by changing a byte.

/// The remaining bytes. Once they are used up every choice is the first option, so that every input
/// is valid and a short one is a prefix of a longer one.
#[derive(Clone, Debug)]
pub struct Input<'a> {
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    /// Starts at the beginning of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Input { rest: bytes }
    }

    /// Whether all bytes are used up.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The remaining bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// One byte.
    pub fn byte(&mut self) -> u8 {
        match self.rest.split_first() {
            Some((byte, rest)) => {
                self.rest = rest;
                *byte
            }
            None => 0,
        }
    }

    /// A boolean.
    pub fn flag(&mut self) -> bool {
        self.byte() & 1 == 1
    }

    /// A number below `bound`, which is from 1 to 256.
    pub fn below(&mut self, bound: usize) -> usize {
        usize::from(self.byte()) % bound
    }

    /// One of `choices`.
    pub fn choose<'c, T>(&mut self, choices: &'c [T]) -> &'c T {
        &choices[self.below(choices.len())]
    }

    /// Eight bytes as a number.
    pub fn word(&mut self) -> u64 {
        u64::from_le_bytes(std::array::from_fn(|_| self.byte()))
    }

    /// A number: mostly a small one, sometimes any, sometimes one near a limit of the integer type.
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

    /// A signed number, like [`Input::number`].
    pub fn signed(&mut self) -> i64 {
        let number = self.number() as i64;
        if self.flag() { number.wrapping_neg() } else { number }
    }

    /// A byte with the length, and then as many bytes, at most `max`.
    pub fn bytes(&mut self, max: usize) -> &'a [u8] {
        let wanted = usize::from(self.byte()).min(max).min(self.rest.len());
        let (bytes, rest) = self.rest.split_at(wanted);
        self.rest = rest;
        bytes
    }
}
