//! Reads objects of a state that is not in service.

use std::error::Error;
use std::io::Write;
use std::sync::Arc;

use node_crypto::keys::{KeyringContents, MasterKey};
use raft::View;
use raft_machine::queries;
use raft_types::Incarnation;
use raft_types::records::{Content, ObjectRecord};

use super::key_table::KeyTable;
use super::pieces::PieceRead;
use crate::replicas::{Backends, BlobReader};

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Debug)]
pub struct OfflineReader {
    view: View,
    keys: KeyTable,
    reader: Arc<BlobReader>,
}

impl OfflineReader {
    pub fn new(
        view: View,
        backends: Backends,
        keyring: &KeyringContents,
        masters: &[MasterKey],
    ) -> Result<Self, Failure> {
        let cluster = queries::identity(&view)?
            .ok_or("the metadata has no cluster identity")?
            .cluster;
        let incarnations = queries::incarnations(&view)?.into_iter();
        let incarnations = incarnations.map(|(counter, row)| Incarnation {
            counter,
            tag: row.tag,
        });
        let (reader, _) = BlobReader::new(cluster, incarnations.collect(), Arc::new(backends));
        Ok(Self {
            view,
            keys: KeyTable::unlock(keyring, masters)?,
            reader: Arc::new(reader),
        })
    }

    /// Writes the verified content of a version.
    pub async fn copy(&self, object: &ObjectRecord, to: &mut impl Write) -> Result<(), Failure> {
        if object
            .attributes()
            .is_some_and(|attributes| attributes.customer_key.is_some())
        {
            return Err("it is encrypted with a client's key (SSE-C)".into());
        }
        if matches!(object.content, Content::External(_)) {
            return Err("it is still at the source of its import; run the import again".into());
        }
        for span in queries::resolve(
            &self.view,
            &object.content,
            object.size,
            0..object.size,
            usize::MAX,
        )? {
            let row = queries::blob(&self.view, span.blob)?.ok_or("its blob has no row")?;
            let piece = PieceRead {
                blob: span.blob,
                content: row.content.ok_or("its blob has no content")?,
                replicas: row.replicas,
                range: 0..span.length,
            };
            let mut stream = self.reader.open(piece, self.keys.opener())?;
            while let Some(bytes) = stream.next().await? {
                to.write_all(&bytes)?;
            }
        }
        Ok(())
    }
}
