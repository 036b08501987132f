//! What each configuration key means, for `config print` and `docs/reference/configuration.md`.

use super::{ConfigLine, keys};

impl ConfigLine {
    /// Returns what the key means, in one line of Markdown.
    pub fn description(&self) -> &'static str {
        let in_source = self.key.strip_prefix("mirrors.sources.").and_then(|it| it.split_once('.'));
        let name = match (keys::listener_key(&self.key), in_source) {
            (Some((_, _, field)), _) => format!("listeners.NAME.{field}"),
            (_, Some((_, field))) => format!("mirrors.sources.NAME.{field}"),
            (None, None) => self.key.clone(),
        };
        DESCRIPTIONS.iter().find(|(key, _)| *key == name).map_or("", |(_, text)| text)
    }
}

/// The test that generates the reference fails if a key is missing here.
const DESCRIPTIONS: &[(&str, &str)] = &[
    (
        "node.id",
        "This node's ID, from 1. `auto` uses the ID in the data directory, else the node's \
         position in `node.seeds`, else an ID that the cluster assigns.",
    ),
    (
        "node.rack",
        "The node's rack or zone. A partition's replicas are spread across racks where possible, \
         and consumers can read from their own rack.",
    ),
    ("node.data_dir", "The directory for all of the node's data."),
    (
        "node.peers",
        "Internal addresses of further nodes. A node with an empty data directory joins the \
         cluster that any of them belongs to, and founds none until all have responded. Set it if \
         the cluster has outgrown its seeds.",
    ),
    (
        "node.seeds",
        "Internal addresses of the initial nodes, in the same order on every node. Without seeds, \
         the node forms a single-node cluster. A node with an empty data directory joins the \
         cluster that any seed belongs to.",
    ),
    (
        "node.workers",
        "Threads that run Raft and append to partitions, from 1 to 64. `auto` is half of the \
         available cores, rounded up, and respects CPU affinity and container limits. One \
         partition uses one worker. The number may differ between nodes and change at any \
         restart.",
    ),
    (
        "node.shutdown_delay_ms",
        "How long a stopping node reports that it is not ready and keeps serving, so that a load \
         balancer stops choosing it first; at most 10 minutes. A second signal ends the delay.",
    ),
    (
        "node.shutdown_ms_max",
        "Time limit for a graceful shutdown, which transfers leadership and finishes appends. It \
         starts after `node.shutdown_delay_ms`.",
    ),
    ("listen.client", "Where clients connect (the listener named `default`)."),
    ("listen.advertise", "The address advertised to clients. `auto` is the bound address."),
    ("listen.internal", "Where other nodes connect."),
    (
        "listen.internal_advertise",
        "The address advertised to other nodes. `auto` is the bound address.",
    ),
    ("listen.http", "Where health probes and metrics are served. The HTTP API is at `web.listen`."),
    (
        "listeners.NAME.bind",
        "The address to bind; in the environment `HIGHWATER__LISTENERS__NAME__BIND`.",
    ),
    ("listeners.NAME.advertise", "The address advertised to this listener's clients."),
    (
        "listeners.NAME.tls",
        "`auto` uses `tls.*`. `off` serves plaintext, for a trusted network or while clients \
         migrate to TLS.",
    ),
    ("kafka.listen", "Where Kafka clients connect; `off` disables the listener."),
    ("kafka.advertise", "The address advertised to Kafka clients. `auto` is the bound address."),
    (
        "kafka.auto_create_topics",
        "Whether a topic is created when a Kafka client first requests it.",
    ),
    (
        "kafka.exact_replicas",
        "Whether a Kafka client that requests two replicas gets two instead of three, as Terraform \
         and topicctl expect. Such a partition is unavailable while either of its nodes is down.",
    ),
    (
        "kafka.first_rebalance_ms",
        "How long the first member of an empty group waits for others, so that services which \
         start together cause one rebalance.",
    ),
    ("web.listen", "Where the console and the HTTP API are served; `off` disables both."),
    ("web.advertise", "The advertised address. `auto` is the bound address."),
    (
        "web.hosts",
        "Additional host names, without a port, for this listener and the schema registry. A \
         request is rejected unless its host is one of these, the advertised host or a loopback \
         name.",
    ),
    (
        "web.origins",
        "The origins whose pages may call the HTTP API, such as `https://shop.example.org`, or \
         `*`.",
    ),
    ("web.allow_changes", "Whether a listener that would be read-only may make changes."),
    (
        "schemas.listen",
        "The address of the REST API; with `off`, the registry is available only over gRPC.",
    ),
    (
        "schemas.compatibility",
        "The compatibility level, unless one has been set for the subject or the whole registry. \
         Use the same value on every node.",
    ),
    (
        "auth.initial",
        "The authorization state of a new cluster: `open` or `on`. Change it later with \
         `broker-cli auth`.",
    ),
    (
        "auth.anonymous",
        "Whether anonymous clients on other machines get full access while authorization is not \
         enforced. With `refused`, a node that they can reach is then not ready.",
    ),
    (
        "auth.plain_secrets",
        "Whether passwords, API keys and tokens from other machines are accepted without TLS. Set \
         `accepted` behind a proxy that terminates TLS.",
    ),
    (
        "auth.metadata_age_ms_max",
        "How long a node that is cut off from the metadata majority keeps serving clients, and applying retention.",
    ),
    ("auth.socket", "The path of the admin socket. `auto` is `admin.sock` in the data directory."),
    (
        "auth.oidc.issuer",
        "The identity provider whose tokens are accepted, exactly as in their `iss`. An \
         `https://` address, unless `auth.oidc.jwks_file` is set.",
    ),
    ("auth.oidc.audience", "The value that a token's audience claim must contain."),
    (
        "auth.oidc.audience_claim",
        "The claim that holds the audience; `client_id` for Amazon Cognito's access tokens.",
    ),
    (
        "auth.oidc.name_claim",
        "The claim that holds the user's name. Dots select nested fields: \
         `kubernetes.io.namespace`.",
    ),
    (
        "auth.oidc.groups_claim",
        "The claim that lists the user's groups. Permissions of groups take effect only if it is \
         set.",
    ),
    (
        "auth.oidc.require_groups_claim",
        "Rejects tokens without that claim. Otherwise a client may evade a group's deny rule by \
         requesting fewer scopes.",
    ),
    (
        "auth.oidc.jwks_file",
        "A file with the provider's public keys (JWKS), used instead of fetching them.",
    ),
    (
        "auth.oidc.ca_file",
        "A PEM file of CA certificates that verify the provider's TLS certificate. Default: the \
         system's.",
    ),
    (
        "auth.oidc.token_file",
        "A file with a bearer token that the broker sends when it fetches the discovery document \
         and the keys. It is read for every fetch.",
    ),
    (
        "tls.cert_file",
        "A PEM file with the server certificate, followed by its intermediates. It must cover the \
         advertised hosts.",
    ),
    (
        "tls.key_file",
        "The certificate's private key: a PEM file (PKCS#8, PKCS#1 or SEC1, without a \
         passphrase).",
    ),
    (
        "tls.client_ca_file",
        "A PEM file of CA certificates. If it is set, clients must present a certificate signed \
         by one of these CAs.",
    ),
    (
        "tls.reload_ms",
        "How often the files of `tls` and `internal_tls` are reloaded. Changes apply to new \
         connections.",
    ),
    (
        "internal_tls.cert_file",
        "A PEM file with this node's certificate, followed by its intermediates. Its subject \
         alternative name `URI:highwater://node/ID` identifies the node, and that ID is the \
         default for `node.id`.",
    ),
    ("internal_tls.key_file", "A PEM file with the private key of this node's certificate."),
    (
        "internal_tls.ca_file",
        "A PEM file of CA certificates. Other nodes must present a certificate signed by one of \
         these CAs.",
    ),
    (
        "internal_tls.mode",
        "`require` uses only TLS. `accept` and `prefer` also allow plaintext, to turn on TLS in a \
         running cluster.",
    ),
    ("raft.tick_ms", "The length of a Raft tick."),
    (
        "raft.heartbeat_ticks",
        "Ticks between a leader's heartbeats. Replicated events take their place if \
         `raft.election_ticks` is at least four times this value.",
    ),
    (
        "raft.election_ticks",
        "Minimum election timeout in ticks; each timeout is random, up to twice this value. Must \
         be more than twice `raft.heartbeat_ticks`.",
    ),
    (
        "cluster.moves_max",
        "Maximum concurrent copies for moves of partitions that this node leads. Automatic balancing may add \
         the same number again.",
    ),
    (
        "cluster.leader_balance_ms",
        "Interval at which leadership is returned to preferred replicas, one partition at a time. \
         0 disables it.",
    ),
    (
        "cluster.finalize_after_ms",
        "How long an upgrade can be rolled back once all nodes run the new version. 0 finalizes \
         it at once.",
    ),
    (
        "cluster.replace_after_ms",
        "How long a node is down before its replicas are rebuilt on other nodes, while balancing \
         is on; at least 1000. The node then stops being a member, until it returns.",
    ),
    (
        "cluster.balance_check_ms",
        "Interval at which the cluster plans moves for balance, from 100 ms to a day.",
    ),
    (
        "cluster.move_bytes_per_second",
        "How much this node sends, and how much it receives, for the new replicas of moves: 64 \
         MiB a second. 0 means no limit. Kafka's replication throttles replace it for the \
         replicas that they list.",
    ),
    (
        "cluster.replace_damaged",
        "Whether a damaged replica that cannot be repaired is replaced automatically, once a \
         majority of the others is in sync. Also applies to the metadata group.",
    ),
    ("topics.default_replication_factor", "Default replica count, capped at the number of nodes."),
    ("topics.default_partitions", "Default partition count."),
    ("topics.auto_create", "Whether writing to a topic that does not exist creates it."),
    ("topics.retention_check_ms", "How often retention is applied."),
    (
        "groups.offsets_partitions",
        "Partitions of `__consumer_offsets` when it is created: the leader of each is a group \
         coordinator.",
    ),
    (
        "groups.offsets_replication_factor",
        "The replica count of internal topics, capped at the number of nodes.",
    ),
    (
        "groups.offsets_retention_ms",
        "How long committed offsets are kept after a group's last member has left. If empty, they do not expire.",
    ),
    (
        "groups.session_timeout_ms",
        "Default time after which a member without heartbeats is removed. Kafka members with \
         `group.protocol=consumer` get 45 s unless this key is set.",
    ),
    (
        "groups.progress_timeout_ms",
        "Default time for which a member may hold partitions without making progress.",
    ),
    ("groups.groups", "Maximum groups per coordinator."),
    ("groups.members", "Maximum members per group."),
    (
        "schedules.partitions",
        "Partitions of `__scheduled` when it is created: each holds up to 1,000,000 schedules.",
    ),
    (
        "schedules.paused",
        "Whether this node holds back all schedules, so that you can review them after a \
         recovery.",
    ),
    (
        "transactions.partitions",
        "Partitions of `__transactions` when it is created: the leader of each is a transaction \
         coordinator.",
    ),
    ("transactions.timeout_ms_max", "The longest transaction timeout that a producer may request."),
    ("transactions.names_retention_ms", "How long an unused transactional ID is kept."),
    (
        "storage.reserve_bytes",
        "Space reserved for writes that must succeed on a full disk: elections, topic deletions \
         and trims. Publishing is rejected until the reserve is restored. At least 4 MiB, or 0 to \
         disable.",
    ),
    (
        "storage.scrub_bytes_per_s",
        "Rate at which sealed segments are reread, so that corruption is found and repaired while \
         other replicas are intact. 0 disables scrubbing.",
    ),
    (
        "storage.spare_bytes",
        "Disk space for deleted segment files that are kept for reuse, because syncing blocks \
         that already hold data is cheaper. A partition keeps two files, or up to 32 MiB of \
         smaller ones, until it goes quiet or the disk is full. 0 disables reuse.",
    ),
    (
        "storage.compaction_map_bytes",
        "Memory for the keys of one compaction (about 1,000,000 keys); with more keys than fit, a \
         partition is compacted in several rounds.",
    ),
    (
        "remote.url",
        "`s3://BUCKET/PREFIX`. The cluster records it at first use; a node with another URL \
         neither uploads nor deletes.",
    ),
    (
        "remote.endpoint",
        "The address of a store other than Amazon S3, such as `https://minio:9000`.",
    ),
    ("remote.region", "The bucket's region."),
    (
        "remote.path_style",
        "`true` puts the bucket in the request's path, `false` in its host name. `auto` is `true` \
         with an endpoint.",
    ),
    (
        "remote.credentials",
        "`keys` uses `remote.access_key_id` and its secret. `machine` uses the role of the \
         instance or pod.",
    ),
    ("remote.access_key_id", "The access key's ID."),
    (
        "remote.secret_access_key",
        "The access key's secret, which is never printed. \
         `HIGHWATER__REMOTE__SECRET_ACCESS_KEY_FILE` reads it from a file.",
    ),
    ("remote.ca_file", "The CAs that verify the store's certificate, instead of the system's."),
    ("remote.cache_bytes", "Disk space for downloaded events, in `remote-cache/`."),
    (
        "remote.upload_ms_max",
        "How long events wait for others to fill an object of `segment.bytes`, or at most 64 MiB.",
    ),
    (
        "remote.delete_after_ms",
        "How long objects are kept after their topic's deletion or a `cluster recover`, and after \
         a leader that did not upload them drops them.",
    ),
    (
        "remote.scrub_interval_ms",
        "Time between two scrubs of a partition. `auto` is `remote.upload_ms_max`, but at most an \
         hour. 0 leaves scrubs to `remote check` and backups.",
    ),
    (
        "mirrors.sync_interval_ms",
        "How often new topics, settings, committed offsets and schemas are copied. Events are \
         copied continuously.",
    ),
    (
        "mirrors.sources.NAME.properties_file",
        "A Kafka client's properties file, which supplies the keys that the source does not set \
         itself.",
    ),
    (
        "mirrors.sources.NAME.servers",
        "The addresses of some of the source's Kafka listeners. Every node must also reach all \
         addresses that the source advertises.",
    ),
    ("mirrors.sources.NAME.tls", "Whether the source's listeners use TLS."),
    (
        "mirrors.sources.NAME.ca_file",
        "A PEM file of the CAs that verify the source, instead of the system's.",
    ),
    (
        "mirrors.sources.NAME.cert_file",
        "A PEM file with a client certificate. PEM files are read again for each new connection.",
    ),
    ("mirrors.sources.NAME.key_file", "A PEM file with the client certificate's private key."),
    ("mirrors.sources.NAME.sasl_mechanism", "`SCRAM-SHA-512`, `SCRAM-SHA-256` or `PLAIN`."),
    ("mirrors.sources.NAME.user", "The SASL user. Without one, SASL is off."),
    (
        "mirrors.sources.NAME.password",
        "The SASL password. `HIGHWATER__MIRRORS__SOURCES__NAME__PASSWORD_FILE` reads it from a \
         file.",
    ),
    (
        "mirrors.sources.NAME.schemas_url",
        "The URLs of the source's schema registry, separated by commas; the next one is used \
         after a failure. Without a URL, schemas are not copied.",
    ),
    ("mirrors.sources.NAME.schemas_user", "The registry's user, for HTTP Basic authentication."),
    ("mirrors.sources.NAME.schemas_password", "The password of `schemas_user`."),
    (
        "mirrors.sources.NAME.schemas_ca_file",
        "A PEM file of the CAs that verify the registry, or `system`. Without it, `ca_file` \
         applies.",
    ),
    (
        "limits.connections",
        "Maximum open client connections on this node, if its open files allow as many; further \
         ones are closed immediately, counted and logged. A new connection that sends nothing for \
         5 s is also closed.",
    ),
    (
        "limits.streams_per_connection",
        "Maximum open calls on one connection; HTTP/2 makes the client wait.",
    ),
    (
        "limits.in_flight_bytes_per_connection",
        "Maximum unacknowledged produce bytes on one connection; the broker stops reading from \
         it. At least 4 MiB; a larger batch is in flight alone.",
    ),
    (
        "limits.in_flight_bytes",
        "Maximum unacknowledged produce bytes on the whole node; capped at a quarter of the \
         machine's memory or the cgroup's limit.",
    ),
    (
        "limits.subscribe_partitions",
        "Maximum partitions on one Subscribe stream; more are rejected.",
    ),
    ("limits.topics", "Maximum topics in the cluster; creating more fails."),
    (
        "limits.partitions",
        "Maximum partitions in the cluster, replicas not counted; creating more fails.",
    ),
    (
        "metrics.compact",
        "Whether to combine the series of each topic's partitions, and lower the default of \
         `metrics.series_max` to 60, so that a node has at most 5,000 series.",
    ),
    (
        "metrics.series_max",
        "Maximum topics, and pairs of group and topic, that get separate series on this node; the \
         rest is summed as `other`.",
    ),
    (
        "traces.otlp",
        "The OTLP/HTTP collector that receives spans of sampled requests, such as \
         `http://collector:4318`.",
    ),
    (
        "traces.headers",
        "Headers for the collector, as in `OTEL_EXPORTER_OTLP_HEADERS`: \
         `x-api-key=KEY,name=value`.",
    ),
    ("log.format", "`pretty`, `json`, or `auto`: pretty on a terminal, JSON otherwise."),
    (
        "log.level",
        "`error`, `warn`, `info`, `debug`, `trace`, or directives like \
         `info,highwater_broker=debug`; `RUST_LOG` overrides it.",
    ),
];
