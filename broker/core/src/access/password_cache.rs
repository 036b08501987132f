//! Recent results of password checks.
//!
//! A client sends its password with every request, and hashing it takes milliseconds. The cache
//! also remembers wrong passwords, so that a client that repeats one is not treated as guessing.

use std::collections::HashSet;

use highwater_wire::internal::UserImage;
use parking_lot::Mutex;
use ring::hmac;
use ring::rand::SystemRandom;

/// The maximum number of entries per generation. The cache keeps two generations of correct
/// passwords, and two of wrong ones.
const GENERATION_MAX: usize = 10_000;

/// A keyed hash of a user, a password and the user's stored credentials. A password change
/// therefore invalidates every entry of the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fingerprint([u8; 32]);

/// A cache of password check results, keyed by fingerprint.
pub struct PasswordCache {
    key: hmac::Key,
    correct: Mutex<GenerationalSet>,
    /// Separate, so that guesses cannot evict correct passwords.
    wrong: Mutex<GenerationalSet>,
}

/// A set that drops the entries that were not used for a generation.
#[derive(Default)]
struct GenerationalSet {
    young: HashSet<Fingerprint>,
    old: HashSet<Fingerprint>,
}

impl GenerationalSet {
    fn insert(&mut self, fingerprint: Fingerprint) {
        if self.young.len() >= GENERATION_MAX {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(fingerprint);
    }

    fn contains(&mut self, fingerprint: Fingerprint) -> bool {
        if self.old.remove(&fingerprint) {
            self.insert(fingerprint);
        }
        self.young.contains(&fingerprint)
    }
}

impl Default for PasswordCache {
    fn default() -> Self {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        let key = key.expect("the system's random source works");
        Self { key, correct: Mutex::default(), wrong: Mutex::default() }
    }
}

impl PasswordCache {
    pub fn fingerprint(&self, name: &str, password: &str, user: Option<&UserImage>) -> Fingerprint {
        let stored_keys = user.into_iter().flat_map(|it| &it.scram).map(|it| &it.stored_key[..]);
        let mut context = hmac::Context::with_key(&self.key);
        for part in [name.as_bytes(), password.as_bytes()].into_iter().chain(stored_keys) {
            context.update(&part.len().to_be_bytes());
            context.update(part);
        }
        Fingerprint(context.sign().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    pub fn is_correct(&self, fingerprint: Fingerprint) -> bool {
        self.correct.lock().contains(fingerprint)
    }

    pub fn is_wrong(&self, fingerprint: Fingerprint) -> bool {
        self.wrong.lock().contains(fingerprint)
    }

    pub fn insert(&self, fingerprint: Fingerprint, is_correct: bool) {
        if is_correct { &self.correct } else { &self.wrong }.lock().insert(fingerprint);
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::ScramImage;

    use super::*;

    #[test]
    fn a_change_of_any_stored_credential_changes_the_fingerprint() {
        let cache = PasswordCache::default();
        let fingerprint = |stored_keys: [&'static str; 2]| {
            let scram =
                stored_keys.map(|key| ScramImage { stored_key: key.into(), ..Default::default() });
            let user = UserImage { scram: scram.into(), ..Default::default() };
            cache.fingerprint("ada", "password", Some(&user))
        };
        assert_eq!(fingerprint(["a", "b"]), fingerprint(["a", "b"]));
        assert_ne!(fingerprint(["a", "b"]), fingerprint(["a", "c"]));
        assert_ne!(cache.fingerprint("ab", "c", None), cache.fingerprint("a", "bc", None));
    }

    #[test]
    fn guesses_evict_neither_a_correct_password_nor_a_repeated_one() {
        let cache = PasswordCache::default();
        let fingerprint = |password: &str| cache.fingerprint("ada", password, None);
        let (correct, outdated) = (fingerprint("correct"), fingerprint("outdated"));
        cache.insert(correct, true);
        cache.insert(outdated, false);
        for guess in 0..3 * GENERATION_MAX {
            cache.insert(fingerprint(&guess.to_string()), false);
            assert!(cache.is_wrong(outdated));
        }
        assert!(cache.is_correct(correct));
        assert!(!cache.is_wrong(fingerprint("0")), "old guesses are dropped");
    }
}
