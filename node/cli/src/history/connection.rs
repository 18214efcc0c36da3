//! The connection of a restore or copy. Their calls can be repeated, and any node can serve the next one.

use api_admin::CallError;

use super::Client;
use crate::AdminError;
use crate::connect::Transport;
use crate::follow::retried;

/// New connections for one call.
const RECONNECTS: usize = 2;

pub(super) struct Connection<'a> {
    transport: &'a Transport,
    pub(super) client: Client,
}

impl<'a> Connection<'a> {
    pub(super) async fn open(transport: &'a Transport) -> Result<Self, AdminError> {
        let client = Client::new(Box::pin(transport.open()).await?.channel());
        Ok(Self { transport, client })
    }

    /// Like [`retried`]. If the connection breaks, repeats the call on the first node that serves.
    pub(super) async fn call<T>(
        &mut self,
        mut call: impl AsyncFnMut(&mut Client) -> Result<tonic::Response<T>, tonic::Status>,
    ) -> Result<T, AdminError> {
        let mut reconnects = 0;
        loop {
            match retried(async || call(&mut self.client).await).await {
                Err(error @ CallError::Broken(_)) if reconnects < RECONNECTS => {
                    eprintln!("holdfast: {error}; reconnecting");
                }
                result => return result.map_err(AdminError::from),
            }
            reconnects += 1;
            *self = Self::open(self.transport).await?;
        }
    }
}
