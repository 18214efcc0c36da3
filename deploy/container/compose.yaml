# Three nodes on one machine, on 127.0.0.1:9001 to 9003. See docs/guides/containers.md.
name: holdfast

x-container: &container
  image: ${HOLDFAST_IMAGE:-holdfast}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  depends_on:
    keys: {condition: service_completed_successfully}
  configs:
    - {source: holdfast, target: /etc/holdfast/holdfast.yaml}
  # Restores and drills unpack a backup here.
  tmpfs: ["/tmp:mode=1777"]
  restart: unless-stopped
  # Covers server.drain_timeout and 30 s for a clean shutdown.
  stop_grace_period: 60s

x-credentials: &credentials
  HOLDFAST_ACCESS_KEY: ${HOLDFAST_ACCESS_KEY:?set it to an access key of your choice}
  HOLDFAST_SECRET_KEY: ${HOLDFAST_SECRET_KEY:?set it to a random secret}

services:
  # Creates the keys and certificates that do not exist yet, then exits.
  keys:
    <<: *container
    network_mode: none
    healthcheck: {disable: true}
    volumes: ["keys:/etc/holdfast/keys"]
    working_dir: /etc/holdfast/keys
    entrypoint: [sh, -ec]
    command:
      - |
        umask 077
        [ -e ca.crt ] || holdfast pki init --dir .
        for node in node-1 node-2 node-3; do [ -e $$node.crt ] || holdfast pki issue $$node --dir .; done
        [ -s master.key ] || head -c 32 /dev/urandom | base64 > master.key

  node-1:
    <<: *node
    environment: {<<: *credentials, NODE_NAME: node-1}
    ports: ["127.0.0.1:9001:9000"]
    volumes: ["node-1:/var/lib/holdfast", "objects:/srv/holdfast", "keys:/etc/holdfast/keys:ro"]

  node-2:
    <<: *node
    environment: {<<: *credentials, NODE_NAME: node-2}
    ports: ["127.0.0.1:9002:9000"]
    volumes: ["node-2:/var/lib/holdfast", "objects:/srv/holdfast", "keys:/etc/holdfast/keys:ro"]

  node-3:
    <<: *node
    environment: {<<: *credentials, NODE_NAME: node-3}
    ports: ["127.0.0.1:9003:9000"]
    volumes: ["node-3:/var/lib/holdfast", "objects:/srv/holdfast", "keys:/etc/holdfast/keys:ro"]

configs:
  # A cluster that was created with protected.yaml must keep it.
  holdfast:
    file: ${HOLDFAST_COMPOSE_CONFIG:-holdfast.yaml}

volumes:
  keys:
  objects:
  node-1:
  node-2:
  node-3:
