//! Implements HyperLogLogs in Redis's string format, so that GET and SET can move them between Flin
//! and Redis.
//!
//! ```text
//! "HYLL" | 0 (dense) or 1 (sparse) | 3 unused bytes | cached estimate (8 bytes) | registers
//! dense:  6 bits each, least significant first
//! sparse: runs, each number less one: 00nnnnnn and 01nnnnnn nnnnnnnn are zeros,
//!         1vvvvvnn is a value
//! ```

use std::array;

use bytes::Bytes;

use crate::refusal::Refusal;
use crate::string::bitmap::run_length;

const INDEX_BITS: usize = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The number of hash bits in which zeros are counted.
const RANK_BITS: usize = 64 - INDEX_BITS;
const HEADER_BYTES: usize = 16;
const DENSE_BYTES: usize = REGISTERS * 6 / 8;
const SPARSE_BYTES_MAX: usize = 3_000 - HEADER_BYTES;
const SPARSE_VALUE_MAX: u8 = 32;
/// The flag that marks the cached estimate as stale. Flin never stores an estimate, so that
/// counting remains a read-only operation.
const STALE: u64 = 1 << 63;

/// A sketch that estimates the number of distinct elements, with a standard error of 0.81%.
#[derive(Clone, Debug)]
pub struct HyperLogLog {
    registers: Vec<u8>,
    is_dense: bool,
}

impl Default for HyperLogLog {
    fn default() -> Self {
        HyperLogLog { registers: vec![0; REGISTERS], is_dense: false }
    }
}

impl HyperLogLog {
    /// Hashes an element using Austin Appleby's MurmurHash64A, with the same seed as Redis.
    pub fn hash(element: &[u8]) -> u64 {
        let multiply = |word: u64| word.wrapping_mul(0xC6A4_A793_5BD1_E995);
        let mix = |word: u64| word ^ (word >> 47);
        let (words, tail) = element.as_chunks::<8>();
        let mut hash = 0xADC8_3B19 ^ multiply(element.len() as u64);
        for word in words {
            hash = multiply(hash ^ multiply(mix(multiply(u64::from_le_bytes(*word)))));
        }
        if !tail.is_empty() {
            hash =
                multiply(hash ^ tail.iter().rfold(0, |high, byte| (high << 8) | u64::from(*byte)));
        }
        mix(multiply(mix(hash)))
    }

    /// Decodes a HyperLogLog from a string value.
    ///
    /// # Errors
    /// Returns [`Refusal::NotAHyperLogLog`] or [`Refusal::CorruptHyperLogLog`] if the value is
    /// invalid.
    pub fn decode(value: &[u8]) -> Result<Self, Refusal> {
        match value.split_at_checked(HEADER_BYTES).map(|(header, body)| (&header[..5], body)) {
            Some((b"HYLL\0", body)) if body.len() == DENSE_BYTES => {
                Ok(HyperLogLog { registers: decode_dense(body), is_dense: true })
            }
            Some((b"HYLL\x01", body)) => {
                let registers = decode_sparse(body).ok_or(Refusal::CorruptHyperLogLog)?;
                Ok(HyperLogLog { registers, is_dense: false })
            }
            _ => Err(Refusal::NotAHyperLogLog),
        }
    }

    /// Encodes the HyperLogLog in the format that [`HyperLogLog::decode`] reads.
    pub fn encode(&self) -> Bytes {
        let sparse = if self.is_dense { None } else { encode_sparse(&self.registers) };
        let encoding = [u8::from(sparse.is_some()), 0, 0, 0];
        let body = sparse.unwrap_or_else(|| encode_dense(&self.registers));
        [&b"HYLL"[..], &encoding, &STALE.to_le_bytes(), &body].concat().into()
    }

    /// Adds the element with this hash, and returns whether a register changed.
    pub(super) fn add(&mut self, hash: u64) -> bool {
        let rank = ((hash >> INDEX_BITS) | (1 << RANK_BITS)).trailing_zeros() as u8 + 1;
        let register = &mut self.registers[hash as usize % REGISTERS];
        let grows = rank > *register;
        *register = rank.max(*register);
        grows
    }

    /// Adds the elements of `other`.
    pub fn merge(&mut self, other: &HyperLogLog) {
        self.is_dense |= other.is_dense;
        for (register, other) in self.registers.iter_mut().zip(&other.registers) {
            *register = (*register).max(*other);
        }
    }

    /// Estimates the number of elements, using algorithm 6 from Ertl, "New cardinality estimation
    /// algorithms for HyperLogLog sketches" (2017).
    pub fn estimate(&self) -> i64 {
        let histogram = self.histogram();
        let m = REGISTERS as f64;
        let saturated = m * tau(1.0 - histogram[RANK_BITS + 1] / m);
        let sum =
            histogram[1..=RANK_BITS].iter().rfold(saturated, |sum, count| (sum + count) / 2.0);
        let alpha = 0.5 / std::f64::consts::LN_2;
        (alpha * m * m / (sum + m * sigma(histogram[0] / m))).round() as i64
    }

    /// Returns the number of registers with each value.
    fn histogram(&self) -> [f64; 64] {
        // Neighbouring registers use separate counters, so that an increment does not have to wait
        // for the previous one.
        let mut counters = [[0_u32; 64]; 8];
        for word in self.registers.as_chunks::<8>().0 {
            if *word == [0; 8] {
                continue;
            }
            for (counts, register) in counters.iter_mut().zip(word) {
                counts[usize::from(register % 64)] += 1;
            }
        }

        let mut histogram: [f64; 64] =
            array::from_fn(|value| counters.iter().map(|counts| f64::from(counts[value])).sum());
        histogram[0] = REGISTERS as f64 - histogram[1..].iter().sum::<f64>();
        histogram
    }
}

/// Computes the correction for empty registers, which make up the fraction `x` of all registers.
fn sigma(x: f64) -> f64 {
    let powers = std::iter::successors(Some(x * x), |power| Some(power * power));
    (0..64).zip(powers).fold(x, |sum, (k, power)| sum + power * 2_f64.powi(k))
}

/// Computes the correction for saturated registers, which make up the fraction `1 - x` of all
/// registers.
fn tau(x: f64) -> f64 {
    if x == 1.0 {
        return 0.0;
    }
    let roots = std::iter::successors(Some(x.sqrt()), |root| Some(root.sqrt()));
    let terms = (1..64).zip(roots).map(|(k, root)| (1.0 - root).powi(2) / 2_f64.powi(k));
    (1.0 - x - terms.sum::<f64>()) / 3.0
}

fn decode_dense(body: &[u8]) -> Vec<u8> {
    let unpack = |&[a, b, c]: &[u8; 3]| {
        [a & 63, (a >> 6) | ((b & 15) << 2), (b >> 4) | ((c & 3) << 4), c >> 2]
    };
    body.as_chunks().0.iter().map(unpack).collect::<Vec<_>>().into_flattened()
}

fn encode_dense(registers: &[u8]) -> Vec<u8> {
    let pack = |&[a, b, c, d]: &[u8; 4]| [a | (b << 6), (b >> 2) | (c << 4), (c >> 4) | (d << 2)];
    registers.as_chunks().0.iter().map(pack).collect::<Vec<_>>().into_flattened()
}

fn decode_sparse(body: &[u8]) -> Option<Vec<u8>> {
    let mut registers = Vec::with_capacity(REGISTERS);
    let mut bytes = body.iter().copied();
    while registers.len() <= REGISTERS
        && let Some(byte) = bytes.next()
    {
        let (value, repeats) = match byte >> 6 {
            0 => (0, u16::from(byte)),
            1 => (0, u16::from_be_bytes([byte & 63, bytes.next()?])),
            _ => (((byte >> 2) & 31) + 1, u16::from(byte & 3)),
        };
        registers.resize(registers.len() + usize::from(repeats) + 1, value);
    }
    (registers.len() == REGISTERS).then_some(registers)
}

/// Encodes the registers in the sparse format. Returns `None` if they require the dense format.
fn encode_sparse(registers: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    let mut rest = registers;
    while !rest.is_empty() {
        let run;
        (run, rest) = rest.split_at(run_length(rest, rest[0]));
        match run[0] {
            0 if run.len() <= 64 => body.push(run.len() as u8 - 1),
            0 => body.extend((0x4000 | (run.len() as u16 - 1)).to_be_bytes()),
            value @ 1..=SPARSE_VALUE_MAX => {
                let opcode = |part: &[u8]| 0x80 | ((value - 1) << 2) | (part.len() as u8 - 1);
                body.extend(run.chunks(4).map(opcode));
            }
            _ => return None,
        }
    }
    (body.len() <= SPARSE_BYTES_MAX).then_some(body)
}
