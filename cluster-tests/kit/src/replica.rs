//! Lists, reads, damages and removes replicas on a disk, whether they are files or records in a pack.
//!
//! A packed replica has the path `<pack>/<blob>-<attempt>`. It does not exist for `std::fs`, so a test cannot change a
//! whole pack by mistake. This reader shares no code with the backend.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crc_fast::CrcAlgorithm;

const SLOTS: usize = 4_096;
const HEADER_BYTES: usize = 32;
const TABLE_BYTES: usize = SLOTS * HEADER_BYTES;
const ALIGNMENT: usize = 8;
/// Holes are skipped in steps of this length.
const ZEROS: [u8; 256] = [0; 256];

/// The path and size of each replica in a file. A file that is not a pack is one replica, and a missing file has none.
pub fn list(file: &Path) -> Vec<(PathBuf, u64)> {
    if !is_pack(file) {
        let metadata = fs::symlink_metadata(file);
        return Vec::from_iter(metadata.map(|metadata| (file.to_owned(), metadata.len())));
    }
    let bytes = fs::read(file).unwrap_or_default();
    let entry = |record: &Record| (record.path(file), record.body.len() as u64);
    records(&bytes).values().map(entry).collect()
}

/// Whether this is the path of a pack.
pub fn is_pack(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "pack")
}

/// The pack that holds a replica; `None` if the replica is a file.
pub fn pack_of(replica: &Path) -> Option<&Path> {
    replica.parent().filter(|parent| is_pack(parent))
}

/// The stored bytes, even if they are damaged; `None` if the replica does not exist.
pub fn read(replica: &Path) -> Option<Vec<u8>> {
    match pack_of(replica) {
        Some(pack) => find(pack, replica).map(|(_, body)| body),
        None => fs::read(replica).ok(),
    }
}

/// Flips one bit of the stored byte at `position`, and updates no checksum.
pub fn damage(replica: &Path, position: usize) {
    if let Some(pack) = pack_of(replica) {
        let (record, body) = find(pack, replica).expect("a packed replica");
        overwrite(pack, record.body.start + position, &[body[position] ^ 1]);
    } else {
        let body = fs::read(replica).expect("a replica");
        overwrite(replica, position, &[body[position] ^ 1]);
    }
}

/// Removes a replica. The others in its pack are unchanged.
pub fn remove(replica: &Path) {
    if let Some(pack) = pack_of(replica) {
        let (record, body) = find(pack, replica).expect("a packed replica");
        overwrite(pack, record.slot * HEADER_BYTES, &[0; HEADER_BYTES]);
        overwrite(pack, record.offset, &vec![0; HEADER_BYTES + body.len()]);
    } else {
        fs::remove_file(replica).expect("a replica");
    }
}

struct Record {
    offset: usize,
    body: Range<usize>,
    slot: usize,
    blob: String,
    body_crc: usize,
}

impl Record {
    /// Decodes the header at `position`, which is a slot or the start of a record.
    fn decode(pack: &[u8], position: usize) -> Option<Self> {
        let header = pack.get(position..position + HEADER_BYTES)?;
        let offset = big_endian(&header[..4]);
        if offset < TABLE_BYTES || big_endian(&header[28..]) != crc32(&header[..28]) {
            return None;
        }
        let start = offset + HEADER_BYTES;
        let end = start + big_endian(&header[4..6]);
        (end <= pack.len()).then(|| Self {
            offset,
            body: start..end,
            slot: big_endian(&header[6..8]),
            blob: hex::encode(&header[8..24]),
            body_crc: big_endian(&header[24..28]),
        })
    }

    /// An attempt number has the five hex digits of its pack, then the three of its slot.
    fn path(&self, pack: &Path) -> PathBuf {
        let number = pack.file_stem().unwrap_or_default().to_string_lossy();
        pack.join(format!("{}-{number}{:03x}", self.blob, self.slot))
    }
}

/// The records by offset. Intact ones without a slot count too, because the backend would still serve them.
fn records(pack: &[u8]) -> BTreeMap<usize, Record> {
    let indexed = (0..SLOTS).filter_map(|slot| Record::decode(pack, slot * HEADER_BYTES));
    let mut found: BTreeMap<_, _> = indexed.map(|record| (record.offset, record)).collect();
    let mut position = TABLE_BYTES;
    while position < pack.len() {
        if let Some(record) = found.get(&position) {
            position = record.body.end.next_multiple_of(ALIGNMENT);
        } else if pack[position..].starts_with(&ZEROS) {
            position += ZEROS.len();
        } else if let Some(record) = Record::decode(pack, position)
            && record.offset == position
            && record.body_crc == crc32(&pack[record.body.clone()])
        {
            found.insert(position, record);
        } else {
            position += ALIGNMENT;
        }
    }
    found
}

/// A replica's record and body.
fn find(pack: &Path, replica: &Path) -> Option<(Record, Vec<u8>)> {
    let bytes = fs::read(pack).ok()?;
    let record = records(&bytes)
        .into_values()
        .find(|record| record.path(pack) == replica)?;
    let body = bytes[record.body.clone()].to_vec();
    Some((record, body))
}

/// Writes in place, because a running node may be appending to the file.
fn overwrite(file: &Path, position: usize, bytes: &[u8]) {
    let file = File::options().write(true).open(file).expect("a writable file");
    file.write_all_at(bytes, position as u64).expect("a write");
}

fn big_endian(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .fold(0, |number, byte| (number << 8) | usize::from(*byte))
}

fn crc32(bytes: &[u8]) -> usize {
    crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, bytes) as usize
}
