//! The gRPC client and server over a stream, against a scripted service.

use std::convert::Infallible;
use std::future::{Ready, pending, ready};
use std::task::{Context, Poll};

use api_admin::proto::logging_client::LoggingClient;
use api_admin::proto::logging_server::{Logging, LoggingServer};
use api_admin::proto::{
    BackupPiece, BackupRequest, GetLogLevelRequest, GetStatusRequest, ListLogLinesRequest, LogLevel,
    LogLineList,
};
use api_admin::{
    AdminCaller, AdminConnection, BackupPieces, BackupStream, CallError, CallerStream, Error,
    authenticated_caller, backup_stream, serve,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::io::DuplexStream;
use tonic::body::Body;
use tonic::server::{Grpc, NamedService};
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status};
use tonic_prost::ProstCodec;

/// Responds with the caller's name, or fails with a code.
struct Scripted(Code);

#[tonic::async_trait]
impl Logging for Scripted {
    async fn get_log_level(
        &self,
        request: Request<GetLogLevelRequest>,
    ) -> Result<Response<LogLevel>, Status> {
        let level = authenticated_caller(&request)?.to_string();
        Ok(Response::new(LogLevel { level }))
    }

    async fn set_log_level(&self, _: Request<LogLevel>) -> Result<Response<LogLevel>, Status> {
        Err(Status::new(self.0, "because"))
    }

    async fn list_log_lines(&self, _: Request<ListLogLinesRequest>) -> Result<Response<LogLineList>, Status> {
        Err(Status::new(self.0, "because"))
    }
}

/// Serves `Admin.Backup` with three pieces, or with two and a failure.
#[derive(Clone, Copy)]
struct ScriptedBackup {
    fails: bool,
}

impl NamedService for ScriptedBackup {
    const NAME: &'static str = "holdfast.admin.v1.Admin";
}

impl tonic::server::ServerStreamingService<BackupRequest> for ScriptedBackup {
    type Response = BackupPiece;
    type ResponseStream = BackupStream;
    type Future = Ready<Result<Response<BackupStream>, Status>>;

    fn call(&mut self, _: Request<BackupRequest>) -> Self::Future {
        let last = if self.fails {
            Err(Status::internal("the disk"))
        } else {
            Ok(Bytes::from_static(b"c"))
        };
        let content = [Ok(Bytes::from_static(b"a")), Ok(Bytes::from_static(b"b")), last];
        ready(Ok(Response::new(backup_stream(17, stream::iter(content)))))
    }
}

impl tower::Service<http::Request<Body>> for ScriptedBackup {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = *self;
        let mut grpc = Grpc::new(ProstCodec::<BackupPiece, BackupRequest>::default());
        Box::pin(async move { Ok(grpc.server_streaming(service, request).await) })
    }
}

/// A connection of the local user 7.
async fn connect(routes: Routes) -> AdminConnection {
    let (here, io) = tokio::io::duplex(1 << 16);
    let caller = AdminCaller::local(Some(7));
    let streams = stream::iter([CallerStream { caller, io }]).chain(stream::pending());
    tokio::spawn(serve(routes, streams, pending()));
    AdminConnection::over(here).await.unwrap()
}

async fn begin_backup(script: ScriptedBackup) -> BackupPieces {
    let node = connect(Routes::new(script)).await;
    let response = node.admin().backup(BackupRequest {}).await.unwrap();
    BackupPieces::new(response.into_inner())
}

#[tokio::test]
async fn handler_gets_the_caller_of_the_stream() {
    let node = connect(Routes::new(LoggingServer::new(Scripted(Code::Internal)))).await;
    let mut client = LoggingClient::new(node.channel());
    let response = client.get_log_level(GetLogLevelRequest {}).await.unwrap();
    assert_eq!(response.get_ref().level, "local user 7");
}

#[tokio::test]
async fn complete_backup_can_be_confirmed() {
    let mut pieces = begin_backup(ScriptedBackup { fails: false }).await;
    assert!(pieces.confirmation().is_err(), "it is not complete yet");
    let mut whole = Vec::new();
    while let Some(piece) = pieces.next().await.unwrap() {
        whole.extend_from_slice(&piece);
    }
    assert_eq!(whole, b"abc");
    assert_eq!(pieces.confirmation().unwrap().index, 17);
}

#[tokio::test]
async fn failed_backup_is_not_taken_for_complete() {
    let mut pieces = begin_backup(ScriptedBackup { fails: true }).await;
    let failed = loop {
        match pieces.next().await {
            Ok(piece) => assert!(piece.is_some(), "it was taken for complete"),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(failed, CallError::Said(Error::Internal(_))),
        "{failed:?}"
    );
    assert!(pieces.confirmation().is_err());
}

#[tokio::test]
async fn each_status_code_decodes_to_its_error() {
    let why = || "because".to_owned();
    for (code, error) in [
        (Code::InvalidArgument, Error::Invalid(why())),
        (Code::NotFound, Error::NotFound(why())),
        (Code::FailedPrecondition, Error::Refused(why())),
        (Code::PermissionDenied, Error::Refused(why())),
        (Code::Aborted, Error::Changed(why())),
        (Code::DeadlineExceeded, Error::Late(why())),
        (Code::Unavailable, Error::Unavailable(why())),
        (Code::Internal, Error::Internal(why())),
    ] {
        let node = connect(Routes::new(LoggingServer::new(Scripted(code)))).await;
        let mut client = LoggingClient::new(node.channel());
        let status = client.set_log_level(LogLevel::default()).await.unwrap_err();
        match CallError::from(status) {
            CallError::Said(said) => assert_eq!(said, error),
            other => panic!("{code:?}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn missing_service_is_reported_as_an_older_release() {
    let node = connect(Routes::default()).await;
    let status = node.admin().get_status(GetStatusRequest {}).await.unwrap_err();
    let error = CallError::from(status);
    assert!(matches!(error, CallError::Unknown), "{error:?}");
}

#[tokio::test]
async fn closed_connection_is_reported_as_broken() {
    let (here, there) = tokio::io::duplex(1 << 16);
    let node = AdminConnection::over(here).await.unwrap();
    drop(there);
    let status = node.admin().get_status(GetStatusRequest {}).await.unwrap_err();
    let error = CallError::from(status);
    assert!(matches!(error, CallError::Broken(_)), "{error:?}");
}

#[tokio::test]
async fn server_ends_when_it_is_stopped() {
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let streams = stream::pending::<CallerStream<DuplexStream>>();
    let serving = tokio::spawn(serve(Routes::default(), streams, async {
        let _ = stopped.await;
    }));
    stop.send(()).unwrap();
    serving.await.unwrap();
}
