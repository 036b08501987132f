// Generated from `proto/protos/` by `proto/generate`: change those files, then run that program.

/// Generated client implementations.
pub mod node_service_client {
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
    /// Calls between nodes.
    #[derive(Debug, Clone)]
    pub struct NodeServiceClient<T> {
        inner: tonic::client::Grpc<T>,
    }
    impl NodeServiceClient<tonic::transport::Channel> {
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
    impl<T> NodeServiceClient<T>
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
        ) -> NodeServiceClient<InterceptedService<T, F>>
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
            NodeServiceClient::new(InterceptedService::new(inner, interceptor))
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
        /// Returns this node's identity and bootstrap state. Available before the cluster exists.
        pub async fn get_founding_state(
            &mut self,
            request: impl tonic::IntoRequest<super::GetFoundingStateRequest>,
        ) -> std::result::Result<
            tonic::Response<super::GetFoundingStateResponse>,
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
                "/highwater.internal.v1.NodeService/GetFoundingState",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "GetFoundingState",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Bootstrap phase 1: the coordinator requests a promise to join the new cluster. The node
        /// persists it before responding.
        pub async fn promise_founding(
            &mut self,
            request: impl tonic::IntoRequest<super::PromiseFoundingRequest>,
        ) -> std::result::Result<
            tonic::Response<super::PromiseFoundingResponse>,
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
                "/highwater.internal.v1.NodeService/PromiseFounding",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "PromiseFounding",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Bootstrap phase 2: every seed has promised, so the cluster now exists.
        pub async fn confirm_founding(
            &mut self,
            request: impl tonic::IntoRequest<super::ConfirmFoundingRequest>,
        ) -> std::result::Result<
            tonic::Response<super::ConfirmFoundingResponse>,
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
                "/highwater.internal.v1.NodeService/ConfirmFounding",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ConfirmFounding",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Adds a node with an empty data directory to the cluster. Any member accepts the call, and a
        /// retry gets the same response.
        pub async fn join_cluster(
            &mut self,
            request: impl tonic::IntoRequest<super::JoinClusterRequest>,
        ) -> std::result::Result<
            tonic::Response<super::JoinClusterResponse>,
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
                "/highwater.internal.v1.NodeService/JoinCluster",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "JoinCluster"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Applies a command to the metadata group. Fails with NOT_LEADER unless this node leads it.
        pub async fn propose_metadata(
            &mut self,
            request: impl tonic::IntoRequest<super::ProposeMetadataRequest>,
        ) -> std::result::Result<
            tonic::Response<super::ProposeMetadataResponse>,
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
                "/highwater.internal.v1.NodeService/ProposeMetadata",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ProposeMetadata",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Returns log entries of a Raft group, to repair another replica that has lost them.
        pub async fn fetch_entries(
            &mut self,
            request: impl tonic::IntoRequest<super::FetchEntriesRequest>,
        ) -> std::result::Result<
            tonic::Response<super::FetchEntriesResponse>,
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
                "/highwater.internal.v1.NodeService/FetchEntries",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "FetchEntries"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Returns the state of partitions that this node leads or holds quarantined replicas of.
        pub async fn get_partitions(
            &mut self,
            request: impl tonic::IntoRequest<super::GetPartitionsRequest>,
        ) -> std::result::Result<
            tonic::Response<super::GetPartitionsResponse>,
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
                "/highwater.internal.v1.NodeService/GetPartitions",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "GetPartitions"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Claims a fence in a partition that this node leads.
        pub async fn forward_claim_fence(
            &mut self,
            request: impl tonic::IntoRequest<super::super::super::v1::ClaimFenceRequest>,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::ClaimFenceResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardClaimFence",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardClaimFence",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's Fetch, for a partition this node leads.
        pub async fn forward_fetch(
            &mut self,
            request: impl tonic::IntoRequest<super::super::super::v1::FetchRequest>,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::FetchResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardFetch",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "ForwardFetch"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's FindEpoch, for a partition this node leads. Requires feature level 6.
        pub async fn forward_find_epoch(
            &mut self,
            request: impl tonic::IntoRequest<super::super::super::v1::FindEpochRequest>,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::FindEpochResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardFindEpoch",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardFindEpoch",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's request for a queue, for partitions that this node leads. Requires feature level 6.
        pub async fn call_queue(
            &mut self,
            request: impl tonic::IntoRequest<super::CallQueueRequest>,
        ) -> std::result::Result<
            tonic::Response<super::CallQueueResponse>,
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
                "/highwater.internal.v1.NodeService/CallQueue",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "CallQueue"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's Trim, for a partition this node leads.
        pub async fn forward_trim(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::TopicServiceTrimRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::TopicServiceTrimResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardTrim",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "ForwardTrim"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's Restore, for a partition this node leads. Requires feature level 5.
        pub async fn forward_restore(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::TopicServiceRestoreRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::TopicServiceRestoreResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardRestore",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardRestore",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's lease renewal, for the leader of the metadata group.
        pub async fn forward_renew(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::RegistryServiceRenewRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::RegistryServiceRenewResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardRenew",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "ForwardRenew"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Returns a range of a compacted segment file, for a replica that is installing a snapshot.
        pub async fn read_compacted(
            &mut self,
            request: impl tonic::IntoRequest<super::ReadCompactedRequest>,
        ) -> std::result::Result<
            tonic::Response<super::ReadCompactedResponse>,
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
                "/highwater.internal.v1.NodeService/ReadCompacted",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "ReadCompacted"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Transfers the leadership of a Raft group that this node leads.
        pub async fn transfer_group(
            &mut self,
            request: impl tonic::IntoRequest<super::TransferGroupRequest>,
        ) -> std::result::Result<
            tonic::Response<super::TransferGroupResponse>,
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
                "/highwater.internal.v1.NodeService/TransferGroup",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "TransferGroup"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Lists this node's copies of a Raft group, including those set aside. Requires feature level 4.
        pub async fn get_copies(
            &mut self,
            request: impl tonic::IntoRequest<super::GetCopiesRequest>,
        ) -> std::result::Result<
            tonic::Response<super::GetCopiesResponse>,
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
                "/highwater.internal.v1.NodeService/GetCopies",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "GetCopies"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Reports whether this node takes part in a recovery of a Raft group.
        pub async fn get_recovery_claim(
            &mut self,
            request: impl tonic::IntoRequest<super::GetRecoveryClaimRequest>,
        ) -> std::result::Result<
            tonic::Response<super::GetRecoveryClaimResponse>,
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
                "/highwater.internal.v1.NodeService/GetRecoveryClaim",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "GetRecoveryClaim",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Lists or reads the copies that this node has set aside.
        pub async fn inspect_set_aside(
            &mut self,
            request: impl tonic::IntoRequest<super::InspectSetAsideRequest>,
        ) -> std::result::Result<
            tonic::Response<super::InspectSetAsideResponse>,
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
                "/highwater.internal.v1.NodeService/InspectSetAside",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "InspectSetAside",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Makes the best copy on this node the only member, and thus the leader, of its Raft group.
        /// Requires feature level 4.
        pub async fn recover_group(
            &mut self,
            request: impl tonic::IntoRequest<super::RecoverGroupRequest>,
        ) -> std::result::Result<
            tonic::Response<super::RecoverGroupResponse>,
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
                "/highwater.internal.v1.NodeService/RecoverGroup",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "RecoverGroup"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Returns the members of Raft groups that this node leads, and which of them have every committed
        /// entry. Requires feature level 4.
        pub async fn get_members(
            &mut self,
            request: impl tonic::IntoRequest<super::GetMembersRequest>,
        ) -> std::result::Result<
            tonic::Response<super::GetMembersResponse>,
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
                "/highwater.internal.v1.NodeService/GetMembers",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "GetMembers"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Describes the metadata group, if this node leads it. Requires feature level 6.
        pub async fn describe_quorum(
            &mut self,
            request: impl tonic::IntoRequest<super::DescribeQuorumRequest>,
        ) -> std::result::Result<
            tonic::Response<super::DescribeQuorumResponse>,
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
                "/highwater.internal.v1.NodeService/DescribeQuorum",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "DescribeQuorum",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Lists the consumer groups that this node coordinates. Requires feature level 4.
        pub async fn list_groups(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::GroupServiceListRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::GroupServiceListResponse>,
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
                "/highwater.internal.v1.NodeService/ListGroups",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "ListGroups"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Describes consumer groups that this node coordinates, with members and partitions. Requires
        /// feature level 4.
        pub async fn describe_groups(
            &mut self,
            request: impl tonic::IntoRequest<super::DescribeGroupsRequest>,
        ) -> std::result::Result<
            tonic::Response<super::DescribeGroupsResponse>,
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
                "/highwater.internal.v1.NodeService/DescribeGroups",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "DescribeGroups",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Counts the records beyond proposed retention limits. Older nodes do not implement it.
        pub async fn preview_retention(
            &mut self,
            request: impl tonic::IntoRequest<super::PreviewRetentionRequest>,
        ) -> std::result::Result<
            tonic::Response<super::PreviewRetentionResponse>,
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
                "/highwater.internal.v1.NodeService/PreviewRetention",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "PreviewRetention",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Returns this node's share of the console's statistics. Older nodes do not implement it.
        pub async fn get_statistics(
            &mut self,
            request: impl tonic::IntoRequest<super::GetStatisticsRequest>,
        ) -> std::result::Result<
            tonic::Response<super::GetStatisticsResponse>,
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
                "/highwater.internal.v1.NodeService/GetStatistics",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "GetStatistics"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Calls a transaction coordinator on this node. Requires feature level 6.
        pub async fn call_transaction_coordinator(
            &mut self,
            request: impl tonic::IntoRequest<super::CallTransactionCoordinatorRequest>,
        ) -> std::result::Result<
            tonic::Response<super::CallTransactionCoordinatorResponse>,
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
                "/highwater.internal.v1.NodeService/CallTransactionCoordinator",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "CallTransactionCoordinator",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Appends a transaction's marker to partitions that this node leads. Requires feature level 6.
        pub async fn write_markers(
            &mut self,
            request: impl tonic::IntoRequest<super::WriteMarkersRequest>,
        ) -> std::result::Result<
            tonic::Response<super::WriteMarkersResponse>,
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
                "/highwater.internal.v1.NodeService/WriteMarkers",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "WriteMarkers"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Calls a schedule coordinator on this node. Requires feature level 6.
        pub async fn call_schedule_coordinator(
            &mut self,
            request: impl tonic::IntoRequest<super::CallScheduleCoordinatorRequest>,
        ) -> std::result::Result<
            tonic::Response<super::CallScheduleCoordinatorResponse>,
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
                "/highwater.internal.v1.NodeService/CallScheduleCoordinator",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "CallScheduleCoordinator",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Calls the schema registry's leader on this node. Requires feature level 6.
        pub async fn call_schema_registry(
            &mut self,
            request: impl tonic::IntoRequest<super::CallSchemaRegistryRequest>,
        ) -> std::result::Result<
            tonic::Response<super::CallSchemaRegistryResponse>,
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
                "/highwater.internal.v1.NodeService/CallSchemaRegistry",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "CallSchemaRegistry",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Appends a relay's batch to a partition that this node leads. Requires feature level 6.
        pub async fn append_relayed(
            &mut self,
            request: impl tonic::IntoRequest<super::AppendRelayedRequest>,
        ) -> std::result::Result<
            tonic::Response<super::AppendRelayedResponse>,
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
                "/highwater.internal.v1.NodeService/AppendRelayed",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "AppendRelayed"),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Measures ranges of the partitions that this node leads. Requires feature level 6.
        pub async fn measure_backlogs(
            &mut self,
            request: impl tonic::IntoRequest<super::MeasureBacklogsRequest>,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::BacklogServiceMeasureResponse>,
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
                "/highwater.internal.v1.NodeService/MeasureBacklogs",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "MeasureBacklogs",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Lists the pending offsets of a group that this node coordinates. Requires feature level 6.
        pub async fn list_pending_offsets(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::ListPendingOffsetsRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::ListPendingOffsetsResponse>,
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
                "/highwater.internal.v1.NodeService/ListPendingOffsets",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ListPendingOffsets",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// Like ForwardFetch, for uncommitted records. Requires feature level 6.
        pub async fn forward_uncommitted_fetch(
            &mut self,
            request: impl tonic::IntoRequest<super::super::super::v1::FetchRequest>,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::FetchResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardUncommittedFetch",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardUncommittedFetch",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's Delete, for a group that this node coordinates. Older nodes do not implement it.
        pub async fn forward_delete_group(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::GroupServiceDeleteRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::GroupServiceDeleteResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardDeleteGroup",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardDeleteGroup",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's ResetOffsets, for a group that this node coordinates. Requires feature level 4.
        pub async fn forward_reset_offsets(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::ResetOffsetsRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::ResetOffsetsResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardResetOffsets",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardResetOffsets",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's CommitOffsets, for a group that this node coordinates.
        pub async fn forward_commit_offsets(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::CommitOffsetsRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::CommitOffsetsResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardCommitOffsets",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardCommitOffsets",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A native transaction's offsets, for a group that this node coordinates. Requires feature level 6.
        pub async fn forward_transaction_offsets(
            &mut self,
            request: impl tonic::IntoRequest<super::ForwardTransactionOffsetsRequest>,
        ) -> std::result::Result<
            tonic::Response<super::ForwardTransactionOffsetsResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardTransactionOffsets",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardTransactionOffsets",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's FetchOffsets, for a group that this node coordinates.
        pub async fn forward_fetch_offsets(
            &mut self,
            request: impl tonic::IntoRequest<
                super::super::super::v1::FetchOffsetsRequest,
            >,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::FetchOffsetsResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardFetchOffsets",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.NodeService",
                        "ForwardFetchOffsets",
                    ),
                );
            self.inner.unary(req, path, codec).await
        }
        /// A client's Ask, for an instance connected to this node. Fails immediately with BUSY if no
        /// instance has capacity, unless `instance_id` is set.
        pub async fn forward_ask(
            &mut self,
            request: impl tonic::IntoRequest<super::ForwardAskRequest>,
        ) -> std::result::Result<
            tonic::Response<super::super::super::v1::AskResponse>,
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
                "/highwater.internal.v1.NodeService/ForwardAsk",
            );
            let mut req = request.into_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new("highwater.internal.v1.NodeService", "ForwardAsk"),
                );
            self.inner.unary(req, path, codec).await
        }
    }
}
/// Generated client implementations.
pub mod raft_transport_service_client {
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
    /// Carries Raft traffic between two nodes. Each node sends on one stream that it opens to each peer,
    /// so Raft responses travel on the peer's stream.
    #[derive(Debug, Clone)]
    pub struct RaftTransportServiceClient<T> {
        inner: tonic::client::Grpc<T>,
    }
    impl RaftTransportServiceClient<tonic::transport::Channel> {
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
    impl<T> RaftTransportServiceClient<T>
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
        ) -> RaftTransportServiceClient<InterceptedService<T, F>>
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
            RaftTransportServiceClient::new(InterceptedService::new(inner, interceptor))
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
        /// Opens a stream. The first message is `hello`, and each side verifies the other's identity.
        pub async fn exchange(
            &mut self,
            request: impl tonic::IntoStreamingRequest<Message = super::ExchangeRequest>,
        ) -> std::result::Result<
            tonic::Response<tonic::codec::Streaming<super::ExchangeResponse>>,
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
                "/highwater.internal.v1.RaftTransportService/Exchange",
            );
            let mut req = request.into_streaming_request();
            req.extensions_mut()
                .insert(
                    GrpcMethod::new(
                        "highwater.internal.v1.RaftTransportService",
                        "Exchange",
                    ),
                );
            self.inner.streaming(req, path, codec).await
        }
    }
}
/// Generated client implementations.
pub mod relay_service_client {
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
    /// Connects members whose direct link is broken. Nodes before feature level 8 do not serve it.
    #[derive(Debug, Clone)]
    pub struct RelayServiceClient<T> {
        inner: tonic::client::Grpc<T>,
    }
    impl RelayServiceClient<tonic::transport::Channel> {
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
    impl<T> RelayServiceClient<T>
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
        ) -> RelayServiceClient<InterceptedService<T, F>>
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
            RelayServiceClient::new(InterceptedService::new(inner, interceptor))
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
        /// Opens a TCP connection to a member's internal address, and copies bytes in both directions.
        /// The response headers are sent once that connection is established.
        pub async fn tunnel(
            &mut self,
            request: impl tonic::IntoStreamingRequest<Message = super::TunnelRequest>,
        ) -> std::result::Result<
            tonic::Response<tonic::codec::Streaming<super::TunnelResponse>>,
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
                "/highwater.internal.v1.RelayService/Tunnel",
            );
            let mut req = request.into_streaming_request();
            req.extensions_mut()
                .insert(GrpcMethod::new("highwater.internal.v1.RelayService", "Tunnel"));
            self.inner.streaming(req, path, codec).await
        }
    }
}
