//! Schema of `alerts`.

use node_common::alerts::AlertFormat;

use super::{Form, key};
use crate::schema::field::FieldType;

section! {
    struct AlertKeys {
        /// The webhook that gets a message when a problem has lasted a minute, and when it has ended: an `http` or
        /// `https` URL of at most 1,000 bytes. Its path and query are never shown.
        url: Option<String> = key(Form::Url).live();
        /// The body that the webhook expects. Guessed from `url` if unset.
        format: Option<AlertFormat> = key(Form::Choice(AlertFormat::WORDS)).live();
        /// Gets a GET request every minute while the cluster has a leader and can deliver alerts. It has the limits of
        /// `url`, and is as secret.
        heartbeat_url: Option<String> = key(Form::Url).live();
    }
}
