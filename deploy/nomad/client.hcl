# Add this to the configuration of each Nomad client that runs a node.
client {
  # Use holdfast[1] on the second machine, and so on. The directory must exist before the client starts.
  host_volume "holdfast[0]" {
    path = "/var/lib/holdfast"
  }

  # Lets a stopping node finish its requests.
  max_kill_timeout = "60s"

  # Retry without limit. By default, an outage of about five minutes kills every task whose templates use that service.
  template {
    nomad_retry { attempts = 0 }
    vault_retry { attempts = 0 }
    consul_retry { attempts = 0 }
  }
}
