//! Actions of S3 clients.

use super::classes::{CLASS_HEADER, CODED, COLD, STANDARD};
use super::model::{Bucket, NULL, Name, Object, digest};
use super::node::{Response, elements};
use super::observe::is_stored;
use super::world::World;

type Headers = Vec<(&'static str, &'static str)>;

pub(super) const CUSTOMER_KEY: [(&str, &str); 3] = [
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    (
        "x-amz-server-side-encryption-customer-key",
        "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s=",
    ),
    (
        "x-amz-server-side-encryption-customer-key-md5",
        "mT2HRsMGJ5IX5C+0rreZ8Q==",
    ),
];
const RETENTION: [(&str, &str); 2] = [
    ("x-amz-object-lock-mode", "COMPLIANCE"),
    ("x-amz-object-lock-retain-until-date", "2099-01-01T00:00:00.000Z"),
];
const LEGAL_HOLD: (&str, &str) = ("x-amz-object-lock-legal-hold", "ON");
const TAGGED: (&str, &str) = ("x-amz-tagging", "tag=first");
const TAGS: &str = "<Tagging><TagSet><Tag><Key>tag</Key><Value>NAME</Value></Tag></TagSet></Tagging>";

/// Bucket documents by subresource. `NAME` stands for the bucket.
pub(super) const DOCUMENTS: [(&str, &str); 3] = [
    ("tagging", TAGS),
    (
        "cors",
        "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>\
         <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
    ),
    (
        "policy",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*",
            "Action": "s3:PutObject", "Resource": "arn:aws:s3:::NAME/denied"}]}"#,
    ),
];

/// A write with random attributes.
struct Write {
    bucket: String,
    key: String,
    headers: Headers,
}

impl Write {
    fn new(world: &mut World) -> Option<Self> {
        let bucket = world.any_bucket()?;
        let mut options: Vec<&[_]> = vec![
            &[
                ("cache-control", "no-store"),
                ("x-amz-meta-colour", "red"),
                ("x-amz-website-redirect-location", "/moved"),
            ],
            &[(CLASS_HEADER, CODED)],
            &[TAGGED],
            &CUSTOMER_KEY,
        ];
        if world.model.bucket(&bucket).has_lock() {
            options.extend([&RETENTION[..], &[LEGAL_HOLD]]);
        }
        options.retain(|_| world.rng.u8(..4) == 0);
        Some(Self {
            bucket,
            key: format!("key{}", world.rng.u8(..3)),
            headers: options.concat(),
        })
    }

    /// Uses the default key of SSE-KMS, which needs encryption.
    fn with_kms(mut self, world: &World) -> Option<Self> {
        self.headers.retain(|header| !CUSTOMER_KEY.contains(header));
        self.headers.push(super::named_keys::KMS);
        (world.config["encryption"]["enabled"] == true).then_some(self)
    }

    fn path(&self) -> String {
        format!("/{}/{}", self.bucket, self.key)
    }

    fn record(self, world: &mut World, response: &Response, body: String) -> (Name, Object) {
        let stored = self.headers.iter().filter(|(name, _)| is_stored(name));
        let mut object = Object {
            body: Some(body),
            headers: stored.map(|&(name, value)| (name.into(), value.into())).collect(),
            tag: self.headers.contains(&TAGGED).then(|| "first".to_owned()),
        };
        let default = world.config["default_storage_class"].as_str().unwrap_or(STANDARD);
        let class = object
            .headers
            .remove(CLASS_HEADER)
            .unwrap_or_else(|| default.to_owned());
        if class != STANDARD {
            object.headers.insert(CLASS_HEADER.to_owned(), class);
        }
        let name = Name {
            bucket: self.bucket,
            key: self.key,
            id: version_id(response),
        };
        world.model.add(&name, Some(object.clone()));
        (name, object)
    }
}

pub(super) fn version_id(response: &Response) -> String {
    response.header("x-amz-version-id").unwrap_or(NULL).to_owned()
}

pub(super) fn put(world: &mut World) -> Option<()> {
    let write = Write::new(world)?;
    let body = world.new_body();
    put_body(world, write, &body)
}

/// Puts a body that is long enough to be compressed and encoded.
pub(super) fn put_coded(world: &mut World) -> Option<()> {
    put_coded_text(world, 20_000)
}

pub(super) fn put_coded_text(world: &mut World, length: usize) -> Option<()> {
    let mut write = Write::new(world)?;
    write.headers = vec![(CLASS_HEADER, CODED)];
    let body = world.new_text(length);
    put_body(world, write, &body)
}

fn put_body(world: &mut World, write: Write, body: &[u8]) -> Option<()> {
    let response = world.change(&format!("PUT {}", write.path()), &write.headers, body)?;
    let (name, object) = write.record(world, &response, digest(body));
    world.puts.push((world.now(), name, object));
    Some(())
}

/// Uploads two parts, and completes the upload with the second.
pub(super) fn upload_in_parts(world: &mut World) -> Option<()> {
    let write = Write::new(world)?;
    upload(world, write)
}

pub(super) fn put_with_kms(world: &mut World) -> Option<()> {
    let write = Write::new(world)?.with_kms(world)?;
    let body = world.new_body();
    put_body(world, write, &body)
}

pub(super) fn copy_with_kms(world: &mut World) -> Option<()> {
    let (source, body) = any_source(world)?;
    let write = Write::new(world)?.with_kms(world)?;
    copy_from(world, write, &source, body)
}

pub(super) fn upload_with_kms(world: &mut World) -> Option<()> {
    let write = Write::new(world)?.with_kms(world)?;
    upload(world, write)
}

fn upload(world: &mut World, write: Write) -> Option<()> {
    let created = world.change(&format!("POST {}?uploads", write.path()), &write.headers, b"")?;
    let target = format!(
        "{}?uploadId={}",
        write.path(),
        elements(created.text(), "UploadId").concat()
    );
    let key: Headers = CUSTOMER_KEY
        .into_iter()
        .filter(|header| write.headers.contains(header))
        .collect();
    let body = world.new_body();
    world.change(&format!("PUT {target}&partNumber=1"), &key, b"unlisted")?;
    let part = world.change(&format!("PUT {target}&partNumber=2"), &key, &body)?;
    // A restore can go back to the time when the upload was open.
    world
        .bodies
        .entry(write.key.clone())
        .or_default()
        .insert(digest(&body));
    world.end_action();
    let response = complete(world, &target, part.header("etag").unwrap())?;
    write.record(world, &response, digest(&body));
    Some(())
}

pub(super) fn complete(world: &mut World, target: &str, etag: &str) -> Option<Response> {
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>2</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    world.change(&format!("POST {target}"), &[], list.as_bytes())
}

/// A version that can be copied, and the digest of its body.
fn any_source(world: &mut World) -> Option<(Name, String)> {
    let (source, version) = world.any_version()?;
    let body = version
        .object
        .filter(|object| !object.headers.contains_key(CUSTOMER_KEY[0].0))?
        .body?;
    Some((source, body))
}

pub(super) fn copy(world: &mut World) -> Option<()> {
    let (source, body) = any_source(world)?;
    let write = Write::new(world)?;
    copy_from(world, write, &source, body)
}

/// Copies a version onto its own key, in another class.
pub(super) fn change_class(world: &mut World) -> Option<()> {
    let (source, body) = any_source(world).filter(|(name, _)| name.key.starts_with("key"))?;
    let class = match world.model.get(&source)?.class() {
        STANDARD => CODED,
        CODED => COLD,
        _ => STANDARD,
    };
    let write = Write {
        bucket: source.bucket.clone(),
        key: source.key.clone(),
        headers: vec![(CLASS_HEADER, class)],
    };
    copy_from(world, write, &source, body)
}

fn copy_from(world: &mut World, write: Write, source: &Name, body: String) -> Option<()> {
    let source = source.target();
    let mut headers = vec![
        ("x-amz-copy-source", source.as_str()),
        ("x-amz-metadata-directive", "REPLACE"),
        ("x-amz-tagging-directive", "REPLACE"),
    ];
    headers.extend(&write.headers);
    world.note(&format!("from {source}"));
    let response = world.change(&format!("PUT {}", write.path()), &headers, b"")?;
    let (name, object) = write.record(world, &response, body);
    // A copy onto the version `null` of a PUT can have its bytes, but is another version.
    world
        .puts
        .retain(|(_, put, written)| *put != name || written.body != object.body);
    Some(())
}

pub(super) fn delete(world: &mut World) -> Option<()> {
    let (mut name, _) = world.any_version()?;
    name.id = version_id(&world.change(&format!("DELETE /{}/{}", name.bucket, name.key), &[], b"")?);
    if world.model.bucket(&name.bucket).versioning.is_empty() {
        world.model.remove(&name);
    } else {
        world.model.add(&name, None);
    }
    Some(())
}

pub(super) fn delete_version(world: &mut World) -> Option<()> {
    let (name, _) = world.any_version()?;
    destroy(world, &name)
}

pub(super) fn destroy(world: &mut World, name: &Name) -> Option<()> {
    let line = format!("DELETE {}", name.target());
    if world.model.get(name)?.is_locked() {
        assert_eq!(world.send(&line, &[], b"").status, 403, "{line}");
        return None;
    }
    world.change(&line, &[], b"")?;
    world.model.remove(name);
    Some(())
}

pub(super) fn tag(world: &mut World) -> Option<()> {
    let (name, _) = world
        .any_version()
        .filter(|(_, version)| version.object.is_some())?;
    let value = world.new_name("tag");
    world.change(
        &format!("PUT {}&tagging", name.target()),
        &[],
        TAGS.replace("NAME", &value).as_bytes(),
    )?;
    world.model.object(&name)?.tag = Some(value);
    Some(())
}

pub(super) fn lock_version(world: &mut World) -> Option<()> {
    // An imported version cannot be locked until it is copied.
    let (name, _) = world
        .any_version()
        .filter(|(name, version)| version.object.is_some() && name.key.starts_with("key"))?;
    world.model.bucket(&name.bucket).has_lock().then_some(())?;
    let [(_, mode), (_, until)] = RETENTION;
    let retention =
        format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>");
    world.change(
        &format!("PUT {}&retention", name.target()),
        &[],
        retention.as_bytes(),
    )?;
    world
        .model
        .object(&name)?
        .headers
        .extend(RETENTION.map(|(name, value)| (name.into(), value.into())));
    Some(())
}

pub(super) fn create_bucket(world: &mut World) -> Option<()> {
    let name = world.new_name("bucket");
    world.change(&format!("PUT /{name}"), &[], b"")?;
    world.bucket_names.push(name.clone());
    world.model.buckets.insert(name, Bucket::default());
    Some(())
}

pub(super) fn delete_bucket(world: &mut World) -> Option<()> {
    let bucket = world.any_bucket()?;
    for (name, _) in world
        .model
        .versions()
        .iter()
        .filter(|(name, _)| name.bucket == bucket)
    {
        destroy(world, name)?;
    }
    if !world.model.bucket(&bucket).snapshots.is_empty() {
        assert_eq!(world.send(&format!("DELETE /{bucket}"), &[], b"").status, 409);
        return None;
    }
    world.change(&format!("DELETE /{bucket}"), &[], b"")?;
    world.model.buckets.remove(&bucket);
    for buckets in world.model.users.values_mut() {
        buckets.remove(&bucket);
    }
    world.model.buckets.is_empty().then(|| create_bucket(world))?
}

pub(super) fn toggle_versioning(world: &mut World) -> Option<()> {
    let name = world.any_bucket()?;
    let bucket = world.model.bucket(&name);
    let suspends = bucket.versioning == "Enabled" && !bucket.has_lock() && !world.is_replicated(&name);
    set_versioning(world, &name, if suspends { "Suspended" } else { "Enabled" })
}

pub(super) fn set_versioning(world: &mut World, bucket: &str, status: &str) -> Option<()> {
    let body = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    world.change(&format!("PUT /{bucket}?versioning"), &[], body.as_bytes())?;
    world.model.bucket(bucket).versioning = status.to_owned();
    Some(())
}

pub(super) fn enable_lock(world: &mut World) -> Option<()> {
    let bucket = world.any_bucket()?;
    set_versioning(world, &bucket, "Enabled")?;
    let text =
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    put_document(world, &bucket, "object-lock", text)
}

pub(super) fn toggle_document(world: &mut World) -> Option<()> {
    let bucket = world.any_bucket()?;
    let (kind, text) = world.rng.choice(DOCUMENTS)?;
    match world.model.bucket(&bucket).documents.remove(kind) {
        Some(_) => world
            .change(&format!("DELETE /{bucket}?{kind}"), &[], b"")
            .map(drop),
        None => put_document(world, &bucket, kind, &text.replace("NAME", &bucket)),
    }
}

fn put_document(world: &mut World, bucket: &str, kind: &'static str, text: &str) -> Option<()> {
    world.change(&format!("PUT /{bucket}?{kind}"), &[], text.as_bytes())?;
    // The server normalizes documents.
    let stored = world.get(&format!("/{bucket}?{kind}")).ok();
    world
        .model
        .bucket(bucket)
        .documents
        .insert(kind, digest(&stored.body));
    Some(())
}
