//! gRPC server reflection, in both versions that clients use.

use std::sync::LazyLock;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use prost_reflect::prost_types::FileDescriptorSet;
use tonic::Status;
use tonic::service::Routes;
use tonic_reflection::server::{Builder, Error};
use tower::ServiceExt;

use crate::dispatch::http_api::DESCRIPTORS;

/// Built on first use, so that a node starts without parsing the `.proto` files.
static SERVICES: LazyLock<Result<Router, Status>> = LazyLock::new(|| {
    let pool = DESCRIPTORS.as_ref().map_err(Clone::clone)?;
    let builder = || {
        let file = pool.file_descriptor_protos().cloned().collect();
        Builder::configure().register_file_descriptor_set(FileDescriptorSet { file })
    };
    let internal = |error: Error| Status::internal(error.to_string());
    let routes = Routes::default()
        .add_service(builder().build_v1().map_err(internal)?)
        .add_service(builder().build_v1alpha().map_err(internal)?);
    Ok(routes.into_axum_router())
});

pub(crate) fn routes() -> Routes {
    let mut router = Routes::default().into_axum_router();
    for version in ["v1", "v1alpha"] {
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        router = router.route(&path, post(reflect));
    }
    router.into()
}

async fn reflect(request: Request) -> Response {
    match &*SERVICES {
        Ok(services) => services.clone().oneshot(request).await.into_response(),
        Err(status) => status.clone().into_http(),
    }
}
