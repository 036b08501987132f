//! Finds out how another node uses TLS, even if that keeps this node from connecting (ADR 62).
//!
//! The facts travel as response metadata of `GetFoundingState`, which every version serves.

use std::time::Duration;

use highwater_transport::any_message::{AnyMessage, RawCodec};
use highwater_wire::internal::{
    FoundingMember, GetFoundingStateRequest, GetFoundingStateResponse, NodeImage,
};
use highwater_wire::v1::AuthState;
use http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::dial::Dialer;
use super::failures::{format_with_causes, tls_error, was_not_sent};
use super::node_methods;
use crate::cluster::{NodeId, SharedView};
use crate::config::Config;
use crate::config::TlsStage;

const TLS_STAGE: &str = "highwater-internal-tls";
const CLUSTER_LEVEL: &str = "highwater-cluster-feature-level";
/// Present while authorization is on.
const AUTH_ON: &str = "highwater-auth-on";
/// Present if the node is ready only while authorization is on.
const NEEDS_AUTH: &str = "highwater-needs-auth";
/// Present if the node has a certificate for its clients.
const CLIENT_TLS: &str = "highwater-client-tls";
const INSTANCE: &str = "highwater-instance";
/// Present if the node accepts [links](super::link).
const LINKS: &str = "highwater-links";

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What a running node reports. Versions before 0.4.0 report only themselves and the
/// members.
#[derive(Debug)]
pub(super) struct PeerReport {
    pub(super) stage: TlsStage,
    pub(super) cluster_level: Option<u32>,
    pub(super) is_auth_on: bool,
    pub(super) needs_authorization: bool,
    pub(super) has_client_tls: bool,
    pub(super) members: Vec<NodeImage>,
    /// The node itself.
    pub(super) member: FoundingMember,
    /// A random number of the running broker, from version 0.5.0 on.
    pub(super) instance: Option<u64>,
    pub(super) accepts_links: bool,
}

/// Why a node sent no report.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProbeError {
    /// The node is running, but listens only for the protocol that was not dialed.
    #[error("its internal_tls.mode is '{}'", .0.name())]
    WrongProtocol(TlsStage),
    /// One side rejected the other's certificate.
    #[error("{0}")]
    Certificate(String),
    #[error("{0}")]
    Unreachable(String),
    #[error("no response within {RESPONSE_TIMEOUT:?}")]
    Silent,
}

impl ProbeError {
    /// The node's stage, if the failure reveals it.
    pub(super) fn stage(&self) -> Option<TlsStage> {
        match self {
            Self::WrongProtocol(stage) => Some(*stage),
            Self::Certificate(_) | Self::Unreachable(_) | Self::Silent => None,
        }
    }

    fn classify(error: &(dyn std::error::Error + 'static)) -> Self {
        use tokio_rustls::rustls::{Error, InvalidMessage};
        match tls_error(error) {
            Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
                Self::WrongProtocol(TlsStage::Off)
            }
            Some(error) => Self::Certificate(error.to_string()),
            None => Self::Unreachable(format_with_causes(error)),
        }
    }
}

/// Adds this node's report to a response.
pub(super) fn insert_report(
    metadata: &mut MetadataMap,
    config: &Config,
    view: &SharedView,
    instance: u64,
) {
    metadata.insert(INSTANCE, instance.into());
    metadata.insert(LINKS, MetadataValue::from_static("1"));
    metadata.insert(TLS_STAGE, MetadataValue::from_static(config.tls_stage().name()));
    metadata.insert(CLUSTER_LEVEL, view.feature_level.into());
    let flags = [
        (AUTH_ON, view.access.state() == AuthState::On),
        (NEEDS_AUTH, config.needs_authorization().is_some()),
        (CLIENT_TLS, config.tls.cert_file.is_some()),
    ];
    for (name, _) in flags.into_iter().filter(|(_, is_set)| *is_set) {
        metadata.insert(name, MetadataValue::from_static("true"));
    }
}

impl Dialer {
    /// Connects to `node`, or to any node at the address, and requests its report.
    pub(super) async fn probe(
        &self,
        address: &str,
        node: Option<NodeId>,
    ) -> Result<(Channel, PeerReport), ProbeError> {
        let channel =
            self.connect(address, node).await.map_err(|error| ProbeError::classify(&error))?;
        match tokio::time::timeout(RESPONSE_TIMEOUT, self.request_report(channel.clone())).await {
            Ok(Ok(report)) => Ok((channel, report)),
            // In TLS 1.3, the client learns only after its handshake that the server rejected it.
            Ok(Err(_))
                if self.stage().dials_tls() && self.is_certificate_rejected(address).await =>
            {
                Err(ProbeError::Certificate("the peer rejects this node's certificate".to_owned()))
            }
            Ok(Err(status)) => Err(match self.diagnose(address, &status).await {
                Some(stage) => ProbeError::WrongProtocol(stage),
                None => ProbeError::Unreachable(status.message().to_owned()),
            }),
            Err(_) => Err(ProbeError::Silent),
        }
    }

    /// Returns the stage of the node at `address`, if a call failed because of it.
    pub(super) async fn diagnose(&self, address: &str, failure: &Status) -> Option<TlsStage> {
        if self.stage().dials_tls() || was_not_sent(failure) {
            return ProbeError::classify(failure).stage();
        }
        let has_responded = failure.code() != Code::DeadlineExceeded;
        (has_responded && self.requires_tls(address).await).then_some(TlsStage::REQUIRE)
    }

    async fn request_report(&self, channel: Channel) -> Result<PeerReport, Status> {
        let mut grpc = Grpc::new(channel);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let request = Request::new(AnyMessage::new(GetFoundingStateRequest::default()));
        let method = PathAndQuery::from_static(node_methods::get_founding_state().path);
        let (metadata, body, _) = grpc.unary(request, method, RawCodec).await?.into_parts();
        let state = GetFoundingStateResponse::decode(body)
            .map_err(|error| Status::internal(error.to_string()))?;
        let header = |name| metadata.get(name).and_then(|value| value.to_str().ok());
        // A version without modes listens for one protocol, which is the one that just worked.
        let implied = if self.stage().dials_tls() { TlsStage::REQUIRE } else { TlsStage::Off };
        Ok(PeerReport {
            stage: header(TLS_STAGE).and_then(TlsStage::from_name).unwrap_or(implied),
            cluster_level: header(CLUSTER_LEVEL).and_then(|text| text.parse().ok()),
            is_auth_on: header(AUTH_ON).is_some(),
            needs_authorization: header(NEEDS_AUTH).is_some(),
            has_client_tls: header(CLIENT_TLS).is_some(),
            accepts_links: header(LINKS).is_some(),
            members: state.nodes,
            member: state.member.unwrap_or_default(),
            instance: header(INSTANCE).and_then(|text| text.parse().ok()),
        })
    }
}
