//! The `grpc.health.v1` service, which reports the broker's readiness.

use std::collections::BTreeSet;
use std::pin::Pin;

use futures::{Stream, StreamExt, stream};
use tokio::sync::watch;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// Reports the broker's readiness.
#[derive(Debug)]
pub(super) struct HealthReporter {
    pub(super) is_serving: watch::Receiver<bool>,
    /// The broker's services, which all have the same status.
    pub(super) services: BTreeSet<&'static str>,
}

impl HealthReporter {
    /// Whether the service exists. The empty name stands for the broker as a whole.
    fn has_service(&self, service: &str) -> bool {
        service.is_empty() || self.services.contains(service)
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

fn serving(is_serving: bool) -> HealthCheckResponse {
    response(if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing })
}

#[tonic::async_trait]
impl Health for HealthReporter {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let service = request.into_inner().service;
        if !self.has_service(&service) {
            return Err(Status::not_found(format!("there is no service '{service}'")));
        }
        Ok(Response::new(serving(*self.is_serving.borrow())))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    /// Streams the current status and every change. For an unknown service the stream stays open,
    /// so that clients do not reconnect in a loop.
    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let is_known = self.has_service(&request.into_inner().service);
        let mut states = self.is_serving.clone();
        states.mark_changed();
        let changes = stream::unfold(states, |mut states| async {
            states.changed().await.ok()?;
            let is_serving = *states.borrow_and_update();
            Some((is_serving, states))
        });
        let responses = changes.enumerate().filter_map(move |(number, is_serving)| {
            let unknown = (number == 0).then(|| response(ServingStatus::ServiceUnknown));
            let update = if is_known { Some(serving(is_serving)) } else { unknown };
            std::future::ready(update.map(Ok))
        });
        Ok(Response::new(responses.boxed()))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn watch_of_unknown_service_stays_open() {
        let (sender, states) = watch::channel(false);
        let health = HealthReporter { is_serving: states, services: BTreeSet::new() };
        let request = |service: &str| Request::new(HealthCheckRequest { service: service.into() });
        let mut known = health.watch(request("")).await.unwrap().into_inner();
        let mut unknown = health.watch(request("nobody.v1.Nothing")).await.unwrap().into_inner();
        let next = async |stream: &mut <HealthReporter as Health>::WatchStream| {
            stream.next().await.unwrap().unwrap().status()
        };
        assert_eq!(next(&mut known).await, ServingStatus::NotServing);
        assert_eq!(next(&mut unknown).await, ServingStatus::ServiceUnknown);
        sender.send(true).unwrap();
        assert_eq!(next(&mut known).await, ServingStatus::Serving);
        assert!(unknown.next().now_or_never().is_none(), "the stream stays open without updates");
        let error = health.check(request("nobody.v1.Nothing")).await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::NotFound);
        drop(sender);
        assert!(known.next().await.is_none() && unknown.next().await.is_none());
    }
}
