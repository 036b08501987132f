//! Hashing and verification of passwords (SCRAM, RFC 5802 and 7677) and API keys.
//!
//! The cryptographic primitives come from `ring`, and comparisons run in constant time. Secrets are
//! never stored or logged.

mod client;

use std::num::NonZeroU32;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use highwater_wire::internal::{KeyImage, ScramImage, UserImage};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

pub use self::client::{ScramClient, ScramProof};

/// The highest iteration count that Kafka's tools accept.
const ITERATIONS: u32 = 16_384;
const SALT_BYTES: usize = 16;
const SECRET_BYTES: usize = 32;
/// The prefix that makes API keys recognizable to people and secret scanners.
const KEY_PREFIX: &str = "hwk_";

/// The hash of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the hash function with this output size. Stored credentials identify the function by
    /// its size.
    pub fn from_bits(bits: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.bits() == bits)
    }

    /// Derives the stored credential from a salted password.
    pub fn stored_credential(self, salted: &[u8], salt: &[u8], iterations: u32) -> ScramImage {
        let client_key = self.mac(salted, b"Client Key");
        ScramImage {
            bits: self.bits(),
            salt: salt.to_vec().into(),
            iterations,
            stored_key: self.digest(client_key.as_ref()).as_ref().to_vec().into(),
            server_key: self.mac(salted, b"Server Key").as_ref().to_vec().into(),
        }
    }

    fn bits(self) -> u32 {
        match self {
            Self::Sha256 => 256,
            Self::Sha512 => 512,
        }
    }

    fn digest(self, data: &[u8]) -> digest::Digest {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, data)
    }

    fn mac(self, key: &[u8], data: &[u8]) -> hmac::Tag {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), data)
    }

    fn salt_password(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let (algorithm, bytes) = match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, 32),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, 64),
        };
        let mut out = vec![0; bytes];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut out);
        out
    }
}

/// Returns bytes from the system's random source. Panics if the source fails: there is no safe
/// fallback.
fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system's random source works");
    bytes
}

/// Hashes a password for storage, once for each SCRAM mechanism.
pub fn hash_password(password: &str) -> Vec<ScramImage> {
    let derive = |hash: Hash| {
        let salt: [u8; SALT_BYTES] = random();
        hash.stored_credential(&hash.salt_password(password, &salt, ITERATIONS), &salt, ITERATIONS)
    };
    Hash::ALL.map(derive).into()
}

fn stored(user: &UserImage, hash: Hash) -> Option<&ScramImage> {
    user.scram.iter().find(|it| it.bits == hash.bits())
}

/// Verifies a user's password. This runs PBKDF2, so it is slow.
pub fn verify_password(user: &UserImage, password: &str) -> bool {
    // Kafka's tools set each mechanism's credential separately. The one set last is the current
    // password.
    let known = user.scram.last().and_then(|it| Some((Hash::from_bits(it.bits)?, it)));
    let Some((hash, stored)) = known else {
        // Hash anyway, so that this takes as long as for a user with a password.
        std::hint::black_box(Hash::Sha512.salt_password(password, &[0; SALT_BYTES], ITERATIONS));
        return false;
    };
    let salted = hash.salt_password(password, &stored.salt, stored.iterations);
    let client_key = hash.mac(&salted, b"Client Key");
    let stored_key = hash.digest(client_key.as_ref());
    stored_key.as_ref().ct_eq(&stored.stored_key).into()
}

/// Generates an API key, and returns it with the record to store.
pub fn new_key(now_ms: i64, expires_at_ms: i64) -> (String, KeyImage) {
    let id: String = random::<6>().iter().map(|byte| format!("{byte:02x}")).collect();
    let secret = new_secret();
    let secret_hash = hash_secret(&secret);
    let key = format!("{KEY_PREFIX}{id}_{secret}");
    (key, KeyImage { id, secret_hash, created_at_ms: now_ms, expires_at_ms })
}

/// Returns a random secret that is safe in URLs and cookies.
pub fn new_secret() -> String {
    BASE64_URL_SAFE_NO_PAD.encode(random::<SECRET_BYTES>())
}

/// Hashes a random secret for storage. It cannot be guessed, so it needs no salt or slow hash.
pub fn hash_secret(secret: &str) -> bytes::Bytes {
    Hash::Sha256.digest(secret.as_bytes()).as_ref().to_vec().into()
}

/// Splits an API key into its ID and its secret.
pub fn split_key(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix(KEY_PREFIX)?.split_once('_')
}

/// Whether `secret` matches the key and the key has not expired.
pub fn verify_key(key: &KeyImage, secret: &str, now_ms: i64) -> bool {
    let hash = Hash::Sha256.digest(secret.as_bytes());
    let is_match: bool = hash.as_ref().ct_eq(&key.secret_hash).into();
    is_match && is_unexpired(key, now_ms)
}

/// Whether the key has not expired.
pub fn is_unexpired(key: &KeyImage, now_ms: i64) -> bool {
    key.expires_at_ms == 0 || now_ms < key.expires_at_ms
}

/// The server's state in a SCRAM exchange.
#[derive(Debug)]
pub struct Scram {
    hash: Hash,
    /// The user name that the client sent.
    pub user: String,
    client_first: String,
    server_first: String,
    nonce: String,
    stored: Option<ScramImage>,
}

/// A failed SCRAM exchange. It deliberately omits the cause.
#[derive(Debug, PartialEq, Eq)]
pub struct ScramFailed;

/// Why the client's first SCRAM message is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidScram {
    #[error("the first SCRAM message must be 'n,,n=USER,r=NONCE', without channel binding")]
    Malformed,
    #[error("the authorization ID differs from the user name")]
    OtherIdentity,
}

/// Splits a message into the authorization ID of its GS2 header (RFC 5801, 4), which may be empty,
/// and the rest. Channel binding is not supported.
pub fn split_gs2_header(message: &str) -> Option<(String, &str)> {
    let rest = message.strip_prefix("n,").or_else(|| message.strip_prefix("y,"))?;
    match rest.split_once(',')? {
        ("", rest) => Some((String::new(), rest)),
        (authzid, rest) => Some((unescape_name(authzid.strip_prefix("a=")?), rest)),
    }
}

fn unescape_name(name: &str) -> String {
    name.replace("=2C", ",").replace("=3D", "=")
}

impl Scram {
    /// Handles the client's first message, and returns the server's challenge. An unknown user also
    /// gets a challenge and fails only in [`Self::finish`], which prevents user enumeration.
    pub fn begin<'a>(
        hash: Hash,
        message: &str,
        user_of: impl FnOnce(&str) -> Option<&'a UserImage>,
    ) -> Result<(Self, String), InvalidScram> {
        let (authzid, first) = split_gs2_header(message).ok_or(InvalidScram::Malformed)?;
        let part = |name: &str| first.split(',').find_map(|it| it.strip_prefix(name));
        let user = unescape_name(part("n=").ok_or(InvalidScram::Malformed)?);
        let client_nonce = part("r=").filter(|it| !it.is_empty()).ok_or(InvalidScram::Malformed)?;
        if !authzid.is_empty() && authzid != user {
            return Err(InvalidScram::OtherIdentity);
        }
        let stored = user_of(&user).and_then(|it| stored(it, hash)).cloned();
        let fake_salt = hash.digest(user.as_bytes());
        let (salt, iterations) = match &stored {
            Some(stored) => (&stored.salt[..], stored.iterations),
            None => (&fake_salt.as_ref()[..SALT_BYTES], ITERATIONS),
        };
        let nonce = format!("{client_nonce}{}", BASE64_URL_SAFE_NO_PAD.encode(random::<18>()));
        let salt = BASE64_STANDARD.encode(salt);
        let server_first = format!("r={nonce},s={salt},i={iterations}");
        let challenge = server_first.clone();
        Ok((
            Self { hash, user, client_first: first.to_owned(), server_first, nonce, stored },
            challenge,
        ))
    }

    /// The credential on which the challenge is based.
    pub fn credential(&self) -> Option<&ScramImage> {
        self.stored.as_ref()
    }

    /// Whether the credential on which the challenge is based is still that of `user`.
    pub fn is_current(&self, user: &UserImage) -> bool {
        self.stored.as_ref() == stored(user, self.hash)
    }

    /// Verifies the client's final message, and returns the server's signature.
    pub fn finish(&self, message: &str) -> Result<String, ScramFailed> {
        let (without_proof, proof) = message.rsplit_once(",p=").ok_or(ScramFailed)?;
        let nonce =
            without_proof.split(',').find_map(|it| it.strip_prefix("r=")).ok_or(ScramFailed)?;
        // librdkafka before 2.7 sends its own part of the nonce twice.
        let client_nonce =
            self.client_first.split(',').find_map(|it| it.strip_prefix("r=")).unwrap_or_default();
        if nonce != self.nonce && nonce.strip_prefix(client_nonce) != Some(&self.nonce) {
            return Err(ScramFailed);
        }
        let proof = BASE64_STANDARD.decode(proof).map_err(|_| ScramFailed)?;
        let stored = self.stored.as_ref().ok_or(ScramFailed)?;
        let auth_message = format!("{},{},{without_proof}", self.client_first, self.server_first);
        let signature = self.hash.mac(&stored.stored_key, auth_message.as_bytes());
        if proof.len() != signature.as_ref().len() {
            return Err(ScramFailed);
        }
        let client_key: Vec<u8> = proof
            .iter()
            .zip(signature.as_ref())
            .map(|(proof, signature)| proof ^ signature)
            .collect();
        let stored_key = self.hash.digest(&client_key);
        if !bool::from(stored_key.as_ref().ct_eq(&stored.stored_key)) {
            return Err(ScramFailed);
        }
        let server_signature = self.hash.mac(&stored.server_key, auth_message.as_bytes());
        Ok(format!("v={}", BASE64_STANDARD.encode(server_signature.as_ref())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(password: &str) -> UserImage {
        UserImage { name: "user".into(), scram: hash_password(password), keys: Vec::new() }
    }

    /// Computes the client's final message as in RFC 5802.
    fn client_final(hash: Hash, password: &str, first: &str, server: &str, nonce: &str) -> String {
        let part = |name: &str| server.split(',').find_map(|it| it.strip_prefix(name)).unwrap();
        let salt = BASE64_STANDARD.decode(part("s=")).unwrap();
        let salted = hash.salt_password(password, &salt, part("i=").parse().unwrap());
        let client_key = hash.mac(&salted, b"Client Key");
        let without = format!("c=biws,r={nonce}");
        let auth_message = format!("{first},{server},{without}");
        let signature =
            hash.mac(hash.digest(client_key.as_ref()).as_ref(), auth_message.as_bytes());
        let proof: Vec<u8> =
            client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        format!("{without},p={}", BASE64_STANDARD.encode(proof))
    }

    #[test]
    fn scram_accepts_only_the_correct_password_and_nonce() {
        let known = user("pencil");
        for hash in Hash::ALL {
            let first = "n=user,r=abc";
            let (scram, server) =
                Scram::begin(hash, &format!("n,,{first}"), |_| Some(&known)).unwrap();
            let nonce = server.split(',').next().unwrap().strip_prefix("r=").unwrap();
            let right = client_final(hash, "pencil", first, &server, nonce);
            assert!(scram.finish(&right).unwrap().starts_with("v="));
            let doubled = format!("abc{nonce}");
            let doubled = client_final(hash, "pencil", first, &server, &doubled);
            assert!(scram.finish(&doubled).is_ok(), "old librdkafka repeats its nonce");
            let wrong = client_final(hash, "pen", first, &server, nonce);
            assert_eq!(scram.finish(&wrong), Err(ScramFailed));
            let replayed = client_final(hash, "pencil", first, &server, "abcdef");
            assert_eq!(scram.finish(&replayed), Err(ScramFailed), "another nonce");
        }
    }

    #[test]
    fn unknown_user_gets_a_stable_challenge_and_then_fails() {
        let begin = || Scram::begin(Hash::Sha256, "n,,n=nobody,r=abc", |_| None).unwrap();
        let ((scram, server), (_, again)) = (begin(), begin());
        let salt = |text: &str| text.split(',').nth(1).unwrap().to_owned();
        assert_eq!(salt(&server), salt(&again), "a changing salt would reveal an unknown user");
        let nonce = server.split(',').next().unwrap().strip_prefix("r=").unwrap();
        let proof = client_final(Hash::Sha256, "", "n=nobody,r=abc", &server, nonce);
        assert_eq!(scram.finish(&proof), Err(ScramFailed));
    }

    #[test]
    fn an_authorization_id_must_name_the_user_itself() {
        let begin = |message| Scram::begin(Hash::Sha256, message, |_| None).map(|it| it.0.user);
        assert_eq!(begin("n,a=a=3Db,n=a=3Db,r=abc"), Ok("a=b".to_owned()));
        assert_eq!(begin("n,a=root,n=ada,r=abc"), Err(InvalidScram::OtherIdentity));
        for malformed in ["", "n,", "n,ada,n=ada,r=abc", "p=tls-unique,,n=ada,r=abc", "n,,n=ada"] {
            assert_eq!(begin(malformed), Err(InvalidScram::Malformed), "{malformed}");
        }
    }

    /// The example of RFC 7677, 3.
    #[test]
    fn server_signature_matches_rfc_7677() {
        let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = Hash::Sha256.salt_password("pencil", &salt, 4_096);
        let auth_message = "n=user,r=rOprNGfwEbeRWgbNEkqO,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let server_key = Hash::Sha256.mac(&salted, b"Server Key");
        let proof = Hash::Sha256.mac(server_key.as_ref(), auth_message.as_bytes());
        let expected = "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(BASE64_STANDARD.encode(proof.as_ref()), expected);
    }

    #[test]
    fn only_correct_passwords_and_unexpired_keys_verify() {
        let user = user("pencil");
        assert!(verify_password(&user, "pencil") && !verify_password(&user, "pencils"));
        let (key, stored) = new_key(1_000, 2_000);
        let (id, secret) = split_key(&key).unwrap();
        assert_eq!(id, stored.id);
        assert!(verify_key(&stored, secret, 1_999));
        assert!(!verify_key(&stored, secret, 2_000), "the key has expired");
        assert!(!verify_key(&stored, &secret[1..], 1_500));
        assert!(split_key("hwk_").is_none() && split_key("bearer").is_none());
    }
}
