//! The unary methods that the client calls, by the type of their request.

use highwater_wire::v1;

use super::Unary;

macro_rules! methods {
    ($($service:ident.$method:ident($request:ident) -> $response:ident;)*) => {
        $(impl Unary for v1::$request {
            const PATH: &'static str =
                concat!("/highwater.v1.", stringify!($service), "/", stringify!($method));
            type Response = v1::$response;
        })*

        #[cfg(test)]
        const ALL: &[[&str; 3]] =
            &[$([v1::$request::PATH, stringify!($request), stringify!($response)]),*];
    };
}

methods! {
    AccessService.ChangeRight(ChangeRightRequest) -> ChangeRightResponse;
    AccessService.CreateKey(CreateKeyRequest) -> CreateKeyResponse;
    AccessService.Explain(ExplainRequest) -> ExplainResponse;
    AccessService.GetAuth(GetAuthRequest) -> GetAuthResponse;
    AccessService.ListQuotas(ListQuotasRequest) -> ListQuotasResponse;
    AccessService.ListUsers(ListUsersRequest) -> ListUsersResponse;
    AccessService.PutUser(PutUserRequest) -> PutUserResponse;
    AccessService.RemoveUser(RemoveUserRequest) -> RemoveUserResponse;
    AccessService.RevokeKey(RevokeKeyRequest) -> RevokeKeyResponse;
    AccessService.SetAuth(SetAuthRequest) -> SetAuthResponse;
    AccessService.SetQuota(SetQuotaRequest) -> SetQuotaResponse;
    AclService.CheckAcls(CheckAclsRequest) -> CheckAclsResponse;
    AclService.CreateAcls(CreateAclsRequest) -> CreateAclsResponse;
    AclService.DeleteAcls(DeleteAclsRequest) -> DeleteAclsResponse;
    AclService.ListAcls(ListAclsRequest) -> ListAclsResponse;
    BacklogService.ListPendingOffsets(ListPendingOffsetsRequest) -> ListPendingOffsetsResponse;
    BacklogService.Measure(BacklogServiceMeasureRequest) -> BacklogServiceMeasureResponse;
    BackupService.CheckCapacity(CheckCapacityRequest) -> CheckCapacityResponse;
    BackupService.GetPartitionCut(GetPartitionCutRequest) -> GetPartitionCutResponse;
    BackupService.PauseCommits(PauseCommitsRequest) -> PauseCommitsResponse;
    BackupService.ResumeCommits(ResumeCommitsRequest) -> ResumeCommitsResponse;
    BackupVisibilityService.CheckVisibility(CheckVisibilityRequest) -> CheckVisibilityResponse;
    BalanceService.CancelMoves(CancelMovesRequest) -> CancelMovesResponse;
    BalanceService.CheckRack(CheckRackRequest) -> CheckHealthResponse;
    BalanceService.DrainNode(DrainNodeRequest) -> DrainNodeResponse;
    BalanceService.GetBalance(GetBalanceRequest) -> GetBalanceResponse;
    BalanceService.ListNodeStates(ListNodeStatesRequest) -> ListNodeStatesResponse;
    BalanceService.SetBalance(SetBalanceRequest) -> SetBalanceResponse;
    ClientQuotaService.ListClientQuotas(ListClientQuotasRequest) -> ListClientQuotasResponse;
    ClientQuotaService.SetClientQuota(SetClientQuotaRequest) -> SetClientQuotaResponse;
    ClusterService.AddNode(AddNodeRequest) -> AddNodeResponse;
    ClusterService.CheckHealth(CheckHealthRequest) -> CheckHealthResponse;
    ClusterService.GetCluster(GetClusterRequest) -> GetClusterResponse;
    ClusterService.GetHealth(GetHealthRequest) -> GetHealthResponse;
    ClusterService.GetMetadata(GetMetadataRequest) -> GetMetadataResponse;
    ClusterService.ReassignPartition(ReassignPartitionRequest) -> ReassignPartitionResponse;
    ClusterService.Rebalance(RebalanceRequest) -> RebalanceResponse;
    ClusterService.RemoveNode(RemoveNodeRequest) -> RemoveNodeResponse;
    ClusterService.TransferLeadership(TransferLeadershipRequest) -> TransferLeadershipResponse;
    ConditionalProducerService.ClaimFence(ClaimFenceRequest) -> ClaimFenceResponse;
    ConsumerService.Fetch(FetchRequest) -> FetchResponse;
    DeadLetterService.Process(DeadLetterServiceProcessRequest) -> DeadLetterServiceProcessResponse;
    DryRunService.Check(DryRunRequest) -> DryRunResponse;
    EpochService.FindEpoch(FindEpochRequest) -> FindEpochResponse;
    FilteredConsumerService.Check(CheckFilterRequest) -> CheckFilterResponse;
    GroupService.CommitOffsets(CommitOffsetsRequest) -> CommitOffsetsResponse;
    GroupService.Delete(GroupServiceDeleteRequest) -> GroupServiceDeleteResponse;
    GroupService.Describe(GroupServiceDescribeRequest) -> GroupServiceDescribeResponse;
    GroupService.FetchOffsets(FetchOffsetsRequest) -> FetchOffsetsResponse;
    GroupService.ResetOffsets(ResetOffsetsRequest) -> ResetOffsetsResponse;
    HealthService.Survey(SurveyHealthRequest) -> HealthReport;
    InspectionService.GetAttention(GetAttentionRequest) -> GetAttentionResponse;
    InspectionService.PreviewLoss(PreviewLossRequest) -> PreviewLossResponse;
    LossService.Preview(LossServicePreviewRequest) -> PreviewLossResponse;
    MirrorService.Alter(AlterMirrorRequest) -> MirrorResponse;
    MirrorService.Create(CreateMirrorRequest) -> MirrorResponse;
    MirrorService.Delete(DeleteMirrorRequest) -> DeleteMirrorResponse;
    MirrorService.Describe(DescribeMirrorRequest) -> MirrorResponse;
    MirrorService.Failover(FailoverMirrorRequest) -> MirrorResponse;
    MirrorService.List(ListMirrorsRequest) -> ListMirrorsResponse;
    MirrorService.ListReadOnlyTopics(ListReadOnlyTopicsRequest) -> ListReadOnlyTopicsResponse;
    MirrorService.Promote(PromoteMirrorRequest) -> MirrorResponse;
    MirrorVerificationService.Verify(VerifyMirrorRequest) -> MirrorVerification;
    PrincipalService.CheckMemberAcls(CheckMemberAclsRequest) -> CheckAclsResponse;
    PrincipalService.CheckPrincipals(CheckPrincipalsRequest) -> CheckPrincipalsResponse;
    PrincipalService.GetCallerGroups(GetCallerGroupsRequest) -> GetCallerGroupsResponse;
    QueueAdminService.Browse(BrowseQueueRequest) -> BrowseQueueResponse;
    QueueAdminService.Describe(DescribeQueueRequest) -> DescribeQueueResponse;
    QueueAdminService.Purge(PurgeQueueRequest) -> PurgeQueueResponse;
    QueueAdminService.Search(SearchQueuesRequest) -> SearchQueuesResponse;
    QueueFilterService.ListKept(ListKeptFiltersRequest) -> ListKeptFiltersResponse;
    QueueFilterService.SetKept(SetKeptFiltersRequest) -> SetKeptFiltersResponse;
    QueueFilterService.Update(QueueFilterServiceUpdateRequest) -> QueueServiceUpdateResponse;
    QueueService.Create(QueueServiceCreateRequest) -> QueueServiceCreateResponse;
    QueueService.Delete(QueueServiceDeleteRequest) -> QueueServiceDeleteResponse;
    QueueService.Get(QueueServiceGetRequest) -> QueueServiceGetResponse;
    QueueService.List(QueueServiceListRequest) -> QueueServiceListResponse;
    QueueService.ListStuck(QueueServiceListStuckRequest) -> QueueServiceListStuckResponse;
    QueueService.Redrive(QueueServiceRedriveRequest) -> QueueServiceRedriveResponse;
    QueueService.Retry(QueueServiceRetryRequest) -> QueueServiceRetryResponse;
    QueueService.Seek(QueueServiceSeekRequest) -> QueueServiceSeekResponse;
    QueueService.Skip(QueueServiceSkipRequest) -> QueueServiceSkipResponse;
    QueueService.Update(QueueServiceUpdateRequest) -> QueueServiceUpdateResponse;
    RecoveryService.ListCandidates(ListRecoveryCandidatesRequest) -> ListRecoveryCandidatesResponse;
    RecoveryService.Recover(RecoveryServiceRecoverRequest) -> RecoveryServiceRecoverResponse;
    RecurringScheduleService.Declare(DeclareScheduleRequest) -> DeclareScheduleResponse;
    RegistryService.Deregister(RegistryServiceDeregisterRequest)
        -> RegistryServiceDeregisterResponse;
    RegistryService.List(RegistryServiceListRequest) -> RegistryServiceListResponse;
    RegistryService.Register(RegistryServiceRegisterRequest) -> RegistryServiceRegisterResponse;
    RegistryService.Renew(RegistryServiceRenewRequest) -> RegistryServiceRenewResponse;
    RemoteOwnerService.PlanTakeOver(PlanRemoteTakeOverRequest) -> PlanRemoteTakeOverResponse;
    RemoteOwnerService.TakeOver(TakeOverRemoteRequest) -> TakeOverRemoteResponse;
    RemoteScrubService.Check(RemoteScrubServiceCheckRequest) -> RemoteScrubServiceCheckResponse;
    RemoteScrubService.List(ListScrubsRequest) -> ListScrubsResponse;
    RemoteService.Check(CheckRemoteRequest) -> CheckRemoteResponse;
    RemoteService.GetStatus(GetRemoteStatusRequest) -> GetRemoteStatusResponse;
    ReplicationService.SetReplicationFactor(SetReplicationFactorRequest)
        -> SetReplicationFactorResponse;
    ScheduleDetailService.Get(GetScheduleRequest) -> GetScheduleResponse;
    ScheduleDetailService.List(ListSchedulesRequest) -> ListSchedulesResponse;
    ScheduleService.Cancel(ScheduleServiceCancelRequest) -> ScheduleServiceCancelResponse;
    ScheduleService.Create(ScheduleServiceCreateRequest) -> ScheduleServiceCreateResponse;
    ScheduleService.List(ScheduleServiceListRequest) -> ScheduleServiceListResponse;
    SchemaIdService.List(SchemaIdServiceListRequest) -> SchemaIdServiceListResponse;
    SchemaIdService.Reserve(SchemaIdServiceReserveRequest) -> SchemaIdServiceReserveResponse;
    SchemaService.Check(SchemaServiceCheckRequest) -> SchemaServiceCheckResponse;
    SchemaService.Delete(SchemaServiceDeleteRequest) -> SchemaServiceDeleteResponse;
    SchemaService.GetSchema(SchemaServiceGetSchemaRequest) -> SchemaServiceGetSchemaResponse;
    SchemaService.GetSettings(SchemaServiceGetSettingsRequest) -> SchemaServiceGetSettingsResponse;
    SchemaService.GetVersion(SchemaServiceGetVersionRequest) -> SchemaServiceGetVersionResponse;
    SchemaService.ListSubjects(SchemaServiceListSubjectsRequest)
        -> SchemaServiceListSubjectsResponse;
    SchemaService.ListVersions(SchemaServiceListVersionsRequest)
        -> SchemaServiceListVersionsResponse;
    SchemaService.Lookup(SchemaServiceLookupRequest) -> SchemaServiceLookupResponse;
    SchemaService.Register(SchemaServiceRegisterRequest) -> SchemaServiceRegisterResponse;
    SchemaService.UpdateSettings(SchemaServiceUpdateSettingsRequest)
        -> SchemaServiceUpdateSettingsResponse;
    ShareGroupService.ListConfigs(ShareGroupServiceListConfigsRequest)
        -> ShareGroupServiceListConfigsResponse;
    ShareGroupService.UpdateConfig(ShareGroupServiceUpdateConfigRequest)
        -> ShareGroupServiceUpdateConfigResponse;
    SetAsideService.Compare(CompareSetAsideRequest) -> CompareSetAsideResponse;
    SetAsideService.Delete(DeleteSetAsideRequest) -> DeleteSetAsideResponse;
    SetAsideService.List(ListSetAsideRequest) -> ListSetAsideResponse;
    SetAsideService.Read(ReadSetAsideRequest) -> ReadSetAsideResponse;
    TopicService.Create(TopicServiceCreateRequest) -> TopicServiceCreateResponse;
    TopicService.Delete(TopicServiceDeleteRequest) -> TopicServiceDeleteResponse;
    TopicService.Get(TopicServiceGetRequest) -> TopicServiceGetResponse;
    TopicService.List(TopicServiceListRequest) -> TopicServiceListResponse;
    TopicService.ListOptions(TopicServiceListOptionsRequest) -> TopicServiceListOptionsResponse;
    TopicService.Plan(TopicServicePlanRequest) -> TopicServicePlanResponse;
    TopicService.Restore(TopicServiceRestoreRequest) -> TopicServiceRestoreResponse;
    TopicService.Trim(TopicServiceTrimRequest) -> TopicServiceTrimResponse;
    TopicService.Update(TopicServiceUpdateRequest) -> TopicServiceUpdateResponse;
    TransactionService.Abort(TransactionServiceAbortRequest) -> TransactionServiceAbortResponse;
    TransactionService.Begin(TransactionServiceBeginRequest) -> TransactionServiceBeginResponse;
    TransactionService.Commit(TransactionServiceCommitRequest) -> TransactionServiceCommitResponse;
    TransactionService.Describe(TransactionServiceDescribeRequest)
        -> TransactionServiceDescribeResponse;
    TransactionService.List(TransactionServiceListRequest) -> TransactionServiceListResponse;
    UpgradeService.FinalizeUpgrade(FinalizeUpgradeRequest) -> FinalizeUpgradeResponse;
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn methods_match_the_proto_files() {
        let files = FileDescriptorSet::decode(highwater_wire::PUBLIC_DESCRIPTORS).unwrap().file;
        let mut declared = Vec::new();
        for service in files.iter().flat_map(|file| &file.service) {
            for method in &service.method {
                let path = format!("/highwater.v1.{}/{}", service.name(), method.name());
                let name = |full: &str| full.trim_start_matches(".highwater.v1.").to_owned();
                declared.push([path, name(method.input_type()), name(method.output_type())]);
            }
        }
        for method in ALL {
            assert!(declared.iter().any(|it| it == method), "{method:?}");
        }
    }
}
