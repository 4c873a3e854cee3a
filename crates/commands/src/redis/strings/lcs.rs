//! Implements `LCS`, which finds the longest common subsequence of two strings.

use bytes::Bytes;
use flin_data::operation::Refusal;
use flin_resp::Value;

use crate::errors::{SYNTAX, static_error};
use crate::redis::steps::get_string;
use crate::{Args, HandlerStop, Result, Tx};

/// The maximum product of the two string lengths, which bounds both time and memory.
const CELLS_MAX: usize = 16 << 20;
/// The number of table cells that cost one step of the time slice.
const CELLS_PER_STEP: usize = 256;

/// The positions of a matching byte in the two strings.
type Match = [usize; 2];

pub(super) fn lcs(tx: &mut Tx, args: &mut Args) -> Result {
    let first = args.value()?;
    let second = args.value()?;
    let mut only_length = false;
    let mut indexes = false;
    let mut with_lengths = false;
    let mut length_min = 0;
    while let Some(name) = args.option() {
        match name.as_str() {
            "LEN" => only_length = true,
            "IDX" => indexes = true,
            "WITHMATCHLEN" => with_lengths = true,
            "MINMATCHLEN" => length_min = usize::try_from(args.parse::<i64>()?).unwrap_or(0),
            _ => return Ok(SYNTAX),
        }
    }
    if only_length && indexes {
        return Ok(static_error(
            "ERR If you want both the length and indexes, please just use IDX.",
        ));
    }

    tx.begin()?;
    let a = string(tx, first)?;
    let b = string(tx, second)?;
    tx.transaction()?.spend(a.len().saturating_mul(b.len()) / CELLS_PER_STEP)?;
    let matches = subsequence(&a, &b)?;

    let length = Value::Integer(matches.len() as i64);
    Ok(if indexes {
        let ranges = ranges(&matches, length_min, with_lengths);
        Value::map([("matches", ranges), ("len", length)])
    } else if only_length {
        length
    } else {
        Value::Bulk(matches.iter().rev().map(|[at, _]| a[*at]).collect())
    })
}

fn string(tx: &mut Tx, key: &Bytes) -> Result<Bytes> {
    match get_string(tx, key) {
        Err(HandlerStop::Refused(Refusal::WrongType)) => {
            Err(static_error("ERR The specified keys must contain string values").into())
        }
        other => other.map(Option::unwrap_or_default),
    }
}

/// Returns a longest common subsequence, in reverse order.
fn subsequence(a: &[u8], b: &[u8]) -> Result<Vec<Match>, Value> {
    if a.len().saturating_mul(b.len()) > CELLS_MAX {
        return Err(static_error("ERR String too long for LCS"));
    }

    let cell = |i: usize, j: usize| i * (b.len() + 1) + j;
    // The LCS length for each pair of prefixes. It fits into a `u16`, because the shorter string
    // has at most 4,096 bytes.
    let mut lengths = vec![0_u16; cell(a.len(), b.len()) + 1];
    for (i, x) in a.iter().enumerate() {
        for (j, y) in b.iter().enumerate() {
            let skipping = lengths[cell(i, j + 1)].max(lengths[cell(i + 1, j)]);
            lengths[cell(i + 1, j + 1)] = if x == y { lengths[cell(i, j)] + 1 } else { skipping };
        }
    }

    // Walk back through the table to recover the matches.
    let mut i = a.len();
    let mut j = b.len();
    let mut matches = Vec::new();
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            i -= 1;
            j -= 1;
            matches.push([i, j]);
        } else if lengths[cell(i - 1, j)] > lengths[cell(i, j - 1)] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    Ok(matches)
}

/// Returns the runs of adjacent matches, each with its first and last position in both strings.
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
