//! The calls that set up and test alerts.

use std::sync::Arc;

use api_admin::AdminCaller;
use api_admin::proto::targets_server::Targets;
use api_admin::proto::{
    AlertSetup, ApplyMode, ApplySettingsRequest, GetAlertsRequest, RemoveAlertsRequest, SetAlertsRequest,
    TestAlertsRequest,
};
use node_cluster::warnings::collect;
use node_config::ClusterSettings;
use node_storage::targets::alerts::{AlertMessage, AlertSender, AlertSource};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tonic::{Code, Status};

use super::users::request;
use super::{cluster, file};
use crate::Administrator;
use crate::base::service::Seen;

/// The method and path of each request.
type Requests = Arc<Mutex<Vec<String>>>;

/// Returns the origin of a receiver whose response depends on the first segment of the path.
async fn start_receiver() -> (String, Requests) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    let requests = Requests::default();
    let received = Arc::clone(&requests);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            respond(stream, &received).await;
        }
    });
    (origin, requests)
}

async fn respond(stream: TcpStream, requests: &Requests) {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
    }
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.unwrap();
    let (line, _) = head.split_once(" HTTP/").unwrap();
    requests.lock().push(line.to_owned());
    let path = line.split_once(' ').unwrap().1;
    let status = match path.split('/').nth(1).unwrap() {
        "gone" => "404 Not Found".to_owned(),
        "busy" => "429 Too Many Requests\r\nretry-after: 600".to_owned(),
        // The same server, under another name.
        "moved" => {
            let port = stream.get_ref().local_addr().unwrap().port();
            format!("307 Temporary Redirect\r\nlocation: http://localhost:{port}/ok/canary")
        }
        _ => "200 OK".to_owned(),
    };
    let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\nOK (not found) {path}\x1b");
    stream.write_all(response.as_bytes()).await.unwrap();
}

fn change(url: Option<&str>, format: Option<&str>, heartbeat_url: Option<&str>) -> SetAlertsRequest {
    SetAlertsRequest {
        url: url.map(str::to_owned),
        format: format.map(str::to_owned),
        heartbeat_url: heartbeat_url.map(str::to_owned),
    }
}

async fn set(admin: &Administrator, change: SetAlertsRequest) -> Result<AlertSetup, Status> {
    Ok(admin.set_alerts(request(change)).await?.into_inner())
}

async fn stored(admin: &Administrator) -> AlertSetup {
    admin
        .get_alerts(request(GetAlertsRequest {}))
        .await
        .unwrap()
        .into_inner()
}

#[tokio::test]
async fn set_tests_both_urls_and_shows_only_their_origins() {
    let (world, admin) = Box::pin(cluster()).await;
    let (origin, requests) = start_receiver().await;
    let url = format!("{origin}/ok/canary$1");
    let heartbeat = format!("{origin}/ping/canary?status=up");
    let both = change(Some(&url), Some("slack"), Some(&heartbeat));
    let (setup, warnings) = collect(set(&admin, both.clone())).await;
    let setup = setup.unwrap();
    let plain = warnings
        .iter()
        .filter(|warning| warning.contains("without encryption"));
    assert_eq!(plain.count(), 2, "{warnings:?}");
    assert_eq!(
        *requests.lock(),
        ["POST /ok/canary$1", "GET /ping/canary?status=up"]
    );
    assert!(setup.test_sent);
    assert!(
        setup
            .heartbeat_response()
            .starts_with("OK (not found) /ping/<secret>"),
        "{setup:?}"
    );
    assert!(!setup.heartbeat_response().contains('\x1b'));
    assert_eq!([setup.address(), setup.heartbeat_address()], [origin.as_str(); 2]);
    let settings = admin.service().unwrap().current_settings().unwrap();
    let shown = format!(
        "{setup:?} {both:?} {:?} {}",
        settings.alerts,
        settings.shown().unwrap()
    );
    assert!(!shown.contains("canary"), "{shown}");

    // An omitted URL is kept, with its format.
    set(&admin, change(None, None, Some(""))).await.unwrap();
    admin.test_alerts(request(TestAlertsRequest {})).await.unwrap();
    assert_eq!(requests.lock()[2..], ["POST /ok/canary$1"; 2]);
    assert_eq!(stored(&admin).await.format(), "slack");
    let moved = set(&admin, change(Some(&url), None, Some(&heartbeat)))
        .await
        .unwrap();
    assert_eq!(moved.format(), "json");

    let (removed, warnings) = collect(admin.remove_alerts(request(RemoveAlertsRequest {}))).await;
    removed.unwrap();
    assert!(
        warnings
            .iter()
            .any(|warning| warning.contains("pause its monitor")),
        "{warnings:?}"
    );
    assert_eq!(stored(&admin).await, AlertSetup::default());
    let off = admin
        .test_alerts(request(TestAlertsRequest {}))
        .await
        .unwrap_err();
    assert_eq!(off.code(), Code::NotFound);
    world.finish().await;
}

#[tokio::test]
async fn a_refused_change_stores_nothing_and_names_no_secret() {
    let (world, admin) = Box::pin(cluster()).await;
    let (origin, requests) = start_receiver().await;
    let [working, gone, moved] = ["ok", "gone", "moved"].map(|path| format!("{origin}/{path}/canary"));
    let with_login = working.replace("://", "://user:canary@");
    let long = working.clone() + &"x".repeat(1000);
    for (change, expected) in [
        (change(Some(&moved), None, None), "redirects to another host"),
        (change(Some(&gone), None, None), "404"),
        (
            change(Some(&working), None, Some(&gone)),
            "the heartbeat cannot be delivered",
        ),
        (change(Some(&working), Some("pigeon"), None), "alerts.format"),
        (change(None, None, Some(&working)), "alerts.url"),
        (change(None, None, None), "alerts.url"),
        (change(Some("canary"), None, None), "http or https URL"),
        (change(Some(&with_login), None, None), "without a user"),
        (change(Some(&long), None, None), "1000 bytes"),
    ] {
        let refusal = set(&admin, change).await.unwrap_err();
        let message = refusal.message();
        assert!(
            message.contains(expected) && !message.contains("canary"),
            "{message}"
        );
    }
    let mut stale = request(change(Some(&working), None, None));
    stale
        .extensions_mut()
        .insert(Seen(Some(raft_machine::queries::revision_of("0"))));
    assert_eq!(admin.set_alerts(stale).await.unwrap_err().message(), Seen::STALE);
    let expected = [
        "POST /moved/canary",
        "POST /gone/canary",
        "POST /ok/canary",
        "GET /gone/canary",
    ];
    assert_eq!(*requests.lock(), expected);
    assert_eq!(stored(&admin).await, AlertSetup::default());
    world.finish().await;
}

#[tokio::test]
async fn applying_settings_without_alerts_warns() {
    let (world, admin) = Box::pin(cluster()).await;
    let (origin, _) = start_receiver().await;
    let service = admin.service().unwrap();
    let without_alerts = service.settings().await.unwrap().yaml;
    let url = format!("{origin}/ok/canary");
    set(&admin, change(Some(&url), None, None)).await.unwrap();
    let shown = service.settings().await.unwrap();
    let caller = AdminCaller::local(None);
    for (yaml, expected) in [(shown.yaml, false), (without_alerts, true)] {
        let preview = ApplySettingsRequest {
            yaml,
            seen: shown.revision,
            mode: ApplyMode::Preview.into(),
            wait_ms: 0,
        };
        let (applied, warnings) = collect(Box::pin(service.apply_settings(&caller, preview))).await;
        applied.unwrap();
        let has_warned = warnings
            .iter()
            .any(|warning| warning.contains("turns alerts off"));
        assert_eq!(has_warned, expected, "{warnings:?}");
    }
    world.finish().await;
}

#[test]
fn a_url_with_an_invalid_port_is_refused() {
    let read = |host: &str| {
        let yaml = format!("backends: [{{name: m, type: memory}}]\nalerts: {{url: 'https://{host}/canary'}}");
        ClusterSettings::read(&yaml)
    };
    for host in ["a.example", "a.example:8443", "[::1]", "[::1]:8443"] {
        read(host).unwrap();
    }
    let refusal = read("a.example:99999").unwrap_err().to_string();
    assert!(
        refusal.contains("invalid port") && !refusal.contains("canary"),
        "{refusal}"
    );
}

#[tokio::test]
async fn retry_after_pauses_the_sender() {
    let (origin, requests) = start_receiver().await;
    let settings = file(&format!(
        "backends: [{{name: m, type: memory}}]\nalerts: {{url: '{origin}/busy'}}"
    ));
    let sender = AlertSender::new(settings.alerts.unwrap());
    for expected in ["429", "asked for a pause"] {
        let why = sender
            .send(&AlertMessage::test(), &AlertSource::default())
            .await
            .unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
    assert_eq!(requests.lock().len(), 1);
}
