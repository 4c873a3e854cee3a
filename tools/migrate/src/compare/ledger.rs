//! A record of the fingerprints of the copied keys, which spills to a temporary file when it grows
//! large.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use flin_rdb::{Event, Key};
use tempfile::SpooledTempFile;

use super::fingerprint::{Fingerprint, Fingerprinter};

const MEMORY_BYTES_MAX: usize = 16 << 20;

/// A record of the source as it was read. An error in the ledger's file does not stop the copy.
pub(crate) struct Ledger {
    fingerprinter: Fingerprinter,
    file: io::Result<BufWriter<SpooledTempFile>>,
}

impl Ledger {
    pub(crate) fn new() -> Self {
        let file = BufWriter::new(SpooledTempFile::new(MEMORY_BYTES_MAX));
        Self { fingerprinter: Fingerprinter::default(), file: Ok(file) }
    }

    pub(crate) fn record(&mut self, event: &Event) {
        if let Ok(file) = &mut self.file
            && let Some(fingerprint) =
                self.fingerprinter.push(event).filter(|fingerprint| fingerprint.failure.is_none())
            && let Err(error) = write(&fingerprint, file)
        {
            self.file = Err(error);
        }
    }

    /// Returns the fingerprints in the order in which their keys were read.
    pub(super) fn fingerprints(
        &mut self,
    ) -> io::Result<impl Iterator<Item = io::Result<Fingerprint>>> {
        let writer = self.file.as_mut().map_err(|error| io::Error::other(error.to_string()))?;
        writer.rewind()?;
        let mut file = BufReader::new(writer.get_mut());
        Ok(std::iter::from_fn(move || read(&mut file).transpose()))
    }
}

fn write(fingerprint: &Fingerprint, out: &mut impl Write) -> io::Result<()> {
    let Fingerprint { key, kind, bytes, content, details, expiring, .. } = fingerprint;
    let expiry = [key.expiry_ms.is_some().into(), key.expiry_ms.unwrap_or(0).cast_unsigned()];
    let value = [*kind as u64, *bytes, *content, *details];
    let lengths = [expiring.len() as u64, key.name.len() as u64];
    let fields = expiring.iter().flat_map(|(ms, hash)| [*ms, *hash]);
    for number in [key.database].into_iter().chain(expiry).chain(value).chain(lengths).chain(fields)
    {
        out.write_all(&number.to_le_bytes())?;
    }
    out.write_all(&key.name)
}

fn read(input: &mut impl BufRead) -> io::Result<Option<Fingerprint>> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let [database, expires, expiry_ms, kind, bytes, content, details, fields, name_bytes] =
        numbers(input)?;
    let expiring =
        (0..fields).map(|_| numbers::<2>(input).map(Into::into)).collect::<io::Result<_>>()?;
    let mut name = vec![0; name_bytes as usize];
    input.read_exact(&mut name)?;

    let expiry_ms = (expires == 1).then_some(expiry_ms.cast_signed());
    let key = Key { database, name: name.into(), expiry_ms };
    let kind = kind as usize;
    Ok(Some(Fingerprint { key, kind, bytes, content, details, expiring, failure: None }))
}

fn numbers<const N: usize>(input: &mut impl Read) -> io::Result<[u64; N]> {
    let mut numbers = [[0; 8]; N];
    input.read_exact(numbers.as_flattened_mut())?;
    Ok(numbers.map(u64::from_le_bytes))
}

#[cfg(test)]
mod tests {
    use flin_rdb::Element;

    use super::*;

    #[test]
    fn fingerprints_round_trip_even_through_the_disk() {
        let mut ledger = Ledger::new();
        let mut fingerprinter = Fingerprinter::default();
        let mut expected = Vec::new();
        for (database, expiry_ms, name_bytes) in
            [(0, None, 0), (1, Some(-5), MEMORY_BYTES_MAX), (2, Some(0), 3)]
        {
            let key = Key { database, name: vec![7; name_bytes].into(), expiry_ms };
            let field = Element::Field { name: "f".into(), value: "v".into(), expiry_ms: Some(9) };
            for event in [Event::Key(key), Event::Element(field), Event::EndOfKey] {
                ledger.record(&event);
                expected.extend(fingerprinter.push(&event));
            }
        }
        let actual: Vec<_> = ledger.fingerprints().unwrap().map(Result::unwrap).collect();
        assert!(actual.len() == 3 && actual == expected);
    }
}
