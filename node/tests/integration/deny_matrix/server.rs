//! A node with TLS and the console, and a client for each entry point.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use api_admin::AdminConnection;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use cluster_tests_kit::process::Process;
use cluster_tests_kit::sigv4::{self, Signer};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use raft_types::limits::MIN_PART_SIZE;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use serde_json::json;
use sha2::{Digest, Sha256};
use tempfile::TempDir;
use tokio::net::UnixStream;

use super::caller::{Caller, SECRET};
use super::issuer::Issuer;
use super::table::{Entry, Pairs};
use crate::support::{Manager, file, free_address, holdfast};

pub(super) const CLIENT_AGENT: &str = "client";
pub(super) const SETUP_AGENT: &str = "setup";
pub(super) const REFERER: &str = "https://app.example/";
/// Every signature is backdated by this.
pub(super) const SIGNATURE_AGE: Duration = Duration::from_secs(120);

type Https = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

pub(super) struct Server {
    address: SocketAddr,
    website: SocketAddr,
    /// For presigned requests.
    tls_1_2: Https,
    tls_1_3: Https,
    /// The headers of each console session, by its caller's access key.
    sessions: BTreeMap<String, HeaderMap>,
    issuer: Issuer,
    _process: Process,
    folder: TempDir,
}

fn client(certificate: &rcgen::Certificate, version: &'static SupportedProtocolVersion) -> Https {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(config)
        .https_only()
        .enable_http1()
        .wrap_connector(tcp);
    Client::builder(TokioExecutor::new()).build(connector)
}

/// The value that follows `marker` in HTML, XML or JSON.
pub(super) fn value_after(text: &str, marker: &str) -> Result<String, String> {
    let (_, rest) = text
        .split_once(marker)
        .ok_or_else(|| format!("no {marker} in {text:.300}"))?;
    Ok(rest.split(['"', '\\', '<']).next().unwrap().to_owned())
}

/// The `Cookie` header that returns a response's cookies.
fn cookies(response: &Response<String>) -> HeaderMap {
    let set = response.headers().get_all("set-cookie").into_iter();
    let pairs: Vec<&str> = set
        .filter_map(|cookie| cookie.to_str().unwrap().split(';').next())
        .collect();
    sigv4::headers(&[("cookie", pairs.join("; ").as_str())])
}

/// The body of a signed form that uploads `size` bytes to the key `new`.
fn form(signer: &Signer, mut fields: Pairs, size: usize) -> String {
    fields.insert("key".to_owned(), "new".to_owned());
    let names = fields.keys().map(String::as_str).chain([
        "bucket",
        "x-amz-algorithm",
        "x-amz-credential",
        "x-amz-date",
    ]);
    let conditions: Vec<_> = names
        .map(|name| json!(["starts-with", format!("${name}"), ""]))
        .collect();
    let policy = json!({"expiration": "2200-01-01T00:00:00Z", "conditions": conditions});
    let signature = signer.sign_form(&BASE64_STANDARD.encode(policy.to_string()));
    fields.extend(signature.map(|(name, value)| (name.to_owned(), value)));
    let part = |name: &str, value: &str| {
        format!("--boundary\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    };
    let head: String = fields.iter().map(|(name, value)| part(name, value)).collect();
    format!("{head}{}--boundary--\r\n", part("file", &"x".repeat(size)))
}

impl Server {
    pub(super) async fn start() -> Self {
        Self::start_without(&[]).await
    }

    /// Omits these sections of the configuration.
    async fn start_without(sections: &[&str]) -> Self {
        let folder = cluster_tests_kit::data::scratch_folder();
        let root = folder.path();
        let address = free_address();
        let website = free_address();
        let issued =
            rcgen::generate_simple_self_signed(vec![address.ip().to_string(), website.ip().to_string()])
                .unwrap();
        fs::write(root.join("cert.pem"), issued.cert.pem()).unwrap();
        fs::write(root.join("key.pem"), issued.signing_key.serialize_pem()).unwrap();
        fs::set_permissions(root.join("key.pem"), fs::Permissions::from_mode(0o600)).unwrap();
        fs::create_dir(root.join("objects")).unwrap();
        let users = ["owner", "guest", "scoped"];
        let mut accounts = users.map(|name| {
            json!({"name": name, "access_key_id": name, "secret_access_key": SECRET, "create_buckets": true})
        });
        accounts[2]["allowed_buckets"] = json!(["*"]);
        accounts[2]["scopes"] = json!(["elsewhere"]);
        let issuer = Issuer::start().await;
        let mut config = json!({
            "server": {
                "listen_addr": address,
                "header_v2": true,
                "tls": {"cert_file": root.join("cert.pem"), "key_file": root.join("key.pem")},
            },
            "data_dir": root.join("metadata"),
            "backends": [{"name": "disk", "type": "fs", "path": root.join("objects")}],
            "encryption": {"enabled": true, "master_key": BASE64_STANDARD.encode(Sha256::digest(SECRET))},
            "website": {"listen_addr": website, "domain": "web.test"},
            "ui": {"enabled": true},
            "users": accounts,
            "oidc": issuer.settings(),
            // Rules need granted targets, but nothing has to arrive.
            "targets": [
                {"name": "hook", "type": "webhook", "endpoint": format!("https://{address}/"), "grants": [{"bucket": "*"}]},
                {
                    "name": "site", "type": "s3", "endpoint": format!("https://{address}"), "grants": [{"bucket": "*"}],
                    "access_key_id": "nobody", "secret_access_key": SECRET,
                },
            ],
        });
        for section in sections {
            config.as_object_mut().unwrap().remove(*section);
        }
        let manager = Manager::in_folder(&folder);
        let mut command = holdfast(&["serve", "--config", &file(&folder, &config.to_string())]);
        command.env("NOTIFY_SOCKET", root.join("notify"));
        // The access log would fill a pipe.
        let process = Process::spawn(&mut command, &root.join("holdfast.log")).unwrap();
        manager.until("READY=1");
        let mut server = Self {
            address,
            website,
            tls_1_2: client(&issued.cert, &TLS12),
            tls_1_3: client(&issued.cert, &TLS13),
            sessions: BTreeMap::new(),
            issuer,
            _process: process,
            folder,
        };
        for user in users {
            let session = server.log_in(user, SECRET).await.unwrap();
            server.sessions.insert(user.to_owned(), session);
        }
        server
    }

    /// Starts a second site, and pairs this one with it. The pair does not cover the buckets that match `excluded`.
    pub(super) async fn start_standby(&self, excluded: &str) -> Self {
        // It would have roles of the same names with another issuer.
        let standby = Self::start_without(&["oidc"]).await;
        let invite = format!("site invite {}", standby.site_flags());
        let token = self.folder.path().join("token");
        fs::write(&token, standby.run_admin(&invite).await.unwrap()).unwrap();
        let pair = format!(
            "site pair {} --token-file {} --exclude {excluded} --yes",
            self.site_flags(),
            token.display()
        );
        self.run_admin(&pair).await.unwrap();
        standby
    }

    fn site_flags(&self) -> String {
        let certificate = self.folder.path().join("cert.pem");
        format!(
            "--endpoint https://{} --ca-file {}",
            self.address,
            certificate.display()
        )
    }

    /// Connects to the node's admin socket.
    pub(super) async fn admin(&self) -> AdminConnection {
        let socket = self.folder.path().join("metadata/admin.sock");
        let stream = UnixStream::connect(socket).await.unwrap();
        AdminConnection::over(stream).await.unwrap()
    }

    pub(super) async fn run_admin(&self, line: &str) -> Result<String, String> {
        let data_dir = self.folder.path().join("metadata");
        let mut command = holdfast(&["admin", "--data-dir", data_dir.to_str().unwrap()]);
        command.args(line.split(' '));
        let output = tokio::task::spawn_blocking(move || command.output())
            .await
            .unwrap()
            .unwrap();
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    pub(super) async fn log_in(&self, key: &str, secret: &str) -> Result<HeaderMap, String> {
        let form = serde_urlencoded::to_string([("access_key", key), ("secret_key", secret)]).unwrap();
        let login = self
            .exchange(&self.tls_1_3, "POST", "/ui/login", HeaderMap::new(), form)
            .await?;
        self.session_headers(&login).await
    }

    pub(super) fn is_logged_in(&self, caller: &Caller) -> bool {
        self.sessions.contains_key(&caller.access_key)
    }

    /// Signs on with a role, both at STS and in the console.
    pub(super) async fn sign_on(&mut self, role: &str) -> Result<Caller, String> {
        let token = self.issuer.token(role, "");
        let arn = format!("arn:aws:iam::000000000000:role/{role}");
        let parameters = [("RoleArn", arn.as_str()), ("WebIdentityToken", token.as_str())];
        let issued = self.sts(None, "AssumeRoleWithWebIdentity", &parameters).await?;
        let caller = Caller::issued(&self.issuer.user(role), &issued)?;

        let start = self.get("/ui/sign-on?issuer=company", HeaderMap::new()).await?;
        let location = start
            .headers()
            .get("location")
            .ok_or_else(|| start.body().clone())?;
        let (_, query) = location.to_str().unwrap().split_once('?').unwrap();
        let query: Pairs = serde_urlencoded::from_str(query).unwrap();
        let code = self.issuer.token(role, &query["nonce"]);
        let callback = sigv4::target(
            "/ui/callback",
            &[("code", code.as_str()), ("state", query["state"].as_str())],
        );
        let login = self.get(&callback, cookies(&start)).await?;
        let session = self.session_headers(&login).await?;
        self.sessions.insert(caller.access_key.clone(), session);
        Ok(caller)
    }

    pub(super) async fn assume_role(&self, parent: &Caller, policy: Option<&str>) -> Result<Caller, String> {
        let parameter = policy.map(|policy| ("Policy", policy));
        let issued = self.sts(Some(parent), "AssumeRole", parameter.as_slice()).await?;
        Caller::issued(&parent.user, &issued)
    }

    async fn sts(
        &self,
        caller: Option<&Caller>,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> Result<String, String> {
        let mut fields = vec![
            ("Action", action),
            ("Version", "2011-06-15"),
            ("RoleSessionName", "matrix"),
        ];
        fields.extend_from_slice(parameters);
        let body = serde_urlencoded::to_string(fields).unwrap();
        let host = self.address.to_string();
        let mut headers = sigv4::headers(&[
            ("host", host.as_str()),
            ("content-type", "application/x-www-form-urlencoded"),
        ]);
        if let Some(caller) = caller {
            let signer = caller.signer("sts", jiff::Timestamp::now());
            signer.sign("POST", "/", &mut headers, &sigv4::sha256_hex(body.as_bytes()));
        }
        let response = self.exchange(&self.tls_1_3, "POST", "/", headers, body).await?;
        Ok(response.into_body())
    }

    async fn get(&self, target: &str, headers: HeaderMap) -> Result<Response<String>, String> {
        self.exchange(&self.tls_1_3, "GET", target, headers, String::new())
            .await
    }

    async fn session_headers(&self, login: &Response<String>) -> Result<HeaderMap, String> {
        if login.status().as_u16() >= 400 {
            return Err(format!("the login failed: {}", login.body()));
        }
        let mut headers = cookies(login);
        let page = self.get("/ui/buckets", headers.clone()).await?;
        let token = value_after(page.body(), "csrf-token\" content=\"")?;
        headers.insert("x-csrf-token", token.parse().unwrap());
        Ok(headers)
    }

    /// `request` is a method and a target.
    pub(super) async fn send(
        &self,
        entry: Entry,
        caller: &Caller,
        request: &str,
        mut fields: Pairs,
        body: impl Into<Bytes>,
    ) -> Result<Response<String>, String> {
        let mut body: Bytes = body.into();
        // The forms are posted without opening their pages.
        let is_form = request.starts_with("POST /ui/") && !request.starts_with("POST /ui/data");
        let request = request.replacen('?', if is_form { "?seen=*&" } else { "?" }, 1);
        let (method, target) = request.split_once(' ').unwrap();
        let mut target = target.to_owned();
        let host = self.address.to_string();
        let mut headers = sigv4::headers(&[
            ("host", host.as_str()),
            ("referer", REFERER),
            ("user-agent", CLIENT_AGENT),
        ]);
        match (&caller.token, entry) {
            (None, _) | (_, Entry::Console | Entry::ShareLink) => {}
            (Some(token), Entry::Presigned) => {
                let separator = if target.contains('?') { '&' } else { '?' };
                target = format!("{target}{separator}X-Amz-Security-Token={token}");
            }
            (Some(token), _) => {
                fields.insert("x-amz-security-token".to_owned(), token.clone());
            }
        }
        if !matches!(entry, Entry::SmallForm | Entry::MultipartForm) {
            for (name, value) in &fields {
                headers.extend(sigv4::headers(&[(name.as_str(), value.as_str())]));
            }
        }
        if target.contains("?delete") {
            let checksum = BASE64_STANDARD.encode(Sha256::digest(&body));
            headers.insert("x-amz-checksum-sha256", checksum.parse().unwrap());
        }
        let time = jiff::Timestamp::now() - SIGNATURE_AGE;
        let signer = caller.signer("s3", time);
        let mut client = &self.tls_1_3;
        match entry {
            Entry::Signed => {
                signer.sign(method, &target, &mut headers, "UNSIGNED-PAYLOAD");
            }
            Entry::SignedV2 => caller.sign_v2(method, &target, &mut headers, time),
            Entry::Presigned => {
                target = signer.presign(method, &target, &headers, "3600");
                client = &self.tls_1_2;
            }
            Entry::SmallForm | Entry::MultipartForm => {
                let size = if entry == Entry::SmallForm {
                    1
                } else {
                    MIN_PART_SIZE as usize + 1
                };
                body = form(&signer, fields, size).into();
                headers.insert(
                    "content-type",
                    "multipart/form-data; boundary=boundary".parse().unwrap(),
                );
            }
            Entry::Console => headers.extend(self.sessions[&caller.access_key].clone()),
            Entry::ShareLink | Entry::Anonymous => {}
            Entry::Website => {
                let (bucket, key) = target[1..].split_once('/').unwrap();
                headers.insert("host", format!("{bucket}.web.test").parse().unwrap());
                target = format!("https://{}/{key}", self.website);
            }
        }
        self.exchange(client, method, &target, headers, body).await
    }

    async fn exchange(
        &self,
        client: &Https,
        method: &str,
        target: &str,
        mut headers: HeaderMap,
        body: impl Into<Bytes>,
    ) -> Result<Response<String>, String> {
        let body: Bytes = body.into();
        headers.insert("content-length", body.len().into());
        let url = if target.starts_with("https://") {
            target.to_owned()
        } else {
            format!("https://{}{target}", self.address)
        };
        let mut request = Request::builder()
            .method(method)
            .uri(url)
            .body(Full::new(body))
            .unwrap();
        *request.headers_mut() = headers;
        let response = client
            .request(request)
            .await
            .map_err(|error| format!("{error:?}"))?;
        let (head, body) = response.into_parts();
        let content_type = head.headers.get("content-type");
        // An event stream has no end.
        if content_type.is_some_and(|kind| kind == "text/event-stream") {
            return Ok(Response::from_parts(head, String::new()));
        }
        let body = body.collect().await.map_err(|error| format!("{error:?}"))?;
        let mut body = body.to_bytes();
        if content_type.is_some_and(|kind| kind == "application/zip") {
            body = unzip(&body).map_err(|error| format!("{error:?}"))?;
        }
        Ok(Response::from_parts(
            head,
            String::from_utf8_lossy(&body).into_owned(),
        ))
    }
}

/// The contents of all entries, one after the other.
fn unzip(file: &[u8]) -> zip::result::ZipResult<Bytes> {
    let mut archive = zip::ZipArchive::new(Cursor::new(file))?;
    let mut contents = Vec::<u8>::new();
    for index in 0..archive.len() {
        io::copy(&mut archive.by_index(index)?, &mut contents)?;
    }
    Ok(contents.into())
}
