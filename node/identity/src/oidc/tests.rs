//! The client against an identity provider on the loopback interface.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use jsonwebtoken::{Algorithm, EncodingKey, get_current_timestamp};
use serde_json::json;

use super::test_issuer::{DISCOVERY, TestIssuer, new_key};
use super::*;

async fn start() -> (TestIssuer, IssuerSettings, Providers) {
    let server = TestIssuer::start().await;
    let issuer = server.settings().oidc.issuers.remove(0);
    (server, issuer, Providers::default())
}

#[track_caller]
fn assert_refused(outcome: Result<Identity, OidcError>, cause: &str) {
    let message = outcome.unwrap_err().to_string();
    assert!(message.contains(cause), "expected `{cause}` in: {message}");
}

#[tokio::test]
async fn claims_are_checked() {
    let (server, issuer, providers) = start().await;
    let valid = server.token(&json!({"aud": ["other", "storage"]}));
    assert_eq!(providers.verify(&issuer, &valid).await.unwrap().subject, "ann");
    let now = get_current_timestamp();
    for (changes, cause) in [
        (json!({"exp": now - 120}), "has expired"),
        (json!({"exp": null}), "claim exp"),
        (json!({"nbf": now + 500}), "not valid yet"),
        (json!({"aud": "console"}), "another audience"),
        (json!({"aud": null}), "claim aud"),
        (json!({"iss": "other"}), "another issuer"),
        (json!({"sub": ""}), "claim sub"),
        (json!({"groups": "g".repeat(20_000)}), "20000 bytes"),
    ] {
        assert_refused(providers.verify(&issuer, &server.token(&changes)).await, cause);
    }
}

#[tokio::test]
async fn other_keys_and_algorithms_are_refused() {
    let (mut server, issuer, providers) = start().await;
    server.key = new_key();
    assert_refused(
        providers.verify(&issuer, &server.token(&json!({}))).await,
        "no signature",
    );
    server.header.alg = Algorithm::HS256;
    server.key = EncodingKey::from_secret(&[7; 32]).unwrap();
    assert_refused(
        providers.verify(&issuer, &server.token(&json!({}))).await,
        "algorithms",
    );
    let algorithm_none = "eyJhbGciOiJub25lIn0.e30.";
    assert_refused(providers.verify(&issuer, algorithm_none).await, "algorithms");
}

#[tokio::test]
async fn rotated_key_replaces_the_old_one() {
    let (mut server, issuer, providers) = start().await;
    let old = server.token(&json!({}));
    providers.verify(&issuer, &old).await.unwrap();
    server.rotate("second");
    providers
        .verify(&issuer, &server.token(&json!({})))
        .await
        .unwrap();
    assert_refused(providers.verify(&issuer, &old).await, "no signature");
}

#[tokio::test]
async fn key_set_is_limited() {
    let many = vec![0; jwt::MAX_KEYS + 1];
    let padding = "p".repeat(client::MAX_RESPONSE);
    for keys in [json!({"keys": many}), json!({"keys": [], "padding": padding})] {
        let (server, issuer, providers) = start().await;
        server.serve("/keys", keys);
        assert_refused(
            providers.verify(&issuer, &server.token(&json!({}))).await,
            "misconfigured",
        );
    }
}

#[tokio::test]
async fn jwks_url_replaces_wrong_discovery() {
    let (server, mut issuer, providers) = start().await;
    let keys = format!("{}/keys", server.url);
    server.serve(DISCOVERY, json!({"issuer": "other", "jwks_uri": keys}));
    let token = server.token(&json!({}));
    assert_refused(providers.verify(&issuer, &token).await, "misconfigured");
    issuer.jwks_url = Some(keys);
    providers.verify(&issuer, &token).await.unwrap();
}

#[test]
fn endpoints_need_tls() {
    assert!(client::is_secure("https://a.test", "https://b.test/keys"));
    assert!(client::is_secure("http://localhost", "http://[::1]:1/keys"));
    assert!(!client::is_secure("https://a.test", "http://localhost/keys"));
    assert!(!client::is_secure("http://localhost", "http://a.test/keys"));
    assert!(!client::is_secure("https://a.test", "/keys"));
}

#[tokio::test]
async fn login_uses_pkce() {
    let (server, issuer, providers) = start().await;
    let mut login = Login::new("https://console.test/callback".to_owned()).unwrap();
    // The example of RFC 7636.
    login.verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk".to_owned();
    let url = providers.authorization_url(&issuer, &login).await.unwrap();
    assert!(url.contains("?tenant=a&response_type=code&"), "{url}");
    assert!(
        url.contains("code_challenge=E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM&"),
        "{url}"
    );

    let token = server.token(&json!({"aud": "console", "nonce": login.nonce, "email": "ann@a.test"}));
    server.serve("/token", json!({"id_token": token}));
    let identity = providers.finish_login(&issuer, &login, "a&b").await.unwrap();
    assert_eq!(identity.display_name(), "ann@a.test");
    let (headers, form) = server.state.lock().posted.take().unwrap();
    let basic = format!(
        "Basic {}",
        BASE64_STANDARD.encode("console:secret%3Aof%2Bconsole")
    );
    assert_eq!(headers["authorization"], basic);
    assert_eq!(form["code"], "a&b");
    assert_eq!(form["code_verifier"], login.verifier);
}

#[tokio::test]
async fn login_needs_its_own_token() {
    let (server, issuer, providers) = start().await;
    let login = Login::new("https://console.test/callback".to_owned()).unwrap();
    for (claims, cause) in [
        (json!({"aud": "console"}), "another login"),
        (json!({"aud": "console", "nonce": "other"}), "another login"),
        (json!({"nonce": login.nonce}), "another audience"),
        (
            json!({"aud": "console", "nonce": login.nonce, "azp": "other"}),
            "another client",
        ),
    ] {
        server.serve("/token", json!({"id_token": server.token(&claims)}));
        assert_refused(providers.finish_login(&issuer, &login, "code").await, cause);
    }
}
