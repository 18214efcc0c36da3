//! Digests and faults treat all tables alike.

use bytes::Bytes;
use raft_types::keys::{RowKey, Table};
use raft_types::website::WebsiteHostKey;
use sha2::{Digest as _, Sha256};

use crate::fault::Fault;
use crate::memory::MemoryTables;
use crate::queries;

fn with_row(key: Bytes, value: &'static [u8]) -> MemoryTables {
    let mut tables = MemoryTables::new();
    tables.write([(key, Some(Bytes::from_static(value)))]);
    tables
}

#[test]
fn digest_hashes_and_counts_the_rows_of_every_table() {
    for &table in Table::ALL {
        let tables = with_row(vec![table.number()].into(), b"v");
        let state = queries::state_digest(&tables).unwrap();
        assert_eq!(Vec::from_iter(state.rows), [(table, 1)]);

        // Digests are compared across releases: each key and value is hashed after its length.
        let length = 1_u64.to_be_bytes();
        let hashed = [&length[..], &[table.number()], &length[..], b"v"].concat();
        let expected: [u8; 32] = Sha256::digest(hashed).into();
        assert_eq!(state.digest.0, expected, "{table:?}");
    }
}

#[test]
fn corrupt_row_names_its_table() {
    let key = WebsiteHostKey { host: "a".to_owned() };
    let fault = queries::website_hosts(&with_row(key.to_bytes(), b"\xff")).unwrap_err();
    assert!(
        matches!(
            fault,
            Fault::Row {
                table: Table::WebsiteHosts,
                ..
            }
        ),
        "{fault:?}"
    );
}

#[test]
fn corrupt_key_names_its_table() {
    let key = vec![Table::WebsiteHosts.number(), 0xff];
    let fault = queries::website_hosts(&with_row(key.into(), b"")).unwrap_err();
    assert!(
        matches!(
            fault,
            Fault::Key {
                table: Table::WebsiteHosts,
                ..
            }
        ),
        "{fault:?}"
    );
}
