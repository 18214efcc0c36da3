# Recording rules that serve the metric names of the IAM proxy and the encrypting proxy (s3proxy), so that their
# dashboards keep working. Counters are never summed across nodes, so `rate` still sees each restart.
# docs/reference/alerts.md#keep-the-proxies-dashboards lists the differences.
groups:
  - name: holdfast-iam-proxy-names
    interval: 15s
    rules:
      # The s3o_client_ series have `bucket` and `user`, but exist only on nodes that set `metrics.labels`.
      - record: s3_proxy_requests_total
        expr: |
          sum without (status_code) (label_replace(
            s3o_client_requests_total{job="holdfast"} or on (job, instance) s3o_requests_total{job="holdfast"},
            "code", "$1", "status_code", "(.*)"))
      - record: s3_proxy_request_duration_seconds_bucket
        expr: |
          s3o_client_request_duration_seconds_bucket{job="holdfast"}
            or on (job, instance) s3o_request_duration_seconds_bucket{job="holdfast"}
      - record: s3_proxy_request_duration_seconds_sum
        expr: |
          s3o_client_request_duration_seconds_sum{job="holdfast"}
            or on (job, instance) s3o_request_duration_seconds_sum{job="holdfast"}
      - record: s3_proxy_request_duration_seconds_count
        expr: |
          s3o_client_request_duration_seconds_count{job="holdfast"}
            or on (job, instance) s3o_request_duration_seconds_count{job="holdfast"}
      - record: s3_proxy_in_flight_requests
        expr: sum without (method) (s3o_inflight_requests{job="holdfast"})
      - record: s3_proxy_data_transfer_bytes_total
        expr: s3o_transfer_bytes_total{job="holdfast"}
      - record: s3_proxy_backend_latency_seconds_bucket
        expr: |
          label_replace(label_replace(label_replace(label_replace(s3o_backend_duration_seconds_bucket{job="holdfast"},
            "method", "GET", "operation", "get|list"), "method", "PUT", "operation", "put"),
            "method", "HEAD", "operation", "head"), "method", "DELETE", "operation", "delete")
      - record: s3_proxy_backend_latency_seconds_sum
        expr: |
          label_replace(label_replace(label_replace(label_replace(s3o_backend_duration_seconds_sum{job="holdfast"},
            "method", "GET", "operation", "get|list"), "method", "PUT", "operation", "put"),
            "method", "HEAD", "operation", "head"), "method", "DELETE", "operation", "delete")
      - record: s3_proxy_backend_latency_seconds_count
        expr: |
          label_replace(label_replace(label_replace(label_replace(s3o_backend_duration_seconds_count{job="holdfast"},
            "method", "GET", "operation", "get|list"), "method", "PUT", "operation", "put"),
            "method", "HEAD", "operation", "head"), "method", "DELETE", "operation", "delete")
      - record: s3_proxy_auth_errors_total
        expr: s3o_auth_errors_total{job="holdfast"}
      - record: s3_proxy_rbac_denied_total
        expr: s3o_access_denied_total{job="holdfast"}

  # The queries of s3proxy select service="s3proxy".
  - name: holdfast-s3proxy-names
    interval: 15s
    rules:
      - record: http_requests_total
        expr: |
          sum without (status_code) (
            label_replace(s3o_requests_total{job="holdfast"}, "status", "$1", "status_code", "(.*)"))
        labels: {service: s3proxy, path: "/:bucket/:key"}
      - record: http_request_duration_seconds_bucket
        expr: s3o_request_duration_seconds_bucket{job="holdfast"}
        labels: {service: s3proxy, path: "/:bucket/:key"}
      - record: http_request_duration_seconds_sum
        expr: s3o_request_duration_seconds_sum{job="holdfast"}
        labels: {service: s3proxy, path: "/:bucket/:key"}
      - record: http_request_duration_seconds_count
        expr: s3o_request_duration_seconds_count{job="holdfast"}
        labels: {service: s3proxy, path: "/:bucket/:key"}
      - record: errors_total
        expr: sum without (code) (label_replace(s3o_errors_total{job="holdfast"}, "type", "$1", "code", "(.*)"))
        labels: {service: s3proxy}
      - record: service_crashes_total
        expr: s3o_service_crashes_total{job="holdfast"}
        labels: {service: s3proxy}
      - record: s3proxy_encrypt_duration_seconds_bucket
        expr: s3o_encrypt_duration_seconds_bucket{job="holdfast"}
        labels: {service: s3proxy}
      - record: s3proxy_encrypt_duration_seconds_sum
        expr: s3o_encrypt_duration_seconds_sum{job="holdfast"}
        labels: {service: s3proxy}
      - record: s3proxy_encrypt_duration_seconds_count
        expr: s3o_encrypt_duration_seconds_count{job="holdfast"}
        labels: {service: s3proxy}
      - record: s3proxy_decrypt_duration_seconds_bucket
        expr: s3o_decrypt_duration_seconds_bucket{job="holdfast"}
        labels: {service: s3proxy}
      - record: s3proxy_decrypt_duration_seconds_sum
        expr: s3o_decrypt_duration_seconds_sum{job="holdfast"}
        labels: {service: s3proxy}
      - record: s3proxy_decrypt_duration_seconds_count
        expr: s3o_decrypt_duration_seconds_count{job="holdfast"}
        labels: {service: s3proxy}
      # These two are 0 until their first event, as they are in s3proxy.
      - record: s3proxy_upstream_errors_total
        expr: |
          sum without (operation, backend, reason, class) (s3o_backend_errors_total{job="holdfast"})
            or 0 * process_start_time_seconds{job="holdfast"}
        labels: {service: s3proxy}
      - record: s3proxy_throttled_total
        expr: |
          sum without () ({__name__=~"s3o_(rate_limit_rejections|admission_rejections|load_shed)_total",job="holdfast"})
            or 0 * process_start_time_seconds{job="holdfast"}
        labels: {service: s3proxy}
