//! The request header, and the result of handling a request.

use bytes::Bytes;

use super::apis::{self, API_VERSIONS, Api, PRODUCE};
use super::wire::{ProtocolError, Reader, Writer};

/// A request whose header has been read.
pub(super) struct Request {
    pub(super) api: &'static Api,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(super) client_id: String,
    pub(super) body: Reader,
}

impl Request {
    /// Parses the header of a frame.
    pub(super) fn read(frame: Bytes) -> Result<Self, ProtocolError> {
        // The client id never uses the compact encoding.
        let mut header = Reader::new(frame, false);
        let (key, version, correlation_id) = (header.i16()?, header.i16()?, header.i32()?);
        let client_id = header.string()?;
        let api = apis::find(key).ok_or(ProtocolError("the requested API is not supported"))?;
        let mut body = header.with_encoding(api.is_flexible(version));
        body.tags()?;
        if !api.supports(version) && key != API_VERSIONS {
            return Err(match key {
                PRODUCE if version < api.version_min => ProtocolError(
                    "the client is configured for a protocol from before 2017 (api.version.request=false, or a fixed old version); remove that setting",
                ),
                _ => ProtocolError("the requested API version is not supported"),
            });
        }
        Ok(Self { api, version, correlation_id, client_id, body })
    }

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
