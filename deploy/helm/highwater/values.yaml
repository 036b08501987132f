# Nodes that found the cluster: 1, 3 or 5. Chosen once: the first pods are its seeds for ever, whatever `replicas` says later.
founders: 3
# Nodes there are. To have more, raise it and run `broker-cli cluster rebalance --execute`. To have fewer, first
# `broker-cli cluster remove-node ID --wait` for the last pod's node, then lower it.
replicas: 3

image:
  # Made with the repository's Dockerfile.
  repository: highwater
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

storage:
  size: 100Gi
  # Empty: the cluster's default. Choose one that syncs quickly: every event waits for it.
  className: ""

# Any key of the configuration, for example `topics.auto_create: true`.
config: {}

# The rack, or zone, of all pods. Empty: that of each pod's machine, which Kubernetes puts on pods from 1.35 on.
rack: ""

# No two nodes on one machine. Turn it off on a cluster of one machine, where that protects nobody.
separateHosts: true

# Clients of Kafka, on port 9092.
kafka:
  enabled: true

# Certificates for clients: a Secret of type kubernetes.io/tls. It names *.RELEASE-nodes.NAMESPACE.svc and RELEASE.NAMESPACE.svc.
tls:
  secret: ""
  # Clients must present a certificate of the authority in the Secret's ca.crt.
  requireClientCertificates: false

# Certificates between nodes: a Secret with ca.crt, and POD.crt and POD.key for each pod, which name its node: URI highwater://node/1 for
# the first pod, and so on.
internalTls:
  secret: ""

# Clients outside of Kubernetes: a service, and an advertised address, for each pod. {pod} stands for the pod's name.
external:
  enabled: false
  # LoadBalancer or ClusterIP, for whoever brings a proxy of his own.
  type: LoadBalancer
  annotations: {}
  advertise: ""            # "{pod}.events.example.org:9420"
  kafkaAdvertise: ""       # "{pod}.events.example.org:9092"; empty: no clients of Kafka from outside

# Before `helm upgrade` changes anything, a job waits for `broker-cli cluster health --wait`.
upgradeCheck:
  enabled: true
  # Keep it below helm's own --timeout, which is 5m by default.
  timeout: 4m
  # With `auth on`: a Secret whose key `api-key` is the API key of a user who may `see cluster`.
  apiKeySecret: ""
  # A Secret with ca.crt, and with tls.crt and tls.key if client certificates are required. Empty: tls.secret.
  tlsSecret: ""
  # Set it for the one upgrade that turns TLS on: the job talks to the nodes as they were before.
  plaintext: false

# Further volumes of the pods, and their mounts in the broker's container: for files that `config` names, such as auth.oidc.ca_file.
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: {cpu: "1", memory: 2Gi}

podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
