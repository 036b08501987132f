//! The addresses of a source's brokers, and a pool of connections for requests other than fetches.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::connection::{Connection, Dialer};
use super::requests::Request;
use super::responses::Decoded;
use super::{Reader, failures};
use crate::mirrors::source::{BrokerId, SourceError, SourceErrorKind as Kind, SourceResult};

const BROKERS_MAX: usize = 1_000;
const CALLS_IN_FLIGHT_MAX: usize = 4;
/// How many addresses a request tries if any broker can serve it.
const ATTEMPTS_MAX: usize = 5;

pub(super) struct Brokers {
    pub(super) dialer: Arc<Dialer>,
    addresses: Mutex<BTreeMap<BrokerId, String>>,
    /// By address. A call takes its connection out, so cancelling the call closes it.
    idle: Mutex<HashMap<String, Connection>>,
    /// The index of the address that [`Self::call_any`] tries next.
    preferred: AtomicUsize,
    calls: Semaphore,
}

impl Brokers {
    pub(super) fn new(dialer: Dialer) -> Self {
        Self {
            dialer: Arc::new(dialer),
            addresses: Mutex::default(),
            idle: Mutex::default(),
            preferred: AtomicUsize::new(0),
            calls: Semaphore::new(CALLS_IN_FLIGHT_MAX),
        }
    }

    pub(super) fn set_addresses(&self, brokers: Vec<(BrokerId, String)>) -> SourceResult<()> {
        if !(1..=BROKERS_MAX).contains(&brokers.len()) {
            let why = format!("it lists {} brokers, not 1 to {BROKERS_MAX}", brokers.len());
            return Err(failures::invalid("the source", why));
        }
        *self.addresses.lock() = brokers.into_iter().collect();
        let known = self.candidates();
        self.idle.lock().retain(|address, _| known.contains(address));
        Ok(())
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.addresses.lock().values().cloned().collect()
    }

    pub(super) fn address(&self, broker: BrokerId) -> SourceResult<String> {
        self.addresses.lock().get(&broker).cloned().ok_or_else(|| {
            SourceError::new(Kind::Unavailable, format!("the source's broker {broker} is offline"))
        })
    }

    /// Returns the configured addresses, and then the other advertised ones.
    fn candidates(&self) -> Vec<String> {
        let servers = &self.dialer.config.servers;
        let others = self.addresses().into_iter().filter(|it| !servers.contains(it));
        servers.iter().cloned().chain(others).collect()
    }

    /// Moves to the next broker, because the current one's metadata may be stale.
    pub(super) fn prefer_another(&self) {
        self.preferred.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) async fn call_any<T>(
        &self,
        request: &Request,
        decode: fn(&mut Reader) -> Decoded<T>,
    ) -> SourceResult<T> {
        let candidates = self.candidates();
        let first = self.preferred.load(Ordering::Relaxed);
        let mut errors = Vec::new();
        for attempt in 0..candidates.len().min(ATTEMPTS_MAX) {
            let index = (first + attempt) % candidates.len();
            // If the caller gives up on a silent broker, its next call starts with another.
            self.preferred.store(index + 1, Ordering::Relaxed);
            match self.call(&candidates[index], request, decode).await {
                Ok(response) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok(response);
                }
                // More attempts could lock the user out.
                Err(error) if error.kind == Kind::Authentication => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        let most_specific = errors.into_iter().min_by_key(|it| it.kind == Kind::Unreachable);
        Err(most_specific
            .unwrap_or_else(|| SourceError::new(Kind::NotConfigured, "the source has no servers")))
    }

    pub(super) async fn call<T>(
        &self,
        address: &str,
        request: &Request,
        decode: fn(&mut Reader) -> Decoded<T>,
    ) -> SourceResult<T> {
        let _permit = self.calls.acquire().await;
        let idle = self.idle.lock().remove(address);
        if let Some(connection) = idle {
            match self.call_on(connection, request, decode).await {
                // The broker may have closed the connection while it was idle.
                Err(error) if error.kind == Kind::Unreachable => {}
                result => return result,
            }
        }
        let connection = Connection::open(&self.dialer, address).await?;
        self.call_on(connection, request, decode).await
    }

    async fn call_on<T>(
        &self,
        mut connection: Connection,
        request: &Request,
        decode: fn(&mut Reader) -> Decoded<T>,
    ) -> SourceResult<T> {
        let response = connection.call(request, decode).await?;
        let mut idle = self.idle.lock();
        if idle.len() < BROKERS_MAX {
            idle.insert(connection.address.clone(), connection);
        }
        Ok(response)
    }
}
