//! The rules of every admin call. A call without a row is refused.

use api_admin::AdminRole;
use api_admin::proto::{BackendAction, JobAction};
use node_storage::jobs::JobId;

use super::permission::{KeyAccess, Permission};

/// Whether the HTTP API has a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Http {
    Served,
    /// The call streams, returns secrets, credentials or wrapped keys, or confirms a call that does.
    Withheld,
}

macro_rules! calls {
    ($($call:ident: $role:ident, $keys:ident, $http:ident;)+) => {
        /// An admin call, named without its service.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the files in `api/proto` describe the calls")]
        pub enum AdminCall {
            $($call),+
        }

        impl AdminCall {
            pub(crate) const ALL: &[Self] = &[$(Self::$call),+];

            /// What a caller needs to make the call.
            pub fn permission(self) -> Permission {
                match self {
                    $(Self::$call => Permission::new(stringify!($call), AdminRole::$role, KeyAccess::$keys)),+
                }
            }

            pub(crate) fn http(self) -> Http {
                match self {
                    $(Self::$call => Http::$http),+
                }
            }
        }
    };
}

impl AdminCall {
    /// The call with the name of a gRPC method.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|call| call.permission().name == name)
    }
}

// The columns are the least `AdminRole`, `KeyAccess` and `Http`.
// Calls that name objects or show logs need an operator, although they change nothing.
calls! {
    // accounts.proto
    ListRemoteBuckets:     Admin,    UnlessProtected, Served;
    CopyBucket:            Admin,    UnlessProtected, Served;
    ImportUser:            Admin,    UnlessProtected, Served;

    // admin.proto
    GetStatus:             Viewer,   Always,          Served;
    SetVote:               Admin,    UnlessProtected, Served;
    RemoveNode:            Admin,    UnlessProtected, Served;
    ReplaceNode:           Admin,    UnlessProtected, Served;
    TransferLeadership:    Operator, Always,          Served;
    IssueToken:            Admin,    UnlessProtected, Withheld;
    ListTokens:            Operator, Always,          Served;
    RevokeToken:           Admin,    Always,          Served;
    ListBackends:          Viewer,   Always,          Served;
    ChangeBackend:         Operator, Always,          Served;
    ListDrains:            Viewer,   Always,          Served;
    ListLosses:            Operator, Always,          Served;
    ProbeBackend:          Operator, Always,          Served;
    ListJobs:              Viewer,   Always,          Served;
    ControlJob:            Operator, Always,          Served;
    GetGarbage:            Viewer,   Always,          Served;
    GetSettings:           Viewer,   Always,          Served;
    ApplySettings:         Admin,    UnlessProtected, Served;
    StatObject:            Operator, Always,          Served;
    Backup:                Admin,    UnlessProtected, Withheld;
    ConfirmBackup:         Admin,    UnlessProtected, Withheld;
    GetUpgrade:            Viewer,   Always,          Served;
    FinalizeUpgrade:       Admin,    UnlessProtected, Served;
    ListQuarantines:       Viewer,   Always,          Served;
    EndQuarantine:         Admin,    UnlessProtected, Served;
    GetRebuild:            Viewer,   Always,          Served;
    ListFindings:          Operator, Always,          Served;
    AcceptRebuild:         Admin,    UnlessProtected, Served;
    ForgetRebuild:         Admin,    UnlessProtected, Served;
    ListIncidents:         Viewer,   Always,          Served;
    DismissIncident:       Operator, Always,          Served;

    // backends.proto
    AddBackend:            Admin,    UnlessProtected, Served;
    UpdateBackend:         Admin,    UnlessProtected, Served;
    UseBackends:           Admin,    UnlessProtected, Served;

    // buckets.proto
    ListBuckets:           Viewer,   Always,          Served;
    PreviewLifecycle:      Operator, Always,          Served;

    // classes.proto
    ListClasses:           Viewer,   Always,          Served;
    ChangeClass:           Admin,    UnlessProtected, Served;
    PreviewClass:          Operator, Always,          Served;
    PreviewTransitions:    Operator, Always,          Served;
    ListShards:            Operator, Always,          Served;

    // cluster.proto
    GetHealth:             Viewer,   Always,          Served;
    InviteMachine:         Admin,    UnlessProtected, Withheld;
    RetireMachine:         Admin,    UnlessProtected, Served;
    GetRecoveryKit:        Admin,    UnlessProtected, Withheld;
    ConfirmRecoveryKit:    Admin,    UnlessProtected, Withheld;
    RenewAdminCertificate: Admin,    UnlessProtected, Withheld;
    FindLocks:             Operator, Always,          Served;

    // diagnosis.proto
    WatchRequests:         Operator, Always,          Served;
    GetSupportReport:      Operator, Always,          Served;

    // gRPC reflection. An open stream outlasts a revocation, but shows only the published `.proto` files.
    ServerReflectionInfo:  Viewer,   Always,          Withheld;

    // disks.proto
    AddDisk:               Admin,    UnlessProtected, Served;
    RemoveDisk:            Admin,    UnlessProtected, Served;

    // explain.proto
    ExplainAccess:         Operator, Always,          Served;
    ListAccess:            Operator, Always,          Served;

    // history.proto
    ListHistory:           Viewer,   Always,          Served;
    ListChanges:           Admin,    Always,          Served;
    SetHistoryWindow:      Admin,    Never,           Served;
    PurgeKey:              Admin,    Never,           Served;
    PlanRestore:           Admin,    Always,          Served;
    RestoreBucket:         Admin,    Always,          Served;
    RestoreObjects:        Admin,    Always,          Served;
    AwaitNextSecond:       Admin,    Always,          Served;
    CreateSnapshot:        Operator, Always,          Served;
    DeleteSnapshot:        Admin,    Never,           Served;
    SetSnapshotSchedule:   Admin,    Never,           Served;
    CopySnapshot:          Admin,    Always,          Served;
    PreviewSnapshotCopy:   Admin,    Always,          Served;

    // keys.proto
    ListKeys:              Viewer,   Always,          Served;
    RotateBucketKey:       Operator, Always,          Served;
    CheckVault:            Operator, Always,          Served;
    GetConversion:         Viewer,   Always,          Served;

    // logging.proto
    GetLogLevel:           Viewer,   Always,          Served;
    SetLogLevel:           Operator, Always,          Served;
    ListLogLines:          Operator, Always,          Served;

    // named_keys.proto
    ListNamedKeys:         Viewer,   Always,          Served;
    DescribeNamedKey:      Operator, Always,          Served;
    CreateNamedKey:        Admin,    Always,          Served;
    GrantNamedKey:         Admin,    Always,          Served;
    RotateNamedKey:        Operator, Always,          Served;
    DisableNamedKey:       Admin,    Always,          Served;
    EnableNamedKey:        Admin,    Always,          Served;
    DestroyNamedKey:       Admin,    Never,           Served;
    CancelKeyDestruction:  Admin,    Always,          Served;

    // placement.proto
    GetRebalance:          Viewer,   Always,          Served;
    Cordon:                Operator, Always,          Served;
    VerifyObject:          Operator, Always,          Served;

    // secrets.proto: Replacements
    ReplaceKeys:           Admin,    Never,           Withheld;
    GetKeyReplacement:     Viewer,   Always,          Served;
    CancelKeyReplacement:  Admin,    Never,           Withheld;
    FinishShutOut:         Admin,    Never,           Withheld;
    DropMasterKey:         Admin,    Never,           Withheld;

    // replication.proto
    ListReplication:       Viewer,   Always,          Served;
    GetReplication:        Operator, Always,          Served;
    SetupReplication:      Admin,    UnlessProtected, Served;
    VerifyReplication:     Operator, Always,          Served;
    RepairReplication:     Admin,    Always,          Served;
    PromoteBucket:         Admin,    Always,          Served;
    DemoteBucket:          Admin,    UnlessProtected, Served;
    RemoveReplication:     Admin,    UnlessProtected, Served;

    // safety.proto
    ListHeldJobs:          Operator, Always,          Served;
    ResumeHeldJobs:        Operator, Always,          Served;
    ConfirmTime:           Admin,    Never,           Served;
    PreviewRedundancy:     Operator, Always,          Served;
    CountKept:             Operator, Always,          Served;

    // secrets.proto
    ListSecrets:           Viewer,   Always,          Served;
    RevokeAdmin:           Admin,    UnlessProtected, Served;

    // sign_on.proto
    GetSignOn:             Viewer,   Always,          Served;
    AddIssuer:             Admin,    UnlessProtected, Served;
    UpdateIssuer:          Admin,    UnlessProtected, Served;
    RemoveIssuer:          Admin,    Always,          Served;
    AddRole:               Admin,    Always,          Served;
    UpdateRole:            Admin,    Always,          Served;
    RemoveRole:            Admin,    Always,          Served;
    RevokeRoleSessions:    Admin,    Always,          Served;

    // sites.proto
    GetSite:               Viewer,   Always,          Served;
    InviteSite:            Admin,    Never,           Withheld;
    PairSite:              Admin,    Never,           Withheld;
    DemoteSite:            Admin,    Never,           Served;
    PromoteSite:           Admin,    Never,           Served;
    ResolveSite:           Admin,    Never,           Served;
    UnpairSite:            Admin,    Never,           Served;

    // targets.proto
    ListTargets:           Viewer,   Always,          Served;
    AddTarget:             Admin,    UnlessProtected, Served;
    RemoveTarget:          Admin,    UnlessProtected, Served;
    SkipEvent:             Operator, Always,          Served;
    TestTarget:            Operator, Always,          Served;
    GetAlerts:             Viewer,   Always,          Served;
    SetAlerts:             Admin,    UnlessProtected, Served;
    TestAlerts:            Operator, Always,          Served;
    RemoveAlerts:          Admin,    UnlessProtected, Served;

    // teams.proto
    ListEntities:          Viewer,   Always,          Served;
    GetEntity:             Viewer,   Always,          Served;
    ChangeEntity:          Admin,    Always,          Served;
    DeleteEntity:          Admin,    Always,          Served;
    RegisterAccessKey:     Admin,    Always,          Withheld;

    // tenants.proto
    SetBucketOwner:        Admin,    Always,          Served;
    BlockPublicAccess:     Admin,    Always,          Served;
    ReleaseUserName:       Admin,    Always,          Served;
    ListPeople:            Viewer,   Always,          Served;

    // transfer_runs.proto
    StartRun:              Admin,    UnlessProtected, Served;
    EstimateRun:           Admin,    UnlessProtected, Served;
    ListRuns:              Viewer,   Always,          Served;
    CutOverTransfer:       Admin,    UnlessProtected, Served;
    VerifyTransfer:        Admin,    UnlessProtected, Served;

    // transfers.proto
    StartTransfer:         Admin,    UnlessProtected, Served;
    EstimateTransfer:      Admin,    UnlessProtected, Served;
    ListTransfers:         Viewer,   Always,          Served;
    CommitImport:          Admin,    UnlessProtected, Served;
    CancelTransfer:        Admin,    UnlessProtected, Served;
    ListSkipped:           Operator, Always,          Served;

    // usage.proto
    GetBackendUsage:       Viewer,   Always,          Served;
    ListClientUsage:       Viewer,   Always,          Served;
    GetActivity:           Viewer,   Always,          Served;

    // users.proto
    ListUsers:             Viewer,   Always,          Served;
    CreateUser:            Admin,    Always,          Served;
    UpdateUser:            Admin,    Always,          Served;
    DeleteUser:            Admin,    Always,          Served;
    CreateAccessKey:       Admin,    Always,          Withheld;
    UpdateAccessKey:       Admin,    Always,          Served;
    RotateAccessKey:       Admin,    Always,          Withheld;
    DeleteAccessKey:       Admin,    Always,          Served;

    // websites.proto
    PublishWebsite:        Admin,    Always,          Served;
    AssignWebsiteHost:     Admin,    Always,          Served;
}

/// What some arguments need, beyond the row of their call.
impl Permission {
    pub(crate) const PREVIEW_SETTINGS: Self =
        Self::new("a preview of settings", AdminRole::Admin, KeyAccess::Always);
    pub(crate) const SHORTEN_WINDOW: Self =
        Self::new("shortening history.window", AdminRole::Admin, KeyAccess::Never);

    /// The permission to change the state of a backend. Only an admin may remove one.
    pub fn for_backend(action: BackendAction) -> Self {
        match action {
            BackendAction::Attach | BackendAction::Drain | BackendAction::Cancel => {
                AdminCall::ChangeBackend.permission()
            }
            _ => Self::new("removing a backend", AdminRole::Admin, KeyAccess::UnlessProtected),
        }
    }

    /// The permission to control a job. Only an admin may start decrypting objects.
    pub fn for_job(job: &str, action: JobAction) -> Self {
        if job == JobId::DecryptExisting.name() && action != JobAction::Pause {
            return Self::new("decrypting objects", AdminRole::Admin, KeyAccess::Always);
        }
        AdminCall::ControlJob.permission()
    }
}
