//! The `Diagnosis` service of `api/proto/diagnosis.proto`. It reads only local state, and calls the other nodes directly.

use std::time::Duration;

use api_admin::proto::diagnosis_server::Diagnosis;
use api_admin::proto::{
    GetSupportReportRequest, ListLogLinesRequest, NodeRequests, NodeSupportReport, RequestWatch,
    SupportReport, WatchedRequests,
};
use futures_util::future::join_all;
use node_common::audit;
use node_server::telemetry;
use raft_machine::queries;
use raft_types::NodeName;
use serde::de::DeserializeOwned;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::inspect;

/// Short, because the other nodes' queues fill meanwhile.
const POLL_LIMIT: Duration = Duration::from_secs(2);
const REPORT_LIMIT: Duration = Duration::from_secs(10);
/// Keeps a report below the size limit of a message between nodes.
const METRICS_BYTES: usize = 2 << 20;

#[tonic::async_trait]
impl Diagnosis for Administrator {
    async fn watch_requests(
        &self,
        request: Request<RequestWatch>,
    ) -> Result<Response<WatchedRequests>, Status> {
        let admin = api_admin::authenticated_caller(&request)?.to_string();
        let watch = request.get_ref();
        let service = self.service()?;
        let mut polls = Vec::new();
        for node in service.nodes_to_diagnose()? {
            if watch.node.as_deref().is_none_or(|name| name == node.as_str()) {
                polls.push(self.requests_on(service, node, &admin, watch.clone()));
            }
        }
        if polls.is_empty() {
            return Err(Error::NotFound("there is no such node; see `status`".to_owned()).into());
        }
        let response = WatchedRequests {
            nodes: join_all(polls).await,
        };
        Ok(Response::new(response))
    }

    async fn get_support_report(
        &self,
        request: Request<GetSupportReportRequest>,
    ) -> Result<Response<SupportReport>, Status> {
        let admin = api_admin::authenticated_caller(&request)?.to_string();
        audit!(INFO, "admin.support_bundle", %admin, "admin fetched a support report");
        let settings = self.service().and_then(|service| {
            let shown = service.current_settings()?.shown();
            shown.map_err(|problems| Error::Internal(problems.to_string()))
        });
        let mut report = SupportReport {
            settings: settings.unwrap_or_else(|error| format!("# {error}")),
            ..SupportReport::default()
        };
        if let Ok(service) = self.service() {
            let nodes = service.nodes_to_diagnose()?.into_iter();
            report.nodes = join_all(nodes.map(|node| self.report_on(service, node))).await;
        } else {
            report.nodes.push(self.support_report());
        }
        Ok(Response::new(report))
    }
}

impl Administrator {
    async fn requests_on(
        &self,
        service: &AdminService,
        node: NodeName,
        admin: &str,
        watch: RequestWatch,
    ) -> NodeRequests {
        let mut response = NodeRequests::default();
        if node == service.access.own {
            response = self.watchers.poll(admin, watch);
        } else {
            let request = inspect::Request::Watch(admin.to_owned(), Box::new(watch));
            match service.ask_within(POLL_LIMIT, &node, request).await {
                Ok(received) => response = received,
                Err(error) => response.error = Some(error),
            }
        }
        response.node = node.to_string();
        for request in &mut response.requests {
            request.node = node.to_string();
        }
        response
    }

    async fn report_on(&self, service: &AdminService, node: NodeName) -> NodeSupportReport {
        let mut report = NodeSupportReport::default();
        if node == service.access.own {
            report = self.support_report();
        } else {
            let request = inspect::Request::Support;
            match service.ask_within(REPORT_LIMIT, &node, request).await {
                Ok(received) => report = received,
                Err(error) => report.error = Some(error),
            }
        }
        report.node = node.to_string();
        report
    }

    /// Leaves out the request and audit logs: a client may have sent its secret as its access key.
    pub(crate) fn support_report(&self) -> NodeSupportReport {
        let mut report = NodeSupportReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..NodeSupportReport::default()
        };
        let mut limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
        match self.service() {
            Ok(service) => {
                let config = service.config.lock();
                if config.node.server.has_body_memory {
                    limits += &format!("server.body_memory {}\n", config.node.server.body_memory);
                } else {
                    limits += "server.body_memory unset\n";
                }
                limits += &format!("server.max_connections {}", config.node.server.max_connections);
            }
            Err(error) => report.error = Some(error.to_string()),
        }
        report.limits = limits.lines().map(str::to_owned).collect();
        let mut metrics = telemetry::rendered_metrics();
        if metrics.len() > METRICS_BYTES {
            metrics.truncate(metrics.floor_char_boundary(METRICS_BYTES));
            report.error = Some("its metrics are cut off; scrape the node for all of them".to_owned());
        }
        report.metrics = metrics.lines().map(str::to_owned).collect();
        let filter = ListLogLinesRequest {
            kind: "events".to_owned(),
            level: Some("info".to_owned()),
            contains: String::new(),
        };
        let events = telemetry::recent_lines(&filter).unwrap_or_default();
        report.events = events.into_iter().map(|event| event.line).collect();
        report
    }
}

impl AdminService {
    fn nodes_to_diagnose(&self) -> Result<Vec<NodeName>, Error> {
        let nodes = queries::nodes(&self.metadata.local())?;
        Ok(nodes.into_iter().map(|(_, record)| record.name).collect())
    }

    async fn ask_within<T: DeserializeOwned>(
        &self,
        limit: Duration,
        node: &NodeName,
        request: inspect::Request,
    ) -> Result<T, String> {
        let response = tokio::time::timeout(limit, self.ask::<T>(node, request)).await;
        let response = response.map_err(|_| format!("it did not respond within {limit:?}"))?;
        response.map_err(|error| format!("it is unreachable or older than 0.5.0: {error}"))
    }
}
