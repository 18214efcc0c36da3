apiVersion: v2
name: holdfast
description: An S3 gateway, as a Raft cluster or as a stateless encrypting proxy
type: application
# Both equal the workspace version in Cargo.toml.
version: 0.8.0
appVersion: "0.8.0"
