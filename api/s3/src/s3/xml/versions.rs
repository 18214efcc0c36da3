//! `VersioningConfiguration` and `ListVersionsResult`.

use super::bucket::owner;
use super::list::{ListEcho, contents};
use super::read::{XmlError, XmlReader, once};
use super::write::XmlWriter;
use crate::port::{VersionContent, VersionId, VersionPage, Versioning};
use crate::s3::time::iso8601;

pub(crate) fn versioning(state: Option<Versioning>) -> String {
    let status = state.map(|state| match state {
        Versioning::Enabled => "Enabled",
        Versioning::Suspended => "Suspended",
    });
    XmlWriter::document(128, "VersioningConfiguration", |xml| {
        xml.optional("Status", status);
    })
}

pub(crate) fn read_versioning(bytes: &[u8]) -> Result<Versioning, XmlError> {
    let mut xml = XmlReader::document(bytes, &["VersioningConfiguration"])?;
    let mut state = None;
    while let Some(child) = xml.child()? {
        // MinIO's extensions.
        for name in ["ExcludeFolders", "ExcludedPrefixes"] {
            if child.local_name().as_ref() == name {
                return Err(XmlError::NotImplemented(name));
            }
        }
        match (child.local_name().as_ref(), xml.text()?.trim()) {
            ("Status", "Enabled") => once(&mut state, Versioning::Enabled)?,
            ("Status", "Suspended") => once(&mut state, Versioning::Suspended)?,
            ("MfaDelete" | "MFADelete", "" | "Disabled") => {}
            ("MfaDelete" | "MFADelete", _) => return Err(XmlError::NotImplemented("MfaDelete")),
            _ => return Err(XmlError::Malformed("expected a Status of Enabled or Suspended")),
        }
    }
    xml.end()?;
    state.ok_or(XmlError::Malformed("Status is missing"))
}

pub(crate) fn version_list(
    echo: &ListEcho<'_>,
    key_marker: Option<&str>,
    version_marker: Option<&str>,
    page: &VersionPage,
) -> String {
    let encoding = echo.encoding;
    XmlWriter::document(512 + page.versions.len() * 400, "ListVersionsResult", |xml| {
        xml.text("Name", echo.bucket);
        xml.text("Prefix", &encoding.key(echo.prefix));
        xml.text("KeyMarker", &encoding.key(key_marker.unwrap_or_default()));
        xml.text("VersionIdMarker", version_marker.unwrap_or_default());
        if let Some((key, version)) = &page.next {
            xml.text("NextKeyMarker", &encoding.key(key));
            xml.optional("NextVersionIdMarker", version.as_ref().map(VersionId::as_str));
        }
        xml.number("MaxKeys", echo.max_keys);
        xml.optional(
            "Delimiter",
            echo.delimiter.map(|text| encoding.key(text)).as_deref(),
        );
        encoding.element(xml);
        xml.number("IsTruncated", page.next.is_some());
        for listed in &page.versions {
            let version = |xml: &mut XmlWriter| {
                xml.text("VersionId", listed.version.as_str());
                xml.number("IsLatest", listed.is_latest);
            };
            match &listed.content {
                VersionContent::Object(entry) => xml.element("Version", |xml| {
                    contents(
                        xml,
                        entry,
                        encoding,
                        Some(&page.owner),
                        listed.storage_class.as_deref(),
                    );
                    echo.metadata(xml, entry, Some(&listed.version));
                    version(xml);
                }),
                VersionContent::DeleteMarker(key, modified) => xml.element("DeleteMarker", |xml| {
                    xml.text("Key", &encoding.key(key.as_str()));
                    xml.text("LastModified", &iso8601(*modified));
                    owner(xml, "Owner", &page.owner);
                    version(xml);
                }),
            }
        }
        for prefix in &page.common_prefixes {
            xml.element("CommonPrefixes", |xml| xml.text("Prefix", &encoding.key(prefix)));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minio_exclusions_are_refused_by_name() {
        for (name, content) in [
            ("ExcludeFolders", "true"),
            ("ExcludedPrefixes", "<Prefix>a</Prefix>"),
        ] {
            let xml =
                format!("<VersioningConfiguration><{name}>{content}</{name}></VersioningConfiguration>");
            let refused = read_versioning(xml.as_bytes());
            assert!(matches!(refused, Err(XmlError::NotImplemented(element)) if element == name));
        }
    }
}
