//! Encrypts backups with AES-256-GCM. Each backup has its own key, which is derived from a
//! passphrase and the backup's id with PBKDF2-HMAC-SHA256.

use std::num::NonZeroU32;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use ring::rand::{SecureRandom, SystemRandom};

use crate::error::{Error, Result};

/// The number of PBKDF2 iterations, as recommended by OWASP.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("the constant is not zero");
/// The maximum number of iterations that a manifest may specify. A higher count would only waste
/// the reader's time.
pub(crate) const ITERATIONS_MAX: u32 = 20_000_000;
const PASSPHRASE_BYTES_MIN: usize = 12;

/// The passphrase for encrypted backups.
#[derive(Clone)]
pub struct Passphrase {
    text: String,
    pub(crate) iterations: NonZeroU32,
}

impl Passphrase {
    /// Creates a passphrase. Surrounding whitespace and a byte order mark are ignored, so that a
    /// file and an environment variable produce the same key.
    ///
    /// # Errors
    /// Returns [`Error::Key`] unless the text is a single line of at least 12 bytes.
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

    /// Derives the keys of new backups with a single iteration. This is only safe for a passphrase
    /// that is too random to guess.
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
        Key(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &bytes).expect("the key has 256 bits")))
    }
}

/// The encryption key of one backup.
#[derive(Clone)]
pub(crate) struct Key(LessSafeKey);

impl Key {
    /// Encrypts `content`, and returns the ciphertext, tag and nonce. `context` is authenticated
    /// but not stored.
    pub fn seal(&self, context: &[u8], mut content: Vec<u8>) -> Vec<u8> {
        let nonce = random::<NONCE_LEN>();
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(context),
                &mut content,
            )
            .expect("an object is far below GCM's size limit");
        content.extend(nonce);
        content
    }

    /// Decrypts the output of [`Key::seal`]. Returns `None` if the key, context or content does not
    /// match.
    pub fn open<'a>(&self, context: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let (content, nonce) = sealed.split_last_chunk_mut::<NONCE_LEN>()?;
        let opened =
            self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), content);
        opened.ok().map(|content| &*content)
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system's random number generator works");
    bytes
}
