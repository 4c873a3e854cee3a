//! Password hashes, which are stored in place of passwords.

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::acl::error::Problem;

/// The SHA-256 hash of a password, which is compared in constant time. A fast hash only protects
/// long random passwords, but a slow hash would let anyone who can connect exhaust the CPU.
#[derive(Clone, Copy, Debug, Eq, derive_more::Display, derive_more::From)]
#[display("{}", hex::encode(_0))]
pub struct PasswordHash([u8; 32]);

impl PasswordHash {
    /// A placeholder for a password that is stored elsewhere, such as in a file. No known password
    /// has this hash.
    pub const EXTERNAL: PasswordHash = PasswordHash([0; 32]);

    /// Hashes `password`.
    pub fn of(password: &[u8]) -> Self {
        PasswordHash(Sha256::digest(password).into())
    }

    /// Returns the 32 bytes of the hash.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn parse(digits: &[u8]) -> Result<Self, Problem> {
        let mut hash = [0; 32];
        match hex::decode_to_slice(digits, &mut hash) {
            Ok(()) if !digits.iter().any(u8::is_ascii_uppercase) => Ok(PasswordHash(hash)),
            _ => Err(Problem::BadHash),
        }
    }
}

impl PartialEq for PasswordHash {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}
