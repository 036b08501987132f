//! One Kafka connection: framing, ordering of responses, and per-client limits.
//!
//! A Produce request is enqueued before the next request is read, and many may wait for the disk
//! concurrently. Other requests run one at a time, as clients expect. Responses are sent in request
//! order.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

use super::apis::{self, API_VERSIONS, APIS, FETCH, PRODUCE};
use super::features::write_tagged_features;
use super::rejection_log::Rejection;
use super::request::{ApiVersion, Request, RequestHeader, ResponseResult, UNSUPPORTED_API};
use super::sasl::{SASL_AUTHENTICATE, SASL_HANDSHAKE, SaslState};
use super::software::ClientSoftware;
use super::wire::{ProtocolError, Writer};
use super::{CALL, Client, Kafka, errors, throttle};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::net::{self, RequestAdmission, Socket, wait_until_set};
use crate::service::{AccessChecks, Features, Throttle, with_deferred_inputs};

/// The limit on requests in flight. At the limit, the connection stops reading.
const IN_FLIGHT_MAX: usize = 100;
/// The idle timeout. Clients close idle connections after 9 minutes. If the broker closed them
/// first, clients would see sporadic errors.
const IDLE_TIMEOUT: Duration = Duration::from_secs(11 * 60);
/// The timeout for a client that stops reading. An unsent response keeps log data in memory.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// The initial buffer size for an incoming request.
const READ_BYTES: usize = 64 << 10;
/// The request size limit before authentication.
const UNAUTHENTICATED_BYTES_MAX: usize = 512 << 10;
/// The buffer size once a client has sent half of `READ_BYTES` in one request. Most requests fit.
const LARGE_READ_BYTES: usize = 1 << 20;
/// Room beyond the current request, so that the next one's length needs no read of its own, and a
/// short read shows that the socket is drained.
const READ_AHEAD_BYTES: usize = 2 << 10;
/// The most slices in one write: `IOV_MAX` on Linux and macOS.
const WRITE_SLICES_MAX: usize = 1_024;

/// The state of one client connection.
pub(super) struct Connection {
    kafka: Arc<Kafka>,
    client: Arc<Client>,
    listing: Arc<net::ClientListing>,
    sasl: SaslState,
    is_stranger: bool,
    socket: Socket,
    buffer: ReadBuffer,
    large_request: RequestAdmission,
    responses: VecDeque<PendingResponse>,
    /// The request being admitted, which may wait for a quota or for in-flight memory.
    admitting:
        Option<BoxFuture<'static, Result<BoxFuture<'static, ResponseResult>, ProtocolError>>>,
    /// The client ID of the latest request.
    client_id: String,
    /// The API and version of the latest request.
    latest: Option<ApiVersion>,
    /// Whether the client has ever sent a request while it was waiting for a Produce response.
    is_pipelining: bool,
}

/// The bytes that have been read and not yet split into requests.
#[derive(Default)]
struct ReadBuffer {
    bytes: BytesMut,
    /// The size of the largest recent request. A buffer that must grow leaves a freed copy behind.
    recent_bytes: usize,
}

/// A response that is not due or not complete yet.
struct PendingResponse {
    request: Option<ApiVersion>,
    response: BoxFuture<'static, ResponseResult>,
}

impl PendingResponse {
    fn is_produce(&self) -> bool {
        self.request.is_some_and(|request| request.key == PRODUCE)
    }
}

impl Connection {
    pub(super) fn new(kafka: Arc<Kafka>, info: net::Connection, socket: Socket) -> Self {
        let caller = kafka.service.authentication().authenticate_connection(&info, CALL);
        let caller = caller.unwrap_or_else(|_| Principal::anonymous().with_host(&info.host));
        let accepts_secrets = kafka.service.authentication().accepts_secrets(&info);
        let sasl = SaslState::new(info.clone());
        let net::Connection { in_flight, gate, slot, listing, host, is_stranger, .. } = info;
        Self {
            kafka: Arc::new(Kafka {
                caller,
                accepts_secrets,
                session: Arc::default(),
                ..(*kafka).clone()
            }),
            listing,
            sasl,
            is_stranger,
            client: Arc::new(Client {
                host,
                slot,
                in_flight,
                sequences: Default::default(),
                software: Default::default(),
                share: Default::default(),
            }),
            socket,
            buffer: ReadBuffer::default(),
            large_request: RequestAdmission::new(gate),
            responses: VecDeque::new(),
            admitting: None,
            client_id: String::new(),
            latest: None,
            is_pipelining: false,
        }
    }

    pub(super) async fn run(mut self, closing: watch::Receiver<bool>) {
        if let Err(error) = with_deferred_inputs(self.serve(closing)).await {
            let host = &*self.client.host;
            match error.kind() {
                io::ErrorKind::InvalidData => {
                    let (client_id, request) = (&*self.client_id, self.latest);
                    let rejection = Rejection { host, client_id, request, error: &error };
                    rejection.log(&self.kafka.rejection_log);
                }
                _ => tracing::debug!(host, %error, "a Kafka client's connection was lost"),
            }
        }
    }

    async fn serve(&mut self, mut closing: watch::Receiver<bool>) -> io::Result<()> {
        let mut is_half_closed = false;
        // These outlive the iterations, because registering a timer or a waiter takes a shared lock.
        let mut closing = pin!(wait_until_set(&mut closing));
        let mut access_checks = AccessChecks::default();
        let mut idle_timer = tokio::time::interval(IDLE_TIMEOUT);
        loop {
            idle_timer.reset();
            // A client that has only closed its own side still gets its acknowledgements.
            if is_half_closed && !self.responses.front().is_some_and(PendingResponse::is_produce) {
                return Ok(());
            }
            if let Some(error) = self.sasl.failure().filter(|_| self.responses.is_empty()) {
                return Err(io::Error::other(format!("the login failed: {error}")));
            }
            let kafka = Arc::clone(&self.kafka);
            let is_unauthenticated =
                kafka.service.authentication().must_authenticate(&kafka.caller, self.is_stranger);
            let bytes_max = if is_unauthenticated { UNAUTHENTICATED_BYTES_MAX } else { usize::MAX };
            let may_read = !is_half_closed
                && self.admitting.is_none()
                && !self.sasl.blocks_reading()
                && self.responses.len() < IN_FLIGHT_MAX;
            let is_raw = self.sasl.expects_raw_token();
            tokio::select! {
                biased;
                response = next_response(&mut self.responses), if !self.responses.is_empty() => {
                    self.send_completed(response).await?;
                }
                admitting = wait_for_admission(&mut self.admitting), if self.admitting.is_some() => {
                    self.admitting = None;
                    self.push_response(admitting.map_err(invalid)?);
                }
                (response, principal) = self.sasl.response() => {
                    if let Some(principal) = principal {
                        self.set_caller(principal);
                    }
                    self.push_response(ready(Ok(response)).boxed());
                }
                frame = read_frame(&mut self.socket, &mut self.buffer, &mut self.large_request, bytes_max, is_raw), if may_read => {
                    self.latest = None;
                    let Some(frame) = frame? else {
                        is_half_closed = true;
                        continue;
                    };
                    // Clients retry after a closed connection, but not after a failed login.
                    kafka.service.authorizer().check_access_is_current(&kafka.caller).map_err(io::Error::other)?;
                    if is_raw {
                        self.sasl.begin_raw(&self.kafka, frame);
                        continue;
                    }
                    let request = self.read_request(frame).map_err(invalid)?;
                    match request.api.key {
                        SASL_HANDSHAKE | SASL_AUTHENTICATE => {
                            self.sasl.begin(&self.kafka, request).map_err(invalid)?;
                        }
                        key => {
                            self.set_client_id(&request.client_id);
                            if key != API_VERSIONS {
                                self.admit().map_err(io::Error::other)?;
                            }
                            self.is_pipelining |= self.responses.back().is_some_and(PendingResponse::is_produce);
                            self.admitting = Some(begin(&self.kafka, &self.client, request, self.is_pipelining));
                        }
                    }
                }
                () = kafka.service.authorizer().access_revoked_at(&kafka.caller, &mut access_checks) => {
                    return Err(io::Error::other("the client's credentials are no longer valid"));
                }
                () = &mut closing => return Ok(()),
                _ = idle_timer.tick(), if self.responses.is_empty() => return Ok(()),
            }
        }
    }

    /// Parses a request's header, and remembers it for the log in case the request is rejected.
    fn read_request(&mut self, frame: Bytes) -> Result<Request, ProtocolError> {
        let header = RequestHeader::read(frame)?;
        self.latest = Some(header.requested);
        self.client_id.clone_from(&header.client_id);
        header.into_request()
    }

    /// Queues the response to the latest request.
    fn push_response(&mut self, response: BoxFuture<'static, ResponseResult>) {
        self.responses.push_back(PendingResponse { request: self.latest, response });
    }

    /// Checks that the caller is authenticated and within its connection quota.
    fn admit(&self) -> Result<(), BrokerError> {
        self.kafka.service.authentication().admit(&self.kafka.caller, self.is_stranger)?;
        self.kafka.service.monitoring().list_connection(&self.listing, &self.kafka.caller, "Kafka");
        self.kafka.service.quotas().take_connection_slot(&self.kafka.caller, &self.client.slot)
    }

    fn set_caller(&mut self, principal: Principal) {
        let caller = principal.with_host(&self.client.host).with_call(CALL);
        self.kafka = Arc::new(Kafka { caller, session: Arc::default(), ..(*self.kafka).clone() });
    }

    /// Applies the client ID of a request, which may differ from that of the previous one.
    fn set_client_id(&mut self, client_id: &str) {
        if self.kafka.caller.client_id() != client_id {
            let caller = self.kafka.caller.clone().with_client_id(client_id);
            self.kafka = Arc::new(Kafka { caller, ..(*self.kafka).clone() });
        }
    }

    /// Sends the first pending response, and in the same write those after it that are complete.
    async fn send_completed(&mut self, first: ResponseResult) -> io::Result<()> {
        let (mut frames, mut next) = (Vec::new(), Some(first));
        while let Some(response) = next {
            let request = self.responses.pop_front().and_then(|pending| pending.request);
            match response {
                Ok(frame) => frames.extend(frame.into_iter().flatten()),
                Err(error) => {
                    self.latest = request;
                    self.send(frames).await?;
                    return Err(invalid(error));
                }
            }
            // Polling another kind of request would start it, and hold its response in memory.
            let produce = self.responses.front_mut().filter(|pending| pending.is_produce());
            next = produce.and_then(|pending| pending.response.as_mut().now_or_never());
        }
        self.send(frames).await
    }

    async fn send(&mut self, mut frame: Vec<Bytes>) -> io::Result<()> {
        frame.reverse();
        while let Some(part) = frame.last() {
            if part.is_empty() {
                frame.pop();
                continue;
            }
            let slices: Vec<IoSlice<'_>> =
                frame.iter().rev().take(WRITE_SLICES_MAX).map(|part| IoSlice::new(part)).collect();
            let sent =
                tokio::time::timeout(WRITE_TIMEOUT, self.socket.write_vectored(&slices)).await;
            let mut sent = sent.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
            if sent == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            while let Some(part) = frame.last_mut().filter(|_| sent > 0) {
                let done = sent.min(part.len());
                part.advance(done);
                sent -= done;
                if part.is_empty() {
                    frame.pop();
                }
            }
        }
        self.socket.flush().await
    }
}

fn invalid(error: ProtocolError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

async fn next_response(responses: &mut VecDeque<PendingResponse>) -> ResponseResult {
    match responses.front_mut() {
        Some(PendingResponse { response, .. }) => response.await,
        None => std::future::pending().await,
    }
}

async fn wait_for_admission<T>(admitting: &mut Option<BoxFuture<'static, T>>) -> T {
    match admitting {
        Some(admitting) => admitting.await,
        None => std::future::pending().await,
    }
}

/// Reads the next request; `None` if the client has disconnected. Cancel safe.
async fn read_frame(
    socket: &mut Socket,
    ReadBuffer { bytes: buffer, recent_bytes }: &mut ReadBuffer,
    admission: &mut RequestAdmission,
    bytes_max: usize,
    is_raw_token: bool,
) -> io::Result<Option<Bytes>> {
    loop {
        let frame = if is_raw_token { split_token(buffer) } else { split_request(buffer) };
        let missing = match frame.map_err(invalid)? {
            Ok(frame) => {
                admission.mark_arrived();
                *recent_bytes = frame.len().max(*recent_bytes - *recent_bytes / 16);
                if frame.len() > READ_AHEAD_BYTES && buffer.len() <= frame.len() {
                    // An idle connection would otherwise keep the large allocation.
                    *buffer = BytesMut::from(&buffer[..]);
                }
                return Ok(Some(frame));
            }
            Err(missing) => missing,
        };
        if buffer.len() + missing > bytes_max {
            return Err(invalid(ProtocolError(
                "the request is too large for an unauthenticated client",
            )));
        }
        poll_fn(|context| admission.poll_admit(context, buffer.len() + missing)).await;
        // Grow the buffer with the bytes received, not the declared length, in steps large enough
        // to avoid repeated copies.
        let is_small = buffer.len().max(*recent_bytes) < READ_BYTES / 2;
        let step_bytes = if is_small { READ_BYTES } else { LARGE_READ_BYTES };
        let wanted = missing.min(buffer.len().max(step_bytes).max(2 * *recent_bytes));
        if buffer.capacity() - buffer.len() < wanted {
            buffer.reserve(wanted + READ_AHEAD_BYTES);
        }
        if socket.read_buf(buffer).await? == 0 {
            return match buffer.is_empty() {
                true => Ok(None),
                false => Err(io::ErrorKind::UnexpectedEof.into()),
            };
        }
    }
}

/// Splits off the first request if it is complete, or returns how many bytes are missing. Of a
/// request for an unsupported API, only the header is returned.
fn split_request(buffer: &mut BytesMut) -> Result<Result<Bytes, usize>, ProtocolError> {
    let Some(head) = buffer.first_chunk::<6>() else { return Ok(Err(6 - buffer.len())) };
    let [a, b, c, d, e, f] = *head;
    if matches!(head, [b'G', b'E', b'T', ..] | [b'P', b'O', b'S', ..] | [b'P', b'R', b'I', ..]) {
        return Err(ProtocolError("the client sent HTTP to the Kafka listener"));
    }
    if [a, b] == [0x16, 0x03] {
        return Err(ProtocolError("the client sent a TLS handshake to a plaintext listener"));
    }
    let length = usize::try_from(i32::from_be_bytes([a, b, c, d]));
    let api = apis::find(i16::from_be_bytes([e, f]));
    // Reject an invalid length before buffering the body.
    let bytes_max = api.map_or(apis::DEFAULT_BYTES_MAX, |api| api.bytes_max);
    let length = length.ok().filter(|length| (8..=bytes_max).contains(length));
    let length = length.ok_or(ProtocolError("the request length is out of range"))?;
    let length = if api.is_some() { length } else { length.min(header_bytes(&buffer[4..])) };
    if buffer.len() < 4 + length {
        return Ok(Err(4 + length - buffer.len()));
    }
    buffer.advance(4);
    Ok(Ok(buffer.split_to(length).freeze()))
}

/// Returns the size of a request's header, or a lower bound if too little of it has arrived.
fn header_bytes(request: &[u8]) -> usize {
    const CLIENT_ID_LENGTH_AT: usize = 8;
    let length = request.get(CLIENT_ID_LENGTH_AT..).and_then(<[u8]>::first_chunk);
    let length = length.and_then(|length| usize::try_from(i16::from_be_bytes(*length)).ok());
    CLIENT_ID_LENGTH_AT + 2 + length.unwrap_or(0)
}

/// Splits off the SASL token that follows SaslHandshake v0, or returns how many bytes are missing.
fn split_token(buffer: &mut BytesMut) -> Result<Result<Bytes, usize>, ProtocolError> {
    let Some(prefix) = buffer.first_chunk() else { return Ok(Err(4 - buffer.len())) };
    let length = u32::from_be_bytes(*prefix) as usize;
    if length > UNAUTHENTICATED_BYTES_MAX {
        return Err(ProtocolError("a SASL token is longer than 512 KiB"));
    }
    if buffer.len() < 4 + length {
        return Ok(Err(4 + length - buffer.len()));
    }
    buffer.advance(4);
    Ok(Ok(buffer.split_to(length).freeze()))
}

/// Admits a request. Batches are enqueued when the outer future completes; other requests run in
/// the inner future, when their response is due.
fn begin(
    kafka: &Arc<Kafka>,
    client: &Arc<Client>,
    request: Request,
    is_pipelining: bool,
) -> BoxFuture<'static, Result<BoxFuture<'static, ResponseResult>, ProtocolError>> {
    let (kafka, client) = (Arc::clone(kafka), Arc::clone(client));
    let (name, clock) = (request.api.name, Arc::clone(&kafka.service.clock));
    let metrics = Arc::clone(&kafka.service.metrics);
    let started = clock.monotonic();
    async move {
        let (api, version) = (request.api, request.version);
        let wait_max = throttle::request_wait_max(api);
        let admitted = kafka.service.quotas().throttle_request(&kafka.caller, wait_max).await;
        let admitted = admitted.map_err(|_| throttle::ACCESS_CHANGED)?;
        let response = match request.api.key {
            PRODUCE => super::produce::begin(kafka, client, request, is_pipelining).await?,
            FETCH => fetch(kafka, request).boxed(),
            _ => async move { dispatch(&kafka, &client, request).await }.boxed(),
        };
        let counted = async move {
            let mut response = response.await;
            let elapsed = clock.monotonic().saturating_sub(started);
            if admitted.is_throttled()
                && let Ok(Some(frame)) = &mut response
            {
                // The time that the request itself took counts towards the client's pause.
                let remaining = (admitted.waited + admitted.remaining).saturating_sub(elapsed);
                throttle::report(api, version, frame, Throttle { waited: elapsed, remaining });
            }
            let code = if response.is_ok() { "OK" } else { "INVALID_ARGUMENT" };
            metrics.request_done(name, code, Some(elapsed.as_secs_f64()));
            response
        };
        Ok(counted.boxed())
    }
    .boxed()
}

/// Serves a Fetch without [`dispatch`], whose future is as large as that of the largest request.
async fn fetch(kafka: Arc<Kafka>, mut request: Request) -> ResponseResult {
    let mut out = request.start_response();
    kafka.fetch(request.version, &mut request.body, &mut out).await?;
    out.tags();
    Ok(Some(out.into_frame()))
}

async fn dispatch(kafka: &Kafka, client: &Client, mut request: Request) -> ResponseResult {
    let mut out = request.start_response();
    let (version, out_ref) = (request.version, &mut out);
    let client_id = std::mem::take(&mut request.client_id);
    let body = &mut request.body;
    match request.api.key {
        2 => kafka.list_offsets(version, body, out_ref).await?,
        3 => kafka.metadata(version, body, out_ref).await?,
        8 => kafka.commit_offsets(version, body, out_ref).await?,
        9 => {
            let software = *client.software.lock();
            kafka.fetch_offsets(version, software, body, out_ref).await?;
        }
        10 => kafka.find_coordinator(version, body, out_ref).await?,
        11 => kafka.join_group(version, &client_id, &client.host, body, out_ref).await?,
        12 => kafka.heartbeat(version, body, out_ref).await?,
        68 => kafka.consumer_group_heartbeat(version, &client_id, body, out_ref).await?,
        69 => kafka.describe_consumer_groups(version, body, out_ref).await?,
        13 => kafka.leave_group(version, body, out_ref).await?,
        14 => kafka.sync_group(version, body, out_ref).await?,
        15 => kafka.describe_groups(version, body, out_ref).await?,
        16 => kafka.list_groups(version, body, out_ref).await?,
        API_VERSIONS => {
            // Older versions have no body.
            if let Ok(software) = ClientSoftware::read(body) {
                *client.software.lock() = software;
            }
            return Ok(Some(api_versions(&request, &kafka.service.cluster().features())));
        }
        19 => kafka.create_topics(version, body, out_ref).await?,
        20 => kafka.delete_topics(version, body, out_ref).await?,
        21 => kafka.delete_records(body, out_ref).await?,
        22 => kafka.init_producer_id(version, body, out_ref).await?,
        23 => kafka.offset_for_leader_epoch(version, body, out_ref).await?,
        24 => kafka.add_partitions_to_txn(version, body, out_ref).await?,
        25 => kafka.add_offsets_to_txn(version, body, out_ref).await?,
        26 => kafka.end_txn(version, body, out_ref).await?,
        27 => kafka.write_txn_markers(body, out_ref).await?,
        28 => kafka.commit_transaction_offsets(version, body, out_ref).await?,
        29 => kafka.describe_acls(version, body, out_ref)?,
        30 => kafka.create_acls(version, body, out_ref).await?,
        31 => kafka.delete_acls(version, body, out_ref).await?,
        32 => kafka.describe_configs(version, body, out_ref)?,
        33 => kafka.alter_configs(body, out_ref).await?,
        35 => kafka.describe_log_dirs(version, body, out_ref)?,
        37 => kafka.create_partitions(body, out_ref).await?,
        42 => kafka.delete_groups(body, out_ref).await?,
        43 => kafka.elect_leaders(version, body, out_ref).await?,
        44 => kafka.incremental_alter_configs(body, out_ref).await?,
        45 => kafka.alter_partition_reassignments(version, body, out_ref).await?,
        46 => kafka.list_partition_reassignments(body, out_ref).await?,
        47 => kafka.delete_offsets(body, out_ref).await?,
        48 => kafka.describe_client_quotas(body, out_ref)?,
        49 => kafka.alter_client_quotas(body, out_ref).await?,
        50 => kafka.describe_scram(body, out_ref)?,
        51 => kafka.alter_scram(body, out_ref).await?,
        55 => kafka.describe_quorum(version, body, out_ref).await?,
        57 => kafka.update_features(version, body, out_ref).await?,
        60 => kafka.describe_cluster(version, body, out_ref)?,
        61 => kafka.describe_producers(body, out_ref).await?,
        65 => kafka.describe_transactions(body, out_ref).await?,
        66 => kafka.list_transactions(version, body, out_ref).await?,
        74 => kafka.list_config_resources(version, body, out_ref)?,
        75 => kafka.describe_topic_partitions(body, out_ref).await?,
        // The large futures are boxed, so that they do not enlarge that of every request.
        76 => Box::pin(kafka.share_group_heartbeat(&client_id, body, out_ref)).await?,
        77 => kafka.describe_share_groups(body, out_ref).await?,
        78 => Box::pin(kafka.share_fetch(version, client, body, out_ref)).await?,
        79 => kafka.share_acknowledge(version, body, out_ref).await?,
        90 => Box::pin(kafka.describe_share_group_offsets(version, body, out_ref)).await?,
        91 => Box::pin(kafka.alter_share_group_offsets(body, out_ref)).await?,
        92 => kafka.delete_share_group_offsets(body, out_ref).await?,
        _ => return Err(UNSUPPORTED_API),
    }
    out.tags();
    Ok(Some(out.into_frame()))
}

/// Builds the ApiVersions response. An unsupported version gets the full list in version 0, so that
/// the client can retry.
fn api_versions(request: &Request, features: &Features) -> Vec<Bytes> {
    let is_known = request.api.supports(request.version);
    let version = if is_known { request.version } else { 0 };
    let mut out = Writer::new(request.api.is_flexible(version));
    out.i32(request.correlation_id);
    out.i16(if is_known { errors::NONE } else { errors::UNSUPPORTED_VERSION });
    out.list(APIS, |out, api| {
        out.i16(api.key);
        out.i16(api.version_min);
        out.i16(api.version_max);
        out.tags();
    });
    if version >= 1 {
        out.i32(0);
    }
    write_tagged_features(features, &mut out);
    out.into_frame()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(key: i16, version: i16, length: i32) -> BytesMut {
        let mut bytes = BytesMut::from(&length.to_be_bytes()[..]);
        bytes.extend_from_slice(&key.to_be_bytes());
        bytes.extend_from_slice(&version.to_be_bytes());
        bytes
    }

    fn next_request(buffer: &mut BytesMut) -> Request {
        let header = RequestHeader::read(split_request(buffer).unwrap().unwrap());
        header.unwrap().into_request().unwrap()
    }

    #[test]
    fn invalid_length_is_rejected_before_the_body_is_read() {
        for length in [-1, 0, 7, i32::MAX, 70 << 20] {
            assert!(split_request(&mut frame(0, 9, length)).is_err(), "{length}");
        }
        assert!(
            split_request(&mut frame(3, 9, 2 << 20)).is_err(),
            "only Produce may be this large"
        );
        assert_eq!(split_request(&mut frame(0, 9, 100)).unwrap().unwrap_err(), 96);
    }

    #[test]
    fn only_the_header_of_an_unsupported_api_is_buffered() {
        let mut buffer = frame(4, 3, 100_000);
        for byte in [0, 0, 0, 7, 0, 2, b'a', 0xff] {
            assert!(split_request(&mut buffer).unwrap().is_err());
            buffer.extend_from_slice(&[byte]);
        }
        let header = RequestHeader::read(split_request(&mut buffer).unwrap().unwrap()).unwrap();
        assert_eq!(header.requested, ApiVersion { key: 4, version: 3 });
        assert_eq!(header.client_id, "a\u{fffd}");
        assert!(header.into_request().is_err());
    }

    #[test]
    fn http_and_tls_clients_are_recognized() {
        for (bytes, protocol) in
            [(&b"GET / HTTP/1.1\r\n"[..], "HTTP"), (&[0x16, 3, 1, 2, 0, 1], "TLS")]
        {
            let error = split_request(&mut BytesMut::from(bytes)).unwrap_err();
            assert!(error.to_string().contains(protocol), "{error}");
        }
    }

    #[test]
    fn pipelined_requests_are_split_one_at_a_time() {
        let mut buffer = frame(18, 0, 10);
        buffer.extend_from_slice(&[0, 0, 0, 7, 0xff, 0xff]);
        let one = buffer.clone();
        buffer.extend_from_slice(&one);
        for _ in 0..2 {
            let request = next_request(&mut buffer);
            assert_eq!((request.correlation_id, request.client_id.as_str()), (7, ""));
        }
        assert!(buffer.is_empty());
    }

    #[test]
    fn unknown_api_versions_version_gets_a_v0_response() {
        let mut buffer = frame(18, 99, 11);
        buffer.extend_from_slice(&[0, 0, 0, 7, 0xff, 0xff, 0]);
        let request = next_request(&mut buffer);
        let response = api_versions(&request, &Features::at_level(6)).concat();
        assert_eq!(response[4..10], [0, 0, 0, 7, 0, 35]);
        assert_eq!(response.len(), 4 + 4 + 2 + 4 + 6 * APIS.len());
    }
}
