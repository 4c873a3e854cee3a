//! Generates random requests for hashes, sets and lists.

use bytes::Bytes;
use rand::Rng;
use rand::seq::IndexedRandom;

use super::Request;
use super::requests::Requests;

impl Requests {
    /// Returns a random request for a hash, set or list. Commands that pick random members request
    /// all members, so that their replies are comparable.
    pub(super) fn collection_request(&mut self) -> Request {
        let key = self.key();
        let member = self.key();
        let value = self.value();
        let two = vec![key.clone(), member.clone()];
        let one = vec![key.clone()];
        let three = [&two[..], std::slice::from_ref(&value)].concat();

        let (name, rest) = match self.rng.random_range(0..44) {
            0..4 => ("HSET", three),
            4 => ("HSET", [&three[..], &[self.key(), self.value()]].concat()),
            5 => ("HMSET", three),
            6 => ("HSETNX", three),
            7 => ("HGET", two),
            8 => ("HMGET", [&two[..], &[self.key()]].concat()),
            9 => ("HGETALL", one),
            10 => ("HKEYS", one),
            11 => ("HVALS", one),
            12 => ("HLEN", one),
            13 => ("HEXISTS", two),
            14 => ("HSTRLEN", two),
            15 => ("HDEL", [&two[..], &[self.key()]].concat()),
            16 => ("HINCRBY", vec![key, member, self.number()]),
            17 => ("HRANDFIELD", vec![key, "1000".into(), "WITHVALUES".into()]),
            18 => ("HSCAN", vec![key, "0".into(), "COUNT".into(), "1000".into()]),
            19..22 => ("SADD", [&two[..], &[self.key(), value]].concat()),
            22 => ("SREM", two),
            23 => ("SMEMBERS", one),
            24 => ("SISMEMBER", two),
            25 => ("SMISMEMBER", two),
            26 => ("SCARD", one),
            27 => ("SPOP", vec![key, self.choice(&["1000", "0", "-1", "abc"])]),
            28 => ("SRANDMEMBER", vec![key, self.choice(&["1000", "0", "abc"])]),
            29 => (
                "SSCAN",
                vec![key, "0".into(), "MATCH".into(), "*a*".into(), "COUNT".into(), "1000".into()],
            ),
            30..32 => ("RPUSH", three),
            32..34 => ("LPUSH", three),
            34 => (*["LPUSHX", "RPUSHX"].choose(&mut self.rng).expect("two"), two),
            35 => (*["LPOP", "RPOP"].choose(&mut self.rng).expect("two"), one),
            36 => ("LPOP", vec![key, self.choice(&["0", "1", "2", "-1", "abc"])]),
            37 => ("LRANGE", vec![key, self.number(), self.number()]),
            38 => ("LINDEX", vec![key, self.number()]),
            39 => ("LSET", vec![key, self.number(), value]),
            40 => ("LREM", vec![key, self.choice(&["0", "1", "-1", "2", "-2", "abc"]), value]),
            41 => ("LTRIM", vec![key, self.number(), self.number()]),
            42 => {
                ("LINSERT", vec![key, self.choice(&["BEFORE", "after", "beside"]), member, value])
            }
            _ => {
                // Both keys must be in the same slot.
                let keys = ["{tag}a", "{tag}b"];
                let from = self.choice(&keys);
                let to = self.choice(&keys);
                let ends = ["LEFT", "right", "up"];
                ("LMOVE", vec![from, to, self.choice(&ends), self.choice(&ends)])
            }
        };
        std::iter::once(Bytes::from(name)).chain(rest).collect()
    }
}
