//! A minimal OIDC issuer. Its token endpoint returns the authorization code as the ID token.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use cluster_tests_kit::sigv4::sha256_hex;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::table::Pairs;

pub(super) struct Issuer {
    url: String,
    key: EcdsaKeyPair,
}

/// `documents` holds the response to a GET of each path.
async fn serve(listener: TcpListener, documents: Value) {
    while let Ok((stream, _)) = listener.accept().await {
        let documents = documents.clone();
        let service = service_fn(move |request| respond(request, documents.clone()));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(request: Request<Incoming>, documents: Value) -> hyper::Result<Response<String>> {
    if let Some(document) = documents.get(request.uri().path()) {
        return Ok(Response::new(document.to_string()));
    }
    let form = request.into_body().collect().await?.to_bytes();
    let fields: Pairs = serde_urlencoded::from_bytes(&form).unwrap();
    Ok(Response::new(json!({"id_token": fields["code"]}).to_string()))
}

impl Issuer {
    /// Serves until the test's runtime ends.
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        let point: &[u8] = key.public_key().as_ref();
        let (x, y) = point[1..].split_at(32);
        let key_set = json!({"keys": [
            {"kty": "EC", "crv": "P-256", "kid": "only", "x": BASE64.encode(x), "y": BASE64.encode(y)},
        ]});
        let discovery = json!({
            "issuer": url,
            "authorization_endpoint": format!("{url}/authorize"),
            "token_endpoint": format!("{url}/token"),
            "jwks_uri": format!("{url}/keys"),
        });
        let documents = json!({"/.well-known/openid-configuration": discovery, "/keys": key_set});
        tokio::spawn(serve(listener, documents));
        Self { url, key }
    }

    /// The `oidc` section. Each role admits the subject of its name.
    pub(super) fn settings(&self) -> Value {
        let mut roles = ["creator", "scoped"].map(|name| {
            json!({"name": name, "issuer": "company", "conditions": [{"claim": "sub", "values": [name]}]})
        });
        roles[0]["create_buckets"] = json!(true);
        roles[1]["allowed_buckets"] = json!(["*"]);
        roles[1]["scopes"] = json!(["elsewhere"]);
        json!({"issuers": [{"name": "company", "url": self.url, "client_id": "holdfast"}], "roles": roles})
    }

    /// A subject's name in policies.
    pub(super) fn user(&self, subject: &str) -> String {
        format!("oidc:{:.12}:{subject}", sha256_hex(self.url.as_bytes()))
    }

    pub(super) fn token(&self, subject: &str, nonce: &str) -> String {
        let now = jiff::Timestamp::now().as_second();
        let header = json!({"alg": "ES256", "kid": "only"});
        let claims = json!({"iss": self.url, "aud": "holdfast", "sub": subject, "nonce": nonce, "iat": now, "exp": now + 3600});
        let message = [header, claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = self.key.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", BASE64.encode(signature))
    }
}
