//! The request header, and the result of handling a request.

use bytes::Bytes;

use super::apis::{self, API_VERSIONS, Api};
use super::wire::{ProtocolError, Reader, Writer};

pub(super) const UNSUPPORTED_API: ProtocolError = ProtocolError("the API is not supported");
const UNSUPPORTED_VERSION: ProtocolError = ProtocolError(
    "the API version is not supported; check the Kafka version that the client is configured for",
);

/// An API and version that a client requested, whether or not they are supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ApiVersion {
    pub(super) key: i16,
    pub(super) version: i16,
}

/// The start of a request, which has the same layout for every API and version.
pub(super) struct RequestHeader {
    pub(super) requested: ApiVersion,
    correlation_id: i32,
    pub(super) client_id: String,
    rest: Reader,
}

impl RequestHeader {
    pub(super) fn read(frame: Bytes) -> Result<Self, ProtocolError> {
        // The client id never uses the compact encoding.
        let mut rest = Reader::new(frame, false);
        let (key, version, correlation_id) = (rest.i16()?, rest.i16()?, rest.i32()?);
        let client_id = rest.lossy_string()?;
        Ok(Self { requested: ApiVersion { key, version }, correlation_id, client_id, rest })
    }

    /// Fails unless the API and version are supported. ApiVersions responds to any version.
    pub(super) fn into_request(self) -> Result<Request, ProtocolError> {
        let Self { requested: ApiVersion { key, version }, correlation_id, client_id, rest } = self;
        let api = apis::find(key).ok_or(UNSUPPORTED_API)?;
        if !api.supports(version) && key != API_VERSIONS {
            return Err(UNSUPPORTED_VERSION);
        }
        let mut body = rest.with_encoding(api.is_flexible(version));
        body.tags()?;
        Ok(Request { api, version, correlation_id, client_id, body })
    }
}

/// A supported request whose header has been read.
pub(super) struct Request {
    pub(super) api: &'static Api,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(super) client_id: String,
    pub(super) body: Reader,
}

impl Request {
    /// Starts a response by writing its header.
    pub(super) fn start_response(&self) -> Writer {
        let mut out = Writer::new(self.api.is_flexible(self.version));
        out.i32(self.correlation_id);
        if self.api.key != API_VERSIONS {
            out.tags();
        }
        out
    }
}

/// The response frame, if any. An error closes the connection.
pub(super) type ResponseResult = Result<Option<Vec<Bytes>>, ProtocolError>;
