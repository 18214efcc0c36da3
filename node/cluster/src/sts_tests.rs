//! STS and session tokens, through the S3 service of one node.

mod copies;
mod levels;

use std::sync::Arc;
use std::time::Duration;

use api_s3::port::Caller;
use api_s3::s3::{
    Limits, RequestObserver, RequestRecord, S3Config, S3Service, ServerSideEncryption, TokenKey,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use cluster_tests_kit::sigv4::{Signer, headers, sha256_hex};
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use node_crypto::ClusterSecret;
use node_identity::grants::Grants;
use node_identity::oidc::test_issuer::TestIssuer;
use node_identity::sts::Sts;
use node_storage::objects::{Access, Gateway, Granted, SessionRequest};
use node_storage::testing::{World, bodies, bytes};
use serde_json::json;

use crate::settings::agreement::Agreement;
use crate::settings::validator::SettingsValidator;

const PARENT: Key<'static> = Key {
    id: "parent",
    secret: "secret-of-parent",
    token: "",
};

#[derive(Clone, Copy)]
struct Key<'a> {
    id: &'a str,
    secret: &'a str,
    token: &'a str,
}

impl<'a> Key<'a> {
    fn of(response: &'a str) -> Self {
        Self {
            id: element(response, "AccessKeyId"),
            secret: element(response, "SecretAccessKey"),
            token: element(response, "SessionToken"),
        }
    }

    fn signer(self, service: &str) -> Signer {
        Signer::for_service(service, self.id, self.secret, "eu", jiff::Timestamp::now())
    }
}

#[track_caller]
fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    let (_, rest) = xml.split_once(&format!("<{name}>")).expect(xml);
    rest.split_once('<').unwrap().0
}

struct Unobserved;

impl RequestObserver for Unobserved {
    fn finished(&self, _: &RequestRecord) {}
}

fn agreement(world: &World) -> Agreement {
    Agreement {
        metadata: world.metadata.clone(),
        node: world.handle().identity().node,
        secret: Arc::new(ClusterSecret::new(bytes(1, 32).as_ref().try_into().unwrap()).unwrap()),
        cache: Default::default(),
        rules: SettingsValidator::default(),
    }
}

struct Node {
    world: World,
    issuer: TestIssuer,
    service: S3Service<Gateway>,
}

impl Node {
    async fn start() -> Self {
        Box::pin(Self::on(World::new().await)).await
    }

    async fn on(mut world: World) -> Self {
        let issuer = TestIssuer::start().await;
        let settings = issuer.settings();
        let agreement = agreement(&world);
        agreement.reach(&settings).await.unwrap();
        let outdated = Granted {
            revision: 0,
            policy: Arc::new(Grants::of(&settings)),
        };
        Arc::get_mut(&mut world.gateway.parts).unwrap().access =
            Arc::new(Access::new(Arc::new(agreement), outdated));
        let config = S3Config {
            domain: None,
            region: None,
            scheme: http::uri::Scheme::HTTP,
            host_id: "node".to_owned(),
            token_key: TokenKey::new(&[9; 32]),
            encryption: ServerSideEncryption::NotAlways,
            options: Default::default(),
            limits: Limits::default(),
        };
        let sts = Arc::new(Sts::new(world.gateway.clone(), Arc::default()));
        let service =
            S3Service::new(world.gateway.clone(), config, bodies(), Arc::new(Unobserved)).with_sts(sts);
        Self {
            world,
            issuer,
            service,
        }
    }

    async fn send(&self, method: &str, target: &str, mut sent: HeaderMap, body: &str) -> String {
        sent.insert("content-length", body.len().into());
        sent.extend(headers(&[("host", "node")]));
        if !sent.contains_key("content-type") {
            sent.extend(headers(&[("content-type", "application/x-www-form-urlencoded")]));
        }
        let mut request = Request::builder()
            .method(method)
            .uri(target)
            .body(body.to_owned())
            .unwrap();
        *request.headers_mut() = sent;
        let response = Box::pin(self.service.handle(request)).await;
        String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().to_vec()).unwrap()
    }

    async fn signed(&self, key: Key<'_>, service: &str, method: &str, body: &str) -> String {
        let mut sent = headers(&[("host", "node"), ("x-amz-security-token", key.token)]);
        key.signer(service)
            .sign(method, "/", &mut sent, &sha256_hex(body.as_bytes()));
        self.send(method, "/", sent, body).await
    }

    async fn sts(&self, key: Key<'_>, form: &str) -> String {
        self.signed(key, "sts", "POST", form).await
    }

    /// Uploads with a browser form. The response to a success is empty.
    async fn post_form(&self, key: Key<'_>, name: &str) -> String {
        let covered = [
            "$bucket",
            "$key",
            "$x-amz-algorithm",
            "$x-amz-credential",
            "$x-amz-date",
            "$x-amz-security-token",
        ];
        let conditions = covered.map(|field| ["starts-with", field, ""]);
        let policy = json!({"expiration": "2100-01-01T00:00:00Z", "conditions": conditions});
        let signed = key
            .signer("s3")
            .sign_form(&BASE64_STANDARD.encode(policy.to_string()));
        let rest = [
            ("x-amz-security-token", key.token),
            ("key", name),
            ("file", "content"),
        ];
        let fields = signed.iter().map(|(field, value)| (*field, value.as_str()));
        let parts: Vec<_> = fields
            .chain(rest)
            .map(|(field, value)| {
                format!("--end\r\nContent-Disposition: form-data; name=\"{field}\"\r\n\r\n{value}\r\n")
            })
            .collect();
        let body = format!("{}--end--\r\n", parts.concat());
        let sent = headers(&[("content-type", "multipart/form-data; boundary=end")]);
        self.send("POST", "/bucket", sent, &body).await
    }

    async fn finish(self) {
        drop(self.service);
        self.world.finish().await;
    }
}

#[tokio::test]
async fn session_signs_headers_and_urls() {
    let node = Node::start().await;
    let issued = node.sts(PARENT, "Action=AssumeRole&RoleSessionName=job").await;
    let session = Key::of(&issued);
    let identity = node.sts(session, "Action=GetCallerIdentity").await;
    assert_eq!(
        element(&identity, "Arn"),
        "arn:aws:sts::000000000000:assumed-role/parent/job"
    );
    let listing = node.signed(session, "s3", "GET", "").await;
    assert!(listing.contains("<ListAllMyBucketsResult"), "{listing}");
    let target = format!("/?X-Amz-Security-Token={}", session.token);
    let url = session
        .signer("s3")
        .presign("GET", &target, &headers(&[("host", "node")]), "60");
    assert_eq!(node.send("GET", &url, HeaderMap::new(), "").await, listing);
    node.finish().await;
}

#[tokio::test]
async fn session_needs_all_three_parts() {
    let node = Node::start().await;
    let issued = node.sts(PARENT, "Action=AssumeRole").await;
    let session = Key::of(&issued);
    for (key, code) in [
        (Key { token: "", ..session }, "InvalidAccessKeyId"),
        (
            Key {
                token: "other",
                ..session
            },
            "InvalidToken",
        ),
        (
            Key {
                secret: PARENT.secret,
                ..session
            },
            "SignatureDoesNotMatch",
        ),
        (
            Key {
                token: session.token,
                ..PARENT
            },
            "InvalidToken",
        ),
    ] {
        assert_eq!(element(&node.signed(key, "s3", "GET", "").await, "Code"), code);
        assert_eq!(
            element(&node.sts(key, "Action=GetCallerIdentity").await, "Code"),
            code
        );
    }
    node.finish().await;
}

#[tokio::test]
async fn bad_requests_get_sts_errors() {
    let node = Node::start().await;
    let issued = node.sts(PARENT, "Action=AssumeRole").await;
    let oversized = "a".repeat(70_000);
    for (key, form, code) in [
        (Key::of(&issued), "Action=AssumeRole", "AccessDenied"),
        (PARENT, "Action=GetSessionToken", "InvalidAction"),
        (PARENT, "Action=AssumeRole&Policy=", "MalformedPolicyDocument"),
        (PARENT, oversized.as_str(), "ValidationError"),
    ] {
        let response = node.sts(key, form).await;
        assert!(response.contains("<ErrorResponse"), "{response}");
        assert_eq!(element(&response, "Code"), code);
    }
    let unsigned = node
        .send("POST", "/", HeaderMap::new(), "Action=AssumeRole")
        .await;
    assert_eq!(element(&unsigned, "Code"), "AccessDenied");
    node.finish().await;
}

#[tokio::test]
async fn web_identity_gets_only_matching_roles() {
    let node = Node::start().await;
    let anns = "arn:aws:sts::000000000000:assumed-role/anns/session";
    for (claims, role, name, expected) in [
        (json!({}), "", "Arn", anns),
        (json!({}), "arn:aws:iam::1:role/anns", "Arn", anns),
        (json!({}), "arn:aws:iam::1:role/bobs", "Code", "AccessDenied"),
        (json!({"sub": "eve"}), "", "Code", "AccessDenied"),
        (json!({"iss": "other"}), "", "Code", "InvalidIdentityToken"),
        (json!({"exp": 1}), "", "Code", "ExpiredTokenException"),
    ] {
        let token = node.issuer.token(&claims);
        let form = format!("Action=AssumeRoleWithWebIdentity&RoleArn={role}&WebIdentityToken={token}%0A");
        let by_form = node.send("POST", "/", HeaderMap::new(), &form).await;
        assert_eq!(element(&by_form, name), expected);
        let by_query = node
            .send("POST", &format!("/?{form}"), HeaderMap::new(), "")
            .await;
        assert_eq!(element(&by_query, name), expected);
    }
    node.finish().await;
}

#[tokio::test]
async fn form_obeys_its_session() {
    let node = Node::start().await;
    let policy =
        r#"{"Statement":{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::bucket/open"}}"#;
    let issued = node
        .sts(PARENT, &format!("Action=AssumeRole&Policy={policy}"))
        .await;
    let session = Key::of(&issued);
    assert_eq!(node.post_form(session, "open").await, "");
    for (token, name, code) in [
        (session.token, "closed", "AccessDenied"),
        ("other", "open", "InvalidToken"),
        ("", "open", "InvalidAccessKeyId"),
    ] {
        let response = node.post_form(Key { token, ..session }, name).await;
        assert_eq!(element(&response, "Code"), code);
    }
    node.finish().await;
}

#[tokio::test]
async fn expired_session_gets_expired_token() {
    let node = Node::start().await;
    let policy = Sts::new(node.world.gateway.clone(), Arc::default())
        .policy()
        .await
        .unwrap();
    let parent = Caller::verified(policy.credential(PARENT.id).unwrap());
    let request = SessionRequest {
        name: "job",
        lifetime: Duration::ZERO,
        policy: None,
    };
    let session = policy.assume_key(&parent, &request).unwrap();
    let key = Key {
        id: &session.credential.access_key,
        secret: session.credential.secret.expose(),
        token: session.token.expose(),
    };
    for response in [
        node.signed(key, "s3", "GET", "").await,
        node.sts(key, "Action=GetCallerIdentity").await,
        node.post_form(key, "open").await,
    ] {
        assert_eq!(element(&response, "Code"), "ExpiredToken");
    }
    node.finish().await;
}
