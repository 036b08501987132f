//! Password checks for every protocol: throttled, cached, and hashed off the runtime's threads.

use std::sync::Arc;

use highwater_wire::internal::ScramImage;
use highwater_wire::v1::AuthState;
use tokio::sync::Semaphore;

use super::Authenticator;
use crate::access::attempts::{self, Attempt, Attempts, Method, TooManyAttempts};
use crate::access::password_cache::PasswordCache;
use crate::access::secrets::{self, Hash, Scram};
use crate::access::{Access, AuthMethod, Principal};
use crate::error::BrokerError;
use crate::net::Connection;
use crate::service::run_blocking;

pub(super) const WRONG_PASSWORD: &str = "invalid user name or password";

/// The state of a node's password checks.
pub(super) struct Passwords {
    attempts: Attempts,
    cache: PasswordCache,
    /// One permit for each thread that may hash a password.
    hashers: Arc<Semaphore>,
}

impl Passwords {
    /// Hashing may use half as many threads as the runtime has.
    pub(super) fn new(runtime_threads: usize) -> Self {
        let hashers = Arc::new(Semaphore::new((runtime_threads / 2).max(1)));
        Self { attempts: Attempts::default(), cache: PasswordCache::default(), hashers }
    }
}

impl Authenticator {
    /// Checks a cleartext password. Returns `None` if it is wrong.
    pub(super) async fn check_password(
        &self,
        connection: &Connection,
        user: &str,
        password: &str,
    ) -> Result<Option<Principal>, BrokerError> {
        let cache = &self.passwords.cache;
        let current = || {
            let access = self.authorizer.access();
            (cache.fingerprint(user, password, access.users.get(user)), access)
        };
        let (fingerprint, access) = current();
        // A password skips the throttle only on the connection that has already verified it. On any
        // other connection, a quick response would reveal a correct guess.
        {
            let mut verified = connection.password.lock();
            if *verified == Some(fingerprint) {
                return Ok(Some(password_principal(&access, user)));
            }
            *verified = None;
        }
        if cache.is_wrong(fingerprint) {
            return Ok(None);
        }
        let attempt = self.begin_attempt(Method::Plain, user, connection).await?;
        // The password may have been changed, or checked for another request, during the wait.
        let (fingerprint, access) = current();
        if cache.is_wrong(fingerprint) {
            return Ok(None);
        }
        if !cache.is_correct(fingerprint) {
            let is_correct = self.hash_and_compare(&access, user, password).await?;
            cache.insert(fingerprint, is_correct);
            if !is_correct {
                self.fail_attempt(attempt).await;
                return Ok(None);
            }
        }
        *connection.password.lock() = Some(fingerprint);
        Ok(Some(password_principal(&access, user)))
    }

    /// Starts a SCRAM exchange with the client's first message, and returns the challenge.
    pub fn begin_scram(&self, hash: Hash, message: &str) -> Result<(Scram, String), BrokerError> {
        let access = self.authorizer.access();
        Scram::begin(hash, message, |user| access.users.get(user))
            .map_err(|error| BrokerError::NotAuthenticated { why: error.to_string() })
    }

    /// Verifies the client's final SCRAM message, and returns the server's final message and the
    /// principal.
    pub async fn finish_scram(
        &self,
        connection: &Connection,
        scram: &Scram,
        message: &str,
    ) -> Result<(String, Principal), BrokerError> {
        let attempt = self.begin_attempt(Method::Scram, &scram.user, connection).await?;
        let access = self.authorizer.access();
        // The client may have delayed its response to the challenge until after a password change.
        let is_current = access.users.get(&scram.user).is_some_and(|it| scram.is_current(it));
        match scram.finish(message) {
            Ok(signature) if is_current => {
                Ok((signature, principal_of(&scram.user, scram.credential())))
            }
            _ => {
                self.fail_attempt(attempt).await;
                Err(BrokerError::NotAuthenticated { why: WRONG_PASSWORD.to_owned() })
            }
        }
    }

    async fn begin_attempt(
        &self,
        method: Method,
        user: &str,
        connection: &Connection,
    ) -> Result<Attempt, BrokerError> {
        // Until authentication is enforced a password protects nothing.
        if self.authorizer.access().state() != AuthState::On {
            return Ok(Attempt::default());
        }
        let attempt = self.passwords.attempts.begin(&*self.clock, method, user, &connection.host);
        attempt.await.map_err(|TooManyAttempts| BrokerError::Overloaded {
            what: "the wait for a password check, after many wrong passwords from this address,",
            limit: format!("{} s", attempts::WAIT_MAX.as_secs()),
        })
    }

    async fn fail_attempt(&self, attempt: Attempt) {
        let delay = attempt.fail(self.clock.monotonic());
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }

    async fn hash_and_compare(
        &self,
        access: &Access,
        user: &str,
        password: &str,
    ) -> Result<bool, BrokerError> {
        let (user, password) = (access.users.get(user).cloned(), password.to_owned());
        // An unknown user costs a hash too, so that the response time does not reveal which users
        // exist. Do that only under `auth on`, where the throttle limits how many hashes a client
        // can cause.
        if user.is_none() && access.state() != AuthState::On {
            return Ok(false);
        }
        let permit = Arc::clone(&self.passwords.hashers).acquire_owned().await;
        run_blocking(&self.tasks, "checking a password", move || {
            // The work continues if the request is cancelled, so it holds the permit.
            let _permit = permit;
            Ok(secrets::verify_password(&user.unwrap_or_default(), &password))
        })
        .await
    }
}

/// Returns the principal of a user whose password matched the one stored in `access`.
fn password_principal(access: &Access, user: &str) -> Principal {
    principal_of(user, access.users.get(user).and_then(|it| it.scram.last()))
}

/// Returns a principal that is valid only as long as the stored credential is unchanged.
fn principal_of(user: &str, stored: Option<&ScramImage>) -> Principal {
    let stored_key = stored.map(|it| it.stored_key.clone()).unwrap_or_default();
    Principal::authenticated(user, AuthMethod::Password(stored_key))
}
