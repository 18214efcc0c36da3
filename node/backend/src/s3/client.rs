//! AWS SDK client setup, with all features disabled that send or cancel requests on their own.

use aws_sdk_s3::config::http::HttpRequest;
use aws_sdk_s3::config::interceptors::BeforeTransmitInterceptorContextMut;
use aws_sdk_s3::config::retry::{RetryConfig, RetryPartition};
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::config::{
    BehaviorVersion, ConfigBag, IdentityCache, Intercept, Region, RequestChecksumCalculation,
    ResponseChecksumValidation, RuntimeComponents, StalledStreamProtectionConfig,
};
use aws_sdk_s3::error::BoxError;
use aws_sdk_s3::{Client, Config};
use aws_smithy_runtime_api::client::http::{SharedHttpConnector, http_client_fn};
use raft_types::BackendName;

use super::access_key::KeySource;
use super::connector::Connector;
use super::options::{S3Options, SdkHeaders};

const SDK_HEADERS: [&str; 4] = [
    "amz-sdk-invocation-id",
    "amz-sdk-request",
    "x-amz-user-agent",
    "x-amz-sdk-checksum-algorithm",
];

pub(super) fn build(
    name: &BackendName,
    options: &S3Options,
    keys: KeySource,
    connector: Connector,
) -> Client {
    let connector = SharedHttpConnector::new(connector);
    let mut config = Config::builder()
        .behavior_version(BehaviorVersion::v2026_12_14())
        .http_client(http_client_fn(move |_, _| connector.clone()))
        .endpoint_url(options.endpoint.url(options.endpoint.scheme()))
        .force_path_style(options.is_path_style())
        .region(Region::new(options.region.clone()))
        .credentials_provider(keys)
        .identity_cache(IdentityCache::no_cache())
        .disable_s3_express_session_auth(true)
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        // A second try is the caller's to count, and mostly goes to another backend.
        .retry_config(RetryConfig::disabled())
        // By default all clients of a region share their state of retries.
        .retry_partition(RetryPartition::custom(format!("backend-{name}")).build())
        // Both would blame the provider for a slow client of ours.
        .timeout_config(TimeoutConfig::disabled())
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
    if options.sdk_headers == SdkHeaders::Stripped {
        config = config.interceptor(StripSdkHeaders);
    }
    Client::from_conf(config.build())
}

/// Removes the SDK's own headers. Runs twice, because the SDK adds some before signing and some after.
#[derive(Debug)]
struct StripSdkHeaders;

impl Intercept for StripSdkHeaders {
    fn name(&self) -> &'static str {
        "StripSdkHeaders"
    }

    fn modify_before_signing(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let request = context.request_mut();
        strip_headers(request);
        let Some((path, query)) = request.uri().split_once('?') else {
            return Ok(());
        };
        let kept: Vec<&str> = query
            .split('&')
            .filter(|pair| !pair.starts_with("x-id="))
            .collect();
        let uri = if kept.is_empty() {
            path.to_owned()
        } else {
            format!("{path}?{}", kept.join("&"))
        };
        Ok(request.set_uri(uri)?)
    }

    fn modify_before_transmit(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        strip_headers(context.request_mut());
        Ok(())
    }
}

fn strip_headers(request: &mut HttpRequest) {
    for name in SDK_HEADERS {
        request.headers_mut().remove(name);
    }
}
