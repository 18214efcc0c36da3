//! Generates the OpenAPI document from the `.proto` files and the table of endpoints.

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Value, json};
use tonic::Status;

use super::{PREFIX, orchestrator, rpc};

pub(super) fn document() -> Result<Value, Status> {
    let content = |schema: Value| json!({"application/json": {"schema": schema}});
    let responses = |schema| {
        let error = json!({"type": "object", "properties": {"error": {"type": "string"}}});
        json!({
            "2XX": {"description": "Success", "content": content(schema)},
            "default": {"description": "Failure", "content": content(error)},
        })
    };
    let mut paths = json!({});
    let mut schemas = json!({});
    for method in rpc::methods()? {
        let service = method.parent_service();
        paths[format!("{PREFIX}/v1/{}/{}", service.name(), method.name())]["post"] = json!({
            "operationId": method.name(),
            "tags": [service.name()],
            "description": comment(&method.parent_file(), method.path()),
            "requestBody": {"content": content(message(&method.input(), &mut schemas))},
            "responses": responses(message(&method.output(), &mut schemas)),
        });
    }
    for endpoint in orchestrator::endpoints() {
        let name = json!({"name": "name", "in": "path", "required": true, "schema": {"type": "string"}});
        paths[format!("{PREFIX}{}", endpoint.path)][endpoint.method] = json!({
            "tags": ["s3-orchestrator"],
            "description": endpoint.description,
            "parameters": Vec::from_iter(endpoint.path.contains("{name}").then_some(name)),
            "responses": responses(json!({"type": "object"})),
        });
    }
    Ok(json!({
        "openapi": "3.1.0",
        "info": {"title": "Holdfast admin API", "version": env!("CARGO_PKG_VERSION")},
        "paths": paths,
        "components": {"schemas": schemas, "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}, "accessKey": {"type": "http", "scheme": "basic"}}},
        "security": [{"token": []}, {"accessKey": []}],
    }))
}

/// Adds a message and those that it contains to `schemas`, and returns a reference to it.
fn message(descriptor: &MessageDescriptor, schemas: &mut Value) -> Value {
    let name = descriptor.name();
    if schemas.get(name).is_none() {
        schemas[name] = json!({"type": "object", "properties": {}});
        for descriptor in descriptor.fields() {
            let mut schema = field(&descriptor, schemas);
            schema["description"] = comment(&descriptor.parent_file(), descriptor.path()).into();
            schemas[name]["properties"][descriptor.name()] = schema;
        }
    }
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn field(descriptor: &FieldDescriptor, schemas: &mut Value) -> Value {
    let schema = match descriptor.kind() {
        Kind::Message(entry) if descriptor.is_map() => {
            json!({"type": "object", "additionalProperties": field(&entry.map_entry_value_field(), schemas)})
        }
        Kind::Message(inner) => message(&inner, schemas),
        Kind::Enum(values) => {
            json!({"type": "string", "enum": Vec::from_iter(values.values().map(|value| value.name().to_owned()))})
        }
        Kind::Bool => json!({"type": "boolean"}),
        Kind::String => json!({"type": "string"}),
        Kind::Bytes => json!({"type": "string", "contentEncoding": "base64"}),
        Kind::Float | Kind::Double => json!({"type": "number"}),
        _ => json!({"type": "integer"}),
    };
    if descriptor.is_list() {
        json!({"type": "array", "items": schema})
    } else {
        schema
    }
}

fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut locations = file
        .file_descriptor_proto()
        .source_code_info
        .iter()
        .flat_map(|info| &info.location);
    let text = locations
        .find(|location| location.path == path)
        .map_or("", |location| location.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_describes_calls_and_withholds_those_that_return_secrets() {
        let document = document().unwrap();
        let paths = &document["paths"];
        let schemas = &document["components"]["schemas"];
        assert!(
            paths["/admin/api/v1/Keys/ListKeys"]["post"]["description"]
                .as_str()
                .unwrap()
                .starts_with("The master key")
        );
        assert_eq!(
            schemas["KeyList"]["properties"]["buckets"]["items"]["$ref"],
            "#/components/schemas/BucketKey"
        );
        assert!(paths["/admin/api/backends/{name}/drain"]["delete"].is_object());
        assert!(schemas.get("IssuedToken").is_none() && schemas.get("BackupPiece").is_none());
    }
}
