use super::*;
use crate::commands::OpenEpoch;
use crate::current::Row;
use crate::keys::{OutcomeKey, RevisionKey};
use crate::{Record, SessionId};

#[expect(
    unreachable_pub,
    irrefutable_let_patterns,
    reason = "the macro is made for large public types"
)]
mod grown {
    crate::codec::extensible! {
        choice;
        pub enum Sample {
            1 => Old(u64),
        }
        added {
            2 => New(String),
        }
    }
}

#[test]
fn an_added_variant_stays_out_of_the_released_type() {
    let old = grown::Sample::Old(7).released().unwrap();
    // This pattern is irrefutable only while the released type has one variant.
    let grown::released::Sample::Old(number) = old;
    assert_eq!((old.variant_name(), number), ("Old", 7));
    assert_eq!(grown::Sample::decode(old.encode()).unwrap(), old.into());

    let new = grown::Sample::New("text".to_owned());
    assert_eq!(grown::Sample::decode(new.encode()).unwrap().variant_name(), "New");
    assert!(grown::released::Sample::decode(new.encode()).is_err());
    assert_eq!(new.released(), None);
}

#[test]
fn successors_have_the_released_encoding() {
    let session = SessionId(3);
    let envelope = Envelope::numbered(session, 2, 1, Command::OpenEpoch(OpenEpoch {}));
    assert_eq!(envelope.encode(), current::Envelope::from(envelope).encode());

    let results = vec![DeleteResult::Rejected(Rejection::Locked)];
    let outcome = Outcome::Deleted(Deletions { results });
    let successor = current::Outcome::from(outcome.clone());
    assert_eq!(successor.encode(), outcome.encode());
    assert_eq!(Outcome::from(successor), outcome);

    let key = OutcomeKey { session, seq: 9 }.encode_key();
    assert_eq!(current::OutcomeKey::decode_key(&key).unwrap().encode_key(), key);
    for &table in Table::ALL {
        let successor = current::RevisionKey { table: table.into() };
        assert_eq!(successor.encode_key(), RevisionKey { table }.encode_key());
    }
}
