//! Calls the gRPC services in process, converting JSON by the `.proto` files.

use std::sync::LazyLock;

use api_admin::AdminCaller;
use bytes::{BufMut, Bytes};
use http::Request;
use http::header::CONTENT_TYPE;
use http_body_util::{BodyExt, Full};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions};
use protox::file::File;
use serde_json::Value;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::Administrator;
use crate::base::roles::{AdminCall, Http};

/// The compression flag and length before a gRPC message.
const FRAME_HEADER: usize = 5;

pub(crate) static DESCRIPTORS: LazyLock<Result<DescriptorPool, Status>> = LazyLock::new(|| {
    let mut pool = DescriptorPool::new();
    for (name, source) in api_admin::PROTO_FILES {
        let file = File::from_source(name, source).map_err(internal)?;
        pool.add_file_descriptor_proto(file.file_descriptor_proto().clone())
            .map_err(internal)?;
    }
    Ok(pool)
});

/// Every call of the `.proto` files.
pub(crate) fn all_methods() -> Result<Vec<MethodDescriptor>, Status> {
    let services = DESCRIPTORS.as_ref().map_err(Clone::clone)?.services();
    Ok(services
        .flat_map(|service| service.methods().collect::<Vec<_>>())
        .collect())
}

/// The calls that are offered as JSON.
pub(super) fn methods() -> Result<Vec<MethodDescriptor>, Status> {
    let mut methods = all_methods()?;
    methods.retain(|method| AdminCall::named(method.name()).is_some_and(|call| call.http() == Http::Served));
    Ok(methods)
}

/// Makes calls on behalf of one request.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) administrator: Administrator,
    pub(super) services: Routes,
    pub(super) admin: AdminCaller,
}

impl Caller {
    /// A request of this caller, for a direct call of a service.
    pub(super) fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.extensions_mut().insert(self.admin.clone());
        request
    }

    pub(super) async fn call(&self, service: &str, method: &str, request: Value) -> Result<Value, Status> {
        let found = methods()?
            .into_iter()
            .find(|known| known.parent_service().name() == service && known.name() == method);
        let method = found.ok_or_else(|| Status::not_found("no such call; see /admin/api/openapi.json"))?;
        let message = DynamicMessage::deserialize(method.input(), request);
        let message =
            message.map_err(|error| Status::invalid_argument(format!("invalid request: {error}")))?;
        let mut frame = vec![0];
        frame.put_u32(message.encoded_len() as u32);
        message.encode(&mut frame).map_err(internal)?;
        let request = Request::post(format!(
            "/{}/{}",
            method.parent_service().full_name(),
            method.name()
        ))
        .header(CONTENT_TYPE, "application/grpc")
        .extension(self.admin.clone())
        .body(Full::<Bytes>::from(frame));
        let response = self
            .services
            .clone()
            .oneshot(request.map_err(internal)?)
            .await
            .map_err(internal)?;
        let (head, body) = response.into_parts();
        let body = body.collect().await?;
        let status = Status::from_header_map(body.trailers().unwrap_or(&head.headers));
        if let Some(status) = status.filter(|status| status.code() != Code::Ok) {
            return Err(status);
        }
        let frame = body.to_bytes();
        let message = frame
            .get(FRAME_HEADER..)
            .ok_or_else(|| internal("the response is empty"))?;
        let message = DynamicMessage::decode(method.output(), message).map_err(internal)?;
        let options = SerializeOptions::new()
            .use_proto_field_name(true)
            .stringify_64_bit_integers(false)
            .skip_default_fields(false);
        message
            .serialize_with_options(serde_json::value::Serializer, &options)
            .map_err(internal)
    }
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}
