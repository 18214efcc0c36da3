//! The metrics that `metrics.labels` can break down by bucket and user.

use std::collections::HashMap;
use std::sync::Arc;

use api_s3::s3::{ErrorCode, RequestRecord};
use metrics::{Counter, counter, histogram};
use node_common::names;
use node_config::RequestLabels;
use parking_lot::Mutex;

/// The label value beyond `metrics.max_label_sets`. Not a valid bucket name.
const OTHER: &str = "(other)";

pub(super) struct ClientMetrics {
    labels: RequestLabels,
    unlabelled: Arc<Series>,
    labelled: Mutex<HashMap<(String, String), Arc<Series>>>,
}

struct Series {
    bucket: String,
    user: String,
    bytes_in: Counter,
    bytes_out: Counter,
}

impl Series {
    fn new(bucket: &str, user: &str) -> Arc<Self> {
        let bucket = bucket.to_owned();
        let user = user.to_owned();
        let [bytes_in, bytes_out] = ["in", "out"].map(|direction| {
            counter!(names::TRANSFER_BYTES, "direction" => direction, "bucket" => bucket.clone(), "user" => user.clone())
        });
        Arc::new(Self {
            bucket,
            user,
            bytes_in,
            bytes_out,
        })
    }
}

impl ClientMetrics {
    pub(super) fn new(labels: RequestLabels) -> Self {
        Self {
            labels,
            unlabelled: Series::new("", ""),
            labelled: Mutex::default(),
        }
    }

    pub(super) fn count(&self, record: &RequestRecord, status: u16) {
        let labelled = self.labelled(record);
        let Series {
            bucket,
            user,
            bytes_in,
            bytes_out,
        } = &**labelled.as_ref().unwrap_or(&self.unlabelled);
        bytes_in.increment(record.bytes_in);
        bytes_out.increment(record.bytes_out);
        if record.error == Some(ErrorCode::AccessDenied) && record.user.is_some() {
            counter!(names::ACCESS_DENIED, "bucket" => bucket.clone(), "user" => user.clone()).increment(1);
        }
        if self.labels.bucket || self.labels.user {
            let method = names::METHODS[names::method_index(&record.method)];
            let status = status.to_string();
            let labels = [
                ("method", method.to_owned()),
                ("status_code", status),
                ("bucket", bucket.clone()),
                ("user", user.clone()),
            ];
            counter!(names::CLIENT_REQUESTS, &labels).increment(1);
            if self.labels.bucket {
                histogram!(names::CLIENT_REQUEST_DURATION, "method" => method, "bucket" => bucket.clone())
                    .record(record.duration);
            }
        }
    }

    /// Only authenticated requests create series, so that strangers cannot use them up.
    fn labelled(&self, record: &RequestRecord) -> Option<Arc<Series>> {
        let RequestLabels {
            bucket: by_bucket,
            user: by_user,
            max_sets,
            ..
        } = self.labels;
        let user = record.user.as_deref().filter(|_| by_bucket || by_user)?;
        let is_name = !matches!(
            record.error,
            Some(ErrorCode::NoSuchBucket | ErrorCode::InvalidBucketName)
        );
        let bucket = record
            .bucket
            .as_ref()
            .filter(|_| is_name)
            .map_or("", |bucket| bucket.as_str());
        let key = |bucket: &str, user: &str| {
            let label = |is_on, value: &str| if is_on { value.to_owned() } else { String::new() };
            (label(by_bucket, bucket), label(by_user, user))
        };
        let (mut key, other, mut all) = (key(bucket, user), || key(OTHER, OTHER), self.labelled.lock());
        if all.len() >= max_sets && !all.contains_key(&key) {
            key = other();
        }
        Some(Arc::clone(
            all.entry(key)
                .or_insert_with_key(|(bucket, user)| Series::new(bucket, user)),
        ))
    }
}
