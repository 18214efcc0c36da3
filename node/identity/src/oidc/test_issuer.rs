//! An identity provider on the loopback interface.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use node_config::{ClusterSettings, Loader};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

pub(super) const DISCOVERY: &str = "/.well-known/openid-configuration";

/// An OIDC provider for tests.
pub struct TestIssuer {
    pub(super) url: String,
    pub(super) state: Arc<Mutex<State>>,
    pub(super) header: Header,
    pub(super) key: EncodingKey,
}

#[derive(Default)]
pub(super) struct State {
    /// Responses by path.
    documents: HashMap<String, Value>,
    /// The headers and form of the last POST.
    pub(super) posted: Option<(HeaderMap, HashMap<String, String>)>,
}

pub(super) fn new_key() -> EncodingKey {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    EncodingKey::from_ec_der(&key.serialize_der())
}

impl TestIssuer {
    /// Serves on a free port of the loopback interface.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let discovery = json!({
            "issuer": url,
            "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/authorize?tenant=a"),
            "token_endpoint": format!("{url}/token"),
        });
        let mut issuer = Self {
            url,
            state: Arc::default(),
            header: Header::new(Algorithm::ES256),
            key: new_key(),
        };
        issuer.serve(DISCOVERY, discovery);
        issuer.rotate("first");
        tokio::spawn(accept(listener, Arc::clone(&issuer.state)));
        issuer
    }

    pub(super) fn serve(&self, path: &str, document: Value) {
        self.state.lock().documents.insert(path.to_owned(), document);
    }

    /// Replaces the signing key. The key set also has an entry that no client understands.
    pub(super) fn rotate(&mut self, key_id: &str) {
        self.key = new_key();
        self.header.kid = Some(key_id.to_owned());
        let mut jwk = Jwk::from_encoding_key(&self.key, Algorithm::ES256).unwrap();
        jwk.common.key_id = Some(key_id.to_owned());
        self.serve("/keys", json!({"keys": [{"kty": "future"}, jwk]}));
    }

    /// A valid token for the subject `ann`, with some claims replaced or added.
    pub fn token(&self, changes: &Value) -> String {
        let expires = get_current_timestamp() + 600;
        let mut claims = json!({"iss": self.url, "aud": "storage", "sub": "ann", "exp": expires});
        for (name, value) in changes.as_object().unwrap() {
            claims[name] = value.clone();
        }
        jsonwebtoken::encode(&self.header, &claims, &self.key).unwrap()
    }

    /// Settings that trust this issuer, with one role for each of the subjects `ann` and `bob`.
    pub fn settings(&self) -> ClusterSettings {
        let yaml = "
backends: [{name: disk, path: /srv/holdfast}]
users: [{access_key: parent, secret_key: secret-of-parent, allowed_buckets: ['*']}]
oidc:
  issuers: [{name: corp, url: 'URL', audiences: [storage], client_id: console, client_secret: 'secret:of+console'}]
  roles:
    - {name: anns, issuer: corp, conditions: [{claim: sub, values: [ann]}], allowed_buckets: ['*']}
    - {name: bobs, issuer: corp, conditions: [{claim: sub, values: [bob]}], allowed_buckets: ['*']}
";
        let yaml = yaml.replace("URL", &self.url);
        Loader::new().text("test", &yaml).load().unwrap().config.cluster
    }
}

async fn accept(listener: TcpListener, state: Arc<Mutex<State>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let state = Arc::clone(&state);
        let service = service_fn(move |request| respond(Arc::clone(&state), request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(
    state: Arc<Mutex<State>>,
    request: Request<Incoming>,
) -> Result<Response<String>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let mut state = state.lock();
    if !body.is_empty() {
        state.posted = Some((head.headers, serde_urlencoded::from_bytes(&body).unwrap()));
    }
    Ok(Response::new(state.documents[head.uri.path()].to_string()))
}
