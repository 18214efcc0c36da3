//! The limits of the link key.

use super::*;

#[tokio::test]
async fn a_stolen_link_key_changes_no_primary_and_gains_no_admin() {
    let (a, b) = Box::pin(sites("", "")).await;
    let to_primary = b.channel().await;
    let to_standby = a.channel().await;
    let forged = |name: &str, id: &str, ticket| {
        let key = AccessKeyRecord {
            id: id.to_owned(),
            secret: Bytes::from_static(b"forged"),
            ..AccessKeyRecord::default()
        };
        let user = UserRecord {
            role: Some(AdminRole::Admin),
            keys: vec![key],
            ..UserRecord::default()
        };
        CatalogRequest::Put(Put {
            name: name.to_owned(),
            replaces: None,
            stamps: vec![1],
            entry: Some(Entry::User(Box::new(UserEntry { user, entity: None }))),
            ticket,
        })
    };
    let thief = forged("user/thief", "thief-key", None);
    call::<Verdict>(&to_standby, thief.clone()).await.unwrap();
    assert_eq!(b.policy().role("thief-key"), None);
    for (channel, request) in [
        (&to_standby, thief),
        (&to_standby, forged("user/root", "new", None)),
        (&to_standby, forged("user/other", "root-key", None)),
        (&to_standby, forged("user/other", "/console", None)),
        (&to_standby, forged("user//site", "new", None)),
        (&to_standby, forged("bucket/other", "new", None)),
        (&to_primary, forged("user/other", "new", None)),
        (&to_primary, forged("user/app", "new", Some(0))),
    ] {
        assert!(matches!(
            call::<Verdict>(channel, request).await,
            Err(Error::Refused(_))
        ));
    }
    index(&to_primary, vec!["app-key".to_owned()]).await.unwrap();
    index(&to_standby, vec!["root-key".to_owned(), "link".to_owned()])
        .await
        .unwrap();
    assert_eq!(a.sync().await, ["user/thief"]);
    assert!(a.accepts("app-key") && b.accepts("root-key") && b.accepts("link"));

    let terms = SessionRequest {
        name: "job",
        lifetime: std::time::Duration::from_secs(3600),
        policy: None,
    };
    let policy = b.policy();
    for (id, is_issued) in [("root-key", true), ("link", false)] {
        let caller = Caller::verified(policy.credential(id).unwrap());
        assert_eq!(
            policy.sessions().unwrap().assume_key(&caller, &terms).is_ok(),
            is_issued
        );
    }

    let reflected = Channel::open(&a.service, &b.pair().peer.unwrap(), &a.key("link"))
        .await
        .unwrap();
    index(&reflected, Vec::new()).await.unwrap_err();
    let admin = Caller::verified(b.policy().credential("root-key").unwrap());
    b.post(admin, PeerRequest::Sealed(Bytes::new()))
        .await
        .unwrap_err();
    shut_down([a, b]).await;
}
