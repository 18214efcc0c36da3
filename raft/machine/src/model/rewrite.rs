//! Rewrites: a version or part gets new blobs and keeps its id, time, metadata and locks.

use raft_types::commands::ReplaceBlobs;
use raft_types::records::{ClassSet, Content};
use raft_types::{Feature, Outcome, Rejection};

use super::blob::{content_of, pieces_of};
use super::object::check_size;
use super::{Model, No};

impl Model {
    /// A multipart object is rewritten part by part, any other as a whole.
    pub(super) fn replace_blobs(&mut self, command: &ReplaceBlobs) -> Result<Outcome, No> {
        self.require(Feature::KeyRotation)?;
        let before = self
            .rewritable_mut(command.bucket, &command.key, command.version)?
            .clone();
        match (before.content, command.part) {
            (Content::Manifest(upload), Some(number)) => {
                let mut part = self.part(upload, number).ok_or(Rejection::Changed)?;
                let new = self.rewrite(command, content_of(part.pieces), part.classes, part.size)?;
                part.pieces = pieces_of(&new, part.size);
                self.parts.entry(upload).or_default().insert(number, part);
            }
            (Content::Manifest(_), None) | (_, Some(_)) => return Err(Rejection::Changed.into()),
            (old, None) => {
                self.limit_backdating(command.bucket);
                let new = self.rewrite(command, old, ClassSet::of(before.placement), before.size)?;
                let object = self.rewritable_mut(command.bucket, &command.key, command.version)?;
                object.content = new;
                object.etag = command.etag.unwrap_or(before.etag);
                check_size(object)?;
            }
        }
        Ok(Outcome::Done)
    }

    /// Exchanges `old` for the written blobs, if it is the content that the proposer read.
    fn rewrite(
        &mut self,
        command: &ReplaceBlobs,
        old: Content,
        classes: ClassSet,
        size: u64,
    ) -> Result<Content, No> {
        if pieces_of(&old, size).first().map(|piece| piece.blob) != command.old {
            return Err(Rejection::Changed.into());
        }
        self.moment.lost.push((old, classes));
        self.write(command.bucket, &command.written, size)
    }
}
