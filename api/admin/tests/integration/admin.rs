//! The admin gRPC client and server over a stream, against a scripted node.

use std::sync::{Arc, Mutex};

use api_admin::port::{
    Admin, AdminGateway, ApplyMode, ApplySettings, Backend, BackendAction, BackendState, Backup,
    ChangeBackend, ClusterStatus, ControlJob, Difference, Drain, Error, Finding, FindingCount, Garbage, Hold,
    Incident, IssueToken, IssuedToken, Job, JobAction, LevelFeature, ListFindings, ListLosses, LossPage,
    NodeLevels, NodeReport, NodeStatus, ObjectStat, Probe, Problem, Quarantine, Rebuild, RemoveNode,
    ReplaceNode, ReplicaState, Role, SetVote, Settings, SettingsApplied, StatObject, StoredBlob,
    StoredReplica, Token, TransferLeadership, Upgrade, Vote,
};
use api_admin::{AdminClient, AdminStream, CallError, serve};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::io::DuplexStream;
use tokio::task::JoinHandle;

/// A node that gives every answer it can, or fails.
#[derive(Clone, Default)]
struct Double {
    failure: Option<Error>,
    asked: Arc<Mutex<Vec<String>>>,
}

impl Double {
    fn answer<T>(&self, answer: T) -> Result<T, Error> {
        match &self.failure {
            Some(error) => Err(error.clone()),
            None => Ok(answer),
        }
    }

    /// Notes who has asked for what.
    fn note(&self, admin: &Admin, request: &impl std::fmt::Debug) -> Result<(), Error> {
        self.asked.lock().unwrap().push(format!("{admin}: {request:?}"));
        self.answer(())
    }
}

fn issued() -> IssuedToken {
    IssuedToken {
        token: "secret-text".to_owned(),
        id: "id".to_owned(),
        expires_ms: 1,
    }
}

fn tokens() -> Vec<Token> {
    vec![Token {
        id: "id".to_owned(),
        name: Some("n4".to_owned()),
        uses: 2,
        expires_ms: 3,
    }]
}

/// Every field has a value of its own, so that none can be taken for another or be forgotten.
fn status() -> ClusterStatus {
    let difference = Difference {
        key: "server.region".to_owned(),
        before: None,
        after: Some("here".to_owned()),
    };
    let node = |role, report| NodeStatus {
        name: "n1".to_owned(),
        id: 1,
        role,
        reachable: true,
        vote: Vote::Learner,
        leaving: true,
        address: "n1:9100".to_owned(),
        report,
    };
    ClusterStatus {
        backup_age_ms: Some(1),
        cluster: "c".to_owned(),
        incarnation: 2,
        feature_level: 3,
        answered_by: "n2".to_owned(),
        leader: Some("n1".to_owned()),
        term: 4,
        nodes: vec![
            node(
                Role::Leader,
                Some(NodeReport {
                    age_ms: 5,
                    lag: 6,
                    version: "7".to_owned(),
                    uptime_ms: 8,
                    disk_free: 9,
                    disk_total: 10,
                    clock_offset_ms: -11,
                    s3_address: "12".to_owned(),
                    settings_revision: 13,
                    drift: vec![difference],
                    awaiting_restart: vec!["backends".to_owned()],
                    keys_locked: 14,
                }),
            ),
            node(Role::Follower, None),
            node(Role::Learner, None),
            node(Role::Unknown, None),
        ],
        problems: vec![Problem {
            node: Some("n3".to_owned()),
            what: "gone".to_owned(),
        }],
    }
}

fn drain() -> Drain {
    Drain {
        remaining_ms: Some(0),
        waits_for: vec!["reads".to_owned()],
        ..Drain::default()
    }
}

fn job() -> Job {
    let hold = Hold {
        backend: Some("disk".to_owned()),
        reason: "away".to_owned(),
        items: 3,
    };
    Job {
        paused: Some(String::new()),
        held: vec![hold],
        ..Job::default()
    }
}

fn garbage() -> Garbage {
    Garbage {
        releases: 2,
        held: job().held,
        ..Garbage::default()
    }
}

fn backends() -> Vec<Backend> {
    let states = [
        BackendState::Unknown,
        BackendState::Attaching,
        BackendState::Active,
        BackendState::Draining,
        BackendState::Removed,
    ];
    let backend = |state| Backend {
        name: "disk".to_owned(),
        id: 1,
        kind: "fs".to_owned(),
        state,
        replicas: 2,
        stored_bytes: 3,
        garbage: 4,
        garbage_bytes: 5,
        reserved_bytes: 6,
        quota_bytes: 70,
        usable_from: vec!["n1".to_owned()],
        unusable_from: vec!["n2".to_owned()],
    };
    states.map(backend).to_vec()
}

fn object(request: StatObject) -> ObjectStat {
    let replica = |state| StoredReplica {
        backend: "disk".to_owned(),
        state,
        physical_key: "key".to_owned(),
    };
    let states = [
        ReplicaState::Unknown,
        ReplicaState::Present,
        ReplicaState::Suspect,
        ReplicaState::Removing,
    ];
    ObjectStat {
        bucket: request.bucket,
        key: request.key,
        version: request.version.unwrap(),
        is_current: true,
        size: 1,
        etag: "\"e\"".to_owned(),
        modified_ms: 2,
        content_type: "text/plain".to_owned(),
        blobs: vec![StoredBlob {
            id: "b".to_owned(),
            offset: request.from,
            length: 3,
            stored: 4,
            crc64: "c".to_owned(),
            suite: "clear".to_owned(),
            chunk_size: 5,
            key_version: Some(6),
            short: true,
            replicas: states.map(replica).to_vec(),
        }],
        next: Some(7),
    }
}

fn settings() -> Settings {
    Settings {
        revision: 1,
        taken_ms: 2,
        taken_by: "n1".to_owned(),
        yaml: "a: b\n".to_owned(),
    }
}

fn applied() -> SettingsApplied {
    SettingsApplied {
        revision: 1,
        changes: vec![Difference::default()],
        at_restart: vec!["a".to_owned()],
        waiting_for: vec!["n3".to_owned()],
    }
}

fn upgrade() -> Upgrade {
    Upgrade {
        feature_level: 1,
        newest_level: 2,
        nodes: vec![NodeLevels {
            name: "n1".to_owned(),
            version: "3".to_owned(),
            oldest_level: 4,
            newest_level: 5,
            holds_back: Some("old".to_owned()),
        }],
        features: vec![LevelFeature {
            level: 6,
            what: "new".to_owned(),
        }],
    }
}

fn rebuild() -> Rebuild {
    Rebuild {
        began_ms: 1,
        backup_index: Some(2),
        accepted_ms: Some(3),
        findings: vec![FindingCount {
            kind: "part".to_owned(),
            count: 4,
            meaning: "back".to_owned(),
        }],
    }
}

fn finding(request: ListFindings) -> Finding {
    Finding {
        kind: request.kind,
        number: request.after.map_or(0, |after| after + 1),
        size: Some(0),
        ..Finding::default()
    }
}

fn quarantine() -> Quarantine {
    Quarantine {
        incarnation: 1,
        followed_by: 2,
        known_until_ms: 3,
        epochs: 4,
        ended_ms: Some(5),
    }
}

fn incident() -> Incident {
    Incident {
        id: "1.2.3".to_owned(),
        kind: "bad".to_owned(),
        detail: "worse".to_owned(),
        at_ms: 4,
    }
}

impl AdminGateway for Double {
    type BackupContent = BoxStream<'static, Result<Bytes, Error>>;

    /// Three pieces, or two and a failure.
    async fn backup(&self, admin: Admin) -> Result<Backup<Self::BackupContent>, Error> {
        self.note(&admin, &"backup").unwrap_or_default();
        let last = self.answer(Bytes::from_static(b"c"));
        let pieces = [Ok(Bytes::from_static(b"a")), Ok(Bytes::from_static(b"b")), last];
        Ok(Backup {
            index: 17,
            content: futures_util::stream::iter(pieces).boxed(),
        })
    }

    async fn confirm_backup(&self, admin: Admin, index: u64) -> Result<(), Error> {
        self.note(&admin, &index)
    }

    async fn status(&self) -> Result<ClusterStatus, Error> {
        self.answer(status())
    }

    async fn set_vote(&self, admin: Admin, request: SetVote) -> Result<(), Error> {
        self.note(&admin, &request)
    }

    async fn remove_node(&self, admin: Admin, request: RemoveNode) -> Result<(), Error> {
        self.note(&admin, &request)
    }

    async fn replace_node(&self, admin: Admin, request: ReplaceNode) -> Result<(), Error> {
        self.note(&admin, &request)
    }

    async fn transfer_leadership(&self, admin: Admin, request: TransferLeadership) -> Result<String, Error> {
        self.note(&admin, &request)?;
        Ok("n2".to_owned())
    }

    async fn issue_token(&self, admin: Admin, request: IssueToken) -> Result<IssuedToken, Error> {
        self.note(&admin, &request)?;
        Ok(issued())
    }

    async fn tokens(&self) -> Result<Vec<Token>, Error> {
        self.answer(tokens())
    }

    async fn revoke_token(&self, admin: Admin, id: String) -> Result<(), Error> {
        self.note(&admin, &id)
    }

    async fn backends(&self) -> Result<Vec<Backend>, Error> {
        self.answer(backends())
    }

    async fn change_backend(&self, admin: Admin, request: ChangeBackend) -> Result<(), Error> {
        self.note(&admin, &request)
    }

    async fn drains(&self) -> Result<Vec<Drain>, Error> {
        self.answer(vec![drain()])
    }

    async fn losses(&self, request: ListLosses) -> Result<LossPage, Error> {
        self.answer(LossPage {
            losses: Vec::new(),
            next: Some(request.from),
        })
    }

    async fn probe_backend(&self, admin: Admin, backend: String) -> Result<Probe, Error> {
        self.note(&admin, &backend).map(|()| Probe::default())
    }

    async fn jobs(&self) -> Result<Vec<Job>, Error> {
        self.answer(vec![job()])
    }

    async fn control_job(&self, admin: Admin, request: ControlJob) -> Result<(), Error> {
        self.note(&admin, &request)
    }

    async fn garbage(&self) -> Result<Garbage, Error> {
        self.answer(garbage())
    }

    async fn settings(&self) -> Result<Settings, Error> {
        self.answer(settings())
    }

    async fn apply_settings(&self, admin: Admin, request: ApplySettings) -> Result<SettingsApplied, Error> {
        let ApplySettings {
            yaml,
            seen,
            mode,
            wait_ms,
        } = request;
        let asked = format!("{admin}: {yaml} {seen} {mode:?} {wait_ms}");
        self.asked.lock().unwrap().push(asked);
        self.answer(applied())
    }

    async fn upgrade(&self) -> Result<Upgrade, Error> {
        self.answer(upgrade())
    }

    async fn finalize_upgrade(&self, admin: Admin) -> Result<Upgrade, Error> {
        self.note(&admin, &"finalize")?;
        Ok(upgrade())
    }

    async fn quarantines(&self) -> Result<Vec<Quarantine>, Error> {
        self.answer(vec![quarantine()])
    }

    async fn end_quarantine(&self, admin: Admin, incarnation: u32) -> Result<Quarantine, Error> {
        self.note(&admin, &incarnation)?;
        Ok(quarantine())
    }

    async fn rebuild(&self) -> Result<Rebuild, Error> {
        self.answer(rebuild())
    }

    async fn findings(&self, request: ListFindings) -> Result<Vec<Finding>, Error> {
        self.answer(vec![finding(request)])
    }

    async fn accept_rebuild(&self, admin: Admin) -> Result<Rebuild, Error> {
        self.note(&admin, &"accept")?;
        Ok(rebuild())
    }

    async fn forget_rebuild(&self, admin: Admin) -> Result<Rebuild, Error> {
        self.note(&admin, &"forget")?;
        Ok(rebuild())
    }

    async fn incidents(&self) -> Result<Vec<Incident>, Error> {
        self.answer(vec![incident()])
    }

    async fn dismiss_incident(&self, admin: Admin, id: String) -> Result<Incident, Error> {
        self.note(&admin, &id)?;
        Ok(incident())
    }

    async fn stat_object(&self, request: StatObject) -> Result<ObjectStat, Error> {
        self.answer(object(request))
    }
}

/// A client that has proven to be ann, and what answers it.
async fn connected(double: Double) -> (AdminClient, JoinHandle<()>) {
    let (here, there) = tokio::io::duplex(1 << 16);
    let stream: AdminStream<DuplexStream> = AdminStream {
        admin: Admin::Certified("ann".to_owned()),
        io: there,
    };
    let streams = futures_util::stream::iter([stream]).chain(futures_util::stream::pending());
    let serving = tokio::spawn(serve(double, streams, std::future::pending()));
    (AdminClient::over(here).await.unwrap(), serving)
}

#[tokio::test]
async fn every_answer_arrives_whole() {
    let double = Double::default();
    let (mut client, _serving) = connected(double.clone()).await;
    assert_eq!(client.status().await.unwrap(), status());
    assert_eq!(client.backends().await.unwrap(), backends());
    assert_eq!(client.settings().await.unwrap(), settings());
    let request = StatObject {
        bucket: "bucket".to_owned(),
        key: "a/key".to_owned(),
        version: Some("null".to_owned()),
        from: 77,
    };
    assert_eq!(
        client.stat_object(request.clone()).await.unwrap(),
        object(request)
    );
    for mode in [ApplyMode::Preview, ApplyMode::Replace] {
        let request = ApplySettings {
            yaml: "secret".to_owned(),
            seen: 5,
            mode,
            wait_ms: 6,
        };
        assert!(!format!("{request:?}").contains("secret"));
        assert_eq!(client.apply_settings(request).await.unwrap(), applied());
    }
    assert_eq!(
        *double.asked.lock().unwrap(),
        ["ann: secret 5 Preview 6", "ann: secret 5 Replace 6"]
    );
}

#[tokio::test]
async fn every_change_of_the_nodes_arrives_as_it_was_asked_for() {
    let double = Double::default();
    let (mut client, _serving) = connected(double.clone()).await;
    let name = |name: &str| name.to_owned();
    let vote = |vote| SetVote {
        node: name("n1"),
        vote,
        wait_ms: 1,
    };
    let votes = [Vote::Unknown, Vote::Automatic, Vote::Voter, Vote::Learner].map(vote);
    let remove = RemoveNode {
        node: name("n2"),
        wait_ms: 2,
    };
    let replace = ReplaceNode {
        old: name("n3"),
        new: name("n4"),
        wait_ms: 3,
    };
    let transfer = TransferLeadership {
        to: Some(name("n5")),
        wait_ms: 4,
    };
    let issue = IssueToken {
        name: Some(name("n6")),
        uses: 5,
        lifetime_ms: 6,
    };
    let mut expected: Vec<_> = votes.iter().map(|request| format!("ann: {request:?}")).collect();
    expected.extend([
        format!("ann: {remove:?}"),
        format!("ann: {replace:?}"),
        format!("ann: {transfer:?}"),
        format!("ann: {issue:?}"),
        "ann: \"id\"".to_owned(),
    ]);
    for request in votes {
        client.set_vote(request).await.unwrap();
    }
    client.remove_node(remove).await.unwrap();
    client.replace_node(replace).await.unwrap();
    assert_eq!(client.transfer_leadership(transfer).await.unwrap(), "n2");
    let token = client.issue_token(issue).await.unwrap();
    assert_eq!(token, issued());
    assert!(!format!("{token:?}").contains("secret-text"));
    client.revoke_token(name("id")).await.unwrap();
    assert_eq!(client.tokens().await.unwrap(), tokens());
    assert_eq!(*double.asked.lock().unwrap(), expected);
}

#[tokio::test]
async fn upgrades_and_quarantines_arrive_whole_and_are_ended_by_somebody() {
    let double = Double::default();
    let (mut client, _serving) = connected(double.clone()).await;
    assert_eq!(client.upgrade().await.unwrap(), upgrade());
    assert_eq!(client.finalize_upgrade().await.unwrap(), upgrade());
    assert_eq!(client.quarantines().await.unwrap(), [quarantine()]);
    assert_eq!(client.end_quarantine(7).await.unwrap(), quarantine());
    assert_eq!(*double.asked.lock().unwrap(), ["ann: \"finalize\"", "ann: 7"]);
}

#[tokio::test]
async fn jobs_and_drains_arrive_whole_and_are_steered_by_somebody() {
    let double = Double::default();
    let (mut client, _serving) = connected(double.clone()).await;
    assert_eq!(client.jobs().await.unwrap(), [job()]);
    assert_eq!(client.drains().await.unwrap(), [drain()]);
    assert_eq!(client.garbage().await.unwrap(), garbage());
    let pause = ControlJob {
        job: "sweep".to_owned(),
        action: JobAction::Pause,
    };
    let cancel = ChangeBackend {
        backend: "disk".to_owned(),
        action: BackendAction::Cancel,
    };
    let asked = [format!("ann: {pause:?}"), format!("ann: {cancel:?}")];
    client.control_job(pause).await.unwrap();
    client.change_backend(cancel).await.unwrap();
    assert_eq!(*double.asked.lock().unwrap(), asked);
}

#[tokio::test]
async fn a_rebuild_arrives_whole_and_is_accepted_by_somebody() {
    let double = Double::default();
    let (mut client, _serving) = connected(double.clone()).await;
    assert_eq!(client.rebuild().await.unwrap(), rebuild());
    let request = ListFindings {
        kind: "part".to_owned(),
        after: Some(0),
    };
    assert_eq!(
        client.findings(request.clone()).await.unwrap(),
        [finding(request)]
    );
    assert_eq!(client.accept_rebuild().await.unwrap(), rebuild());
    assert_eq!(client.forget_rebuild().await.unwrap(), rebuild());
    assert_eq!(
        *double.asked.lock().unwrap(),
        ["ann: \"accept\"", "ann: \"forget\""]
    );
}

#[tokio::test]
async fn incidents_arrive_whole_and_are_dismissed_by_somebody() {
    let double = Double::default();
    let (mut client, _serving) = connected(double.clone()).await;
    assert_eq!(client.incidents().await.unwrap(), [incident()]);
    assert_eq!(client.dismiss_incident("7".to_owned()).await.unwrap(), incident());
    assert_eq!(*double.asked.lock().unwrap(), ["ann: \"7\""]);
}

#[tokio::test]
async fn a_backup_is_whole_or_says_that_it_is_not() {
    let double = Double::default();
    let (mut client, _serving) = connected(double.clone()).await;
    let mut pieces = client.backup().await.unwrap();
    assert!(
        client.confirm_backup(&pieces).await.is_err(),
        "it is not whole yet"
    );
    let mut whole = Vec::new();
    while let Some(piece) = pieces.next().await.unwrap() {
        whole.extend_from_slice(&piece);
    }
    assert_eq!(whole, b"abc");
    client.confirm_backup(&pieces).await.unwrap();
    assert_eq!(*double.asked.lock().unwrap(), ["ann: \"backup\"", "ann: 17"]);

    let double = Double {
        failure: Some(Error::Internal("the disk".to_owned())),
        ..Double::default()
    };
    let (mut client, _serving) = connected(double).await;
    let mut pieces = client.backup().await.unwrap();
    let failed = loop {
        match pieces.next().await {
            Ok(piece) => assert!(piece.is_some(), "it was taken for whole"),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(failed, CallError::Said(Error::Internal(_))),
        "{failed:?}"
    );
}

#[tokio::test]
async fn every_refusal_arrives_as_what_it_was() {
    let why = || "because".to_owned();
    for error in [
        Error::Invalid(why()),
        Error::NotFound(why()),
        Error::Refused(why()),
        Error::Changed(why()),
        Error::Late(why()),
        Error::Unavailable(why()),
        Error::Internal(why()),
    ] {
        let double = Double {
            failure: Some(error.clone()),
            ..Double::default()
        };
        let (mut client, _serving) = connected(double).await;
        match client.status().await {
            Err(CallError::Said(said)) => assert_eq!(said, error),
            other => panic!("{error:?}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_node_that_goes_away_has_said_nothing() {
    let (here, there) = tokio::io::duplex(1 << 16);
    let mut client = AdminClient::over(here).await.unwrap();
    drop(there);
    let failed = client.status().await.unwrap_err();
    assert!(matches!(failed, CallError::Broken(_)), "{failed:?}");
}

#[tokio::test]
async fn what_is_served_ends_when_it_is_told_to() {
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let streams = futures_util::stream::pending::<AdminStream<DuplexStream>>();
    let serving = tokio::spawn(serve(Double::default(), streams, async {
        let _ = stopped.await;
    }));
    stop.send(()).unwrap();
    serving.await.unwrap();
}
