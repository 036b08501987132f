//! The client's side of SCRAM (RFC 5802), with which a mirror logs in to its source.

use std::ops::RangeInclusive;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use subtle::ConstantTimeEq;

use super::{Hash, new_secret};

/// Fewer iterations would let a server guess the password cheaply (RFC 7677), and more would let it
/// occupy a thread.
const ITERATIONS_ALLOWED: RangeInclusive<u32> = 4_096..=1_000_000;
/// No channel binding, and no authorization ID.
const GS2_HEADER: &str = "n,,";

/// An exchange that waits for the server's challenge.
pub struct ScramClient {
    hash: Hash,
    nonce: String,
    /// The first message without its GS2 header.
    first: String,
}

/// An exchange that waits for the server's signature.
pub struct ScramProof {
    /// The client's final message.
    pub message: String,
    expected: String,
}

impl ScramClient {
    /// Starts an exchange, and returns the first message.
    pub fn begin(hash: Hash, user: &str) -> (Self, String) {
        let (user, nonce) = (user.replace('=', "=3D").replace(',', "=2C"), new_secret());
        let first = format!("n={user},r={nonce}");
        let message = format!("{GS2_HEADER}{first}");
        (Self { hash, nonce, first }, message)
    }

    /// Responds to the server's challenge. This runs PBKDF2, so it is slow.
    pub fn prove(&self, password: &str, challenge: &str) -> Result<ScramProof, &'static str> {
        const MALFORMED: &str = "the SCRAM challenge is malformed";
        let mut fields = challenge.split(',');
        let mut field =
            |name: &str| fields.next().and_then(|it| it.strip_prefix(name)).ok_or(MALFORMED);
        let (nonce, salt, iterations) = (field("r=")?, field("s=")?, field("i=")?);
        let salt = BASE64_STANDARD.decode(salt).map_err(|_| MALFORMED)?;
        let iterations: u32 = iterations.parse().map_err(|_| MALFORMED)?;
        if !nonce.starts_with(&self.nonce) {
            return Err("the SCRAM challenge belongs to another exchange");
        }
        if !ITERATIONS_ALLOWED.contains(&iterations) {
            return Err("the SCRAM iteration count is not between 4,096 and 1,000,000");
        }
        let hash = self.hash;
        let salted = hash.salt_password(password, &salt, iterations);
        let stored = hash.stored_credential(&salted, &salt, iterations);
        let without_proof = format!("c={},r={nonce}", BASE64_STANDARD.encode(GS2_HEADER));
        let auth_message = format!("{},{challenge},{without_proof}", self.first);
        let signature = hash.mac(&stored.stored_key, auth_message.as_bytes());
        let key = hash.mac(&salted, b"Client Key");
        let proof: Vec<u8> =
            key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let server_signature = hash.mac(&stored.server_key, auth_message.as_bytes());
        Ok(ScramProof {
            message: format!("{without_proof},p={}", BASE64_STANDARD.encode(proof)),
            expected: format!("v={}", BASE64_STANDARD.encode(server_signature)),
        })
    }
}

impl ScramProof {
    /// Whether the server's final message shows that it has the user's credential.
    pub fn is_confirmed_by(&self, message: &str) -> bool {
        let signature = message.split(',').next().unwrap_or_default();
        signature.as_bytes().ct_eq(self.expected.as_bytes()).into()
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::UserImage;

    use super::super::{Scram, hash_password};
    use super::*;

    #[test]
    fn both_sides_verify_each_other() {
        let user = UserImage { scram: hash_password("right"), ..UserImage::default() };
        for hash in Hash::ALL {
            let (client, first) = ScramClient::begin(hash, "a=b,c");
            let (server, challenge) = Scram::begin(hash, &first, |_| Some(&user)).unwrap();
            assert_eq!(server.user, "a=b,c");
            let [right, wrong] = ["right", "wrong"].map(|it| client.prove(it, &challenge).unwrap());
            let signature = server.finish(&right.message).unwrap();
            assert!(right.is_confirmed_by(&signature) && !right.is_confirmed_by(""));
            assert!(server.finish(&wrong.message).is_err() && !wrong.is_confirmed_by(&signature));
        }
    }

    #[test]
    fn weak_costly_and_replayed_challenges_get_no_proof() {
        let (client, _) = ScramClient::begin(Hash::Sha256, "user");
        let is_accepted = |nonce: &str, iterations: u32| {
            client.prove("password", &format!("r={nonce}x,s=c2FsdA==,i={iterations}")).is_ok()
        };
        assert!(is_accepted(&client.nonce, 4_096));
        assert!(!is_accepted(&client.nonce, 1) && !is_accepted(&client.nonce, u32::MAX));
        assert!(!is_accepted("other", 4_096));
    }
}
