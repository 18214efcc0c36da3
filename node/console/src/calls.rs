//! The console's only way to the admin services. The type of a call selects both its rules and its method.

use std::sync::Arc;

use api_admin::proto::admin_server::Admin;
use api_admin::proto::backends_server::Backends;
use api_admin::proto::buckets_server::Buckets;
use api_admin::proto::classes_server::Classes;
use api_admin::proto::cluster_server::Cluster;
use api_admin::proto::directory_server::Directory;
use api_admin::proto::explain_server::Explain;
use api_admin::proto::history_server::History;
use api_admin::proto::keys_server::Keys;
use api_admin::proto::logging_server::Logging;
use api_admin::proto::named_keys_server::NamedKeys;
use api_admin::proto::placement_server::Placement;
use api_admin::proto::replication_server::Replication;
use api_admin::proto::sign_on_server::SignOn;
use api_admin::proto::targets_server::Targets;
use api_admin::proto::teams_server::Teams;
use api_admin::proto::tenants_server::Tenants;
use api_admin::proto::transfer_runs_server::TransferRuns;
use api_admin::proto::transfers_server::Transfers;
use api_admin::proto::usage_server::Usage;
use api_admin::proto::users_server::Users;
use api_admin::{AdminCaller, proto};
use api_s3::port::Caller;
use node_admin::Administrator;
use node_admin::base::error::Error;
use node_admin::base::roles;
use node_admin::base::roles::AdminCall;
use node_admin::base::service::Seen;
use node_admin::handlers::users::Account;
use node_cluster::settings::managed::LoadedConfig;
use node_config::ClusterSettings;
use node_crypto::ClusterSecret;
use node_identity::oidc::Providers;
use raft_machine::queries;
use tonic::Status;

use crate::problem::Problem;

/// The admin services. Only [`Self::call`] needs an admin role.
#[derive(Debug)]
pub(crate) struct Services(Administrator);

/// Proof that the call was authorized. Only this module can create one.
pub(crate) struct Authorized<'a> {
    node: &'a Administrator,
    admin: AdminCaller,
    seen: Seen,
}

pub(crate) trait Call {
    /// The row that has the name of the type.
    const ROW: AdminCall;
    type Request;
    type Response;
    fn run(
        call: Authorized<'_>,
        request: Self::Request,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send;
}

/// Declares calls as `Name(request: Type) -> Response = |call| body;`.
macro_rules! calls {
    ($($name:ident($request:tt: $input:ty) -> $output:ty = |$call:ident| $body:expr;)+) => {$(
        pub(crate) struct $name;

        impl Call for $name {
            const ROW: AdminCall = AdminCall::$name;
            type Request = $input;
            type Response = $output;

            async fn run($call: Authorized<'_>, $request: $input) -> Result<$output, Status> {
                Ok($body)
            }
        }
    )+};
}

/// Declares calls of the gRPC services.
macro_rules! rpcs {
    ($($name:ident($input:ident) -> $output:ident = $method:path;)+) => {
        calls! {$(
            $name(message: proto::$input) -> proto::$output = |call| {
                let mut request = tonic::Request::new(message);
                request.extensions_mut().insert(call.admin);
                request.extensions_mut().insert(call.seen);
                $method(call.node, request).await?.into_inner()
            };
        )+}

        #[test]
        fn each_call_runs_the_method_of_its_name() {
            for (name, method) in [$((stringify!($name), stringify!($method))),+] {
                assert_eq!(method.rsplit(':').next().unwrap().trim().replace('_', ""), name.to_lowercase());
            }
        }
    };
}

rpcs! {
    AddBackend(BackendEdit) -> EditedBackend = Backends::add_backend;
    ApplySettings(ApplySettingsRequest) -> SettingsApplied = Admin::apply_settings;
    AwaitNextSecond(RestorePlan) -> HistoryTime = History::await_next_second;
    CancelKeyDestruction(NamedKeyRequest) -> NamedKey = NamedKeys::cancel_key_destruction;
    ChangeBackend(ChangeBackendRequest) -> Done = Admin::change_backend;
    ChangeEntity(EntityChange) -> Entity = Teams::change_entity;
    ControlJob(ControlJobRequest) -> Done = Admin::control_job;
    Cordon(CordonRequest) -> CordonResponse = Placement::cordon;
    CreateAccessKey(CreateAccessKeyRequest) -> NewAccessKey = Users::create_access_key;
    CreateNamedKey(CreateNamedKeyRequest) -> NamedKey = NamedKeys::create_named_key;
    CreateSnapshot(CreateSnapshotRequest) -> BucketSnapshot = History::create_snapshot;
    CreateUser(UserChange) -> User = Users::create_user;
    DeleteAccessKey(DeleteAccessKeyRequest) -> UserAccessKey = Users::delete_access_key;
    DeleteEntity(EntityName) -> Entity = Teams::delete_entity;
    DeleteUser(DeleteUserRequest) -> User = Users::delete_user;
    DescribeNamedKey(NamedKeyRequest) -> NamedKeyReport = NamedKeys::describe_named_key;
    DestroyNamedKey(DestroyNamedKeyRequest) -> NamedKey = NamedKeys::destroy_named_key;
    DisableNamedKey(NamedKeyRequest) -> NamedKey = NamedKeys::disable_named_key;
    EnableNamedKey(NamedKeyRequest) -> NamedKey = NamedKeys::enable_named_key;
    ExplainAccess(ExplainAccessRequest) -> AccessExplanation = Explain::explain_access;
    GetActivity(GetActivityRequest) -> Activity = Usage::get_activity;
    GetAlerts(GetAlertsRequest) -> AlertSetup = Targets::get_alerts;
    GetBackendUsage(GetBackendUsageRequest) -> GetBackendUsageResponse = Usage::get_backend_usage;
    GetEntity(EntityName) -> Entity = Teams::get_entity;
    GetLogLevel(GetLogLevelRequest) -> LogLevel = Logging::get_log_level;
    GetRebalance(GetRebalanceRequest) -> Rebalance = Placement::get_rebalance;
    GetSettings(GetSettingsRequest) -> Settings = Admin::get_settings;
    GetSignOn(GetSignOnRequest) -> SignOnSettings = SignOn::get_sign_on;
    GetStatus(GetStatusRequest) -> ClusterStatus = Admin::get_status;
    GrantNamedKey(GrantNamedKeyRequest) -> NamedKey = NamedKeys::grant_named_key;
    InviteMachine(InviteMachineRequest) -> Invitation = Cluster::invite_machine;
    ListAccess(ListAccessRequest) -> AccessList = Explain::list_access;
    ListBackends(ListBackendsRequest) -> BackendList = Admin::list_backends;
    ListBuckets(ListBucketsRequest) -> ListBucketsResponse = Buckets::list_buckets;
    ListClasses(ListClassesRequest) -> ClassList = Classes::list_classes;
    ListDrains(ListDrainsRequest) -> DrainList = Admin::list_drains;
    ListEntities(ListEntitiesRequest) -> EntityList = Teams::list_entities;
    ListChanges(ListChangesRequest) -> ChangesPage = History::list_changes;
    ListHistory(ListHistoryRequest) -> HistoryPage = History::list_history;
    ListJobs(ListJobsRequest) -> JobList = Admin::list_jobs;
    ListKeys(ListKeysRequest) -> KeyList = Keys::list_keys;
    ListLogLines(ListLogLinesRequest) -> LogLineList = Logging::list_log_lines;
    ListNamedKeys(ListNamedKeysRequest) -> NamedKeyList = NamedKeys::list_named_keys;
    ListPeople(ListPeopleRequest) -> People = Directory::list_people;
    ListReplication(ListReplicationRequest) -> ReplicationList = Replication::list_replication;
    ListRuns(ListRunsRequest) -> RunList = TransferRuns::list_runs;
    ListSkipped(ListSkippedRequest) -> SkippedList = Transfers::list_skipped;
    ListUsers(ListUsersRequest) -> UserList = Users::list_users;
    PlanRestore(RestoreRequest) -> RestorePlan = History::plan_restore;
    ProbeBackend(ProbeBackendRequest) -> Probe = Admin::probe_backend;
    RemoveAlerts(RemoveAlertsRequest) -> AlertSetup = Targets::remove_alerts;
    RestoreBucket(RestorePlan) -> RestorePlan = History::restore_bucket;
    RestoreObjects(RestoreObjectsRequest) -> RestoreProgress = History::restore_objects;
    RevokeToken(RevokeTokenRequest) -> Done = Admin::revoke_token;
    RotateAccessKey(RotateAccessKeyRequest) -> NewAccessKey = Users::rotate_access_key;
    RotateBucketKey(RotateBucketKeyRequest) -> BucketKey = Keys::rotate_bucket_key;
    RotateNamedKey(NamedKeyRequest) -> NamedKey = NamedKeys::rotate_named_key;
    SetAlerts(SetAlertsRequest) -> AlertSetup = Targets::set_alerts;
    SetBucketOwner(BucketOwner) -> BucketOwner = Tenants::set_bucket_owner;
    SetLogLevel(LogLevel) -> LogLevel = Logging::set_log_level;
    StatObject(StatObjectRequest) -> ObjectStat = Admin::stat_object;
    TestAlerts(TestAlertsRequest) -> AlertSetup = Targets::test_alerts;
    UpdateAccessKey(UpdateAccessKeyRequest) -> UserAccessKey = Users::update_access_key;
    UpdateBackend(BackendEdit) -> EditedBackend = Backends::update_backend;
    UpdateUser(UserChange) -> User = Users::update_user;
    UseBackends(BackendSelection) -> SelectedBackends = Backends::use_backends;
}

calls! {
    GetHealth(_: ()) -> (proto::ClusterStatus, proto::Health) = |call| call.node.service()?.assess().await;
    ListShards(blobs: Vec<String>) -> Vec<proto::StoredShard> = |call| call.node.service()?.shards(blobs).await?;
    // From this node's state, which needs no leader.
    ListTokens(_: ()) -> Vec<(raft_types::TokenId, raft_types::records::TokenRecord)> =
        |call| queries::tokens(&call.node.service()?.metadata.local()).map_err(Error::from)?;
}

impl Services {
    pub(crate) fn new(administrator: Administrator) -> Self {
        Self(administrator)
    }

    /// Authorizes the call, then runs it.
    pub(crate) async fn call<C: Call>(
        &self,
        admin: &AdminCaller,
        seen: Seen,
        request: C::Request,
    ) -> Result<C::Response, Problem> {
        Box::pin(roles::authorize(&self.0, admin, C::ROW)).await?;
        let call = Authorized {
            admin: admin.clone(),
            node: &self.0,
            seen,
        };
        Ok(Box::pin(C::run(call, request)).await?)
    }

    pub(crate) fn secret(&self) -> Result<&ClusterSecret, Error> {
        Ok(&self.0.service()?.agreement.secret)
    }

    pub(crate) fn is_exposed(&self, secret: &str) -> bool {
        self.0.service().ok().is_none_or(|node| node.is_exposed(secret))
    }

    pub(crate) fn providers(&self) -> Result<&Arc<Providers>, Error> {
        Ok(&self.0.service()?.oidc)
    }

    pub(crate) fn config(&self) -> Result<&LoadedConfig, Error> {
        Ok(&self.0.service()?.config)
    }

    /// The cluster settings and their revision.
    pub(crate) fn settings(&self) -> Result<(u64, ClusterSettings), Problem> {
        self.0.service()?.agreement.present().map_err(Problem::internal)
    }

    pub(crate) async fn account(&self, caller: &Caller) -> Result<Account, Error> {
        self.0.service()?.account(caller).await
    }

    pub(crate) async fn create_own_key(
        &self,
        caller: &Caller,
        request: proto::CreateAccessKeyRequest,
    ) -> Result<proto::NewAccessKey, Error> {
        self.0.service()?.create_own_key(caller, request).await
    }

    pub(crate) async fn delete_own_key(&self, caller: &Caller, id: &str) -> Result<(), Error> {
        self.0.service()?.delete_own_key(caller, id).await
    }
}
