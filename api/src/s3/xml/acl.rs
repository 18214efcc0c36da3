//! `AccessControlPolicy`.

use super::bucket::owner;
use super::read::{XmlError, XmlReader};
use super::write::XmlWriter;
use crate::port::Owner;

/// The ACL that gives the owner full control and grants nothing else.
pub(crate) fn private_acl(of: &Owner) -> String {
    XmlWriter::document(512, "AccessControlPolicy", |xml| {
        owner(xml, "Owner", of);
        xml.raw(&[
            "<AccessControlList><Grant>",
            r#"<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser">"#,
        ]);
        xml.text("ID", &of.id);
        xml.text("DisplayName", &of.display_name);
        xml.raw(&["</Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList>"]);
    })
}

/// Whether a document describes the ACL of [`private_acl`].
pub(crate) fn is_private_acl(bytes: &[u8], of: &Owner) -> Result<bool, XmlError> {
    let mut xml = XmlReader::document(bytes, &["AccessControlPolicy"])?;
    let (mut depth, mut grants) = (1, 0);
    while depth > 0 {
        let Some(child) = xml.child()? else {
            depth -= 1;
            continue;
        };
        match child.local_name().as_ref() {
            "Owner" | "AccessControlList" | "Grant" | "Grantee" => depth += 1,
            name => match (name, xml.text()?.trim()) {
                ("DisplayName", _) => {}
                ("ID", id) if id == &*of.id => {}
                ("Permission", "FULL_CONTROL") => grants += 1,
                _ => return Ok(false),
            },
        }
    }
    xml.end()?;
    Ok(grants > 0)
}
