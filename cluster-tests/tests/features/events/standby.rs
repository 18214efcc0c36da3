//! Notifications in a site pair.

use tokio::net::TcpListener;

use super::webhook::Webhook;
use super::{Change, Histories, add_target, assert_delivered, put_rules};
use crate::replication::whole_sites::{paired, switch, until_sent};

#[tokio::test(flavor = "multi_thread")]
async fn slow_each_site_notifies_only_of_its_clients_writes() {
    let (a, b, key) = paired().await;
    let mut webhooks = Vec::new();
    for site in [&a, &b] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        webhooks.push(Webhook::serve(listener));
        add_target(
            site,
            "hook",
            &format!("--type webhook --endpoint http://{address}/"),
        );
    }
    put_rules(&a.client(&key), &["hook"]).await;
    until_sent(&a).await;
    a.client(&key).put("/bucket/key", "1").await.expect(200);
    switch(&a, &b);
    b.client(&key).put("/bucket/key", "22").await.expect(200);
    for (index, webhook) in webhooks.iter().enumerate() {
        let expected = Histories::from([("key".to_owned(), vec![Change::Put(index + 1)])]);
        assert_delivered(&expected, || webhook.events()).await;
    }
}
