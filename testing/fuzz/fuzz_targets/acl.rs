//! Fuzzes ACL rules. Applying a user's own rules must reproduce the same user, because that is how
//! users are stored, and no request may break a permission check.
//!
//! The first line of the input contains the rules, and each following line contains a request.
//! Words are separated by spaces.

#![no_main]

use bytes::Bytes;
use flin_commands::acl::User;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let mut lines = data.split(|byte| *byte == b'\n').map(words);
    let Ok(user) = User::default().with(&lines.next().unwrap_or_default()) else { return };
    assert_eq!(User::default().with(&user.rules()).as_ref(), Ok(&user));
    let Ok(wider) = user.clone().with(&["allkeys", "allchannels", "+@read"]) else { return };
    for request in lines {
        assert!(user.check(&request).is_err() || wider.check(&request).is_ok());
    }
});

fn words(line: &[u8]) -> Vec<Bytes> {
    line.split(|byte| *byte == b' ').map(Bytes::copy_from_slice).collect()
}
