//! Request encoding from precomputed templates.

use rand::rngs::SmallRng;

use crate::value_pool::ValuePool;

/// The number of digits in the name of a key.
const DIGITS: usize = 12;

/// An encoder for `GET` and `SET` requests.
#[derive(Debug)]
pub(crate) struct Encoder {
    prefix_bytes: usize,
    /// The name of the current key, which ends with the key's number.
    name: Vec<u8>,
    get: Vec<u8>,
    /// The start of a `SET` request, up to the key name.
    set: Vec<u8>,
    /// The bytes between the key name and the value.
    value_header: Vec<u8>,
    pool: ValuePool,
}

impl Encoder {
    pub(crate) fn new(prefix: &str, value_bytes: usize) -> Encoder {
        let name_bytes = prefix.len() + DIGITS;
        Encoder {
            prefix_bytes: prefix.len(),
            name: format!("{prefix}{:0DIGITS$}", 0).into_bytes(),
            get: format!("*2\r\n$3\r\nGET\r\n${name_bytes}\r\n").into_bytes(),
            set: format!("*3\r\n$3\r\nSET\r\n${name_bytes}\r\n").into_bytes(),
            value_header: format!("\r\n${value_bytes}\r\n").into_bytes(),
            pool: ValuePool::new(value_bytes),
        }
    }

    /// Sets the current key and returns its name.
    pub(crate) fn name(&mut self, key: u64) -> &[u8] {
        let mut rest = key;
        for digit in self.name[self.prefix_bytes..].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        &self.name
    }

    /// Appends a `GET` request for the current key.
    pub(crate) fn get(&self, out: &mut Vec<u8>) {
        for part in [&self.get[..], &self.name, b"\r\n"] {
            out.extend_from_slice(part);
        }
    }

    /// Appends a `SET` request for the current key with a random value, which `stamp` may modify.
    pub(crate) fn set(&self, rng: &mut SmallRng, out: &mut Vec<u8>, stamp: impl FnOnce(&mut [u8])) {
        for part in [&self.set[..], &self.name, &self.value_header] {
            out.extend_from_slice(part);
        }
        let value = out.len();
        out.extend_from_slice(self.pool.value(rng));
        stamp(&mut out[value..]);
        out.extend_from_slice(b"\r\n");
    }
}

/// Appends an arbitrary request.
pub(crate) fn encode(arguments: &[&str], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("*{}\r\n", arguments.len()).as_bytes());
    for argument in arguments {
        out.extend_from_slice(format!("${}\r\n{argument}\r\n", argument.len()).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::{Bytes, BytesMut};
    use flin_resp::{Limits, RequestDecoder};
    use rand::SeedableRng as _;

    fn decoded(out: &[u8]) -> Vec<Vec<Bytes>> {
        let mut input = BytesMut::from(out);
        let mut decoder = RequestDecoder::new(Limits::default());
        std::iter::from_fn(|| decoder.decode(&mut input).unwrap()).collect()
    }

    #[test]
    fn encoded_requests_are_decoded_by_a_server() {
        let mut encoder = Encoder::new("k:", 100);
        let mut out = Vec::new();
        let mut rng = SmallRng::seed_from_u64(1);

        encoder.name(42);
        encoder.get(&mut out);
        encoder.name(KEY);
        encoder.set(&mut rng, &mut out, |value| value[0] = 7);
        encoder.set(&mut rng, &mut out, |_| {});
        encode(&["AUTH", "secret"], &mut out);

        let requests = decoded(&out);
        assert_eq!(requests[0], ["GET", "k:000000000042"]);
        assert_eq!(requests[1][..2], ["SET", "k:999999999999"]);
        assert_eq!((requests[1][2].len(), requests[1][2][0]), (100, 7));
        assert_ne!(requests[1][2][1..], requests[2][2][1..]);
        assert_eq!(requests[3], ["AUTH", "secret"]);
    }

    const KEY: u64 = crate::key_chooser::KEYS_MAX - 1;
}
