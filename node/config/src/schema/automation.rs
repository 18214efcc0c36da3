//! Schema of `lifecycle` and `notifications`.

use std::time::Duration;

use super::{ANY_COUNT, Form, POSITIVE_TIME, hours, key, millis, seconds};
use crate::Secret;
use crate::schema::field::List;

section! {
    struct LifecycleKeys {
        /// Time from the end of one run of all lifecycle rules to the start of the next.
        interval: Duration = key(POSITIVE_TIME).default("1h").live();
        /// The length of a day in all rules. For trying rules on a test cluster: a short day deletes data early.
        day_length: Option<Duration> = key(Form::Time(seconds(1), hours(24))).live();
        /// Objects deleted at a time.
        batch_size = key(ANY_COUNT).no_effect("objects are deleted 50 at a time");
        /// Rules that apply beside those of the buckets.
        rules: List<RuleKeys> = key(Form::Sections(RuleKeys::KEYS)).live();
    }
}

section! {
    struct RuleKeys {
        /// The start of `bucket/key`. `logs/tmp/` selects `tmp/` in the bucket `logs`.
        prefix: Option<String> = key(Form::Text).required().live();
        /// Age at which an object is deleted.
        expiration_days: Option<u32> = key(Form::Count(1, 36_500)).required().live();
        /// Tags that an object must have.
        tags = key(Form::Any)
            .not_built(&[], "only rules set on a bucket can filter by tag, so move the whole rule there");
    }
}

section! {
    struct NotificationKeys {
        /// Webhooks that receive an event for each changed object, and the events of backends; at most 16.
        endpoints: List<EndpointKeys> = key(Form::Sections(EndpointKeys::KEYS)).live();
        /// Undelivered events that each bucket keeps for its targets, and that the `endpoints` keep together. Beyond
        /// that, or when a `data_dir` is short of space, the oldest are dropped. Defaults to 1 GiB.
        max_backlog: Option<u64> = key(Form::Size(1 << 20, 1 << 40)).live();
    }
}

section! {
    struct EndpointKeys {
        /// An `http` or `https` URL of at most 1,000 bytes. Its path and query are never shown.
        url: Option<String> = key(Form::Url).required().live();
        /// Event types to send. A trailing `*` matches any suffix.
        events: Option<Vec<String>> = key(Form::Texts).required().live();
        /// Send only the events of keys, and of backends, whose name starts with this.
        prefix: Option<String> = key(Form::Text).live();
        /// Signs each body with HMAC-SHA256, in `X-Webhook-Signature`.
        secret: Option<Secret> = key(Form::Secret).live();
        /// Time limit of one request.
        timeout: Duration = key(Form::Time(millis(1), seconds(300))).default("5s").live();
        /// Drop an event after this many retries. If unset or 0, it is retried until it is delivered.
        max_retries: Option<u32> = key(Form::Count(0, 1_000_000)).live();
    }
}
