//! The responses of STS and IAM.

use serde_json::Value;

use super::write::XmlWriter;
use crate::port::{Caller, RequestId, Session, SessionParent};
use crate::s3::error::S3Error;
use crate::s3::time::iso8601;

const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
const IAM_NAMESPACE: &str = "https://iam.amazonaws.com/doc/2010-05-08/";
/// A cluster has no accounts, but clients expect twelve digits.
const ACCOUNT: &str = "000000000000";

/// The response of an action that issues a session.
pub(crate) fn credentials(action: &str, session: &Session, id: RequestId) -> String {
    response(NAMESPACE, action, id, |xml| {
        xml.element("Credentials", |xml| {
            xml.text("AccessKeyId", &session.credential.access_key);
            xml.text("SecretAccessKey", session.credential.secret.expose());
            xml.text("SessionToken", session.token.expose());
            xml.text("Expiration", &iso8601(session.expires));
        });
        xml.element("AssumedRoleUser", |xml| {
            xml.text("Arn", &session_arn(session));
            xml.text("AssumedRoleId", &session.credential.user);
        });
        if let SessionParent::Roles { issuer, subject, .. } = &session.parent {
            xml.text("SubjectFromWebIdentityToken", subject);
            xml.text("Provider", issuer);
        }
    })
}

pub(crate) fn caller_identity(caller: &Caller, id: RequestId) -> String {
    let arn = match caller.session() {
        Some(session) => session_arn(session),
        None => format!("arn:aws:iam::{ACCOUNT}:user/{}", caller.user()),
    };
    response(NAMESPACE, "GetCallerIdentity", id, |xml| {
        xml.text("Arn", &arn);
        xml.text("UserId", caller.user());
        xml.text("Account", ACCOUNT);
    })
}

/// `action` and the names of the fields are not escaped.
pub(crate) fn iam_result(action: &str, result: &Value, id: RequestId) -> String {
    response(IAM_NAMESPACE, action, id, |xml| fields(xml, result))
}

fn fields(xml: &mut XmlWriter, object: &Value) {
    for (name, value) in object.as_object().into_iter().flatten() {
        field(xml, name, value);
    }
}

fn field(xml: &mut XmlWriter, name: &str, value: &Value) {
    match value {
        Value::Null => {}
        Value::String(text) => xml.text(name, text),
        Value::Bool(_) | Value::Number(_) => xml.number(name, value),
        Value::Object(_) => xml.element(name, |xml| fields(xml, value)),
        Value::Array(items) => xml.element(name, |xml| {
            items.iter().for_each(|item| field(xml, "member", item));
        }),
    }
}

pub(crate) fn error(error: &S3Error, id: RequestId) -> String {
    let is_ours = error.code().status().is_server_error();
    document(NAMESPACE, "ErrorResponse", |xml| {
        xml.element("Error", |xml| {
            xml.text("Type", if is_ours { "Receiver" } else { "Sender" });
            xml.text("Code", error.name());
            xml.text("Message", error.message());
        });
        xml.number("RequestId", id);
    })
}

fn session_arn(session: &Session) -> String {
    let role = match &session.parent {
        SessionParent::Key(_) => session.credential.user.to_string(),
        SessionParent::Roles { roles, .. } => roles.join(","),
    };
    format!("arn:aws:sts::{ACCOUNT}:assumed-role/{role}/{}", session.name)
}

fn response(namespace: &str, action: &str, id: RequestId, result: impl FnOnce(&mut XmlWriter)) -> String {
    document(namespace, &format!("{action}Response"), |xml| {
        xml.element(&format!("{action}Result"), result);
        xml.element("ResponseMetadata", |xml| xml.number("RequestId", id));
    })
}

fn document(namespace: &str, root: &str, content: impl FnOnce(&mut XmlWriter)) -> String {
    let mut xml = XmlWriter::readable_fragment(1024);
    xml.raw(&["<", root, " xmlns=\"", namespace, "\">"]);
    content(&mut xml);
    xml.raw(&["</", root, ">"]);
    xml.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iam_lists_have_members_and_omit_nulls() {
        let mut xml = XmlWriter::readable_fragment(0);
        fields(&mut xml, &serde_json::json!({"A": [{"B": "<"}, true], "C": null}));
        assert_eq!(
            xml.finish(),
            "<A><member><B>&lt;</B></member><member>true</member></A>"
        );
    }
}
