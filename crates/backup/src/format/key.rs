//! Encryption: AES-256-GCM, with a key for each backup that PBKDF2-HMAC-SHA256 derives from a
//! passphrase and the backup's id.

use std::num::NonZeroU32;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use ring::rand::{SecureRandom, SystemRandom};

use crate::error::{Error, Result};

/// As OWASP recommends.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("it is not zero");
/// A manifest that asks for more would only keep its reader busy.
pub(crate) const ITERATIONS_MAX: u32 = 20_000_000;
const PASSPHRASE_BYTES_MIN: usize = 12;

/// The secret of encrypted backups.
#[derive(Clone)]
pub struct Passphrase {
    text: String,
    pub(crate) iterations: NonZeroU32,
}

impl Passphrase {
    /// White space around `text` and a byte order mark do not count, so that a file and a variable
    /// give the same key.
    ///
    /// # Errors
    /// [`Error::Key`] unless it is one line of at least 12 bytes.
    pub fn new(text: &str) -> Result<Passphrase> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.len() < PASSPHRASE_BYTES_MIN || text.contains(char::is_control) {
            return Err(Error::Key(format!(
                "a key is one line of UTF-8 with at least {PASSPHRASE_BYTES_MIN} characters, as \
                 from `openssl rand -hex 32`"
            )));
        }
        Ok(Passphrase { text: text.to_owned(), iterations: ITERATIONS })
    }

    /// Derives the keys of new backups in a single iteration. Only for a passphrase that is too
    /// random to be guessed.
    pub fn without_stretching(self) -> Passphrase {
        Passphrase { iterations: NonZeroU32::MIN, ..self }
    }

    pub(crate) fn key(&self, backup_id: &str, iterations: NonZeroU32) -> Key {
        let mut bytes = [0; 32];
        pbkdf2::derive(
            PBKDF2_HMAC_SHA256,
            iterations,
            backup_id.as_bytes(),
            self.text.as_bytes(),
            &mut bytes,
        );
        Key(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &bytes).expect("it has 256 bits")))
    }
}

/// The key of one backup.
#[derive(Clone)]
pub(crate) struct Key(LessSafeKey);

impl Key {
    /// Returns ciphertext, tag and nonce. `context` is authenticated, and not stored.
    pub fn seal(&self, context: &[u8], mut content: Vec<u8>) -> Vec<u8> {
        let nonce = random::<NONCE_LEN>();
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(context),
                &mut content,
            )
            .expect("an object is far below the limit of GCM");
        content.extend(nonce);
        content
    }

    /// The inverse of [`Key::seal`]; `None` if key, context or content differ.
    pub fn open<'a>(&self, context: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let (content, nonce) = sealed.split_last_chunk_mut::<NONCE_LEN>()?;
        let opened =
            self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), content);
        opened.ok().map(|content| &*content)
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    bytes
}
