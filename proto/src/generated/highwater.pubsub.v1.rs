// Generated from `proto/protos/` by `proto/generate`: change those files, then run that program.

/// Generated client implementations.
pub mod pub_sub_service_client {
    #![allow(
        unused_variables,
        dead_code,
        missing_docs,
        clippy::wildcard_imports,
        clippy::let_unit_value,
        clippy::double_must_use,
    )]
    use tonic::codegen::*;
    use tonic::codegen::http::Uri;
    /// Every node serves both methods completely, so one address is enough.
    ///
    /// Retry UNAVAILABLE with a backoff, and reconnect if a stream ends with it. It is returned only if
    /// a retry is safe, at any node. After DEADLINE_EXCEEDED or a broken connection, repeat a Publish
    /// only if it has an idempotency key. Other codes need a change to the request or the cluster.
    /// Errors have a google.rpc.ErrorInfo with the domain "highwater" and a reason.
    ///
    /// A stream gets a response at least every two seconds. Cancel one that has had none for 10 s: its
    /// node is frozen, and a proxy would answer keepalive pings in its place. Without such a proxy, pings
    /// also make Publish leave a frozen node. The broker accepts them at any interval. gRPC's C core, as
    /// in Python, takes their timeout from `grpc.http2.ping_timeout_ms`.
    ///
    /// Requests may be compressed with gzip.
    ///
    /// If authentication is on, send the metadata `authorization: Bearer API_KEY`.
    #[derive(Debug, Clone)]
    pub struct PubSubServiceClient<T> {
        inner: tonic::client::Grpc<T>,
    }
    impl PubSubServiceClient<tonic::transport::Channel> {
        /// Attempt to create a new client by connecting to a given endpoint.
        pub async fn connect<D>(dst: D) -> Result<Self, tonic::transport::Error>
        where
            D: TryInto<tonic::transport::Endpoint>,
            D::Error: Into<StdError>,
        {
            let conn = tonic::transport::Endpoint::new(dst)?.connect().await?;
            Ok(Self::new(conn))
        }
    }
    impl<T> PubSubServiceClient<T>
    where
        T: tonic::client::GrpcService<tonic::body::Body>,
        T::Error: Into<StdError>,
        T::ResponseBody: Body<Data = Bytes> + std::marker::Send + 'static,
        <T::ResponseBody as Body>::Error: Into<StdError> + std::marker::Send,
    {
        pub fn new(inner: T) -> Self {
            let inner = tonic::client::Grpc::new(inner);
            Self { inner }
        }
        pub fn with_origin(inner: T, origin: Uri) -> Self {
            let inner = tonic::client::Grpc::with_origin(inner, origin);
            Self { inner }
        }
        pub fn with_interceptor<F>(
            inner: T,
            interceptor: F,
        ) -> PubSubServiceClient<InterceptedService<T, F>>
        where
            F: tonic::service::Interceptor,
            T::ResponseBody: Default,
            T: tonic::codegen::Service<
                http::Request<tonic::body::Body>,
                Response = http::Response<
                    <T as tonic::client::GrpcService<tonic::body::Body>>::ResponseBody,
                >,
            >,
            <T as tonic::codegen::Service<
                http::Request<tonic::body::Body>,
            >>::Error: Into<StdError> + std::marker::Send + std::marker::Sync,
        {
            PubSubServiceClient::new(InterceptedService::new(inner, interceptor))
        }
        /// Compress requests with the given encoding.
        ///
        /// This requires the server to support it otherwise it might respond with an
        /// error.
        #[must_use]
        pub fn send_compressed(mut self, encoding: CompressionEncoding) -> Self {
            self.inner = self.inner.send_compressed(encoding);
            self
        }
        /// Enable decompressing responses.
        #[must_use]
        pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Self {
            self.inner = self.inner.accept_compressed(encoding);
            self
        }
        /// Limits the maximum size of a decoded message.
        ///
        /// Default: `4MB`
        #[must_use]
        pub fn max_decoding_message_size(mut self, limit: usize) -> Self {
            self.inner = self.inner.max_decoding_message_size(limit);
            self
        }
        /// Limits the maximum size of an encoded message.
        ///
        /// Default: `usize::MAX`
        #[must_use]
        pub fn max_encoding_message_size(mut self, limit: usize) -> Self {
            self.inner = self.inner.max_encoding_message_size(limit);
            self
        }
        /// Stores events, and returns once they are durable. Needs `publish` on the topic.
        ///
        /// The events of one partition are stored together, or not at all. A request for several
        /// partitions can partly succeed. With an idempotency key it then fails with UNAVAILABLE, and a
        /// retry completes it. Without one it fails with UNKNOWN, because a retry could store events twice.
        ///
        /// Other errors: INVALID_ARGUMENT (also for a size limit or a schema mismatch), NOT_FOUND,
        /// ALREADY_EXISTS (the key was used for other events), FAILED_PRECONDITION (a read-only topic),
        /// RESOURCE_EXHAUSTED (a full disk), PERMISSION_DENIED and UNAUTHENTICATED.
        pub async fn publish(
            &mut self,
            request: impl tonic::IntoRequest<super::PublishRequest>,
        ) -> std::result::Result<
            tonic::Response<super::PublishResponse>,
            tonic::Status,
        > {
            self.inner
                .ready()
                .await
                .map_err(|e| {
                    tonic::Status::unknown(
                        format!("Service was not ready: {}", e.into()),
                    )
                })?;
            let codec = tonic_prost::ProstCodec::default();
            let path = http::uri::PathAndQuery::from_static(
                "/highwater.pubsub.v1.PubSubService/Publish",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(GrpcMethod::new("highwater.pubsub.v1.PubSubService", "Publish"));
            self.inner.unary(req, path, codec).await
        }
        /// Delivers the committed events of all partitions of a topic. The first request has `open`. Needs
        /// `consume` on the topic, and on the subscription's queue if it has a name.
        ///
        /// While a named stream lives, its node renews the locks of its events, until `ack_deadline_ms` or
        /// the queue's `lock_max`. If the stream breaks, or the client answers no ping for 10 s, they return
        /// after 2 s. If the node ends the stream, as when it stops, they stay locked for one `lock`: stop
        /// handling them, and settle or postpone them on the next stream.
        ///
        /// To leave cleanly, postpone what you hold, and close the sending side. The settlements are
        /// confirmed, and the stream ends with OK. An unnamed stream continues instead.
        ///
        /// A stream ends with UNAVAILABLE if its node reaches the leader of none of the topic's partitions.
        ///
        /// Other errors: INVALID_ARGUMENT, NOT_FOUND, FAILED_PRECONDITION (the subscription has another
        /// topic or other settings, or the topic was re-created), RESOURCE_EXHAUSTED (too many queues),
        /// PERMISSION_DENIED and UNAUTHENTICATED.
        pub async fn subscribe(
            &mut self,
            request: impl tonic::IntoStreamingRequest<Message = super::SubscribeRequest>,
        ) -> std::result::Result<
            tonic::Response<tonic::codec::Streaming<super::SubscribeResponse>>,
            tonic::Status,
        > {
            self.inner
                .ready()
                .await
                .map_err(|e| {
                    tonic::Status::unknown(
                        format!("Service was not ready: {}", e.into()),
                    )
                })?;
            let codec = tonic_prost::ProstCodec::default();
            let path = http::uri::PathAndQuery::from_static(
                "/highwater.pubsub.v1.PubSubService/Subscribe",
            );
            let mut req = request.into_streaming_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.pubsub.v1.PubSubService", "Subscribe"),
                );
            self.inner.streaming(req, path, codec).await
        }
    }
}
