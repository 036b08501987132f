# Number of nodes that bootstrap the cluster: 1, 3 or 5. Never change it: these first pods remain
# the seeds, whatever `replicas` is set to later.
founders: 3
# Number of nodes. To scale up, raise it: the new nodes get replicas by themselves. To scale down, run
# `broker-cli cluster remove-node ID --wait` for the last pod's node, lower it, and delete that pod's
# PersistentVolumeClaim: a later pod of the same name cannot start from a removed node's data.
replicas: 3

image:
  # Built with `docker build` from the repository's Dockerfile. Compose's image is less optimised.
  repository: highwater
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

storage:
  # Kubernetes rejects an upgrade that changes this; see "Grow the volumes" in docs/guides/kubernetes.md.
  size: 100Gi
  # Empty: the default storage class. Choose one with fast fsync, since every write waits for it.
  className: ""

# Any broker configuration key, dotted (`topics.auto_create: true`) or nested. It overrides a key
# that the chart sets, as `listen.client: "[::]:7420"` does for IPv6; keep the port.
#
# The chart needs one of these, unless it requires client certificates:
#   auth.initial: "on"          a new cluster enforces authorization, and an existing one has it on already
#   auth.anonymous: accepted    everyone who can connect has full access
config: {}

# The rack or zone of all pods. Empty: the zone of each pod's host, which Kubernetes 1.35 and later
# adds to the pod. Before that version, the nodes have no racks.
rack: ""

# Schedules each pod on a different host. For a single host, see values-laptop.yaml.
separateHosts: true

# How long a stopping pod reports that it is not ready and keeps serving, so that Services and load
# balancers stop choosing it first.
shutdownDelaySeconds: 10

# The Kafka listener, on port 9092.
kafka:
  enabled: true

# The console and the HTTP API, on port 7424.
web:
  enabled: true
  # Lets the console make changes without authentication, for everyone who can reach the port.
  allowChanges: false
  # Host names to accept besides localhost and those of the Services, such as that of an Ingress.
  # They apply to the schema registry too.
  hosts: []

# The schema registry's REST API, on port 8081.
schemas:
  enabled: true

# TLS for client connections: a Secret of type kubernetes.io/tls. Its certificate must cover
# NAME.NAMESPACE.svc and *.NAME-nodes.NAMESPACE.svc. NAME is RELEASE-highwater, or RELEASE if that
# contains "highwater". `helm install --dry-run` prints both names.
tls:
  secret: ""
  # Clients must present a certificate signed by the CA in the Secret's ca.crt.
  requireClientCertificates: false

# TLS between nodes: a Secret with ca.crt, plus POD.crt and POD.key for each pod. Each certificate
# identifies its node with a URI SAN: highwater://node/1 for the first pod, and so on. The ID of a
# removed node is never reused, so a pod that is added again needs a certificate with a new ID.
internalTls:
  secret: ""
  # A running release needs three upgrades to turn this on: with accept, prefer and require.
  mode: require

# Admits only the nodes and the upgrade checks to the internal port, 7421. The other ports stay open.
# Turn it off if your own policies restrict those: a connection passes if any policy allows it.
networkPolicy:
  enabled: true

# Access from outside Kubernetes: one Service and one advertised address per pod. {pod} is replaced
# with the pod's name.
external:
  enabled: false
  # LoadBalancer, or ClusterIP if you run your own proxy. A LoadBalancer needs TLS with authorization
  # or client certificates, unless `config` has `auth.anonymous: accepted`.
  type: LoadBalancer
  annotations: {}          # {external-dns.alpha.kubernetes.io/hostname: "{pod}.events.example.org"}
  advertise: ""            # "{pod}.events.example.org:9420"
  kafkaAdvertise: ""       # "{pod}.events.example.org:9092"; empty: no external Kafka access

# The object store of tiered storage; see docs/guides/object-storage.md. `config` takes the other
# `remote.*` keys.
remote:
  url: ""                  # s3://BUCKET/PREFIX; empty: no tiered storage
  endpoint: ""             # empty: Amazon S3
  region: ""               # empty: us-east-1
  # `keys` from the Secret below, or `machine` for the role of `serviceAccount`.
  credentials: keys
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secret: ""
  # A Secret with ca.crt, for an endpoint with a private CA.
  caSecret: ""

# A CronJob that runs `broker-cli backup create`.
backup:
  schedule: ""             # "0 3 * * *", in UTC; empty: no backups
  # The store, with the same meanings as in `remote`. Nothing is inherited from there.
  url: ""
  endpoint: ""
  region: ""
  credentials: keys
  secret: ""
  caSecret: ""
  # Names or prefixes ("orders*"). Empty: all topics.
  topics: []
  # If either is set, `backup prune` follows each successful run. It keeps each cluster's last full run.
  keepLast: 0
  keepWithin: ""           # 30d
  # With `auth on`: a Secret whose key `api-key` is the API key of a user with the permissions in
  # docs/guides/backups.md.
  apiKeySecret: ""
  # Lets the job succeed although permissions may have hidden something from its run.
  allowPartial: false
  # With `serviceMonitor`: alert if no job has succeeded for this long. Raise it if the schedule is not daily.
  overdueHours: 26
  # Fails a job that is still pending or running after this long, so that the next one can start. 0: never.
  # A failed job saves nothing, so allow for a run that copies everything.
  deadlineHours: 0
  # Only for `helm template`: a Job that runs one `broker-cli backup` command, such as [restore, --into-empty].
  # See "Restore a backup" in docs/guides/kubernetes.md.
  command: []
  # A Secret with ca.crt, and with tls.crt and tls.key if client certificates are required. Empty: tls.secret.
  tlsSecret: ""
  # Empty: requests for 250m of CPU and 256Mi of memory, adjusted to the namespace. See "Quotas and
  # limit ranges" in docs/guides/kubernetes.md.
  resources: {}

# The Secrets of each mirror source. `config` takes its other `mirrors.sources.NAME.*` keys.
#   old:
#     secret: old-kafka            # SASL: username and password
#     schemasSecret: old-registry  # the schema registry: username and password
#     caSecret: old-ca             # ca.crt
#     tlsSecret: old-client        # a client certificate: tls.crt and tls.key
mirrorSecrets: {}

# Before `helm upgrade` changes anything, one job checks the new configuration with the new image,
# and another waits for `broker-cli cluster health --wait`. `helm test` uses the same credentials.
upgradeCheck:
  enabled: true
  # Keep it below helm's own --timeout, which is 5m by default.
  timeout: 4m
  # With `auth on`: a Secret whose key `api-key` is the API key of a user with the `see cluster` permission.
  apiKeySecret: ""
  # A Secret with ca.crt, and with tls.crt and tls.key if client certificates are required. Empty: tls.secret.
  tlsSecret: ""
  # Only for tools that use `helm template`, such as Argo CD: set it for the upgrade that turns TLS
  # on. `helm upgrade` reads the TLS settings from the running release instead.
  plaintext: false
  # Empty: the lowest requests that the namespace allows, so that the checks fit on a full host.
  resources: {}

# Extra volumes and their mounts in the broker container, for files that `config` refers to, such as
# auth.oidc.ca_file.
extraVolumes: []
extraVolumeMounts: []

# Entries for the broker container's `env` and `envFrom`, for example to read variables from a
# Secret. `extraEnv` overrides `config`, which overrides `extraEnvFrom`.
extraEnv: []
extraEnvFrom: []

serviceAccount:
  create: false
  # Empty: NAME with `create`, and otherwise the namespace's default account.
  name: ""
  # For a created account, such as that of a cloud provider's workload identity.
  annotations: {}
  automountToken: false

# Overrides fields of the pods' security context. runAsUser, runAsGroup and fsGroup default to 10001;
# `auto` leaves one to the platform, as OpenShift requires.
podSecurityContext: {}

# A ServiceMonitor for the Prometheus Operator. With `backup.schedule`, also a PrometheusRule that alerts
# on a failing or overdue backup; it needs kube-state-metrics.
serviceMonitor:
  enabled: false
  # The labels that your Prometheus selects monitors and rules by.
  labels: {}
  # Empty: the default of your Prometheus.
  interval: ""

resources:
  requests: {cpu: "1", memory: 2Gi}

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
