# Secures the cluster in docker-compose.yml: TLS on all client and inter-node ports, and authorization
# (docs/security.md). With a prebuilt HIGHWATER_IMAGE, skip the first step.
#
#   docker compose build
#   mkdir -p -m 755 certs
#   docker compose run --rm --user 0 -v "$PWD/certs:/certs:z" --entrypoint dev-certs node1 /certs --for-containers --host node1 --host node2 --host node3
#   docker compose -f docker-compose.yml -f docker-compose.secure.yml up -d
#   docker compose exec node1 broker-cli user add ada --may 'admin cluster'
#   (umask 077; docker compose exec -T node1 broker-cli user key add ada >ada.key)
#   curl --cacert certs/clients-ca.pem --oauth2-bearer "$(cat ada.key)" https://localhost:7424/v1/topics
#   curl --cacert certs/clients-ca.pem --oauth2-bearer "$(cat ada.key)" https://localhost:8081/subjects
#
# With the CLI on this machine:
#
#   broker-cli --server https://localhost:7420 --ca-file certs/clients-ca.pem --api-key-file ada.key cluster health
#
# The certificates are valid for 30 days. To renew them, run `docker compose down` and `rm -rf certs`,
# and repeat the steps up to `up -d`.
# ada.key is an administrator's credential: only you can read it, and .gitignore keeps it out of commits.
# This file uses separate volumes, because `auth.initial` applies only to a new cluster.

x-secured: &secured
  HIGHWATER__AUTH__INITIAL: "on"
  HIGHWATER__TLS__CERT_FILE: /certs/broker.pem
  HIGHWATER__TLS__KEY_FILE: /certs/broker.key
  HIGHWATER__INTERNAL_TLS__CA_FILE: /certs/nodes-ca.pem
  # The console stays read-only if authorization is ever turned off.
  HIGHWATER__WEB__ALLOW_CHANGES: "false"
  # broker-cli inside a node has full access through the admin socket, which reaches all nodes. To
  # act as a user instead, pass --server https://node1:7423 and that user's credentials.
  HIGHWATER_SERVERS: unix:/var/lib/highwater/admin.sock
  HIGHWATER_CA_FILE: /certs/clients-ca.pem

services:
  node1:
    environment:
      <<: *secured
      HIGHWATER__INTERNAL_TLS__CERT_FILE: /certs/node-1.pem
      HIGHWATER__INTERNAL_TLS__KEY_FILE: /certs/node-1.key
    volumes: ["secured1:/var/lib/highwater", "./certs:/certs:ro"]

  node2:
    environment:
      <<: *secured
      HIGHWATER__INTERNAL_TLS__CERT_FILE: /certs/node-2.pem
      HIGHWATER__INTERNAL_TLS__KEY_FILE: /certs/node-2.key
    volumes: ["secured2:/var/lib/highwater", "./certs:/certs:ro"]

  node3:
    environment:
      <<: *secured
      HIGHWATER__INTERNAL_TLS__CERT_FILE: /certs/node-3.pem
      HIGHWATER__INTERNAL_TLS__KEY_FILE: /certs/node-3.key
    volumes: ["secured3:/var/lib/highwater", "./certs:/certs:ro"]

volumes:
  secured1:
  secured2:
  secured3:
