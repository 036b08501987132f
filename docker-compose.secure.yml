# Secures the cluster in docker-compose.yml: TLS on all client and inter-node ports, and authorization
# (docs/security.md). With a prebuilt HIGHWATER_IMAGE, skip the first step.
#
#   docker compose build
#   docker compose -f docker-compose.yml -f docker-compose.secure.yml up -d
#   docker compose cp node1:/certs/tls/clients-ca.pem clients-ca.pem
#   docker compose exec node1 broker-cli user add ada --may 'admin cluster'
#   (umask 077; docker compose exec -T node1 broker-cli user key add ada >ada.key)
#   curl --cacert clients-ca.pem --oauth2-bearer "$(cat ada.key)" https://localhost:7424/v1/topics
#   curl --cacert clients-ca.pem --oauth2-bearer "$(cat ada.key)" https://localhost:8081/subjects
#
# With the CLI on this machine:
#
#   broker-cli --server https://localhost:7420 --ca-file clients-ca.pem --api-key-file ada.key cluster health
#
# The private keys stay in the volume `certs`, and are valid for 30 days. To renew them, run
# `docker compose down`, remove that volume, and repeat the steps up to `cp`.
# ada.key is an administrator's credential: only you can read it, and .gitignore keeps it out of commits.
# This file uses separate volumes, because `auth.initial` applies only to a new cluster.

x-secured: &secured
  HIGHWATER__AUTH__INITIAL: "on"
  HIGHWATER__TLS__CERT_FILE: /certs/tls/broker.pem
  HIGHWATER__TLS__KEY_FILE: /certs/tls/broker.key
  HIGHWATER__INTERNAL_TLS__CA_FILE: /certs/tls/nodes-ca.pem
  HIGHWATER__AUTH__ANONYMOUS: refused
  HIGHWATER__WEB__ALLOW_CHANGES: "false"
  # broker-cli inside a node has full access through the admin socket, which reaches all nodes. To
  # act as a user instead, pass --server https://node1:7423 and that user's credentials.
  HIGHWATER_SERVERS: unix:/var/lib/highwater/admin.sock
  HIGHWATER_CA_FILE: /certs/tls/clients-ca.pem

x-after-certs: &after-certs
  certs: {condition: service_completed_successfully}

services:
  certs:
    image: ${HIGHWATER_IMAGE:-highwater:local}
    pull_policy: never
    entrypoint: [dev-certs, /var/lib/highwater/tls, --if-missing, --host=node1, --host=node2, --host=node3]
    # A new volume gets the owner of the image's directory, which is the nodes' user.
    volumes: ["certs:/var/lib/highwater"]

  node1:
    environment:
      <<: *secured
      HIGHWATER__INTERNAL_TLS__CERT_FILE: /certs/tls/node-1.pem
      HIGHWATER__INTERNAL_TLS__KEY_FILE: /certs/tls/node-1.key
    volumes: ["secured1:/var/lib/highwater", "certs:/certs:ro"]
    depends_on: *after-certs

  node2:
    environment:
      <<: *secured
      HIGHWATER__INTERNAL_TLS__CERT_FILE: /certs/tls/node-2.pem
      HIGHWATER__INTERNAL_TLS__KEY_FILE: /certs/tls/node-2.key
    volumes: ["secured2:/var/lib/highwater", "certs:/certs:ro"]
    depends_on: *after-certs

  node3:
    environment:
      <<: *secured
      HIGHWATER__INTERNAL_TLS__CERT_FILE: /certs/tls/node-3.pem
      HIGHWATER__INTERNAL_TLS__KEY_FILE: /certs/tls/node-3.key
    volumes: ["secured3:/var/lib/highwater", "certs:/certs:ro"]
    depends_on: *after-certs

volumes:
  certs:
  secured1:
  secured2:
  secured3:
