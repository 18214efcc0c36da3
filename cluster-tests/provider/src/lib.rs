//! An S3 provider for tests and benchmarks: s3s-fs on a port of this machine.
