//! DNS resolution for outgoing connections that tolerates resolver outages and dead addresses.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::vec;

use futures::FutureExt;
use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use tower::Service;

/// Timeout of a lookup. If its first server is down, a resolver tries the second after 5 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a lookup for which a cached result exists.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

type LookupResult = io::Result<Vec<SocketAddr>>;

/// Uses the system's resolver, and falls back to a name's last successful result if a lookup fails.
#[derive(Clone)]
pub struct CachingResolver {
    look_up: fn(Name) -> BoxFuture<'static, LookupResult>,
    cached: Arc<Mutex<HashMap<String, Vec<SocketAddr>>>>,
}

impl Default for CachingResolver {
    fn default() -> Self {
        Self::with_lookup(|name| {
            let resolved = async move {
                let resolved = tokio::net::lookup_host((name.as_str(), 0)).await;
                resolved.map(Iterator::collect)
            };
            resolved.boxed()
        })
    }
}

impl CachingResolver {
    fn with_lookup(look_up: fn(Name) -> BoxFuture<'static, LookupResult>) -> Self {
        Self { look_up, cached: Arc::default() }
    }

    /// Returns a connector that uses this resolver. `timeout` is divided among a name's addresses,
    /// and IPv4 and IPv6 are tried in parallel.
    pub fn connector(self, timeout: Duration) -> HttpConnector<Self> {
        let mut connector = HttpConnector::new_with_resolver(self);
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(timeout));
        connector
    }

    async fn find(self, name: Name) -> LookupResult {
        let text = name.as_str().to_owned();
        let cached = self.cached.lock().get(&text).cloned();
        let timeout = if cached.is_some() { REFRESH_TIMEOUT } else { LOOKUP_TIMEOUT };
        let resolved = tokio::time::timeout(timeout, (self.look_up)(name)).await;
        let resolved = resolved.unwrap_or_else(|_| {
            let why = format!("DNS lookup of '{text}' timed out after {} s", timeout.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, why))
        });
        match (resolved, cached) {
            (Ok(resolved), _) if !resolved.is_empty() => {
                self.cached.lock().insert(text, resolved.clone());
                Ok(resolved)
            }
            (_, Some(cached)) => Ok(cached),
            (resolved, None) => resolved,
        }
    }
}

impl Service<Name> for CachingResolver {
    type Response = vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        self.clone().find(name).map(|resolved| resolved.map(Vec::into_iter)).boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::str::FromStr;

    use tokio::net::{TcpListener, TcpSocket, TcpStream};

    use super::*;

    const TWO_ADDRESSES: &str = "two-addresses";

    /// A resolver that knows only `two-addresses`, as 127.0.0.2 and 127.0.0.3.
    fn resolver() -> CachingResolver {
        CachingResolver::with_lookup(|name| {
            let resolved = match name.as_str() {
                TWO_ADDRESSES => Ok(vec![([127, 0, 0, 2], 0).into(), ([127, 0, 0, 3], 0).into()]),
                _ => Err(io::Error::other("no such name")),
            };
            std::future::ready(resolved).boxed()
        })
    }

    /// Returns a listener with a full accept queue, so that further connection attempts hang.
    async fn unresponsive_listener(address: SocketAddr) -> (TcpListener, Vec<TcpStream>) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(address).unwrap();
        let listener = socket.listen(0).unwrap();
        let mut waiting = Vec::new();
        while let Ok(next) =
            tokio::time::timeout(Duration::from_millis(100), TcpStream::connect(address)).await
        {
            waiting.push(next.unwrap());
        }
        (listener, waiting)
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
    async fn dead_address_does_not_block_the_other() {
        for (good, bad) in [(2, 3), (3, 2)] {
            let listener = TcpListener::bind((Ipv4Addr::new(127, 0, 0, good), 0)).await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let _unresponsive = unresponsive_listener(([127, 0, 0, bad], port).into()).await;
            let to = format!("http://{TWO_ADDRESSES}:{port}").parse().unwrap();
            let mut connector = resolver().connector(Duration::from_secs(2));
            let stream = connector.call(to).await.unwrap().into_inner();
            assert_eq!(stream.peer_addr().unwrap(), listener.local_addr().unwrap());
        }
    }

    #[tokio::test]
    async fn cached_result_is_used_until_a_lookup_succeeds() {
        let resolver = resolver();
        let cached: Vec<SocketAddr> = vec![([127, 0, 0, 9], 0).into()];
        let name = |text| Name::from_str(text).unwrap();
        assert!(resolver.clone().find(name("gone")).await.is_err());
        resolver.cached.lock().insert("gone".into(), cached.clone());
        assert_eq!(resolver.clone().find(name("gone")).await.unwrap(), cached);
        // A successful lookup replaces the cached result.
        resolver.cached.lock().insert(TWO_ADDRESSES.into(), cached.clone());
        assert_eq!(resolver.clone().find(name(TWO_ADDRESSES)).await.unwrap().len(), 2);
        assert_eq!(resolver.cached.lock()[TWO_ADDRESSES].len(), 2);
    }
}
