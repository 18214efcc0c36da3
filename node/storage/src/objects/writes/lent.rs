//! Lends a body to the writer, so that its rest can still be received if the write fails.

use api_s3::port::{BodyError, ChecksumAlgorithm, Digests, VerifiedBody};
use bytes::Bytes;
use tokio::sync::oneshot;

use super::buffered::discard;

pub(crate) struct LentBody<B> {
    length: u64,
    declared: Option<ChecksumAlgorithm>,
    received: u64,
    /// `None` once it is finished.
    loan: Option<(B, oneshot::Sender<Returned<B>>)>,
}

enum Returned<B> {
    Unfinished { body: B, received: u64 },
    Finished(Result<(), BodyError>),
}

/// The part of a [`LentBody`] that the writer has not read.
pub(crate) struct UnreadBody<B>(oneshot::Receiver<Returned<B>>);

pub(crate) fn lend<B: VerifiedBody>(body: B) -> (LentBody<B>, UnreadBody<B>) {
    let (sender, receiver) = oneshot::channel();
    let lent = LentBody {
        length: body.length(),
        declared: body.declared_checksum(),
        received: 0,
        loan: Some((body, sender)),
    };
    (lent, UnreadBody(receiver))
}

impl<B: VerifiedBody> UnreadBody<B> {
    /// Succeeds once the whole body has arrived and is verified.
    pub(crate) async fn discard(self) -> Result<(), BodyError> {
        match self.0.await.map_err(|_| BodyError::Unread)? {
            Returned::Unfinished { body, received } => discard(body, received).await,
            Returned::Finished(outcome) => outcome,
        }
    }
}

impl<B> Drop for LentBody<B> {
    fn drop(&mut self) {
        if let Some((body, lender)) = self.loan.take() {
            let received = self.received;
            let _ = lender.send(Returned::Unfinished { body, received });
        }
    }
}

impl<B: VerifiedBody> VerifiedBody for LentBody<B> {
    fn length(&self) -> u64 {
        self.length
    }

    fn declared_checksum(&self) -> Option<ChecksumAlgorithm> {
        self.declared
    }

    fn compute_checksum(&mut self, algorithm: ChecksumAlgorithm) {
        if let Some((body, _)) = &mut self.loan {
            body.compute_checksum(algorithm);
        }
    }

    fn allow_read_ahead(&mut self, is_allowed: bool) {
        if let Some((body, _)) = &mut self.loan {
            body.allow_read_ahead(is_allowed);
        }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        let (body, _) = self.loan.as_mut().ok_or(BodyError::Unread)?;
        let piece = body.next().await?;
        self.received += piece.as_ref().map_or(0, Bytes::len) as u64;
        Ok(piece)
    }

    async fn finish(mut self) -> Result<Digests, BodyError> {
        let (body, lender) = self.loan.take().ok_or(BodyError::Unread)?;
        let outcome = body.finish().await;
        let _ = lender.send(Returned::Finished(outcome.map(|_| ())));
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestBody, bytes};

    #[tokio::test]
    async fn the_remainder_must_complete_the_declared_length() {
        for (length, outcome) in [(20, Ok(())), (21, Err(BodyError::Incomplete))] {
            let (feeder, body) = TestBody::fed(length);
            feeder.send(bytes(0, 10));
            feeder.send(bytes(1, 10));
            drop(feeder);
            let (mut lent, remainder) = lend(body);
            lent.next().await.unwrap();
            drop(lent);
            assert_eq!(remainder.discard().await, outcome);
        }
    }
}
