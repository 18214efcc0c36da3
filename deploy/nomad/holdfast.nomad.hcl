# A three-node cluster on Nomad 1.5 or later, one node per machine.
#
# The allocation index selects a node's data and certificate: allocation 0 always runs on the machine with the volume
# holdfast[0] and uses the certificate of node-0, and so on, even after an outage. Add this to each machine's Nomad
# client configuration, with that machine's index and paths:
#
#   client {
#     max_kill_timeout = "60s"                                  # lets a stopping node finish its requests
#     host_volume "holdfast[0]"     { path = "/var/lib/holdfast" }
#     host_volume "holdfast-shared" { path = "/srv/holdfast" }  # shared by all machines, such as NFS
#     template {
#       nomad_retry { attempts = 0 }                            # retry without limit
#     }
#   }
#
# Without `nomad_retry`, an outage of the Nomad servers of about five minutes kills all three healthy nodes with
# "Template failed", because the templates below watch a Nomad variable. The job cannot set this option itself.
#
# On each machine, install the binary as /usr/local/bin/holdfast, mount the shared directory, and create the service
# user and the directories before the Nomad client starts:
#
#   useradd --system --uid 990 --shell /usr/sbin/nologin holdfast
#   install -d -m 0700 -o holdfast -g holdfast /var/lib/holdfast /srv/holdfast
#
# Store the certificates and secrets in one Nomad variable, which only this job can read:
#
#   holdfast pki init --dir pki --cluster example
#   for node in node-0 node-1 node-2; do holdfast pki issue $node --dir pki; done
#   head -c 32 /dev/urandom | base64 > pki/master.key            # back up the whole pki directory
#   nomad var put nomad/jobs/holdfast \
#     ca_crt=@pki/ca.crt cluster_secret=@pki/cluster.secret master_key=@pki/master.key \
#     node_0_crt=@pki/node-0.crt node_0_key=@pki/node-0.key \
#     node_1_crt=@pki/node-1.crt node_1_key=@pki/node-1.key \
#     node_2_crt=@pki/node-2.crt node_2_key=@pki/node-2.key \
#     access_key=AN-ACCESS-KEY secret_key="$(head -c 30 /dev/urandom | base64)"
#
# Run the job, with the same variables at every update:
#
#   nomad job run -var restore_window=24h -var scrubber_period=720h holdfast.nomad.hcl
#
# Then write a recovery kit on one of the machines, and keep it elsewhere:
#
#   holdfast admin --data-dir /var/lib/holdfast/metadata backups recovery-kit holdfast.kit
#
# To use Vault, replace `with nomadVar …` with `with secret "secret/data/holdfast"`, and `.` with `.Data.data`.

variable "metrics_address" {
  description = "Where each node serves metrics, which need no login. If empty, every S3 client can read them on the S3 port."
  type        = string
  default     = "127.0.0.1:9300"
}

# Both are empty by default, so that this job keeps the settings of an existing cluster. Their values for "if empty"
# apply from feature level 11, as in every new cluster; below it, there are no backups and no scrubbing.
variable "restore_window" {
  description = "How far back a metadata backup restores every object. If empty, 24h."
  type        = string
  default     = ""
}

variable "scrubber_period" {
  description = "Verify every replica once in this time. If empty, 720h."
  type        = string
  default     = ""
}

job "holdfast" {
  type = "service"

  group "node" {
    count = 3

    constraint {
      distinct_hosts = true
    }

    # Rolling update: replace one node at a time and wait until it is ready, so that the other two keep a quorum.
    update {
      max_parallel     = 1
      health_check     = "checks"
      min_healthy_time = "10s"
      healthy_deadline = "5m"
      auto_revert      = true
    }

    # A node's data is local to its machine, so always restart it in place. Nomad cannot distinguish exit codes, so it
    # also restarts a node that exits with code 5 (removed from the cluster or rejected), ten times every five minutes,
    # until you fix the cause given in its log.
    restart {
      attempts = 10
      interval = "5m"
      delay    = "5s"
      mode     = "delay"
    }

    volume "metadata" {
      type      = "host"
      source    = "holdfast"
      per_alloc = true
    }

    volume "objects" {
      type   = "host"
      source = "holdfast-shared"
    }

    network {
      mode = "host"
      port "s3" {
        static = 9000
      }
      port "peers" {
        static = 9100
      }
      port "admin" {
        static = 9200
      }
    }

    service {
      name     = "holdfast"
      provider = "nomad"
      port     = "s3"

      check {
        type     = "http"
        path     = "/health/ready"
        interval = "2s"
        timeout  = "2s"
      }
    }

    task "holdfast" {
      driver = "exec"
      user   = "holdfast"

      config {
        command = "/usr/local/bin/holdfast"
        args    = ["serve", "--config", "${NOMAD_SECRETS_DIR}/holdfast.yaml"]
      }

      volume_mount {
        volume      = "metadata"
        destination = "/var/lib/holdfast"
      }

      volume_mount {
        volume      = "objects"
        destination = "/srv/holdfast"
      }

      template {
        destination   = "secrets/holdfast.yaml"
        perms         = "0400"
        uid           = 990
        change_mode   = "signal"
        change_signal = "SIGHUP"
        data          = <<EOT
node_name: node-{{ env "NOMAD_ALLOC_INDEX" }}

server:
  listen_addr: ":9000"
  shutdown_delay: 5s
{{- if "${var.metrics_address}" }}

metrics:
  address: "${var.metrics_address}"
{{- end }}

data_dir: /var/lib/holdfast/metadata

cluster:
  name: example
  peer_addr: ":9100"
  admin_addr: ":9200"
  peers:
    - {name: node-0, addr: "10.0.0.11:9100"}
    - {name: node-1, addr: "10.0.0.12:9100"}
    - {name: node-2, addr: "10.0.0.13:9100"}
  secret_file: {{ env "NOMAD_SECRETS_DIR" }}/cluster.secret
  tls:
    ca_file: {{ env "NOMAD_SECRETS_DIR" }}/ca.crt
    cert_file: {{ env "NOMAD_SECRETS_DIR" }}/node.crt
    key_file: {{ env "NOMAD_SECRETS_DIR" }}/node.key

backends:
  - name: shared
    type: fs
    path: /srv/holdfast
    shared: true

# How long deletes and overwrites can be undone. In an upgraded cluster, finalize the upgrade before you add this.
history:
  window: 24h
{{- if "${var.restore_window}" }}

backup:
  enabled: true
  copies: 3
  restore_window: "${var.restore_window}"

garbage:
  min_age: 1h
{{- end }}
{{- if "${var.scrubber_period}" }}

integrity:
  enabled: true
  scrubber_period: "${var.scrubber_period}"
{{- end }}

encryption:
  enabled: true
  master_key_file: {{ env "NOMAD_SECRETS_DIR" }}/master.key

users:
  - name: admin
{{ with nomadVar "nomad/jobs/holdfast" }}
    access_key_id: "{{ .access_key }}"
    secret_access_key: "{{ .secret_key }}"
{{ end }}
    allowed_buckets: ["*"]
EOT
      }

      template {
        destination   = "secrets/ca.crt"
        perms         = "0400"
        uid           = 990
        change_mode   = "signal"
        change_signal = "SIGHUP"
        data          = "{{ with nomadVar \"nomad/jobs/holdfast\" }}{{ .ca_crt }}{{ end }}"
      }

      template {
        destination   = "secrets/node.crt"
        perms         = "0400"
        uid           = 990
        change_mode   = "signal"
        change_signal = "SIGHUP"
        data          = <<EOT
{{ with nomadVar "nomad/jobs/holdfast" }}{{ index . (printf "node_%s_crt" (env "NOMAD_ALLOC_INDEX")) }}{{ end }}
EOT
      }

      template {
        destination   = "secrets/node.key"
        perms         = "0400"
        uid           = 990
        change_mode   = "signal"
        change_signal = "SIGHUP"
        data          = <<EOT
{{ with nomadVar "nomad/jobs/holdfast" }}{{ index . (printf "node_%s_key" (env "NOMAD_ALLOC_INDEX")) }}{{ end }}
EOT
      }

      # The cluster secret and the master key never change.
      template {
        destination = "secrets/cluster.secret"
        perms       = "0400"
        uid         = 990
        change_mode = "noop"
        data        = "{{ with nomadVar \"nomad/jobs/holdfast\" }}{{ .cluster_secret }}{{ end }}"
      }

      template {
        destination = "secrets/master.key"
        perms       = "0400"
        uid         = 990
        change_mode = "noop"
        data        = "{{ with nomadVar \"nomad/jobs/holdfast\" }}{{ .master_key }}{{ end }}"
      }

      # Covers server.shutdown_delay, server.drain_timeout and 30 s for a clean shutdown.
      kill_timeout = "60s"

      resources {
        cpu    = 1000
        memory = 1024
      }
    }
  }
}
