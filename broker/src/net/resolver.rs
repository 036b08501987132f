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

type Found = io::Result<Vec<SocketAddr>>;

/// Uses the system's resolver, and falls back to a name's last successful result if a lookup fails.
#[derive(Clone)]
pub(crate) struct CachingResolver {
    look_up: fn(Name) -> BoxFuture<'static, Found>,
    known: Arc<Mutex<HashMap<String, Vec<SocketAddr>>>>,
}

impl CachingResolver {
    pub(crate) fn new() -> Self {
        Self::by(|name| {
            let found = async move {
                let found = tokio::net::lookup_host((name.as_str(), 0)).await;
                found.map(Iterator::collect)
            };
            found.boxed()
        })
    }

    fn by(look_up: fn(Name) -> BoxFuture<'static, Found>) -> Self {
        Self { look_up, known: Arc::default() }
    }

    /// Returns a connector that uses this resolver. `time_max` is divided among a name's addresses,
    /// and IPv4 and IPv6 are tried in parallel.
    pub(crate) fn connector(self, time_max: Duration) -> HttpConnector<Self> {
        let mut connector = HttpConnector::new_with_resolver(self);
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(time_max));
        connector
    }

    async fn find(self, name: Name) -> Found {
        let text = name.as_str().to_owned();
        let known = self.known.lock().get(&text).cloned();
        let time_max = if known.is_some() { REFRESH_TIMEOUT } else { LOOKUP_TIMEOUT };
        let found = tokio::time::timeout(time_max, (self.look_up)(name)).await;
        let found = found.unwrap_or_else(|_| {
            let why = format!("DNS lookup of '{text}' timed out after {} s", time_max.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, why))
        });
        match (found, known) {
            (Ok(found), _) if !found.is_empty() => {
                self.known.lock().insert(text, found.clone());
                Ok(found)
            }
            (_, Some(known)) => Ok(known),
            (found, None) => found,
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
        self.clone().find(name).map(|found| found.map(Vec::into_iter)).boxed()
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
    fn names() -> CachingResolver {
        CachingResolver::by(|name| {
            let found = match name.as_str() {
                TWO_ADDRESSES => Ok(vec![([127, 0, 0, 2], 0).into(), ([127, 0, 0, 3], 0).into()]),
                _ => Err(io::Error::other("no such name")),
            };
            std::future::ready(found).boxed()
        })
    }

    /// Returns a listener with a full accept queue, so that further connection attempts hang.
    async fn silent(address: SocketAddr) -> (TcpListener, Vec<TcpStream>) {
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
    async fn dead_address_does_not_block_the_other() {
        for (good, bad) in [(2, 3), (3, 2)] {
            let serves = TcpListener::bind((Ipv4Addr::new(127, 0, 0, good), 0)).await.unwrap();
            let port = serves.local_addr().unwrap().port();
            let _silent = silent(([127, 0, 0, bad], port).into()).await;
            let to = format!("http://{TWO_ADDRESSES}:{port}").parse().unwrap();
            let mut connector = names().connector(Duration::from_secs(2));
            let stream = connector.call(to).await.unwrap().into_inner();
            assert_eq!(stream.peer_addr().unwrap(), serves.local_addr().unwrap());
        }
    }

    #[tokio::test]
    async fn cached_result_is_used_until_a_lookup_succeeds() {
        let names = names();
        let known: Vec<SocketAddr> = vec![([127, 0, 0, 9], 0).into()];
        let name = |text| Name::from_str(text).unwrap();
        assert!(names.clone().find(name("gone")).await.is_err());
        names.known.lock().insert("gone".into(), known.clone());
        assert_eq!(names.clone().find(name("gone")).await.unwrap(), known);
        // A successful lookup replaces the cached result.
        names.known.lock().insert(TWO_ADDRESSES.into(), known.clone());
        assert_eq!(names.clone().find(name(TWO_ADDRESSES)).await.unwrap().len(), 2);
        assert_eq!(names.known.lock()[TWO_ADDRESSES].len(), 2);
    }
}
