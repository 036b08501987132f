# A cluster of three nodes: `docker compose up` builds the image from this checkout and starts them.
# After `git pull`, the same command rebuilds it. Compose 1.29 needs `docker-compose up --build` for that.
# The build is quick rather than fully optimised: set HIGHWATER_BUILD_PROFILE=release for benchmarks.
#
#                          from this machine                                 from another container
#   console and HTTP API   http://localhost:7424, :7434, :7444               http://node1:7424, node2, node3
#   clients                localhost:7420,localhost:7430,localhost:7440      node1:7423,node2:7423,node3:7423
#   Kafka clients          localhost:19092,localhost:29092,localhost:39092   node1:9093,node2:9093,node3:9093
#   schema registry        http://localhost:8081, :8091, :8101               http://node1:8081, node2, node3
#   health and metrics     http://localhost:7422/readyz, :7432, :7442        http://node1:7422/metrics
#
#   docker compose exec node2 broker-cli topic list    the CLI, without installing it
#   HIGHWATER_IMAGE=NAME:TAG docker compose up         a prebuilt image; needs .env, and no --build
#   docker compose --profile shop up                   also examples/shop; place orders at http://localhost:8080
#
# Ports are published on loopback only: there is no TLS and no authentication here. docker-compose.secure.yml adds both.

x-build: &build
  context: .
  target: broker
  args:
    PROFILE: ${HIGHWATER_BUILD_PROFILE:-quick}
    JOBS: ${HIGHWATER_BUILD_JOBS:-default}
    BUILDER_IMAGE: ${BUILDER_IMAGE:-rust:1.100.1-trixie}
    RUNTIME_IMAGE: ${RUNTIME_IMAGE:-debian:trixie-slim}

x-node: &node
  image: ${HIGHWATER_IMAGE:-highwater:local}
  # Only node1 builds the image, because concurrent builds of one tag collide.
  pull_policy: never
  restart: unless-stopped
  # Allows time to transfer leadership and fsync before the process exits. Behind a load balancer,
  # set HIGHWATER__NODE__SHUTDOWN_DELAY_MS and add that time.
  stop_grace_period: 40s
  healthcheck:
    test: ["CMD", "broker-cli", "--timeout", "2s", "cluster", "health", "--readyz", "127.0.0.1:7422"]
    interval: 2s
    timeout: 4s
    retries: 15
    start_period: 10s

x-environment: &environment
  # Used once, to bootstrap the cluster. Must be the same on every node.
  HIGHWATER__NODE__SEEDS: node1:7421,node2:7421,node3:7421
  HIGHWATER__LISTEN__CLIENT: 0.0.0.0:7420
  HIGHWATER__LISTEN__INTERNAL: 0.0.0.0:7421
  HIGHWATER__LISTEN__HTTP: 0.0.0.0:7422
  HIGHWATER__LISTENERS__NETWORK__BIND: 0.0.0.0:7423
  HIGHWATER__KAFKA__LISTEN: 0.0.0.0:9092
  HIGHWATER__KAFKA__LISTENERS__NETWORK__BIND: 0.0.0.0:9093
  HIGHWATER__WEB__LISTEN: 0.0.0.0:7424
  HIGHWATER__SCHEMAS__LISTEN: 0.0.0.0:8081
  HIGHWATER__WEB__HOSTS: node1,node2,node3
  # Clients need no login here, so only this machine and the other containers may reach the ports.
  HIGHWATER__AUTH__ANONYMOUS: accepted
  HIGHWATER__WEB__ALLOW_CHANGES: "true"
  HIGHWATER__LOG__FORMAT: pretty
  # For broker-cli inside a node, where the other nodes' published ports cannot be reached.
  HIGHWATER_SERVERS: node1:7423,node2:7423,node3:7423

x-shop: &shop
  profiles: ["shop"]
  image: ${HIGHWATER_SHOP_IMAGE:-highwater-shop:local}
  # Only shop-orders builds the image.
  pull_policy: never
  restart: unless-stopped
  # Allows time to finish running handlers and leave the group.
  stop_grace_period: 15s
  environment:
    HIGHWATER_SERVERS: node1:7423,node2:7423,node3:7423
  depends_on:
    node1: {condition: service_healthy}
    node2: {condition: service_healthy}
    node3: {condition: service_healthy}

services:
  node1:
    <<: *node
    build: *build
    # Rebuilds at every `up`: an older image may reject the settings in this file.
    pull_policy: ${HIGHWATER_PULL_POLICY:-build}
    hostname: node1
    environment:
      <<: *environment
      HIGHWATER__NODE__ID: "1"
      HIGHWATER__LISTEN__ADVERTISE: localhost:7420
      HIGHWATER__LISTEN__INTERNAL_ADVERTISE: node1:7421
      HIGHWATER__LISTENERS__NETWORK__ADVERTISE: node1:7423
      HIGHWATER__KAFKA__ADVERTISE: localhost:19092
      HIGHWATER__KAFKA__LISTENERS__NETWORK__ADVERTISE: node1:9093
      HIGHWATER__WEB__ADVERTISE: localhost:7424
    ports:
      - "127.0.0.1:7420:7420"
      - "127.0.0.1:7422:7422"
      - "127.0.0.1:7424:7424"
      - "127.0.0.1:${HIGHWATER_SCHEMA_PORT:-8081}:8081"
      - "127.0.0.1:19092:9092"
    volumes: ["node1:/var/lib/highwater"]

  node2:
    <<: *node
    hostname: node2
    environment:
      <<: *environment
      HIGHWATER__NODE__ID: "2"
      HIGHWATER__LISTEN__ADVERTISE: localhost:7430
      HIGHWATER__LISTEN__INTERNAL_ADVERTISE: node2:7421
      HIGHWATER__LISTENERS__NETWORK__ADVERTISE: node2:7423
      HIGHWATER__KAFKA__ADVERTISE: localhost:29092
      HIGHWATER__KAFKA__LISTENERS__NETWORK__ADVERTISE: node2:9093
      HIGHWATER__WEB__ADVERTISE: localhost:7434
    ports:
      - "127.0.0.1:7430:7420"
      - "127.0.0.1:7432:7422"
      - "127.0.0.1:7434:7424"
      - "127.0.0.1:8091:8081"
      - "127.0.0.1:29092:9092"
    volumes: ["node2:/var/lib/highwater"]

  node3:
    <<: *node
    hostname: node3
    environment:
      <<: *environment
      HIGHWATER__NODE__ID: "3"
      HIGHWATER__LISTEN__ADVERTISE: localhost:7440
      HIGHWATER__LISTEN__INTERNAL_ADVERTISE: node3:7421
      HIGHWATER__LISTENERS__NETWORK__ADVERTISE: node3:7423
      HIGHWATER__KAFKA__ADVERTISE: localhost:39092
      HIGHWATER__KAFKA__LISTENERS__NETWORK__ADVERTISE: node3:9093
      HIGHWATER__WEB__ADVERTISE: localhost:7444
    ports:
      - "127.0.0.1:7440:7420"
      - "127.0.0.1:7442:7422"
      - "127.0.0.1:7444:7424"
      - "127.0.0.1:8101:8081"
      - "127.0.0.1:39092:9092"
    volumes: ["node3:/var/lib/highwater"]

  # Each service has its own store and communicates with the others only through events.
  shop-orders:
    <<: *shop
    build:
      <<: *build
      target: shop
    pull_policy: ${HIGHWATER_SHOP_PULL_POLICY:-build}
    command: ["shop-orders"]
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["shop-orders:/var/lib/shop"]

  shop-payments:
    <<: *shop
    command: ["shop-payments"]
    volumes: ["shop-payments:/var/lib/shop"]

  shop-inventory:
    <<: *shop
    command: ["shop-inventory"]
    volumes: ["shop-inventory:/var/lib/shop"]

  shop-notifications:
    <<: *shop
    command: ["shop-notifications"]
    volumes: ["shop-notifications:/var/lib/shop"]

  # The services in TypeScript and Python need no store.
  shop-shipping:
    <<: *shop
    image: ${HIGHWATER_SHIPPING_IMAGE:-highwater-shipping:local}
    build:
      context: .
      dockerfile: examples/shop/shipping/Dockerfile
      args:
        NODE_IMAGE: ${NODE_IMAGE:-node:26-trixie-slim}
    pull_policy: ${HIGHWATER_SHIPPING_PULL_POLICY:-build}

  shop-invoices:
    <<: *shop
    image: ${HIGHWATER_INVOICES_IMAGE:-highwater-invoices:local}
    build:
      context: .
      dockerfile: examples/shop/invoices/Dockerfile
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.15-slim-trixie}
    pull_policy: ${HIGHWATER_INVOICES_PULL_POLICY:-build}

volumes:
  node1:
  node2:
  node3:
  shop-orders:
  shop-payments:
  shop-inventory:
  shop-notifications:
