//! LCS: the longest common subsequence of two strings.

use bytes::Bytes;
use flin_data::operation::{Read, Refusal, Reply};
use flin_resp::Value;

use super::arguments::{Options, integer};
use super::{Plan, atomic};
use crate::errors::{self, SYNTAX};
use crate::transaction::atomic::{Atomic, Stop};

/// The greatest product of both lengths, which bounds time and memory.
const CELLS_MAX: usize = 16 << 20;
/// So many cells take a step of the time slice.
const CELLS_PER_STEP: usize = 256;

/// The positions of a common byte in both strings.
type Match = [usize; 2];

/// `key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]`
pub(super) fn plan(arguments: &[Bytes]) -> Result<Plan, Value> {
    let (mut only_length, mut indexes, mut with_lengths, mut length_min) = (false, false, false, 0);
    let mut options = Options::new(&arguments[2..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "LEN" => only_length = true,
            "IDX" => indexes = true,
            "WITHMATCHLEN" => with_lengths = true,
            "MINMATCHLEN" => length_min = usize::try_from(integer(options.value()?)?).unwrap_or(0),
            _ => return Err(SYNTAX),
        }
    }
    if only_length && indexes {
        return Err(errors::constant(
            "ERR If you want both the length and indexes, please just use IDX.",
        ));
    }
    let keys = arguments[..2].to_vec();
    Ok(atomic(move |atomic| {
        let (a, b) = (string(atomic, &keys[0])?, string(atomic, &keys[1])?);
        atomic.transaction.spend(a.len().saturating_mul(b.len()) / CELLS_PER_STEP)?;
        let matches = subsequence(&a, &b)?;
        let length = Value::Integer(matches.len() as i64);
        Ok(if indexes {
            let ranges = ranges(&matches, length_min, with_lengths);
            Value::Map(vec![(Value::text("matches"), ranges), (Value::text("len"), length)])
        } else if only_length {
            length
        } else {
            Value::Bulk(matches.iter().rev().map(|[at, _]| a[*at]).collect())
        })
    }))
}

fn string(atomic: &mut Atomic<'_, '_>, key: &Bytes) -> Result<Bytes, Stop> {
    match atomic.read(Read::Get { key: key.clone() }) {
        Ok(Reply::Bytes(value)) => Ok(value),
        Err(Stop::Refused(Refusal::WrongType)) => {
            Err(errors::constant("ERR The specified keys must contain string values").into())
        }
        other => other.map(|_| Bytes::new()),
    }
}

/// A longest common subsequence, from its end to its beginning.
fn subsequence(a: &[u8], b: &[u8]) -> Result<Vec<Match>, Value> {
    if a.len().saturating_mul(b.len()) > CELLS_MAX {
        return Err(errors::constant("ERR String too long for LCS"));
    }
    let cell = |i: usize, j: usize| i * (b.len() + 1) + j;
    // For each pair of prefixes. The shorter string has at most 4,096 bytes.
    let mut lengths = vec![0_u16; cell(a.len(), b.len()) + 1];
    for (i, x) in a.iter().enumerate() {
        for (j, y) in b.iter().enumerate() {
            let skipping = lengths[cell(i, j + 1)].max(lengths[cell(i + 1, j)]);
            lengths[cell(i + 1, j + 1)] = if x == y { lengths[cell(i, j)] + 1 } else { skipping };
        }
    }
    let (mut i, mut j, mut matches) = (a.len(), b.len(), Vec::new());
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            (i, j) = (i - 1, j - 1);
            matches.push([i, j]);
        } else if lengths[cell(i - 1, j)] > lengths[cell(i, j - 1)] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    Ok(matches)
}

/// The runs of adjacent matches, each with its first and last position in both strings.
fn ranges(matches: &[Match], length_min: usize, with_lengths: bool) -> Value {
    let number = |number: usize| Value::Integer(number as i64);
    let runs = matches.chunk_by(|later, earlier| *later == earlier.map(|at| at + 1));
    let ranges = runs.filter(|run| run.len() >= length_min).map(|run| {
        let ends =
            run[0].map(|last| Value::Array(vec![number(last + 1 - run.len()), number(last)]));
        Value::Array(ends.into_iter().chain(with_lengths.then(|| number(run.len()))).collect())
    });
    Value::Array(ranges.collect())
}
