//! The `Logging` service of `api/proto/logging.proto`. It also works while the node is starting.

use api_admin::proto::logging_server::Logging;
use api_admin::proto::{GetLogLevelRequest, ListLogLinesRequest, LogLevel, LogLineList};
use node_common::audit;
use node_config as config;
use node_server::telemetry;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;

#[tonic::async_trait]
impl Logging for Administrator {
    async fn get_log_level(&self, _: Request<GetLogLevelRequest>) -> Result<Response<LogLevel>, Status> {
        let level =
            telemetry::log_level().ok_or_else(|| Status::failed_precondition("this process has no log"))?;
        Ok(Response::new(LogLevel {
            level: level.name().to_owned(),
        }))
    }

    async fn list_log_lines(
        &self,
        request: Request<ListLogLinesRequest>,
    ) -> Result<Response<LogLineList>, Status> {
        let lines = telemetry::recent_lines(request.get_ref()).map_err(Status::invalid_argument)?;
        Ok(Response::new(LogLineList { lines }))
    }

    async fn set_log_level(&self, request: Request<LogLevel>) -> Result<Response<LogLevel>, Status> {
        let admin = api_admin::authenticated_caller(&request)?;
        let level = config::LogLevel::named(&request.get_ref().level)
            .ok_or_else(|| Status::invalid_argument("the level must be trace, debug, info, warn or error"))?;
        telemetry::set_log_level(level);
        audit!(INFO, "admin.log_level", %admin, log_level = level.name(), "admin changed the log level");
        self.get_log_level(Request::new(GetLogLevelRequest {})).await
    }
}
