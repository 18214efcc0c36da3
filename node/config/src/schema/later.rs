//! Schema of sections whose feature is not implemented yet or is not needed.

use super::{ANY_COUNT, ANY_SIZE, Form, Key, key};

const STREAMED: &str = "bodies are always verified while streaming, without buffering";

pub(super) const SECURITY: &[Key] = keys! {
    /// Verify bodies against the signed hash.
    verify_content_integrity = key(Form::Flag).no_effect(STREAMED);
    /// Largest body that is verified.
    max_verify_body_size = key(ANY_SIZE).no_effect(STREAMED);
    /// Largest streaming upload.
    max_streaming_upload_size = key(ANY_SIZE).no_effect("`server.max_object_size` limits every upload");
    /// Longest streaming upload.
    max_streaming_upload_duration = key(Form::Any).no_effect("`server.read_timeout` ends uploads that stall");
    /// Streaming uploads per user.
    max_concurrent_streaming_uploads = key(ANY_COUNT)
        .no_effect("`server.body_memory` and `server.max_concurrent_requests` limit concurrent uploads");
};

section! {
    struct DatabaseKeys {
        /// `sqlite` or `postgres`.
        driver = key(Form::Any);
        /// The SQLite file. If it is absolute, `data_dir` defaults to the directory `holdfast` beside it.
        path: Option<String> = key(Form::Text).local();
        /// PostgreSQL connection setting.
        host = key(Form::Any);
        /// PostgreSQL connection setting.
        port = key(Form::Any);
        /// PostgreSQL connection setting.
        database = key(Form::Any);
        /// PostgreSQL connection setting.
        user = key(Form::Any);
        /// PostgreSQL connection setting.
        password = key(Form::Any);
        /// PostgreSQL connection setting.
        ssl_mode = key(Form::Any);
        /// PostgreSQL connection setting.
        max_conns = key(Form::Any);
        /// PostgreSQL connection setting.
        min_conns = key(Form::Any);
        /// PostgreSQL connection setting.
        max_conn_lifetime = key(Form::Any);
    }
}
