//! Schema of `server`: the S3 listener.

use super::{ANY_COUNT, ANY_TIME, Form, Key, POSITIVE_TIME, hours, seconds};

const BESIDE_FILES: &str = "requires cert_file and key_file, and is rejected without them";

const ADMISSION: &str = "in-flight requests cannot be limited yet (see server.max_connections)";

pub(super) const SERVER: &[Key] = &[
    Key::new("listen_addr", Form::Address, "Listen address for S3; `:9000` listens on every interface.")
        .default("0.0.0.0:9000")
        .local(),
    Key::new("region", Form::Text, "Region that signatures must use and that responses report. If unset, any region is accepted and `us-east-1` is reported."),
    Key::new("domain", Form::Text, "Domain for virtual-hosted-style requests (`bucket.DOMAIN`). Path-style requests always work."),
    Key::new("max_object_size", Form::Size(1, 5 << 30), "Maximum size of a single PUT or part. Multipart objects can be larger.")
        .default("5GiB"),
    Key::new("backend_timeout", Form::Time(seconds(1), hours(1)), "How long a backend request can go without progress (on a hung disk, for example) before it fails. Limits stalls, not total transfer time.")
        .default("30s"),
    Key::new("read_timeout", POSITIVE_TIME, "How long a client sending a body can send nothing, or average less than 256 bytes per second. Limits stalls, not total transfer time.")
        .default("60s")
        .local(),
    Key::new("write_timeout", POSITIVE_TIME, "How long a client receiving a response can read nothing, or average less than 256 bytes per second. Limits stalls, not total transfer time.")
        .default("60s")
        .local(),
    Key::new("idle_timeout", POSITIVE_TIME, "Maximum idle time between requests on a connection. Set it higher than the idle timeout of any proxy in front.")
        .default("120s")
        .local(),
    Key::new("read_header_timeout", POSITIVE_TIME, "Maximum time from the first to the last byte of the request headers.")
        .default("10s")
        .local(),
    Key::new("max_header_bytes", Form::Size(8 << 10, 2 << 20), "Maximum size of the request headers; larger requests get 431. S3 requests are limited to 16 KiB regardless of this value.")
        .default("64KiB")
        .local(),
    Key::new("max_connections", Form::Count(1, 1_000_000), "Maximum number of open connections. Additional connections wait until one closes.")
        .default("4096")
        .local(),
    Key::new("body_memory", Form::Size(16 << 20, 1 << 40), "Memory budget for all request and response bodies in flight. When it is exhausted, requests wait and fail with 503 SlowDown after 5 s. One user can take at most three quarters of it. A streaming body takes about 1.5 MiB regardless of its size and speed; a small body takes its own length.")
        .default("256MiB")
        .local(),
    Key::new("shutdown_delay", ANY_TIME, "How long the node keeps serving after SIGTERM while `/health/ready` returns 503, so that load balancers can stop routing to it.")
        .default("0s")
        .local(),
    Key::new("drain_timeout", ANY_TIME, "How long in-flight requests have to finish after `shutdown_delay`.")
        .default("20s")
        .local(),
    Key::new("presigned_v2", Form::Flag, "Serve URLs presigned with Signature Version 2, the default of boto3, aws-cli 1 and `s3cmd signurl`.")
        .default("true")
        .local(),
    Key::new("root_health", Form::Flag, "Return 200 instead of an error for an unsigned `GET /`, for health checks that cannot use another path.")
        .default("false")
        .local(),
    Key::new("tls", Form::Section(TLS), "TLS for the S3 listener. The certificate and key are re-read on reload.").local(),
    Key::new("max_concurrent_requests", ANY_COUNT, "Maximum requests in flight.").not_built(&["0"], ADMISSION),
    Key::new("max_concurrent_reads", ANY_COUNT, "Maximum reads in flight.").not_built(&["0"], ADMISSION),
    Key::new("max_concurrent_writes", ANY_COUNT, "Maximum writes in flight.").not_built(&["0"], ADMISSION),
    Key::new("load_shed_threshold", Form::Ratio, "Fraction of the limit above which requests are shed at random.")
        .not_built(&["0"], ADMISSION),
    Key::new("admission_wait", ANY_TIME, "How long a request waits for admission.").not_built(&["0s"], ADMISSION),
    Key::new("log_level", Form::Any, "The log level.").gone("use logging.level instead"),
];

const TLS: &[Key] = &[
    Key::new(
        "cert_file",
        Form::Path,
        "Certificate chain (PEM), server certificate first.",
    )
    .local(),
    Key::new(
        "key_file",
        Form::Path,
        "Private key (PEM). Rejected if other users can read it.",
    )
    .local(),
    Key::new(
        "min_version",
        Form::Choice(&["1.2", "1.3"]),
        "Minimum TLS version.",
    )
    .default("1.2")
    .local()
    .goes_with(BESIDE_FILES),
    Key::new(
        "http2",
        Form::Flag,
        "Offer HTTP/2. Off by default because S3 clients gain nothing from it. Each HTTP/2 connection can use 1 MiB in addition to `server.body_memory`.",
    )
    .default("false")
    .local()
    .goes_with(BESIDE_FILES),
    Key::new(
        "client_ca_file",
        Form::Path,
        "CA certificates for client authentication (PEM). If set, every client must present a certificate, including for `/health`.",
    )
    .local()
    .goes_with(BESIDE_FILES),
];
