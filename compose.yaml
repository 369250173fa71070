# Runs each cluster component in a separate container, from one image, without privileges or
# capabilities. See docs/containers.md for a guide.
#
# Each machine's emulated address is also its container's address, unless PODWIRE_SUBNET changes
# the container addresses.

# With these names, Podwire prints "docker compose" commands for the right project and service.
x-project: &project
  PODWIRE_COMPOSE_PROJECT: ${COMPOSE_PROJECT_NAME:-}

x-node-environment: &node-environment
  <<: *project
  PODWIRE_SHOW: ${PODWIRE_SHOW:-}

x-role: &role
  image: ${PODWIRE_IMAGE:-podwire}
  restart: unless-stopped
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 5s
  # The short interval lets dependent services start without delay. After the first success,
  # each check deliberately takes 20 s to save CPU time.
  healthcheck:
    test: [CMD, python3, -m, podwire.healthcheck]
    interval: 1s
    timeout: 40s
    retries: 3
    start_period: 60s

# The etcd service builds the image that all services use.
x-node: &node
  <<: *role
  pull_policy: never
  depends_on:
    controlplane: {condition: service_healthy}
  volumes:
    - cluster:/var/lib/podwire
    - ./examples/compose-cluster.yaml:/etc/podwire/cluster.yaml:ro
  # The node uses the name and address of its container.
  command:
    - node
    - /etc/podwire/cluster.yaml
    - --network=${PODWIRE_NETWORK:-flannel}
    - --etcd-endpoints=http://${PODWIRE_SUBNET:-10.10}.64.51:2379
    - --server=${PODWIRE_SUBNET:-10.10}.64.101

services:
  etcd:
    <<: *role
    environment: {<<: *project, PODWIRE_COMPOSE_SERVICE: etcd}
    build:
      context: .
      args:
        BASE: ${PODWIRE_BASE:-python:3.13-slim}
        PACKET_PATH: ${PODWIRE_PACKET_PATH:-pure}
        MYPYC_OPT_LEVEL: ${MYPYC_OPT_LEVEL:-}
        PIP_INDEX_URL: ${PIP_INDEX_URL:-}
        PIP_EXTRA_INDEX_URL: ${PIP_EXTRA_INDEX_URL:-}
        PIP_TRUSTED_HOST: ${PIP_TRUSTED_HOST:-}
    command:
      - etcd
      - --name=etcd
      - --data-dir=/var/lib/etcd
      - --listen-client-urls=http://${PODWIRE_SUBNET:-10.10}.64.51:2379
    volumes:
      - etcd:/var/lib/etcd
      # For the socket at which it accepts "podwire crash etcd".
      - cluster:/var/lib/podwire
    networks:
      segment: {ipv4_address: "${PODWIRE_SUBNET:-10.10}.64.51"}

  controlplane:
    <<: *role
    environment: {<<: *project, PODWIRE_COMPOSE_SERVICE: controlplane}
    pull_policy: never
    depends_on:
      etcd: {condition: service_healthy}
    command:
      - controlplane
      - /etc/podwire/cluster.yaml
      - --network=${PODWIRE_NETWORK:-flannel}
      - --etcd-endpoints=http://${PODWIRE_SUBNET:-10.10}.64.51:2379
      - --server=${PODWIRE_SUBNET:-10.10}.64.101
    volumes:
      - cluster:/var/lib/podwire
      - ./examples/compose-cluster.yaml:/etc/podwire/cluster.yaml:ro
    networks:
      segment: {ipv4_address: "${PODWIRE_SUBNET:-10.10}.64.101"}
    ports:
      - "${PODWIRE_HOST:-127.0.0.1}:${PODWIRE_API_PORT:-6443}:6443"

  kube-0:
    <<: *node
    environment: {<<: *node-environment, PODWIRE_COMPOSE_SERVICE: kube-0}
    hostname: kube-0
    networks:
      segment: {ipv4_address: "${PODWIRE_SUBNET:-10.10}.68.222"}
    ports:
      - "${PODWIRE_HOST:-127.0.0.1}:30080:30080"

  kube-1:
    <<: *node
    environment: {<<: *node-environment, PODWIRE_COMPOSE_SERVICE: kube-1}
    hostname: kube-1
    networks:
      segment: {ipv4_address: "${PODWIRE_SUBNET:-10.10}.95.205"}
    ports:
      - "${PODWIRE_HOST:-127.0.0.1}:30081:30080"

  # The dashboard and its map; "docker compose exec ui podwire ui" prints the URL with the token.
  # It is published only on loopback, whatever PODWIRE_HOST is.  The address follows the subnet, so
  # that projects do not collide: 127.0.0.1 by default, 127.10.11.1 with PODWIRE_SUBNET=10.11.
  ui:
    <<: *role
    environment: {<<: *project, PODWIRE_COMPOSE_SERVICE: ui}
    pull_policy: never
    depends_on:
      controlplane: {condition: service_healthy}
    command:
      - ui
      - --address=${PODWIRE_SUBNET:-10.10}.64.102
      - --port=6480
      - --published=127.${PODWIRE_SUBNET:-0.0}.1:${PODWIRE_UI_PORT:-6480}
    volumes:
      - cluster:/var/lib/podwire
    networks:
      segment: {ipv4_address: "${PODWIRE_SUBNET:-10.10}.64.102"}
    ports:
      - "127.${PODWIRE_SUBNET:-0.0}.1:${PODWIRE_UI_PORT:-6480}:6480"

  # Additional nodes, named node-1, node-2 and so on: docker compose up -d --scale node=5
  node:
    <<: *node
    environment: {<<: *node-environment, PODWIRE_COMPOSE_SERVICE: node}
    scale: ${PODWIRE_NODES:-0}
    # With these, "up" returns only when all services are ready, even if the scale is 0.
    depends_on:
      ui: {condition: service_healthy}
      kube-0: {condition: service_healthy}
      kube-1: {condition: service_healthy}
    networks: [segment]

networks:
  segment:
    driver_opts:
      com.docker.network.driver.mtu: ${PODWIRE_MTU:-1500}
    ipam:
      config:
        - subnet: ${PODWIRE_SUBNET:-10.10}.64.0/19
          gateway: ${PODWIRE_SUBNET:-10.10}.64.1
          # Addresses for the containers of the "node" service.
          ip_range: ${PODWIRE_SUBNET:-10.10}.72.0/21

volumes:
  cluster:
  etcd:
