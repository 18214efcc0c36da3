//! Imports every public path of releases 0.3.0 to 0.6.0, so that removing one fails to compile.

#![expect(unused_imports, reason = "the test is that these compile")]
#![allow(deprecated, reason = "superseded items keep their paths")]

use api::admin::port::{
    Admin as _, AdminGateway as _, AdminRole as _, ApplyMode as _, ApplySettings as _, Backend as _,
    BackendAction as _, BackendGarbage as _, BackendState as _, Backup as _, ChangeBackend as _,
    ClusterStatus as _, ControlJob as _, Difference as _, Drain as _, Error as _, Finding as _,
    FindingCount as _, Garbage as _, Hold as _, Incident as _, IssueToken as _, IssuedToken as _, Job as _,
    JobAction as _, LevelFeature as _, ListFindings as _, ListLosses as _, Loss as _, LossPage as _,
    NodeLevels as _, NodeReport as _, NodeStatus as _, ObjectStat as _, Probe as _, Problem as _,
    Quarantine as _, Rebuild as _, RemoveNode as _, ReplaceNode as _, ReplicaState as _, Role as _,
    Session as _, SetVote as _, Settings as _, SettingsApplied as _, StatObject as _, StoredBlob as _,
    StoredReplica as _, Token as _, TransferLeadership as _, Upgrade as _, Vote as _,
};
use api::admin::proto::accounts_client::AccountsClient as _;
use api::admin::proto::accounts_server::{Accounts as _, AccountsServer as _, SERVICE_NAME as _};
use api::admin::proto::buckets_client::BucketsClient as _;
use api::admin::proto::buckets_server::{Buckets as _, BucketsServer as _, SERVICE_NAME as _};
use api::admin::proto::classes_client::ClassesClient as _;
use api::admin::proto::classes_server::{Classes as _, ClassesServer as _, SERVICE_NAME as _};
use api::admin::proto::cluster_client::ClusterClient as _;
use api::admin::proto::cluster_server::{Cluster as _, ClusterServer as _, SERVICE_NAME as _};
use api::admin::proto::diagnosis_client::DiagnosisClient as _;
use api::admin::proto::diagnosis_server::{Diagnosis as _, DiagnosisServer as _, SERVICE_NAME as _};
use api::admin::proto::directory_client::DirectoryClient as _;
use api::admin::proto::directory_server::{Directory as _, DirectoryServer as _, SERVICE_NAME as _};
use api::admin::proto::disks_client::DisksClient as _;
use api::admin::proto::disks_server::{Disks as _, DisksServer as _, SERVICE_NAME as _};
use api::admin::proto::explain_client::ExplainClient as _;
use api::admin::proto::explain_server::{Explain as _, ExplainServer as _, SERVICE_NAME as _};
use api::admin::proto::history_client::HistoryClient as _;
use api::admin::proto::history_server::{History as _, HistoryServer as _, SERVICE_NAME as _};
use api::admin::proto::inventory_client::InventoryClient as _;
use api::admin::proto::inventory_server::{Inventory as _, InventoryServer as _, SERVICE_NAME as _};
use api::admin::proto::keys_client::KeysClient as _;
use api::admin::proto::keys_server::{Keys as _, KeysServer as _, SERVICE_NAME as _};
use api::admin::proto::logging_client::LoggingClient as _;
use api::admin::proto::logging_server::{Logging as _, LoggingServer as _, SERVICE_NAME as _};
use api::admin::proto::named_keys_client::NamedKeysClient as _;
use api::admin::proto::named_keys_server::{NamedKeys as _, NamedKeysServer as _, SERVICE_NAME as _};
use api::admin::proto::placement_client::PlacementClient as _;
use api::admin::proto::placement_server::{Placement as _, PlacementServer as _, SERVICE_NAME as _};
use api::admin::proto::replacements_client::ReplacementsClient as _;
use api::admin::proto::replacements_server::{Replacements as _, ReplacementsServer as _, SERVICE_NAME as _};
use api::admin::proto::replication_client::ReplicationClient as _;
use api::admin::proto::replication_server::{Replication as _, ReplicationServer as _, SERVICE_NAME as _};
use api::admin::proto::safety_client::SafetyClient as _;
use api::admin::proto::safety_server::{SERVICE_NAME as _, Safety as _, SafetyServer as _};
use api::admin::proto::sign_on_client::SignOnClient as _;
use api::admin::proto::sign_on_server::{SERVICE_NAME as _, SignOn as _, SignOnServer as _};
use api::admin::proto::sites_client::SitesClient as _;
use api::admin::proto::sites_server::{SERVICE_NAME as _, Sites as _, SitesServer as _};
use api::admin::proto::targets_client::TargetsClient as _;
use api::admin::proto::targets_server::{SERVICE_NAME as _, Targets as _, TargetsServer as _};
use api::admin::proto::teams_client::TeamsClient as _;
use api::admin::proto::teams_server::{SERVICE_NAME as _, Teams as _, TeamsServer as _};
use api::admin::proto::tenants_client::TenantsClient as _;
use api::admin::proto::tenants_server::{SERVICE_NAME as _, Tenants as _, TenantsServer as _};
use api::admin::proto::transfer_runs_client::TransferRunsClient as _;
use api::admin::proto::transfer_runs_server::{
    SERVICE_NAME as _, TransferRuns as _, TransferRunsServer as _,
};
use api::admin::proto::transfers_client::TransfersClient as _;
use api::admin::proto::transfers_server::{SERVICE_NAME as _, Transfers as _, TransfersServer as _};
use api::admin::proto::usage_client::UsageClient as _;
use api::admin::proto::usage_server::{SERVICE_NAME as _, Usage as _, UsageServer as _};
use api::admin::proto::users_client::UsersClient as _;
use api::admin::proto::users_server::{SERVICE_NAME as _, Users as _, UsersServer as _};
use api::admin::proto::websites_client::WebsitesClient as _;
use api::admin::proto::websites_server::{SERVICE_NAME as _, Websites as _, WebsitesServer as _};
use api::admin::proto::{
    AccessDecision as _, AccessEntry as _, AccessExplanation as _, AccessList as _, Activity as _,
    ActivityInterval as _, AddDiskRequest as _, AddTargetRequest as _, AddedDisk as _, AdminCertificate as _,
    Assessment as _, BackendPreview as _, BackendSpace as _, BackendUsage as _, BlockedBucket as _,
    Bucket as _, BucketHistory as _, BucketKey as _, BucketNames as _, BucketOwner as _, BucketSnapshot as _,
    BucketWebsite as _, BudgetForecast as _, BudgetUsage as _, CheckVaultRequest as _,
    CheckVaultResponse as _, ClassChange as _, ClassList as _, ClassSummary as _, ClassUsage as _,
    ClientUsage as _, ConfirmTimeRequest as _, Conversion as _, CopiedBucket as _, CopyBucketRequest as _,
    CopySnapshotRequest as _, CordonRequest as _, CordonResponse as _, CreateAccessKeyRequest as _,
    CreateNamedKeyRequest as _, CreateSnapshotRequest as _, DeleteAccessKeyRequest as _,
    DeleteSnapshotRequest as _, DeleteUserRequest as _, DestroyNamedKeyRequest as _, DiskUsage as _,
    DroppedMasterKey as _, Entity as _, EntityChange as _, EntityGrant as _, EntityList as _,
    EntityName as _, EntityText as _, EstimateRunRequest as _, EstimateTransferRequest as _,
    ExpiredItem as _, ExplainAccessRequest as _, GetActivityRequest as _, GetBackendUsageRequest as _,
    GetBackendUsageResponse as _, GetConversionRequest as _, GetHealthRequest as _,
    GetKeyReplacementRequest as _, GetLogLevelRequest as _, GetRebalanceRequest as _,
    GetRecoveryKitRequest as _, GetSignOnRequest as _, GetSupportReportRequest as _,
    GrantNamedKeyRequest as _, Health as _, HeldJob as _, HeldJobs as _, HeldWork as _, HistoryPage as _,
    HistoryTime as _, ImportUserRequest as _, ImportedGroup as _, ImportedKey as _, ImportedUser as _,
    Invitation as _, InviteMachineRequest as _, JobNames as _, KeyDestruction as _, KeyList as _,
    KeyNote as _, KeyReplacement as _, LifecyclePreview as _, ListAccessRequest as _,
    ListBucketsRequest as _, ListBucketsResponse as _, ListClassesRequest as _, ListClientUsageRequest as _,
    ListClientUsageResponse as _, ListEntitiesRequest as _, ListHeldJobsRequest as _,
    ListHistoryRequest as _, ListKeysRequest as _, ListLogLinesRequest as _, ListNamedKeysRequest as _,
    ListPeopleRequest as _, ListRemoteBucketsRequest as _, ListReplicationRequest as _, ListRunsRequest as _,
    ListSecretsRequest as _, ListShardsRequest as _, ListSkippedRequest as _, ListTargetsRequest as _,
    ListTransfersRequest as _, ListUsersRequest as _, LogLevel as _, LogLine as _, LogLineList as _,
    MasterKey as _, MovePreview as _, NamedKey as _, NamedKeyList as _, NamedKeyReport as _,
    NamedKeyRequest as _, NamedKeyUsage as _, NewAccessKey as _, NodeLink as _, NodeRequests as _,
    NodeSupportReport as _, People as _, Person as _, PreviewLifecycleRequest as _,
    PreviewTransitionsRequest as _, PublishWebsiteRequest as _, PurgeKeyRequest as _, PurgeReport as _,
    QuotaGrowth as _, Rebalance as _, RebalanceFlow as _, RecoveryKit as _, RecoveryKitReceipt as _,
    RedundancyChange as _, RedundancyEffect as _, RegisterAccessKeyRequest as _, ReleasedName as _,
    RemoteBuckets as _, RemoveDiskRequest as _, ReplaceKeysRequest as _, ReplacementMember as _,
    ReplicaVerification as _, ReplicatedBucket as _, ReplicationComparison as _, ReplicationDetail as _,
    ReplicationGaps as _, ReplicationList as _, ReplicationRequest as _, ReplicationSetup as _,
    ReplicationSetupResult as _, RequestTotal as _, RequestWatch as _, RestorableSpan as _,
    RestoreObjectsRequest as _, RestorePlan as _, RestoreProgress as _, RestoreRequest as _,
    RetireMachineRequest as _, Retirement as _, RevokedAdmin as _, RotateAccessKeyRequest as _,
    RotateBucketKeyRequest as _, RulesAtDeletion as _, RunEstimate as _, RunList as _, RunRequest as _,
    ScheduleChange as _, SecretEntry as _, SecretList as _, SetHistoryWindowRequest as _,
    SetSnapshotScheduleRequest as _, ShardList as _, SignOnChange as _, SignOnCondition as _,
    SignOnIssuer as _, SignOnName as _, SignOnRole as _, SignOnSettings as _, SiteBucket as _,
    SiteInvitation as _, SiteOptions as _, SitePairing as _, SiteStatus as _, SkipEventRequest as _,
    SkippedEvent as _, SkippedList as _, SkippedObject as _, SnapshotSchedule as _, StatusFinding as _,
    StoredShard as _, SupportReport as _, TargetGrant as _, TargetList as _, TargetName as _,
    TargetSummary as _, TargetTest as _, TimeConfirmation as _, TracedRequest as _, Traffic as _,
    Transfer as _, TransferComparison as _, TransferEstimate as _, TransferList as _, TransferName as _,
    TransferOptions as _, TransferRequest as _, TransferStatus as _, UnreplicatedVersion as _,
    UpdateAccessKeyRequest as _, UsagePoint as _, User as _, UserAccessKey as _, UserChange as _,
    UserList as _, VerifyObjectRequest as _, VerifyObjectResponse as _, VerifyTransferRequest as _,
    VersionLock as _, VersionLocks as _, WatchedRequests as _, WebsiteHost as _, WindowChange as _,
    accounts_client as _, accounts_server as _, buckets_client as _, buckets_server as _,
    classes_client as _, classes_server as _, cluster_client as _, cluster_server as _,
    diagnosis_client as _, diagnosis_server as _, directory_client as _, directory_server as _,
    disks_client as _, disks_server as _, explain_client as _, explain_server as _, history_client as _,
    history_server as _, inventory_client as _, inventory_server as _, keys_client as _, keys_server as _,
    logging_client as _, logging_server as _, named_keys_client as _, named_keys_server as _,
    placement_client as _, placement_server as _, replacements_client as _, replacements_server as _,
    replication_client as _, replication_server as _, safety_client as _, safety_server as _,
    sign_on_client as _, sign_on_server as _, sites_client as _, sites_server as _, targets_client as _,
    targets_server as _, teams_client as _, teams_server as _, tenants_client as _, tenants_server as _,
    transfer_runs_client as _, transfer_runs_server as _, transfers_client as _, transfers_server as _,
    usage_client as _, usage_server as _, users_client as _, users_server as _, websites_client as _,
    websites_server as _,
};
use api::admin::{
    AdminClient as _, AdminStream as _, BackupPieces as _, CallError as _, PROTO_FILES as _,
    authenticated_admin as _, port as _, proto as _, serve as _, serve_routes as _, serve_with_routes as _,
    with_admin_service as _,
};
use api::documents::{
    Audience as _, BucketDocuments as _, ClientStatements as _, ConditionKey as _, Cors as _,
    DAY_MILLIS as _, Effect as _, Facts as _, Invalid as _, Lifecycle as _, MAX_BUCKET_TAGS as _,
    MAX_CORS_BYTES as _, MAX_LIFECYCLE_BYTES as _, MAX_OBJECT_TAGS as _, MAX_POLICY_BYTES as _,
    MAX_SESSION_POLICY_BYTES as _, Ownership as _, Permission as _, Policy as _, PublicAccessBlock as _,
    Rule as _, ServiceAction as _, SessionPolicy as _, acl_document as _, canned_acl as _, grant_header as _,
    legal_hold_document as _, lock_document as _, mode_name as _, parse_acl as _, parse_legal_hold as _,
    parse_lock as _, parse_retention as _, parse_tag_header as _, parse_tags as _, retention_document as _,
    tags_document as _,
};
use api::port::admin::{
    Admin as _, AdminGateway as _, AdminRole as _, ApplyMode as _, ApplySettings as _, Backend as _,
    BackendAction as _, BackendGarbage as _, BackendState as _, Backup as _, ChangeBackend as _,
    ClusterStatus as _, ControlJob as _, Difference as _, Drain as _, Error as _, Finding as _,
    FindingCount as _, Garbage as _, Hold as _, Incident as _, IssueToken as _, IssuedToken as _, Job as _,
    JobAction as _, LevelFeature as _, ListFindings as _, ListLosses as _, Loss as _, LossPage as _,
    NodeLevels as _, NodeReport as _, NodeStatus as _, ObjectStat as _, Probe as _, Problem as _,
    Quarantine as _, Rebuild as _, RemoveNode as _, ReplaceNode as _, ReplicaState as _, Role as _,
    Session as _, SetVote as _, Settings as _, SettingsApplied as _, StatObject as _, StoredBlob as _,
    StoredReplica as _, Token as _, TransferLeadership as _, Upgrade as _, Vote as _,
};
use api::port::current::Operation as _;
use api::port::{
    AuthType as _, BodyError as _, BucketChange as _, BucketInfo as _, BucketList as _, BucketName as _,
    BucketSettings as _, ByteRange as _, Caller as _, Checksum as _, ChecksumAlgorithm as _,
    ChecksumType as _, Client as _, CompleteUpload as _, CompletedObject as _, CompletedPart as _,
    Condition as _, Connection as _, Copied as _, CopyObject as _, CopyPart as _, CopySource as _,
    CreateBucket as _, CreateUpload as _, CreatedUpload as _, Credential as _, CustomerKey as _,
    DeleteObject as _, DeleteVersion as _, DeletedObject as _, Digests as _, ETag as _, ETagMatch as _,
    Encryption as _, Error as _, FindObject as _, Found as _, Intent as _, InvalidName as _,
    ListBuckets as _, ListCursor as _, ListEntry as _, ListObjects as _, ListPage as _, ListParts as _,
    ListUploads as _, ListVersions as _, ListedVersion as _, MAX_SESSION_TOKEN_BYTES as _,
    ObjectChecksum as _, ObjectDescription as _, ObjectDetails as _, ObjectGateway as _, ObjectInfo as _,
    ObjectKey as _, ObjectMetadata as _, Operation as _, Owner as _, PartInfo as _, PartNumber as _,
    PartPage as _, PartSpan as _, PutObject as _, ReadConditions as _, ReadVerdict as _, RequestContext as _,
    RequestId as _, RequestInfo as _, Resource as _, SESSION_KEY_PREFIX as _, SecretKey as _, Session as _,
    SessionError as _, SessionParent as _, StorageClasses as _, StoredObject as _, StoredPart as _,
    TlsVersion as _, UnixMillis as _, UploadCursor as _, UploadId as _, UploadInfo as _, UploadPage as _,
    UploadPart as _, UploadRef as _, VerifiedBody as _, VersionContent as _, VersionId as _,
    VersionPage as _, Versioning as _, WriteConditions as _, admin as _, current as _,
};
use api::s3::auth::{
    AuthConfig as _, AuthError as _, AuthRequest as _, AuthScheme as _, ChunkSigner as _, Mechanism as _,
    PayloadMode as _, SignatureMismatch as _, SigningKeys as _, TrailerMode as _, VerifiedAuth as _,
    parse as _,
};
use api::s3::body::{
    BodyConfig as _, BodyKind as _, BodyResources as _, BodySpec as _, CopiedBody as _,
    MAX_SIGNED_CHUNK as _, MIN_BYTES_PER_SECOND as _, MultipartChecksum as _, MultipartMd5 as _, Pace as _,
    RequestBody as _, SpecError as _, stored_content_encoding as _,
};
use api::s3::proxy::document::{Element as _, document as _, root as _};
use api::s3::proxy::{
    Body as _, Failure as _, Forward as _, MAX_DOCUMENT as _, Provider as _, ProxyAnswer as _,
    ProxyConfig as _, ProxyService as _, Response as _, Users as _, document as _, is_reachable as _,
    resolve_range as _,
};
use api::s3::{
    Answer as _, Ending as _, ErrorCode as _, Limits as _, ReplyBody as _, RequestDetails as _,
    RequestIds as _, RequestObserver as _, RequestRecord as _, S3Config as _, S3Options as _, S3Service as _,
    ServerSideEncryption as _, TokenKey as _, auth as _, body as _, proxy as _,
};
use api::{admin as _, documents as _, port as _, s3 as _};
use api_admin::port::{
    Admin as _, AdminGateway as _, AdminRole as _, ApplyMode as _, ApplySettings as _, Backend as _,
    BackendAction as _, BackendGarbage as _, BackendState as _, Backup as _, ChangeBackend as _,
    ClusterStatus as _, ControlJob as _, Difference as _, Drain as _, Error as _, Finding as _,
    FindingCount as _, Garbage as _, Hold as _, Incident as _, IssueToken as _, IssuedToken as _, Job as _,
    JobAction as _, LevelFeature as _, ListFindings as _, ListLosses as _, Loss as _, LossPage as _,
    NodeLevels as _, NodeReport as _, NodeStatus as _, ObjectStat as _, Probe as _, Problem as _,
    Quarantine as _, Rebuild as _, RemoveNode as _, ReplaceNode as _, ReplicaState as _, Role as _,
    Session as _, SetVote as _, Settings as _, SettingsApplied as _, StatObject as _, StoredBlob as _,
    StoredReplica as _, Token as _, TransferLeadership as _, Upgrade as _, Vote as _,
};
use api_admin::proto::accounts_client::AccountsClient as _;
use api_admin::proto::accounts_server::{Accounts as _, AccountsServer as _, SERVICE_NAME as _};
use api_admin::proto::buckets_client::BucketsClient as _;
use api_admin::proto::buckets_server::{Buckets as _, BucketsServer as _, SERVICE_NAME as _};
use api_admin::proto::classes_client::ClassesClient as _;
use api_admin::proto::classes_server::{Classes as _, ClassesServer as _, SERVICE_NAME as _};
use api_admin::proto::cluster_client::ClusterClient as _;
use api_admin::proto::cluster_server::{Cluster as _, ClusterServer as _, SERVICE_NAME as _};
use api_admin::proto::diagnosis_client::DiagnosisClient as _;
use api_admin::proto::diagnosis_server::{Diagnosis as _, DiagnosisServer as _, SERVICE_NAME as _};
use api_admin::proto::directory_client::DirectoryClient as _;
use api_admin::proto::directory_server::{Directory as _, DirectoryServer as _, SERVICE_NAME as _};
use api_admin::proto::disks_client::DisksClient as _;
use api_admin::proto::disks_server::{Disks as _, DisksServer as _, SERVICE_NAME as _};
use api_admin::proto::explain_client::ExplainClient as _;
use api_admin::proto::explain_server::{Explain as _, ExplainServer as _, SERVICE_NAME as _};
use api_admin::proto::history_client::HistoryClient as _;
use api_admin::proto::history_server::{History as _, HistoryServer as _, SERVICE_NAME as _};
use api_admin::proto::inventory_client::InventoryClient as _;
use api_admin::proto::inventory_server::{Inventory as _, InventoryServer as _, SERVICE_NAME as _};
use api_admin::proto::keys_client::KeysClient as _;
use api_admin::proto::keys_server::{Keys as _, KeysServer as _, SERVICE_NAME as _};
use api_admin::proto::logging_client::LoggingClient as _;
use api_admin::proto::logging_server::{Logging as _, LoggingServer as _, SERVICE_NAME as _};
use api_admin::proto::named_keys_client::NamedKeysClient as _;
use api_admin::proto::named_keys_server::{NamedKeys as _, NamedKeysServer as _, SERVICE_NAME as _};
use api_admin::proto::placement_client::PlacementClient as _;
use api_admin::proto::placement_server::{Placement as _, PlacementServer as _, SERVICE_NAME as _};
use api_admin::proto::replacements_client::ReplacementsClient as _;
use api_admin::proto::replacements_server::{Replacements as _, ReplacementsServer as _, SERVICE_NAME as _};
use api_admin::proto::replication_client::ReplicationClient as _;
use api_admin::proto::replication_server::{Replication as _, ReplicationServer as _, SERVICE_NAME as _};
use api_admin::proto::safety_client::SafetyClient as _;
use api_admin::proto::safety_server::{SERVICE_NAME as _, Safety as _, SafetyServer as _};
use api_admin::proto::sign_on_client::SignOnClient as _;
use api_admin::proto::sign_on_server::{SERVICE_NAME as _, SignOn as _, SignOnServer as _};
use api_admin::proto::sites_client::SitesClient as _;
use api_admin::proto::sites_server::{SERVICE_NAME as _, Sites as _, SitesServer as _};
use api_admin::proto::targets_client::TargetsClient as _;
use api_admin::proto::targets_server::{SERVICE_NAME as _, Targets as _, TargetsServer as _};
use api_admin::proto::teams_client::TeamsClient as _;
use api_admin::proto::teams_server::{SERVICE_NAME as _, Teams as _, TeamsServer as _};
use api_admin::proto::tenants_client::TenantsClient as _;
use api_admin::proto::tenants_server::{SERVICE_NAME as _, Tenants as _, TenantsServer as _};
use api_admin::proto::transfer_runs_client::TransferRunsClient as _;
use api_admin::proto::transfer_runs_server::{SERVICE_NAME as _, TransferRuns as _, TransferRunsServer as _};
use api_admin::proto::transfers_client::TransfersClient as _;
use api_admin::proto::transfers_server::{SERVICE_NAME as _, Transfers as _, TransfersServer as _};
use api_admin::proto::usage_client::UsageClient as _;
use api_admin::proto::usage_server::{SERVICE_NAME as _, Usage as _, UsageServer as _};
use api_admin::proto::users_client::UsersClient as _;
use api_admin::proto::users_server::{SERVICE_NAME as _, Users as _, UsersServer as _};
use api_admin::proto::websites_client::WebsitesClient as _;
use api_admin::proto::websites_server::{SERVICE_NAME as _, Websites as _, WebsitesServer as _};
use api_admin::proto::{
    AccessDecision as _, AccessEntry as _, AccessExplanation as _, AccessList as _, Activity as _,
    ActivityInterval as _, AddDiskRequest as _, AddTargetRequest as _, AddedDisk as _, AdminCertificate as _,
    Assessment as _, BackendPreview as _, BackendSpace as _, BackendUsage as _, BlockedBucket as _,
    Bucket as _, BucketHistory as _, BucketKey as _, BucketNames as _, BucketOwner as _, BucketSnapshot as _,
    BucketWebsite as _, BudgetForecast as _, BudgetUsage as _, CheckVaultRequest as _,
    CheckVaultResponse as _, ClassChange as _, ClassList as _, ClassSummary as _, ClassUsage as _,
    ClientUsage as _, ConfirmTimeRequest as _, Conversion as _, CopiedBucket as _, CopyBucketRequest as _,
    CopySnapshotRequest as _, CordonRequest as _, CordonResponse as _, CreateAccessKeyRequest as _,
    CreateNamedKeyRequest as _, CreateSnapshotRequest as _, DeleteAccessKeyRequest as _,
    DeleteSnapshotRequest as _, DeleteUserRequest as _, DestroyNamedKeyRequest as _, DiskUsage as _,
    DroppedMasterKey as _, Entity as _, EntityChange as _, EntityGrant as _, EntityList as _,
    EntityName as _, EntityText as _, EstimateRunRequest as _, EstimateTransferRequest as _,
    ExpiredItem as _, ExplainAccessRequest as _, GetActivityRequest as _, GetBackendUsageRequest as _,
    GetBackendUsageResponse as _, GetConversionRequest as _, GetHealthRequest as _,
    GetKeyReplacementRequest as _, GetLogLevelRequest as _, GetRebalanceRequest as _,
    GetRecoveryKitRequest as _, GetSignOnRequest as _, GetSupportReportRequest as _,
    GrantNamedKeyRequest as _, Health as _, HeldJob as _, HeldJobs as _, HeldWork as _, HistoryPage as _,
    HistoryTime as _, ImportUserRequest as _, ImportedGroup as _, ImportedKey as _, ImportedUser as _,
    Invitation as _, InviteMachineRequest as _, JobNames as _, KeyDestruction as _, KeyList as _,
    KeyNote as _, KeyReplacement as _, LifecyclePreview as _, ListAccessRequest as _,
    ListBucketsRequest as _, ListBucketsResponse as _, ListClassesRequest as _, ListClientUsageRequest as _,
    ListClientUsageResponse as _, ListEntitiesRequest as _, ListHeldJobsRequest as _,
    ListHistoryRequest as _, ListKeysRequest as _, ListLogLinesRequest as _, ListNamedKeysRequest as _,
    ListPeopleRequest as _, ListRemoteBucketsRequest as _, ListReplicationRequest as _, ListRunsRequest as _,
    ListSecretsRequest as _, ListShardsRequest as _, ListSkippedRequest as _, ListTargetsRequest as _,
    ListTransfersRequest as _, ListUsersRequest as _, LogLevel as _, LogLine as _, LogLineList as _,
    MasterKey as _, MovePreview as _, NamedKey as _, NamedKeyList as _, NamedKeyReport as _,
    NamedKeyRequest as _, NamedKeyUsage as _, NewAccessKey as _, NodeLink as _, NodeRequests as _,
    NodeSupportReport as _, People as _, Person as _, PreviewLifecycleRequest as _,
    PreviewTransitionsRequest as _, PublishWebsiteRequest as _, PurgeKeyRequest as _, PurgeReport as _,
    QuotaGrowth as _, Rebalance as _, RebalanceFlow as _, RecoveryKit as _, RecoveryKitReceipt as _,
    RedundancyChange as _, RedundancyEffect as _, RegisterAccessKeyRequest as _, ReleasedName as _,
    RemoteBuckets as _, RemoveDiskRequest as _, ReplaceKeysRequest as _, ReplacementMember as _,
    ReplicaVerification as _, ReplicatedBucket as _, ReplicationComparison as _, ReplicationDetail as _,
    ReplicationGaps as _, ReplicationList as _, ReplicationRequest as _, ReplicationSetup as _,
    ReplicationSetupResult as _, RequestTotal as _, RequestWatch as _, RestorableSpan as _,
    RestoreObjectsRequest as _, RestorePlan as _, RestoreProgress as _, RestoreRequest as _,
    RetireMachineRequest as _, Retirement as _, RevokedAdmin as _, RotateAccessKeyRequest as _,
    RotateBucketKeyRequest as _, RulesAtDeletion as _, RunEstimate as _, RunList as _, RunRequest as _,
    ScheduleChange as _, SecretEntry as _, SecretList as _, SetHistoryWindowRequest as _,
    SetSnapshotScheduleRequest as _, ShardList as _, SignOnChange as _, SignOnCondition as _,
    SignOnIssuer as _, SignOnName as _, SignOnRole as _, SignOnSettings as _, SiteBucket as _,
    SiteInvitation as _, SiteOptions as _, SitePairing as _, SiteStatus as _, SkipEventRequest as _,
    SkippedEvent as _, SkippedList as _, SkippedObject as _, SnapshotSchedule as _, StatusFinding as _,
    StoredShard as _, SupportReport as _, TargetGrant as _, TargetList as _, TargetName as _,
    TargetSummary as _, TargetTest as _, TimeConfirmation as _, TracedRequest as _, Traffic as _,
    Transfer as _, TransferComparison as _, TransferEstimate as _, TransferList as _, TransferName as _,
    TransferOptions as _, TransferRequest as _, TransferStatus as _, UnreplicatedVersion as _,
    UpdateAccessKeyRequest as _, UsagePoint as _, User as _, UserAccessKey as _, UserChange as _,
    UserList as _, VerifyObjectRequest as _, VerifyObjectResponse as _, VerifyTransferRequest as _,
    VersionLock as _, VersionLocks as _, WatchedRequests as _, WebsiteHost as _, WindowChange as _,
    accounts_client as _, accounts_server as _, buckets_client as _, buckets_server as _,
    classes_client as _, classes_server as _, cluster_client as _, cluster_server as _,
    diagnosis_client as _, diagnosis_server as _, directory_client as _, directory_server as _,
    disks_client as _, disks_server as _, explain_client as _, explain_server as _, history_client as _,
    history_server as _, inventory_client as _, inventory_server as _, keys_client as _, keys_server as _,
    logging_client as _, logging_server as _, named_keys_client as _, named_keys_server as _,
    placement_client as _, placement_server as _, replacements_client as _, replacements_server as _,
    replication_client as _, replication_server as _, safety_client as _, safety_server as _,
    sign_on_client as _, sign_on_server as _, sites_client as _, sites_server as _, targets_client as _,
    targets_server as _, teams_client as _, teams_server as _, tenants_client as _, tenants_server as _,
    transfer_runs_client as _, transfer_runs_server as _, transfers_client as _, transfers_server as _,
    usage_client as _, usage_server as _, users_client as _, users_server as _, websites_client as _,
    websites_server as _,
};
use api_admin::{
    AdminClient as _, AdminStream as _, BackupPieces as _, CallError as _, PROTO_FILES as _,
    authenticated_admin as _, port as _, proto as _, serve as _, serve_routes as _, serve_with_routes as _,
    with_admin_service as _,
};
use api_s3::documents::{
    Audience as _, BucketDocuments as _, ClientStatements as _, ConditionKey as _, Cors as _,
    DAY_MILLIS as _, Effect as _, Facts as _, Invalid as _, Lifecycle as _, MAX_BUCKET_TAGS as _,
    MAX_CORS_BYTES as _, MAX_LIFECYCLE_BYTES as _, MAX_OBJECT_TAGS as _, MAX_POLICY_BYTES as _,
    MAX_SESSION_POLICY_BYTES as _, Ownership as _, Permission as _, Policy as _, PublicAccessBlock as _,
    Rule as _, ServiceAction as _, SessionPolicy as _, acl_document as _, canned_acl as _, grant_header as _,
    legal_hold_document as _, lock_document as _, mode_name as _, parse_acl as _, parse_legal_hold as _,
    parse_lock as _, parse_retention as _, parse_tag_header as _, parse_tags as _, retention_document as _,
    tags_document as _,
};
use api_s3::port::current::Operation as _;
use api_s3::port::{
    AuthType as _, BodyError as _, BucketChange as _, BucketInfo as _, BucketList as _, BucketName as _,
    BucketSettings as _, ByteRange as _, Caller as _, Checksum as _, ChecksumAlgorithm as _,
    ChecksumType as _, Client as _, CompleteUpload as _, CompletedObject as _, CompletedPart as _,
    Condition as _, Connection as _, Copied as _, CopyObject as _, CopyPart as _, CopySource as _,
    CreateBucket as _, CreateUpload as _, CreatedUpload as _, Credential as _, CustomerKey as _,
    DeleteObject as _, DeleteVersion as _, DeletedObject as _, Digests as _, ETag as _, ETagMatch as _,
    Encryption as _, Error as _, FindObject as _, Found as _, Intent as _, InvalidName as _,
    ListBuckets as _, ListCursor as _, ListEntry as _, ListObjects as _, ListPage as _, ListParts as _,
    ListUploads as _, ListVersions as _, ListedVersion as _, MAX_SESSION_TOKEN_BYTES as _,
    ObjectChecksum as _, ObjectDescription as _, ObjectDetails as _, ObjectGateway as _, ObjectInfo as _,
    ObjectKey as _, ObjectMetadata as _, Operation as _, Owner as _, PartInfo as _, PartNumber as _,
    PartPage as _, PartSpan as _, PutObject as _, ReadConditions as _, ReadVerdict as _, RequestContext as _,
    RequestId as _, RequestInfo as _, Resource as _, SESSION_KEY_PREFIX as _, SecretKey as _, Session as _,
    SessionError as _, SessionParent as _, StorageClasses as _, StoredObject as _, StoredPart as _,
    TlsVersion as _, UnixMillis as _, UploadCursor as _, UploadId as _, UploadInfo as _, UploadPage as _,
    UploadPart as _, UploadRef as _, VerifiedBody as _, VersionContent as _, VersionId as _,
    VersionPage as _, Versioning as _, WriteConditions as _, current as _,
};
use api_s3::s3::auth::{
    AuthConfig as _, AuthError as _, AuthRequest as _, AuthScheme as _, ChunkSigner as _, Mechanism as _,
    PayloadMode as _, SignatureMismatch as _, SigningKeys as _, TrailerMode as _, VerifiedAuth as _,
    parse as _,
};
use api_s3::s3::body::{
    BodyConfig as _, BodyKind as _, BodyResources as _, BodySpec as _, CopiedBody as _,
    MAX_SIGNED_CHUNK as _, MIN_BYTES_PER_SECOND as _, MultipartChecksum as _, MultipartMd5 as _, Pace as _,
    RequestBody as _, SpecError as _, stored_content_encoding as _,
};
use api_s3::s3::proxy::document::{Element as _, document as _, root as _};
use api_s3::s3::proxy::{
    Body as _, Failure as _, Forward as _, MAX_DOCUMENT as _, Provider as _, ProxyAnswer as _,
    ProxyConfig as _, ProxyService as _, Response as _, Users as _, document as _, is_reachable as _,
    resolve_range as _,
};
use api_s3::s3::{
    Answer as _, Ending as _, ErrorCode as _, Limits as _, ReplyBody as _, RequestDetails as _,
    RequestIds as _, RequestObserver as _, RequestRecord as _, S3Config as _, S3Options as _, S3Service as _,
    ServerSideEncryption as _, TokenKey as _, auth as _, body as _, proxy as _,
};
use api_s3::{documents as _, port as _, s3 as _};
use node::assembly::{
    LifeSign as _, NewLifeError as _, NodeAssembly as _, Other as _, Others as _, Recovery as _,
    Restore as _, RunningNode as _,
};
use node::backup::{Backup as _, BackupError as _, BackupStream as _, InvalidBackup as _, SealedReader as _};
use node::cli::run as _;
use node::config::tls::credentials::{
    Credentials as _, PeerFiles as _, PeerTls as _, Trust as _, client as _, fits as _, judgement as _,
    peer_server as _,
};
use node::config::tls::expiry::{Ending as _, Expiry as _, end_of_file as _};
use node::config::tls::identity::{AdminName as _, Identity as _, IdentityError as _, parse as _};
use node::config::tls::listener::{ReloadableTls as _, server_config as _};
use node::config::tls::{
    DISK_PROTOCOL as _, FromFiles as _, PEER_HOST as _, RENEWAL_PROTOCOL as _, Reloadable as _,
    TlsError as _, TlsFile as _, credentials as _, expiry as _, identity as _, listener as _,
    read_chain as _, read_key as _,
};
use node::config::{
    AccountConfig as _, AllowedBuckets as _, BackendKind as _, BackendSecrets as _, BackendSettings as _,
    BackupConfig as _, Billing as _, BreakerSettings as _, BucketCreation as _, BucketOverrides as _,
    BucketPolicy as _, BucketSettings as _, Budget as _, BudgetSettings as _, CacheConfig as _,
    ClaimCondition as _, ClusterConfig as _, ClusterSettings as _, Config as _, ConsoleConfig as _,
    CredentialSettings as _, Difference as _, DiscoveryConfig as _, Effective as _, EncryptionMode as _,
    EncryptionSettings as _, Fingerprint as _, GarbageSettings as _, HttpProtocols as _, IssuerSettings as _,
    JoinConfig as _, ListenAddr as _, ListenHost as _, Loaded as _, Loader as _, LogFormat as _,
    LogLevel as _, LoggingConfig as _, MaintenanceSettings as _, MasterKeySource as _, MetadataConfig as _,
    MetricsConfig as _, NodeConfig as _, NodeSettings as _, OPERATOR as _, OidcSettings as _,
    PassThroughConfig as _, PeerConfig as _, Places as _, Problem as _, Problems as _, REDACTED as _,
    Remote as _, ReplicationSettings as _, RequestLabels as _, RequestLimits as _, RoleSettings as _,
    RootAnswer as _, RoutingStrategy as _, Secret as _, ServerConfig as _, SessionSettings as _,
    SettingChange as _, Sharing as _, Shortage as _, TakesEffect as _, TlsConfig as _, TlsVersion as _,
    TokenSource as _, TracingConfig as _, UploadSettings as _, UsageFlush as _, UserSettings as _,
    VaultConfig as _, Warning as _, data_dir as _, format_size as _, is_host_name as _, parse_duration as _,
    parse_size as _, reference_page as _, tls as _,
};
use node::http::tls::{ReloadableTls as _, server_config as _};
use node::http::{
    AnswerBody as _, BindError as _, Drained as _, Health as _, HealthState as _, Listener as _,
    NoSurface as _, Routes as _, S3Surface as _, Server as _, ServerOptions as _, Throttle as _, bind as _,
    tls as _, try_bind as _,
};
use node::identity_access::Grants as _;
use node::lifecycle::{
    Assemble as _, AssembleError as _, Assembled as _, ConsoleBody as _, ConsoleClient as _, Failure as _,
    Lifecycle as _, Readiness as _, ReconfigureError as _, chain as _,
};
use node::peers::{
    Accepted as _, AdminCertPolicy as _, AdminCredentials as _, AdminDoor as _, AdminFiles as _,
    AdminName as _, CertPolicy as _, Credentials as _, Dialer as _, Door as _, Expiry as _, ExpiryWatch as _,
    Identity as _, IdentityError as _, ListenerLimits as _, PeerCall as _, PeerCertPolicy as _,
    PeerDoor as _, PeerFiles as _, PeerListener as _, PeerPortPolicy as _, PeerTls as _, ProvenListener as _,
    dial_as_admin as _, is_listening as _,
};
use node::pki::{
    Authority as _, Existing as _, Folder as _, Issued as _, Made as _, Order as _, PkiError as _,
    Subject as _, Validity as _, write_file as _,
};
use node::supervisor::{
    Process as _, Reload as _, RunError as _, Signal as _, Signals as _, raise_descriptor_limit as _,
    run as _,
};
use node::telemetry::names::{
    ACCEPT_FAILURES as _, ACCESS_DENIED as _, ADMIN_HANDSHAKE_FAILURES as _, ADMISSION_REJECTIONS as _,
    AUDIT_EVENTS as _, AUTH_ERRORS as _, BACKEND_GARBAGE as _, BACKEND_METRICS as _, BACKEND_REPLICAS as _,
    BACKEND_USABLE as _, BACKUP_LAG as _, BACKUP_WRITTEN as _, BLOBS_HELD as _, BLOBS_LOST as _,
    BLOBS_SHORT as _, BLOBS_SUSPECT as _, BODY_MEMORY as _, BREAKER_STATE as _, BREAKER_TRANSITIONS as _,
    BUDGET_USED as _, BUILD_INFO as _, CACHE_ENTRIES as _, CACHE_EVICTIONS as _, CACHE_HITS as _,
    CACHE_MISSES as _, CACHE_SIZE as _, CATALOGUE as _, CLEANUP_QUEUE_DEPTH as _,
    CLEANUP_QUEUE_PROCESSED as _, CLIENT_REQUEST_DURATION as _, CLIENT_REQUESTS as _, CLOCK_AHEAD as _,
    COMPRESSION_BODIES as _, COMPRESSION_SAVED as _, CONFIG_DRIFT as _, CONFIG_RELOADS as _,
    CONNECTIONS as _, COPIED_BYTES as _, COPIES_CREATED as _, COPIES_DRAINED as _, COPIES_REMOVED as _,
    COPY_ERRORS as _, DATA_DIR_FREE as _, DATA_DIR_SIZE as _, DECRYPT_DURATION as _, DECRYPTED_EXISTING as _,
    DEGRADED_READS as _, DELEGATED_WORK as _, DISK_USABLE as _, DRAIN_ACTIVE as _, DRAINED_BYTES as _,
    EARLY_REJECTIONS as _, ENCRYPT_DURATION as _, ENCRYPTED_EXISTING as _, ENCRYPTION_ERRORS as _,
    ENCRYPTION_KEYS_LOCKED as _, ENCRYPTION_OPERATIONS as _, ENCRYPTION_UNKNOWN_KEYS as _,
    ERASURE_OPERATIONS as _, ERRORS as _, GARBAGE_STUCK as _, HISTORY_BYTES as _, HISTORY_SHORTENED as _,
    INFLIGHT_REQUESTS as _, INTEGRITY_CHECKS as _, INTEGRITY_ERRORS as _, JOB_PAUSED as _,
    JOB_SCANNED_ROWS as _, KEY_ROTATIONS as _, Kind as _, LIFECYCLE_DELETED as _, LIFECYCLE_FAILED as _,
    LIFECYCLE_RUNS as _, LIFECYCLE_TRANSITIONED as _, LOAD_SHED as _, LOG_LINES_DROPPED as _,
    MASS_SUSPICION as _, METHODS as _, Metric as _, NOTIFICATION_DURATION as _, NOTIFICATION_QUEUE as _,
    NOTIFICATIONS_DROPPED as _, NOTIFICATIONS_FAILED as _, NOTIFICATIONS_SENT as _, OPERATIONS as _,
    PASS_THROUGH_READS as _, PEER_CERTIFICATE_EXPIRY as _, PEER_HANDSHAKE_FAILURES as _,
    PROCESS_CPU_SECONDS as _, PROCESS_MAX_FDS as _, PROCESS_OPEN_FDS as _, PROCESS_RESIDENT_MEMORY as _,
    PROCESS_START_TIME as _, PROCESS_THREADS as _, QUORUM as _, QUOTA_BYTES_AVAILABLE as _,
    QUOTA_BYTES_LIMIT as _, QUOTA_BYTES_RESERVED as _, QUOTA_BYTES_USED as _, QUOTA_ORPHAN_BYTES as _,
    RATE_LIMIT_REJECTIONS as _, READ_HEDGES as _, READY as _, REBALANCE_BYTES as _, REBALANCE_MOVED as _,
    REBALANCE_PENDING as _, REBALANCE_RUNS as _, REBALANCE_SKIPPED as _, REQUEST_DURATION as _,
    REQUEST_FIRST_BYTE as _, REQUEST_SIZE as _, REQUESTS as _, RESPONSE_SIZE as _, SERVICE_CRASHES as _,
    SPANS_DROPPED as _, SPANS_EXPORTED as _, STATUS_PROBLEMS as _, SURVIVABLE_FAILURES as _,
    TENANT_REJECTIONS as _, TLS_CERTIFICATE_EXPIRY as _, TLS_HANDSHAKE_FAILURES as _, TRANSFER_BYTES as _,
    USAGE_EGRESS as _, USAGE_INGRESS as _, USAGE_REJECTIONS as _, USAGE_REQUESTS as _, WRITE_FAILOVERS as _,
    WRITE_RETRIES as _, WRITE_SHORTAGES as _, method_index as _,
};
use node::telemetry::{
    LogError as _, Logs as _, Metrics as _, MetricsError as _, RequestLog as _, has_panicked as _,
    log_level as _, names as _, recent_lines as _, report_panics as _, set_log_level as _,
};
use node::tls::credentials::{
    Credentials as _, PeerFiles as _, PeerTls as _, Trust as _, client as _, fits as _, judgement as _,
    peer_server as _,
};
use node::tls::expiry::{Ending as _, Expiry as _, end_of_file as _};
use node::tls::identity::{AdminName as _, Identity as _, IdentityError as _, parse as _};
use node::tls::listener::{ReloadableTls as _, server_config as _};
use node::tls::{
    DISK_PROTOCOL as _, FromFiles as _, PEER_HOST as _, RENEWAL_PROTOCOL as _, Reloadable as _,
    TlsError as _, TlsFile as _, credentials as _, expiry as _, identity as _, listener as _,
    read_chain as _, read_key as _,
};
use node::{
    assembly as _, backup as _, cli as _, config as _, http as _, identity_access as _, lifecycle as _,
    peers as _, pki as _, supervisor as _, telemetry as _, tls as _,
};
use node_backend::backoff::{Backoff as _, RETRIES as _, delay as _};
use node_backend::body::{Body as _, BodyError as _, BodyWriter as _, Closed as _, Progress as _};
use node_backend::breaker::{
    Breaker as _, BreakerSettings as _, Circuit as _, CircuitState as _, Outlook as _, Reading as _,
};
use node_backend::budget::{BodyMemory as _, Taken as _, streamed_get as _, streamed_put as _};
use node_backend::capabilities::{
    Capabilities as _, ClockReading as _, CreateSupport as _, EvidenceSupport as _, ListOrder as _,
    VersionSupport as _,
};
use node_backend::count::{Count as _, Counters as _, Counts as _};
use node_backend::disk::{Connect as _, DiskIo as _, DiskServer as _, RemoteDisk as _};
use node_backend::download::{ByteRange as _, ByteStream as _, Download as _, ReadBody as _};
use node_backend::error::{Class as _, Error as _, ErrorKind as _, Operation as _, Result as _};
use node_backend::fault::{
    Fault as _, Faulty as _, KeyFilter as _, MakeError as _, Rule as _, RuleId as _, Script as _, When as _,
};
use node_backend::findings::{ChecksumSupport as _, Findings as _, Versioning as _};
use node_backend::fs::{FsBackend as _, FsOptions as _, RootPolicy as _};
use node_backend::guard::Guard as _;
use node_backend::identity::{
    Foreign as _, Found as _, Identity as _, Verdict as _, read_identity as _, remove_unfinished as _,
    take_over as _, vacate as _, write_identity as _,
};
use node_backend::key::{BackendKey as _, KeyError as _, KeyKind as _, KeyPrefix as _};
use node_backend::limit::{Limit as _, LimitOptions as _};
use node_backend::listing::{
    Entry as _, EntryKind as _, IncompleteId as _, ListRequest as _, Listing as _, MAX_DELETE_BATCH as _,
    MAX_PAGE as _, Page as _, Position as _, ProviderVersion as _, Target as _, TargetKind as _,
};
use node_backend::memory::MemoryBackend as _;
use node_backend::meter::{
    Meter as _, Metered as _, Months as _, Purpose as _, Refusal as _, charged_as_caller as _, cost as _,
    housekeeping as _,
};
use node_backend::observe::{MetricNames as _, Observe as _};
use node_backend::plain::{
    BucketDocument as _, Details as _, Directory as _, Entry as _, Head as _, History as _, ListQuery as _,
    Location as _, MAX_VERSIONS as _, Opened as _, Page as _, PlainStore as _, Retention as _, ScanPage as _,
    ScanQuery as _, Skipped as _, Version as _, own_folder as _, past as _,
};
use node_backend::port::{
    Backend as _, Confirmation as _, Evidence as _, GetOptions as _, Head as _, PutMode as _,
    PutOptions as _, Reply as _, Stored as _,
};
use node_backend::s3::{
    AccessKey as _, Account as _, Addressing as _, Checksums as _, Endpoint as _, InvalidEndpoint as _,
    KeySource as _, Payload as _, S3Backend as _, S3Options as _, SdkHeaders as _,
};
use node_backend::space::{Reserve as _, Space as _};
use node_backend::timeout::Timeout as _;
use node_backend::{
    Backend as _, BackendKey as _, Body as _, BodyError as _, BodyMemory as _, BodyWriter as _,
    ByteRange as _, Capabilities as _, Class as _, Download as _, Entry as _, EntryKind as _, Error as _,
    ErrorKind as _, Evidence as _, Findings as _, GetOptions as _, Guard as _, Head as _, Identity as _,
    IncompleteId as _, KeyError as _, KeyKind as _, KeyPrefix as _, ListRequest as _, Listing as _,
    Operation as _, Page as _, Position as _, ProviderVersion as _, PutMode as _, PutOptions as _,
    ReadBody as _, Reply as _, Result as _, Stored as _, Taken as _, Target as _, TargetKind as _,
    Verdict as _, backoff as _, body as _, breaker as _, budget as _, capabilities as _, count as _,
    disk as _, download as _, error as _, fault as _, findings as _, fs as _, guard as _, identity as _,
    key as _, limit as _, listing as _, memory as _, meter as _, observe as _, plain as _, port as _,
    s3 as _, space as _, timeout as _,
};
use node_common::audit::{TARGET as _, count as _};
use node_common::names::{
    ACCEPT_FAILURES as _, ACCESS_DENIED as _, ADMIN_HANDSHAKE_FAILURES as _, ADMISSION_REJECTIONS as _,
    AUDIT_EVENTS as _, AUTH_ERRORS as _, BACKEND_GARBAGE as _, BACKEND_METRICS as _, BACKEND_REPLICAS as _,
    BACKEND_USABLE as _, BACKUP_LAG as _, BACKUP_WRITTEN as _, BLOBS_HELD as _, BLOBS_LOST as _,
    BLOBS_SHORT as _, BLOBS_SUSPECT as _, BODY_MEMORY as _, BREAKER_STATE as _, BREAKER_TRANSITIONS as _,
    BUDGET_USED as _, BUILD_INFO as _, CACHE_ENTRIES as _, CACHE_EVICTIONS as _, CACHE_HITS as _,
    CACHE_MISSES as _, CACHE_SIZE as _, CATALOGUE as _, CLEANUP_QUEUE_DEPTH as _,
    CLEANUP_QUEUE_PROCESSED as _, CLIENT_REQUEST_DURATION as _, CLIENT_REQUESTS as _, CLOCK_AHEAD as _,
    COMPRESSION_BODIES as _, COMPRESSION_SAVED as _, CONFIG_DRIFT as _, CONFIG_RELOADS as _,
    CONNECTIONS as _, COPIED_BYTES as _, COPIES_CREATED as _, COPIES_DRAINED as _, COPIES_REMOVED as _,
    COPY_ERRORS as _, DATA_DIR_FREE as _, DATA_DIR_SIZE as _, DECRYPT_DURATION as _, DECRYPTED_EXISTING as _,
    DEGRADED_READS as _, DELEGATED_WORK as _, DISK_USABLE as _, DRAIN_ACTIVE as _, DRAINED_BYTES as _,
    EARLY_REJECTIONS as _, ENCRYPT_DURATION as _, ENCRYPTED_EXISTING as _, ENCRYPTION_ERRORS as _,
    ENCRYPTION_KEYS_LOCKED as _, ENCRYPTION_OPERATIONS as _, ENCRYPTION_UNKNOWN_KEYS as _,
    ERASURE_OPERATIONS as _, ERRORS as _, GARBAGE_STUCK as _, HISTORY_BYTES as _, HISTORY_SHORTENED as _,
    INFLIGHT_REQUESTS as _, INTEGRITY_CHECKS as _, INTEGRITY_ERRORS as _, JOB_PAUSED as _,
    JOB_SCANNED_ROWS as _, KEY_ROTATIONS as _, Kind as _, LIFECYCLE_DELETED as _, LIFECYCLE_FAILED as _,
    LIFECYCLE_RUNS as _, LIFECYCLE_TRANSITIONED as _, LOAD_SHED as _, LOG_LINES_DROPPED as _,
    MASS_SUSPICION as _, METHODS as _, Metric as _, NOTIFICATION_DURATION as _, NOTIFICATION_QUEUE as _,
    NOTIFICATIONS_DROPPED as _, NOTIFICATIONS_FAILED as _, NOTIFICATIONS_SENT as _, OPERATIONS as _,
    PASS_THROUGH_READS as _, PEER_CERTIFICATE_EXPIRY as _, PEER_HANDSHAKE_FAILURES as _,
    PROCESS_CPU_SECONDS as _, PROCESS_MAX_FDS as _, PROCESS_OPEN_FDS as _, PROCESS_RESIDENT_MEMORY as _,
    PROCESS_START_TIME as _, PROCESS_THREADS as _, QUORUM as _, QUOTA_BYTES_AVAILABLE as _,
    QUOTA_BYTES_LIMIT as _, QUOTA_BYTES_RESERVED as _, QUOTA_BYTES_USED as _, QUOTA_ORPHAN_BYTES as _,
    RATE_LIMIT_REJECTIONS as _, READ_HEDGES as _, READY as _, REBALANCE_BYTES as _, REBALANCE_MOVED as _,
    REBALANCE_PENDING as _, REBALANCE_RUNS as _, REBALANCE_SKIPPED as _, REQUEST_DURATION as _,
    REQUEST_FIRST_BYTE as _, REQUEST_SIZE as _, REQUESTS as _, RESPONSE_SIZE as _, SERVICE_CRASHES as _,
    SPANS_DROPPED as _, SPANS_EXPORTED as _, STATUS_PROBLEMS as _, SURVIVABLE_FAILURES as _,
    TENANT_REJECTIONS as _, TLS_CERTIFICATE_EXPIRY as _, TLS_HANDSHAKE_FAILURES as _, TRANSFER_BYTES as _,
    USAGE_EGRESS as _, USAGE_INGRESS as _, USAGE_REJECTIONS as _, USAGE_REQUESTS as _, WRITE_FAILOVERS as _,
    WRITE_RETRIES as _, WRITE_SHORTAGES as _, method_index as _,
};
use node_common::{
    AutomationSettings as _, BackgroundSettings as _, Billing as _, BucketOverrides as _, BucketPolicy as _,
    Budget as _, BudgetSettings as _, CipherTime as _, Failure as _, MaintenanceSettings as _,
    MinSpread as _, Price as _, RebalanceSettings as _, ReplicationSettings as _, ScrubMode as _,
    ScrubSettings as _, Shortage as _, UsageFlush as _, Webhook as _, audit as _, chain as _,
    event_type as _, names as _, selects_event as _,
};
use node_config::tls::credentials::{
    Credentials as _, PeerFiles as _, PeerTls as _, Trust as _, client as _, fits as _, judgement as _,
    peer_server as _,
};
use node_config::tls::expiry::{Ending as _, Expiry as _, end_of_file as _};
use node_config::tls::identity::{AdminName as _, Identity as _, IdentityError as _, parse as _};
use node_config::tls::listener::{ReloadableTls as _, server_config as _};
use node_config::tls::{
    DISK_PROTOCOL as _, FromFiles as _, PEER_HOST as _, RENEWAL_PROTOCOL as _, Reloadable as _,
    TlsError as _, TlsFile as _, credentials as _, expiry as _, identity as _, listener as _,
    read_chain as _, read_key as _,
};
use node_config::{
    AccountConfig as _, AllowedBuckets as _, BackendKind as _, BackendSecrets as _, BackendSettings as _,
    BackupConfig as _, Billing as _, BreakerSettings as _, BucketCreation as _, BucketOverrides as _,
    BucketPolicy as _, BucketSettings as _, Budget as _, BudgetSettings as _, CacheConfig as _,
    ClaimCondition as _, ClusterConfig as _, ClusterSettings as _, Config as _, ConsoleConfig as _,
    CredentialSettings as _, Difference as _, DiscoveryConfig as _, Effective as _, EncryptionMode as _,
    EncryptionSettings as _, Fingerprint as _, GarbageSettings as _, HttpProtocols as _, IssuerSettings as _,
    JoinConfig as _, ListenAddr as _, ListenHost as _, Loaded as _, Loader as _, LogFormat as _,
    LogLevel as _, LoggingConfig as _, MaintenanceSettings as _, MasterKeySource as _, MetadataConfig as _,
    MetricsConfig as _, NodeConfig as _, NodeSettings as _, OPERATOR as _, OidcSettings as _,
    PassThroughConfig as _, PeerConfig as _, Places as _, Problem as _, Problems as _, REDACTED as _,
    Remote as _, ReplicationSettings as _, RequestLabels as _, RequestLimits as _, RoleSettings as _,
    RootAnswer as _, RoutingStrategy as _, Secret as _, ServerConfig as _, SessionSettings as _,
    SettingChange as _, Sharing as _, Shortage as _, TakesEffect as _, TlsConfig as _, TlsVersion as _,
    TokenSource as _, TracingConfig as _, UploadSettings as _, UsageFlush as _, UserSettings as _,
    VaultConfig as _, Warning as _, data_dir as _, format_size as _, is_host_name as _, parse_duration as _,
    parse_size as _, reference_page as _, tls as _,
};
use node_crypto::aead::{
    Aead as _, AwsLc as _, Error as _, KEY_LEN as _, NONCE_LEN as _, RustCrypto as _, TAG_LEN as _,
};
use node_crypto::compression::{
    Compressor as _, FRAME_LEN as _, FrameIndex as _, MAX_CONTENT_LEN as _, may_shrink as _,
};
use node_crypto::envelope::{
    CHUNK as _, DataKey as _, EnvelopeKeys as _, Error as _, LEGACY_OVERHEAD as _, LegacyDerivation as _,
    OVERHEAD as _, PREFIX as _, Part as _,
};
use node_crypto::footer::{
    BodyResults as _, Checksum as _, ChecksumAlgorithm as _, Expected as _, Footer as _, FooterError as _,
    FooterFacts as _, FooterPlan as _, FooterResults as _, MAX_BUCKET_NAME_LEN as _, MAX_ETAG_LEN as _,
    MAX_FOOTER_LEN as _, MAX_METADATA_ENTRIES as _, MAX_OBJECT_KEY_LEN as _, MAX_UPLOAD_ID_LEN as _,
    Metadata as _, Order as _, PayloadError as _, Place as _, PlanError as _, TRAILER_LEN as _,
    TRAILER_MAGIC as _, Trailer as _, UploadPart as _,
};
use node_crypto::frame::{
    ChunkSize as _, Commitment as _, DecodeError as _, Decoder as _, EncodeError as _, Encoder as _,
    EncryptionDescriptor as _, HEADER_LEN as _, Header as _, HeaderError as _, Layout as _, LayoutError as _,
    MAGIC as _, MAX_PLAINTEXT_LEN as _, Opener as _, Protection as _, RangeMap as _, Sealed as _,
    Sealer as _, Suite as _, TAG_LEN as _, Verified as _, Verifier as _, VerifyError as _, WrongKey as _,
};
use node_crypto::keys::{
    Authority as _, BucketEntry as _, CheckFailed as _, ContentsError as _, Error as _, InlineKey as _,
    KEYRING_MAGIC as _, KeyCheck as _, KeyEntry as _, KeyFileError as _, KeyFileProvider as _,
    KeyProvider as _, KeyState as _, Keyring as _, KeyringContents as _, KeyringError as _, LoadRequest as _,
    LoadedKey as _, MAX_KEYRING_LEN as _, MasterEntry as _, MasterKey as _, MasterProof as _,
    ProviderError as _, SeedKey as _, StoredKeyring as _, Versioning as _, WRAPPED_KEY_LEN as _,
    WrappedKey as _, create_key_file as _, read_key_file as _,
};
use node_crypto::shard::{
    BLOCK_LEN as _, MAX_SHARDS as _, SHARD_MAGIC as _, SHARD_TRAILER_LEN as _, STORED_BLOCK_LEN as _,
    ShardEncoder as _, ShardEnd as _, ShardError as _, ShardLayout as _, ShardTrailer as _,
    StripeChecksum as _, StripeDecoder as _,
};
use node_crypto::{
    BlobId as _, BucketId as _, ClusterId as _, ClusterSecret as _, Crc64Nvme as _, DomainId as _,
    Encryption as _, EncryptionDisabled as _, KeyId as _, KeyRef as _, KeyVersion as _, MAC_LEN as _,
    MasterVersion as _, NoEntropy as _, Purpose as _, SEALED_OVERHEAD as _, SealError as _, SecretKey as _,
    WeakKey as _, aead as _, compression as _, envelope as _, footer as _, frame as _, keys as _, shard as _,
};
use node_planner::repair::{
    Balance as _, Batch as _, Erasure as _, Finding as _, Findings as _, Goal as _, Goals as _, Hold as _,
    Lane as _, Load as _, Move as _, Obstacle as _, Page as _, Policies as _, Policy as _, Preview as _,
    SUSPICION_WINDOW_MILLIS as _, Step as _, Suspicions as _, next_action as _, next_step as _,
    pending_backends as _, plan_batch as _, plan_page as _, plan_page_by_bucket as _, preview as _,
};
use node_planner::{
    Availability as _, Candidate as _, CollectPlan as _, Domain as _, Health as _, Held as _, Horizon as _,
    Obstacle as _, Placement as _, Precedence as _, ReleaseStep as _, RoutingStrategy as _,
    SealedEpochs as _, SecondSweeps as _, Sighting as _, SweepReach as _, SweepTask as _, fits_coding as _,
    held_releases as _, obstacles as _, place as _, plan_garbage as _, plan_release as _, read_order as _,
    reads_horizon as _, remaining_time as _, repair as _,
};
use node_proxy::{Encrypting as _, EncryptionOptions as _, Upstream as _};
use node_server::http::tls::{ReloadableTls as _, server_config as _};
use node_server::http::{
    AnswerBody as _, BindError as _, Drained as _, Health as _, HealthState as _, Listener as _,
    NoSurface as _, Routes as _, S3Surface as _, Server as _, ServerOptions as _, Throttle as _, bind as _,
    tls as _, try_bind as _,
};
use node_server::lifecycle::{
    Assemble as _, AssembleError as _, Assembled as _, ConsoleBody as _, ConsoleClient as _, Failure as _,
    Lifecycle as _, Readiness as _, ReconfigureError as _, chain as _,
};
use node_server::peers::{
    Accepted as _, AdminCertPolicy as _, AdminCredentials as _, AdminDoor as _, AdminFiles as _,
    AdminName as _, CertPolicy as _, Credentials as _, Dialer as _, Door as _, Expiry as _, ExpiryWatch as _,
    Identity as _, IdentityError as _, ListenerLimits as _, PeerCall as _, PeerCertPolicy as _,
    PeerDoor as _, PeerFiles as _, PeerListener as _, PeerPortPolicy as _, PeerTls as _, ProvenListener as _,
    dial_as_admin as _, is_listening as _,
};
use node_server::pki::{
    Authority as _, Existing as _, Folder as _, Issued as _, Made as _, Order as _, PkiError as _,
    Subject as _, Validity as _, write_file as _,
};
use node_server::supervisor::{
    Process as _, Reload as _, RunError as _, Signal as _, Signals as _, raise_descriptor_limit as _,
    run as _,
};
use node_server::telemetry::names::{
    ACCEPT_FAILURES as _, ACCESS_DENIED as _, ADMIN_HANDSHAKE_FAILURES as _, ADMISSION_REJECTIONS as _,
    AUDIT_EVENTS as _, AUTH_ERRORS as _, BACKEND_GARBAGE as _, BACKEND_METRICS as _, BACKEND_REPLICAS as _,
    BACKEND_USABLE as _, BACKUP_LAG as _, BACKUP_WRITTEN as _, BLOBS_HELD as _, BLOBS_LOST as _,
    BLOBS_SHORT as _, BLOBS_SUSPECT as _, BODY_MEMORY as _, BREAKER_STATE as _, BREAKER_TRANSITIONS as _,
    BUDGET_USED as _, BUILD_INFO as _, CACHE_ENTRIES as _, CACHE_EVICTIONS as _, CACHE_HITS as _,
    CACHE_MISSES as _, CACHE_SIZE as _, CATALOGUE as _, CLEANUP_QUEUE_DEPTH as _,
    CLEANUP_QUEUE_PROCESSED as _, CLIENT_REQUEST_DURATION as _, CLIENT_REQUESTS as _, CLOCK_AHEAD as _,
    COMPRESSION_BODIES as _, COMPRESSION_SAVED as _, CONFIG_DRIFT as _, CONFIG_RELOADS as _,
    CONNECTIONS as _, COPIED_BYTES as _, COPIES_CREATED as _, COPIES_DRAINED as _, COPIES_REMOVED as _,
    COPY_ERRORS as _, DATA_DIR_FREE as _, DATA_DIR_SIZE as _, DECRYPT_DURATION as _, DECRYPTED_EXISTING as _,
    DEGRADED_READS as _, DELEGATED_WORK as _, DISK_USABLE as _, DRAIN_ACTIVE as _, DRAINED_BYTES as _,
    EARLY_REJECTIONS as _, ENCRYPT_DURATION as _, ENCRYPTED_EXISTING as _, ENCRYPTION_ERRORS as _,
    ENCRYPTION_KEYS_LOCKED as _, ENCRYPTION_OPERATIONS as _, ENCRYPTION_UNKNOWN_KEYS as _,
    ERASURE_OPERATIONS as _, ERRORS as _, GARBAGE_STUCK as _, HISTORY_BYTES as _, HISTORY_SHORTENED as _,
    INFLIGHT_REQUESTS as _, INTEGRITY_CHECKS as _, INTEGRITY_ERRORS as _, JOB_PAUSED as _,
    JOB_SCANNED_ROWS as _, KEY_ROTATIONS as _, Kind as _, LIFECYCLE_DELETED as _, LIFECYCLE_FAILED as _,
    LIFECYCLE_RUNS as _, LIFECYCLE_TRANSITIONED as _, LOAD_SHED as _, LOG_LINES_DROPPED as _,
    MASS_SUSPICION as _, METHODS as _, Metric as _, NOTIFICATION_DURATION as _, NOTIFICATION_QUEUE as _,
    NOTIFICATIONS_DROPPED as _, NOTIFICATIONS_FAILED as _, NOTIFICATIONS_SENT as _, OPERATIONS as _,
    PASS_THROUGH_READS as _, PEER_CERTIFICATE_EXPIRY as _, PEER_HANDSHAKE_FAILURES as _,
    PROCESS_CPU_SECONDS as _, PROCESS_MAX_FDS as _, PROCESS_OPEN_FDS as _, PROCESS_RESIDENT_MEMORY as _,
    PROCESS_START_TIME as _, PROCESS_THREADS as _, QUORUM as _, QUOTA_BYTES_AVAILABLE as _,
    QUOTA_BYTES_LIMIT as _, QUOTA_BYTES_RESERVED as _, QUOTA_BYTES_USED as _, QUOTA_ORPHAN_BYTES as _,
    RATE_LIMIT_REJECTIONS as _, READ_HEDGES as _, READY as _, REBALANCE_BYTES as _, REBALANCE_MOVED as _,
    REBALANCE_PENDING as _, REBALANCE_RUNS as _, REBALANCE_SKIPPED as _, REQUEST_DURATION as _,
    REQUEST_FIRST_BYTE as _, REQUEST_SIZE as _, REQUESTS as _, RESPONSE_SIZE as _, SERVICE_CRASHES as _,
    SPANS_DROPPED as _, SPANS_EXPORTED as _, STATUS_PROBLEMS as _, SURVIVABLE_FAILURES as _,
    TENANT_REJECTIONS as _, TLS_CERTIFICATE_EXPIRY as _, TLS_HANDSHAKE_FAILURES as _, TRANSFER_BYTES as _,
    USAGE_EGRESS as _, USAGE_INGRESS as _, USAGE_REJECTIONS as _, USAGE_REQUESTS as _, WRITE_FAILOVERS as _,
    WRITE_RETRIES as _, WRITE_SHORTAGES as _, method_index as _,
};
use node_server::telemetry::{
    LogError as _, Logs as _, Metrics as _, MetricsError as _, RequestLog as _, has_panicked as _,
    log_level as _, names as _, recent_lines as _, report_panics as _, set_log_level as _,
};
use node_server::{http as _, lifecycle as _, peers as _, pki as _, supervisor as _, telemetry as _};
use raft::failpoint::{Points as _, Verdict as _, folder as _, reach as _};
use raft::{
    Admission as _, Applied as _, AppliedCommand as _, BarrierError as _, Beginning as _, Boot as _,
    Clock as _, ClockVerdict as _, CompactionLimits as _, Condition as _, CopyAbout as _, CopyError as _,
    Damage as _, Dial as _, Error as _, ExecuteError as _, FakeClock as _, Fatal as _, FatalCause as _,
    Join as _, Leadership as _, LogSegment as _, Member as _, MemberRole as _, MetadataHandle as _,
    NewLife as _, Node as _, NodeIdentity as _, NodeOptions as _, NotInMemory as _, OpenOptions as _,
    OpenSessionError as _, OtherNode as _, Overview as _, OverviewError as _, PeerIo as _, PeerStream as _,
    Peering as _, ProposeError as _, ReadIndex as _, Rebuilding as _, Replacement as _, Report as _,
    ReportError as _, Role as _, RollForward as _, RowWatch as _, Scratch as _, ScratchRow as _,
    Session as _, SessionOptions as _, StateCopy as _, Store as _, Survey as _, SystemClock as _,
    TOLERANCE as _, TransferError as _, View as _, Whereabouts as _, Witness as _, check_copy as _,
    failpoint as _,
};
use raft_machine::apply::{EntryContext as _, apply as _, apply_command as _};
use raft_machine::invariants::{ALL as _, Invariant as _, Violation as _, World as _, violations as _};
use raft_machine::listed::{contains as _, count as _, encode as _, is_valid as _, nth as _};
use raft_machine::queries::{
    AttemptState as _, EpochState as _, KeyWriter as _, ListEntry as _, ListPage as _, ListQuery as _,
    ListStart as _, Lookup as _, Loss as _, LossPage as _, LostContent as _, ManifestPart as _,
    Occupancy as _, PieceSpan as _, Room as _, StateDigest as _, UploadEntry as _, UploadPage as _,
    UploadStart as _, UploadsQuery as _, VersionListEntry as _, VersionPage as _, VersionStart as _,
    VersionsQuery as _, attempt_state as _, backend as _, backend_by_name as _, backend_counters as _,
    backend_usage as _, backends as _, backups as _, blob as _, blobs_after as _, bucket as _,
    bucket_by_name as _, bucket_classes as _, bucket_counters as _, bucket_documents as _, bucket_keys as _,
    buckets_after as _, class_in_use as _, clock as _, common_prefix as _, completion as _, counters as _,
    current as _, declaration as _, epoch as _, epoch_state as _, epochs as _, event_queue as _, events as _,
    external_on as _, external_version as _, findings as _, former_name as _, garbage as _, grant as _,
    has_due_completion as _, has_epochs as _, has_feature as _, has_feature_v2 as _, has_live_transfers as _,
    identity as _, incarnation as _, incarnations as _, incidents as _, is_logged_out as _, job as _,
    key_version as _, key_writer as _, keyring as _, list_objects as _, list_parts as _, list_uploads as _,
    list_versions as _, lock_clock as _, lookup as _, losses as _, manifest as _, manifest_part as _,
    master_keys as _, next_relabel as _, node as _, node_by_name as _, nodes as _, object_grantees as _,
    occupancy as _, origin as _, origins_after as _, outcome as _, overrides_declaration as _, part as _,
    quarantined_lives as _, rebuild as _, rebuild_pending as _, release as _, release_row as _,
    reservation as _, resolve as _, revision as _, session as _, sessions as _, settings as _, skipped as _,
    state_digest as _, sweep_targets as _, tokens as _, transfer as _, transfers as _, transfers_of as _,
    unused_keys as _, upload as _, usage_page as _, user as _, users as _, work as _, work_row as _,
    wrapped_blobs as _,
};
use raft_machine::{
    Applied as _, AppliedCommand as _, Cursor as _, Effect as _, EntryContext as _, Fault as _, Halt as _,
    MemoryCursor as _, MemoryTables as _, MergedCursor as _, ReadTables as _, StorageFault as _,
    Transaction as _, apply as _, apply_command as _, invariants as _, listed as _, queries as _,
};
use raft_trace::{
    Instrument as _, Sampler as _, Span as _, TARGET as _, TRACEPARENT as _, current as _, fail as _,
    ids as _, resume as _, root as _, span as _, start as _, traceparent as _, tracing as _,
};
use raft_types::address::{
    AttemptAddress as _, BlobAttempt as _, FOLDER as _, IDENTITY_KEY as _, PhysicalKey as _,
};
use raft_types::checksum::{Checksum as _, ChecksumAlgorithm as _, ChecksumScope as _, Crc64 as _};
use raft_types::codec::{
    DecodeError as _, Field as _, Problem as _, Raw as _, Reader as _, Record as _, Value as _,
};
use raft_types::commands::{
    AbandonReplicas as _, AbortUpload as _, AcceptRebuild as _, Acl as _, ActivateBackend as _,
    ActivateKey as _, AddReplica as _, AddShards as _, AddUsage as _, Adopt as _, AdoptBackend as _,
    AdoptBucket as _, AdvanceEvents as _, AdvanceLockClock as _, AttachBackend as _, BeginBackup as _,
    BeginLife as _, BeginRebuild as _, BindCluster as _, BoundNode as _, BucketTarget as _,
    ChangeObject as _, ChangeTransfer as _, ClearBucketKey as _, ClearSuspect as _, CloseEpoch as _,
    CloseSession as _, Command as _, CommitObject as _, CommitPart as _, CompleteBackup as _,
    CompleteUpload as _, Conditions as _, ConfigureBucket as _, ConfirmDeleted as _, ControlJob as _,
    CopiedContent as _, CopiedOriginal as _, CopiedParts as _, CopyReference as _, CordonBackend as _,
    CreateBucket as _, CreateUpload as _, DataKey as _, DeclaredBucket as _, DeleteBucket as _,
    DeleteObjects as _, DeleteTarget as _, DismissIncident as _, DrainBackend as _, ETagCondition as _,
    ETags as _, Edit as _, EndQuarantine as _, EndShortage as _, Envelope as _, ExpireCompletions as _,
    ExpireObjects as _, ExpireTarget as _, ForgetRebuild as _, FoundOriginal as _, FoundOriginals as _,
    GarbageRow as _, GiveUpAttempts as _, IfUnchanged as _, IssueToken as _, JobChange as _,
    JoinCluster as _, LogOut as _, MarkSuspect as _, MemberChange as _, MoveCursor as _, NewBlob as _,
    NewFinding as _, NewObject as _, NewReplica as _, NewShard as _, Numbered as _, ObjectChange as _,
    ObjectKeys as _, OpenEpoch as _, OpenSession as _, OrderStamp as _, PartsDigest as _, Proposal as _,
    ProposeDeclarations as _, ProposeSettings as _, ProveKey as _, PutBucketKey as _, PutFormerName as _,
    PutMasterKey as _, PutPerson as _, PutUser as _, RaiseFeatureLevel as _, RecordKeyring as _,
    RecordSweep as _, RegisterNode as _, RelabelParts as _, Release as _, RemoveNode as _,
    RemoveReplica as _, ReplaceBlobs as _, ReplaceNode as _, ReportUsage as _, Reserve as _, RetireNode as _,
    RetireReplica as _, RevokeRoleSessions as _, RevokeToken as _, RewrapBucketKeys as _,
    RewrapDataKeys as _, SaveTransfer as _, SealEpoch as _, SealSession as _, SetBackendState as _,
    SetBucketOwner as _, SetClass as _, SetNodeVote as _, SetVersioning as _, SettingsProposal as _,
    Settle as _, SweepMark as _, TagSet as _, TakeOver as _, TransferChange as _, TrimReservation as _,
    UploadTarget as _, UsageEntry as _, Written as _,
};
use raft_types::current::{
    Command as _, DeleteResult as _, Deletions as _, DocumentKind as _, Envelope as _, Feature as _,
    Numbered as _, Outcome as _, OutcomeKey as _, PersonKey as _, Proposal as _, Rejection as _,
    RevisionKey as _, Row as _, Table as _,
};
use raft_types::feature_level::{Feature as _, FeatureLevel as _, FeatureV2 as _, UnknownLevel as _};
use raft_types::ids::{
    Attempt as _, BackendId as _, BackendNonce as _, BlobId as _, BootNonce as _, BucketId as _,
    ClusterId as _, DiskId as _, EncryptionDomain as _, EpochId as _, Incarnation as _,
    IncarnationCounter as _, InvalidId as _, KeyVersion as _, NodeId as _, PartNumber as _, RowId as _,
    SessionId as _, TokenId as _, TransferId as _, UploadId as _, VersionId as _,
};
use raft_types::keys::{
    BackendCountersKey as _, BackendKey as _, BackendNameKey as _, BackupsKey as _, BlobKey as _,
    BucketCountersKey as _, BucketDocumentsKey as _, BucketKey as _, BucketNameKey as _, ClockKey as _,
    CompletionDueKey as _, CompletionKey as _, CountersKey as _, CurrentKey as _, EpochKey as _,
    EventQueueKey as _, EventsKey as _, FindingKey as _, FormerNameKey as _, GarbageKey as _, GrantKey as _,
    IdentityKey as _, IncarnationKey as _, IncidentKey as _, JobKey as _, KeyError as _, KeyPart as _,
    KeyRange as _, KeyReader as _, KeyVersionKey as _, KeyringKey as _, LockClockKey as _, LogoutKey as _,
    ManifestKey as _, MasterKeysKey as _, NativeKey as _, NodeKey as _, NodeNameKey as _,
    NullVersionKey as _, OriginKey as _, OutcomeKey as _, PartKey as _, PrincipalKey as _, RebuildKey as _,
    RelabelKey as _, ReleaseKey as _, ReservationKey as _, RevisionKey as _, RowKey as _, SessionKey as _,
    SettingsKey as _, SkippedKey as _, Table as _, TableKey as _, TokenKey as _, TransferKey as _,
    UploadKey as _, UsageKey as _, VersionKey as _, WorkKey as _, WrapKey as _, after_prefix as _,
};
use raft_types::limits::{
    ABANDONED_BLOBS as _, ATTEMPTS as _, BACKUPS_BEGUN as _, BLOB_SIZE as _, BUCKET_DOCUMENT as _,
    CLASS_TARGETS as _, COMPLETION_KEPT_MILLIS as _, COMPRESSED_FRAME as _, COMPRESSED_FRAMES as _,
    CONFIRM_ROWS as _, DECLARED_BUCKETS as _, DECLARED_SIZE as _, DELETE_KEYS as _, EVENT_ENDPOINTS as _,
    EVENT_QUEUE as _, FINDINGS_FORGOTTEN as _, INCIDENTS as _, INLINE_BLOBS as _, INLINE_PIECES as _,
    INLINE_REPLICAS as _, JOB_FIELD as _, MASTER_KEYS as _, MIN_PART_SIZE as _, NODES as _,
    OBJECT_RECORD as _, OUTCOMES_TRIMMED as _, PARTS as _, PARTS_PER_OFFSET as _, PORTIONS_PER_NODE as _,
    REPLICAS as _, REWRAPPED_KEYS as _, ROLES as _, ROWS_OF_NUMBER as _, ROWS_SCANNED as _,
    ROWS_WRITTEN as _, SEQ_WINDOW as _, SETTINGS_SIZE as _, SHARDS as _, SKIPPED_LISTED as _, TOKENS as _,
    TRANSFER_KEYS as _, TRANSFERS as _, USAGE_ENTRIES as _, USAGE_MONTHS as _, USER_RECORD as _,
};
use raft_types::names::{
    BackendName as _, BucketName as _, InvalidName as _, NodeName as _, ObjectKey as _, PrincipalName as _,
    SnapshotName as _,
};
use raft_types::records::{
    AccessKeyRecord as _, AclGrant as _, AclPermission as _, Action as _, AdminRole as _,
    BackendCounters as _, BackendNameRecord as _, BackendRecord as _, BackendState as _, BackupMark as _,
    BackupsRecord as _, BlobContent as _, BlobList as _, BlobRecord as _, BucketCounters as _,
    BucketDocument as _, BucketDocumentsRecord as _, BucketLock as _, BucketNameRecord as _,
    BucketRecord as _, ClassCount as _, ClassSet as _, ClockRecord as _, Closing as _, Coding as _,
    CompletionDueRecord as _, CompletionRecord as _, Compression as _, Content as _, CountersRecord as _,
    Counts as _, CustomerKeyCheck as _, DeadUpload as _, DeathCause as _, Declaration as _,
    DefaultRetention as _, DeleteMarker as _, DocumentKind as _, Drain as _, DrainGoal as _,
    EpochRecord as _, Event as _, EventCursor as _, EventKind as _, EventQueueRecord as _, EventsRecord as _,
    FindingKind as _, FindingRecord as _, FormerNameRecord as _, Frame as _, GarbageRecord as _,
    GrantRecord as _, Grantee as _, Identity as _, IncarnationRecord as _, IncidentKind as _,
    IncidentRecord as _, JobRecord as _, KeyRecord as _, KeyState as _, KeyringRecord as _, Limit as _,
    LockClockRecord as _, LogoutRecord as _, ManifestRecord as _, MasterKeyRecord as _,
    MasterKeysRecord as _, MetadataPair as _, NameKind as _, NodeNameRecord as _, NodeRecord as _,
    NullVersionRecord as _, ObjectAttributes as _, ObjectRecord as _, OriginRecord as _, Original as _,
    PartRecord as _, PendingAttempt as _, PersonRecord as _, Piece as _, Pieces as _, RebuildRecord as _,
    RelabelRecord as _, ReleaseRecord as _, ReleaseSubject as _, Replica as _, ReplicaState as _,
    ReservationRecord as _, Resource as _, Retention as _, RetentionMode as _, RevisionRecord as _,
    RoleStamp as _, Seal as _, SealCause as _, Sealing as _, SessionRecord as _, SettingsRecord as _,
    Shard as _, SkippedRecord as _, StorageClass as _, Subject as _, Suite as _, Sweep as _, SweepPass as _,
    SystemHeaders as _, Tally as _, TokenRecord as _, TransferPhase as _, TransferProgress as _,
    TransferRecord as _, TransferSpec as _, UploadRecord as _, UsageRecord as _, UsageSample as _,
    UserRecord as _, VersionEntry as _, VersionName as _, Versioning as _, VoteWish as _, WorkKind as _,
    WorkRecord as _, WrapRecord as _,
};
use raft_types::{
    Attempt as _, AttemptAddress as _, BackendId as _, BackendName as _, BackendNonce as _, BlobAttempt as _,
    BlobId as _, BootNonce as _, BucketId as _, BucketName as _, ClusterId as _, Command as _,
    Committed as _, DecodeError as _, DeleteResult as _, Deletions as _, Digest as _, DiskId as _, ETag as _,
    EncryptionDomain as _, Envelope as _, EpochId as _, Feature as _, FeatureLevel as _, FeatureV2 as _,
    Gone as _, Incarnation as _, IncarnationCounter as _, InvalidId as _, InvalidName as _,
    InvalidToken as _, JoinToken as _, KeyVersion as _, MillisUtc as _, NodeId as _, NodeName as _,
    Numbered as _, ObjectKey as _, Outcome as _, PartNumber as _, PhysicalKey as _, PrincipalName as _,
    Proposal as _, Record as _, Refusal as _, Rejection as _, Released as _, RowId as _, SessionId as _,
    SettingsVerdict as _, TokenId as _, TransferId as _, UnknownLevel as _, UploadId as _, VersionId as _,
    address as _, checksum as _, codec as _, commands as _, current as _, feature_level as _, ids as _,
    keys as _, limits as _, names as _, records as _,
};

// A new field can remove an auto trait from a released type.
const _: () = assert_unwind_safe::<node_config::ClusterSettings>();
const _: () = assert_unwind_safe::<raft::StateCopy>();

const fn assert_unwind_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
