# Holdfast on Nomad 1.7 or later, with secrets and the master key in Vault. See docs/guides/containers.md#run-on-nomad, which also says how
# to create the host volumes: this job does not create them.

variable "count" {
  description = "Number of nodes: 1, 3 or 5. Each needs a host volume and a certificate."
  type        = number
}

variable "image" {
  description = "Image for the Docker driver, as NAME:VERSION. Nomad always pulls an untagged one. If empty, the exec driver runs `binary`."
  type        = string
  default     = ""
}

variable "binary" {
  type    = string
  default = "/usr/bin/holdfast"
}

variable "vault_address" {
  type    = string
  default = "https://vault.service.consul:8200"
}

variable "hostname" {
  description = "The name under which Traefik serves S3."
  type        = string
  default     = "s3.example.com"
}

variable "service_provider" {
  description = "The catalog in which Traefik and the nodes find the nodes: nomad or consul."
  type        = string
  default     = "nomad"
}

variable "metrics_address" {
  description = "Where each node serves metrics, which need no login. If empty, every S3 client can read them on the S3 port."
  type        = string
  default     = "127.0.0.1:9300"
}

# The next three are empty by default, so that this job keeps the settings of an existing cluster. Their values for
# "if empty" apply from feature level 11, as in every new cluster; below it, these protections are off.
variable "history_window" {
  description = "How long deletes and overwrites can be undone, or 0s for no history. If empty, 24h."
  type        = string
  default     = ""
}

# With or without it, backups cost up to 86,400 PUTs and as many GETs in a busy month, and are read back daily.
variable "restore_window" {
  description = "How far back a metadata backup restores every object. If empty, 24h."
  type        = string
  default     = ""
}

variable "scrubber_period" {
  description = "Download and verify one chunk of every replica once in this time. If empty, 720h, with the default scrubber_mode."
  type        = string
  default     = ""
}

locals {
  args = ["serve", "--config", "$${NOMAD_SECRETS_DIR}/holdfast.yaml"]

  # Files in the secrets directory, and their keys in Vault. INDEX is the allocation index.
  files = {
    "ca.crt"         = "ca_crt"
    "cluster.secret" = "cluster_secret"
    "node.crt"       = "node_INDEX_crt"
    "node.key"       = "node_INDEX_key"
    "vault-ca.crt"   = "vault_ca"
  }

  # Template actions that loop over the other nodes, by service provider.
  other_nodes = {
    nomad  = "{{ range nomadService `holdfast-peers` }}{{ if ne .AllocID (env `NOMAD_ALLOC_ID`) }}"
    consul = "{{ range service `holdfast-peers|any` }}{{ if ne .Address (env `NOMAD_IP_peers`) }}"
  }
}

job "holdfast" {
  type = "service"

  update {
    max_parallel      = 1
    health_check      = "checks"
    min_healthy_time  = "15s"
    healthy_deadline  = "5m"
    progress_deadline = "10m"
    auto_revert       = true
  }

  group "node" {
    count = var.count

    constraint {
      distinct_hosts = true
    }

    # A node's metadata is on its machine, so it always restarts in place.
    restart {
      attempts = 10
      interval = "5m"
      delay    = "5s"
      mode     = "delay"
    }

    # Allocation N runs on the client that has the host volume holdfast[N].
    volume "metadata" {
      type      = "host"
      source    = "holdfast"
      per_alloc = true
    }

    network {
      mode = "host"
      port "s3" { static = 9000 }
      port "peers" { static = 9100 }
      port "admin" { static = 9200 }
    }

    service {
      name     = "holdfast"
      provider = var.service_provider
      port     = "s3"
      tags = [
        "traefik.enable=true",
        "traefik.http.routers.holdfast.rule=Host(`${var.hostname}`)",
        "traefik.http.routers.holdfast.entrypoints=websecure",
        "traefik.http.routers.holdfast.tls=true",
        "traefik.http.services.holdfast.loadbalancer.healthcheck.path=/health/ready",
        "traefik.http.services.holdfast.loadbalancer.healthcheck.interval=2s",
      ]

      check {
        name     = "live"
        type     = "http"
        path     = "/health"
        interval = "10s"
        timeout  = "3s"
      }

      check {
        name     = "ready"
        type     = "http"
        path     = "/health/ready"
        interval = "2s"
        timeout  = "2s"
      }
    }

    service {
      name     = "holdfast-peers"
      provider = var.service_provider
      port     = "peers"
    }

    task "holdfast" {
      driver = var.image == "" ? "exec" : "docker"
      user   = "holdfast"

      dynamic "config" {
        for_each = var.image == "" ? [var.binary] : []
        content {
          command = config.value
          args    = local.args
        }
      }

      dynamic "config" {
        for_each = var.image == "" ? [] : [var.image]
        content {
          image        = config.value
          args         = local.args
          network_mode = "host"

          # The image's check connects to 127.0.0.1, where this node does not listen. The service has its own checks.
          healthchecks {
            disable = true
          }
        }
      }

      # Nomad logs in with the workload identity and renews the token. Holdfast reads the token file on each use.
      vault {
        role        = "holdfast"
        env         = false
        change_mode = "noop"
      }

      volume_mount {
        volume      = "metadata"
        destination = "/var/lib/holdfast"
      }

      # A changed secret reloads the node. A restart would stop all nodes within seconds of each other.
      template {
        destination   = "secrets/holdfast.yaml"
        perms         = "0400"
        uid           = 10001
        change_mode   = "signal"
        change_signal = "SIGHUP"
        data          = <<EOT
{{- $secrets := env "NOMAD_SECRETS_DIR" }}
{{- with secret "secret/data/holdfast" }}{{ with .Data.data -}}
node_name: node-{{ env "NOMAD_ALLOC_INDEX" }}
data_dir: /var/lib/holdfast/metadata

server:
  listen_addr: "{{ env "NOMAD_ADDR_s3" }}"
  shutdown_delay: 5s
{{- if "${var.metrics_address}" }}

metrics:
  address: "${var.metrics_address}"
{{- end }}

cluster:
  peer_addr: "{{ env "NOMAD_ADDR_peers" }}"
  admin_addr: "{{ env "NOMAD_ADDR_admin" }}"
  discovery:
    founder: node-0
    addresses_file: {{ env "NOMAD_TASK_DIR" }}/peers
  secret_file: {{ $secrets }}/cluster.secret
  tls:
    ca_file: {{ $secrets }}/ca.crt
    cert_file: {{ $secrets }}/node.crt
    key_file: {{ $secrets }}/node.key

backends:
  - name: provider
    endpoint: {{ .s3_endpoint | toJSON }}
    region: {{ .s3_region | toJSON }}
    bucket: {{ .s3_bucket | toJSON }}
    access_key_id: {{ .s3_access_key | toJSON }}
    secret_access_key: {{ .s3_secret_key | toJSON }}
    force_path_style: true

encryption:
  enabled: true
  vault:
    address: ${var.vault_address}
    key_name: holdfast
    token_file: {{ $secrets }}/vault_token
    {{- if index . "vault_ca" }}
    ca_cert: {{ $secrets }}/vault-ca.crt
    {{- end }}

backup:
  enabled: true
{{- if "${var.restore_window}" }}
  copies: 3
  restore_window: "${var.restore_window}"

garbage:
  min_age: 1h
{{- end }}
{{- if "${var.scrubber_period}" }}

integrity:
  enabled: true
  scrubber_period: "${var.scrubber_period}"
  scrubber_mode: sample
{{- end }}
{{- if "${var.history_window}" }}

history:
  window: "${var.history_window}"
{{- end }}

buckets:
  - name: default
    credentials:
      - access_key_id: {{ .access_key | toJSON }}
        secret_access_key: {{ .secret_key | toJSON }}
{{ end }}{{ end -}}
EOT
      }

      dynamic "template" {
        for_each = local.files
        content {
          destination   = "secrets/${template.key}"
          perms         = "0400"
          uid           = 10001
          change_mode   = "signal"
          change_signal = "SIGHUP"
          data          = <<EOT
{{ $key := "${template.value}" | replaceAll "INDEX" (env "NOMAD_ALLOC_INDEX") -}}
{{ with secret "secret/data/holdfast" }}{{ with index .Data.data $key }}{{ . }}{{ end }}{{ end }}
EOT
        }
      }

      template {
        destination = "local/peers"
        change_mode = "noop"
        data        = <<EOT
${local.other_nodes[var.service_provider]}{{ .Address }}:{{ .Port }}
{{ end }}{{ end }}
EOT
      }

      # Covers server.shutdown_delay, server.drain_timeout and a clean shutdown.
      kill_timeout = "60s"

      resources {
        cpu    = 500
        memory = 1024
      }
    }
  }
}
