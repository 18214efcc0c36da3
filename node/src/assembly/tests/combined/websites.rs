//! What the visitors of a website see.

use api_s3::s3::WebsiteEndpoint;
use bytes::Bytes;
use cluster_tests_kit::sigv4;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};

use super::clients::CUSTOMER_KEY;
use super::node::Response;
use super::world::World;

const REDIRECT: &str = "x-amz-website-redirect-location";
const PUBLISH: &str = "buckets website publish site --error 404.html";
const CUSTOM: [(&str, &str); 1] = [("host", "WWW.example.test:8080")];

fn visit(world: &World, line: &str, headers: &[(&str, &str)]) -> Response {
    let (method, target) = line.split_once(' ').unwrap();
    let endpoint = WebsiteEndpoint {
        domain: Some("web.test".into()),
    };
    let request = Request::builder()
        .method(method)
        .uri(target)
        .header("host", "site.web.test");
    let mut request = request.extension(endpoint).body(Full::new(Bytes::new())).unwrap();
    request.headers_mut().extend(sigv4::headers(headers));
    world.node().handle(request)
}

/// Each target has a status, and a location or else a body.
#[track_caller]
fn expect(world: &World, cases: &[(&str, u16, &str)]) {
    for &(target, status, text) in cases {
        let response = visit(world, &format!("GET {target}"), &[]);
        let shown = response.header("location").unwrap_or(response.text());
        assert_eq!((response.status, shown), (status, text), "{target}");
    }
}

/// Each object holds its key.
fn site(keys: &[&str]) -> World {
    let world = World::new(0);
    world.send("PUT /site", &[], b"").ok();
    for key in keys {
        world.send(&format!("PUT /site/{key}"), &[], key.as_bytes()).ok();
    }
    world
}

fn configure(world: &World, content: &str) {
    let document = format!("<WebsiteConfiguration>{content}</WebsiteConfiguration>");
    world.send("PUT /site?website=", &[], document.as_bytes()).ok();
}

fn refusal(world: &mut World, words: &str) -> String {
    crate::cli::captured::run(&world.admin_line(words)).unwrap_err()
}

#[test]
fn serves_pages_and_redirects() {
    let mut world = site(&[
        "index.html",
        "404.html",
        "a%20b/index.html",
        "/other.test/index.html",
    ]);
    world.send("PUT /site/moved", &[(REDIRECT, "/new")], b"").ok();
    world
        .send("PUT /site/copy", &[("x-amz-copy-source", "site/moved")], b"")
        .ok();
    assert_eq!(
        world
            .send("PUT /site/bad", &[(REDIRECT, "javascript:1")], b"")
            .status,
        400
    );
    configure(
        &world,
        "<IndexDocument><Suffix>index.html</Suffix></IndexDocument><RoutingRules>\
         <RoutingRule><Condition><KeyPrefixEquals>home</KeyPrefixEquals></Condition>\
         <Redirect><ReplaceKeyWith>/index.html</ReplaceKeyWith></Redirect></RoutingRule>\
         <RoutingRule><Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition>\
         <Redirect><ReplaceKeyPrefixWith/></Redirect></RoutingRule>\
         <RoutingRule><Condition><KeyPrefixEquals>app/</KeyPrefixEquals>\
         <HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition>\
         <Redirect><ReplaceKeyPrefixWith>#/</ReplaceKeyPrefixWith>\
         <HttpRedirectCode>307</HttpRedirectCode></Redirect></RoutingRule></RoutingRules>",
    );
    assert!(refusal(&mut world, &PUBLISH.replace("404", "/404")).contains("leading slash"));
    for private in ["GET /", "GET /a%20b", "GET /moved", "GET /missing"] {
        assert_eq!(visit(&world, private, &[]).status, 403, "{private}");
    }
    world.admin(&format!("{PUBLISH} --public"));
    expect(
        &world,
        &[
            ("/?list-type=2&versionId=1", 200, "index.html"),
            ("/a%20b/", 200, "a%20b/index.html"),
            ("/a%20b?q=1", 302, "/a%20b/?q=1"),
            ("//other.test", 302, "/%2Fother.test/"),
            ("/missing/", 404, "404.html"),
            ("/moved", 301, "/new"),
            ("/home", 301, "http://site.web.test/index.html"),
            ("/copy", 200, ""),
            ("/old/a%0D%0A%3F", 301, "http://site.web.test/a%0D%0A%3F"),
            ("/app/page", 307, "http://site.web.test/#/page"),
        ],
    );

    let head = visit(&world, "HEAD /", &[]);
    assert_eq!((head.header("content-length"), head.text()), (Some("10"), ""));
    let cached = [("if-none-match", head.header("etag").unwrap())];
    assert_eq!(visit(&world, "GET /", &cached).status, 304);
    let range = [("range", "bytes=0-4")];
    assert_eq!(visit(&world, "GET /", &range).text(), "index");
    assert_eq!(visit(&world, "GET /missing", &range).text(), "404.html");
    assert_eq!(visit(&world, "DELETE /index.html", &[]).status, 405);

    world.admin("buckets website publish site --index copy");
    expect(&world, &[("/missing/", 404, "404.html")]);
    world.admin("buckets website publish site --error=");
    expect(
        &world,
        &[("/", 200, ""), ("/old/a", 301, "http://site.web.test/a")],
    );
    assert!(!world.get("/site?website=").text().contains("ErrorDocument"));

    configure(
        &world,
        "<RedirectAllRequestsTo><HostName>new.test</HostName></RedirectAllRequestsTo>",
    );
    expect(&world, &[("/a?b", 301, "http://new.test/a?b")]);
    world.admin("buckets block-public-access site");
    assert_eq!(visit(&world, "GET /a", &[]).status, 403);
    assert!(refusal(&mut world, PUBLISH).contains("blocked"));
}

#[test]
fn private_data_stays_private() {
    let mut world = site(&["index.html", "404.html", "drafts/index.html"]);
    world.send("PUT /site/sealed", &CUSTOMER_KEY, b"secret").ok();
    let policy = json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/drafts/*",
    }]});
    world
        .send("PUT /site?policy=", &[], policy.to_string().as_bytes())
        .ok();
    world.admin(PUBLISH);
    world.admin("snapshots create site one");
    expect(
        &world,
        &[("/drafts/", 403, "404.html"), ("/drafts", 404, "404.html")],
    );
    assert_eq!(visit(&world, "GET /sealed", &CUSTOMER_KEY).status, 400);
    assert_eq!(
        visit(&world, "GET /", &[("host", "site--one-s3alias.web.test")]).status,
        404
    );

    world.admin("buckets website unpublish site");
    assert_eq!(visit(&world, "GET /", &[]).status, 404);
    let stored: Value = serde_json::from_str(world.get("/site?policy=").text()).unwrap();
    assert_eq!(stored, policy);
}

#[test]
fn publishing_again_keeps_the_owners_policy() {
    let mut world = site(&["404.html", "private"]);
    configure(
        &world,
        "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>",
    );
    let some_objects = json!({
        "Sid": "PublishWebsite",
        "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*.html",
    });
    let some_clients = json!({
        "Effect": "Allow", "Principal": "*", "Action": "s3:Get*", "Resource": "arn:aws:s3:::site/*",
        "Condition": {"IpAddress": {"aws:SourceIp": "198.51.100.0/24"}},
    });
    for statement in [some_clients, some_objects] {
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]});
        world
            .send("PUT /site?policy=", &[], policy.to_string().as_bytes())
            .ok();
        world.admin(PUBLISH);
        assert_eq!(visit(&world, "GET /private", &[]).status, 403);
    }
    expect(&world, &[("/missing.html", 404, "404.html")]);

    world.admin("buckets website publish site --public");
    expect(&world, &[("/private", 200, "private")]);
}

#[test]
fn publishing_again_keeps_access_by_object_acls() {
    let mut world = site(&["private"]);
    world
        .send("PUT /site/404.html", &[("x-amz-acl", "public-read")], b"404.html")
        .ok();
    configure(
        &world,
        "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>",
    );
    world.admin(PUBLISH);
    expect(&world, &[("/private", 403, "404.html")]);
}

#[test]
fn a_host_survives_a_restore_but_not_its_bucket() {
    let mut world = site(&["index.html"]);
    let assign = "buckets website host www.example.test site";
    world.admin(PUBLISH);
    world.admin(assign);
    world.settle();
    world.lose_metadata();
    world.offline("restore").unwrap();
    world.start();
    assert_eq!(visit(&world, "GET /", &CUSTOM).text(), "index.html");

    for line in [
        "DELETE /site/index.html",
        "DELETE /site",
        "PUT /site",
        "PUT /site/index.html",
    ] {
        world.send(line, &[], b"").ok();
    }
    world.admin(PUBLISH);
    assert_eq!(visit(&world, "GET /", &CUSTOM).status, 404);
    assert!(refusal(&mut world, assign).contains("another bucket"));
    world.admin("buckets website host www.example.test --remove");
    world.admin(assign);
    assert_eq!(visit(&world, "GET /", &CUSTOM).status, 200);
}
