//! Publishes to a NATS subject, with or without JetStream.

use std::sync::Arc;
use std::time::Duration;

use async_nats::{Client, ConnectOptions, Event, jetstream};
use futures_util::StreamExt as _;
use node_common::chain;
use node_common::targets::Broker;
use parking_lot::Mutex;

use super::sink::{LANES, Message, tls_config, within};

const NO_ECHO: &str = "the server sent no echo of the event; let the user subscribe to the subject, \
                       and if the server maps the subject, configure the mapped one";

pub(super) struct Nats {
    client: Client,
    jetstream: Option<jetstream::Context>,
    subject: String,
    /// Serializes batches without JetStream, each of which would also receive the echoes of all others.
    turn: tokio::sync::Mutex<()>,
    /// The server reports a missing permission apart from the request, which only times out.
    server_error: Arc<Mutex<Option<String>>>,
}

impl Nats {
    pub(super) async fn connect(
        broker: &Broker,
        uses_jetstream: bool,
        timeout: Duration,
    ) -> Result<Self, String> {
        // A server can demand TLS. The library's own configuration would then panic, because rustls is built with two
        // crypto providers.
        let tls = tls_config(broker).await?;
        let server_error = Arc::new(Mutex::new(None));
        let reported = Arc::clone(&server_error);
        let mut options = ConnectOptions::new()
            .name("holdfast")
            .tls_client_config(tls)
            // The library tries one server after another.
            .connection_timeout(timeout / broker.servers.len().max(1) as u32)
            .ignore_discovered_servers()
            // Without a limit, a dropped client keeps reconnecting.
            .max_reconnects(broker.servers.len())
            .event_callback(move |event| {
                if let Event::ServerError(error) = event {
                    *reported.lock() = Some(error.to_string());
                }
                std::future::ready(())
            });
        options = if broker.tls {
            options.require_tls(true)
        } else {
            options.tls_optional()
        };
        if let Some(token) = &broker.access.token {
            options = options.token(token.as_str().to_owned());
        } else if let Some((user, password)) = &broker.access.login {
            options = options.user_and_password(user.clone(), password.as_str().to_owned());
        }
        let connecting = Box::pin(options.connect(broker.servers.clone()));
        let client = connecting.await.map_err(|error| chain(&error))?;
        let jetstream = uses_jetstream.then(|| {
            let mut context = jetstream::new(client.clone());
            context.set_timeout(timeout);
            context
        });
        Ok(Self {
            client,
            jetstream,
            subject: broker.topic.clone(),
            turn: tokio::sync::Mutex::default(),
            server_error,
        })
    }

    pub(super) fn lanes(&self) -> usize {
        if self.jetstream.is_some() { LANES } else { 1 }
    }

    pub(super) async fn send(&self, messages: &[&Message], timeout: Duration) -> Result<(), String> {
        let explain = |error: String| match self.server_error.lock().as_deref() {
            Some(cause) => format!("{error}; the server reported: {cause:.300}"),
            None => error,
        };
        let Some(context) = &self.jetstream else {
            let sent = tokio::time::timeout(timeout, self.send_with_echo(messages)).await;
            return sent.unwrap_or_else(|_| Err(NO_ECHO.to_owned())).map_err(explain);
        };
        // One at a time, because a stream can reject a message and accept the next.
        for message in messages {
            within(timeout, self.store(context, message))
                .await
                .map_err(explain)?;
            message.acknowledge();
        }
        Ok(())
    }

    async fn store(&self, context: &jetstream::Context, message: &Message) -> Result<(), String> {
        let sent = context.publish(self.subject.clone(), message.body.clone()).await;
        let acknowledgement = sent.map_err(|error| chain(&error))?;
        acknowledgement.await.map(drop).map_err(|error| chain(&error))
    }

    /// Core NATS acknowledges nothing, and `Client::flush` only flushes the socket. Receiving a message back proves that
    /// the server has accepted and routed it.
    async fn send_with_echo(&self, messages: &[&Message]) -> Result<(), String> {
        let _turn = self.turn.lock().await;
        let subscribed = self.client.subscribe(self.subject.clone()).await;
        let mut echoes = subscribed.map_err(|error| chain(&error))?;
        for message in messages {
            let sent = self
                .client
                .publish(self.subject.clone(), message.body.clone())
                .await;
            sent.map_err(|error| chain(&error))?;
        }
        let mut confirmed = 0;
        while let Some(message) = messages.get(confirmed) {
            let echo = echoes.next().await.ok_or("the server closed the connection")?;
            if echo.payload == message.body {
                message.acknowledge();
                confirmed += 1;
            }
        }
        Ok(())
    }
}
