"""Renders the chart for several sets of values and checks what comes of it; then writes the environment of four pods for scripts/packaging/chart.

Each function below `Chart` is one rule. Called with the chart's folder, the first port for the pods, and a folder to write to.
"""

import re
import shlex
import shutil
import sys
from pathlib import Path
from typing import Any

import helm_python as helm
import kubernetes_validate
import yaml

# The oldest that Chart.yaml allows, and the newest that there is a schema for.
KUBERNETES = ["1.27", "1.37"]

STORE = {"url": "s3://events/chart", "endpoint": "https://minio.example.org", "secret": "s3", "caSecret": "s3-ca"}

VALUES = {
    "defaults": {},
    "one machine": {"founders": 1, "replicas": 1, "separateHosts": False, "storage": {"size": "1Gi"}},
    "grown": {"replicas": 5, "rack": "eu-1a"},
    "encrypted": {"tls": {"secret": "clients", "requireClientCertificates": True}, "internalTls": {"secret": "nodes"}},
    "closed": {"tls": {"secret": "clients"}, "upgradeCheck": {"apiKeySecret": "operator", "tlsSecret": "authority", "timeout": "1h"}},
    "about to be encrypted": {"tls": {"secret": "clients"}, "upgradeCheck": {"plaintext": True}},
    "upgraded without a check": {"upgradeCheck": {"enabled": False}},
    "reached from outside": {
        "external": {
            "enabled": True,
            "advertise": "{pod}.events.example.org:9420",
            "kafkaAdvertise": "{pod}.events.example.org:9092",
            "annotations": {"example.org/pool": "events", "example.org/hostname": "{pod}.events.example.org"},
        }
    },
    "service accounts": {
        "config": {
            "auth.oidc.issuer": "https://kubernetes.default.svc.cluster.local",
            "auth.oidc.audience": "highwater",
            "auth.oidc.ca_file": "/var/run/kubernetes/ca.crt",
            "auth.oidc.token_file": "/var/run/kubernetes/token",
        },
        "extraVolumes": [
            {
                "name": "kubernetes",
                "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}, {"configMap": {"name": "kube-root-ca.crt"}}]},
            }
        ],
        "extraVolumeMounts": [{"name": "kubernetes", "mountPath": "/var/run/kubernetes", "readOnly": True}],
    },
    "console behind an ingress": {"web": {"allowChanges": True, "hosts": ["console.example.org"]}},
    "behind a slow balancer": {"shutdownDelaySeconds": 60},
    "without a console": {"web": {"enabled": False}},
    "without a schema registry": {"schemas": {"enabled": False}},
    "IPv6": {"config": {"listen.client": "[::]:7420", "listen.internal": "[::]:7421", "web.listen": "[::]:7424", "node.rack": "a"}},
    "overridden with false": {"web": {"allowChanges": True}, "config": {"web.allow_changes": False}},
    "moving to TLS": {"tls": {"secret": "clients", "requireClientCertificates": True}, "internalTls": {"secret": "nodes", "mode": "accept"}},
    "integrated": {
        "podLabels": {"team": "events"},
        "serviceAccount": {"create": True, "annotations": {"example.org/role": "backups"}},
        "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}, "interval": "15s"},
        "podSecurityContext": {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": "auto"},
        "extraEnv": [{"name": "HIGHWATER__NODE__RACK", "valueFrom": {"secretKeyRef": {"name": "site", "key": "rack"}}}],
        "extraEnvFrom": [{"secretRef": {"name": "traces"}}],
    },
    "existing service account": {"serviceAccount": {"name": "brokers", "automountToken": True}},
    "with object storage and a mirror": {
        "tls": {"secret": "clients", "requireClientCertificates": True},
        "remote": STORE,
        "backup": STORE | {"schedule": "0 3 * * *", "topics": ["orders*"], "keepLast": 7, "apiKeySecret": "backups"},
        "config": {"mirrors.sources.old.servers": "kafka.example.org:9093", "mirrors.sources.old.tls": True},
        "mirrorSecrets": {"old": {"secret": "sasl", "schemasSecret": "registry", "caSecret": "old-ca", "tlsSecret": "old-client"}},
    },
    "with a role for S3": {
        "serviceAccount": {"create": True, "annotations": {"example.org/role": "events"}},
        "remote": {"url": "s3://events", "region": "eu-west-1", "credentials": "machine"},
        "backup": {"url": "s3://backups", "schedule": "@daily", "credentials": "machine", "deadlineHours": 300},
        "serviceMonitor": {"enabled": True},
    },
    "configured": {
        "kafka": {"enabled": False},
        "config": {"topics.auto_create": True, "groups.offsets_retention_ms": 2592000000, "log.level": 'info,raft="warn"'},
        "storage": {"size": "2Ti", "className": "fast"},
        "image": {"repository": "registry.example.org/highwater", "tag": "1.2.3", "pullSecrets": ["registry"]},
        "podAnnotations": {"prometheus.io/port": "7422"},
        "nodeSelector": {"disk": "nvme"},
        "tolerations": [{"key": "events", "operator": "Exists"}],
        "priorityClassName": "events",
    },
}

TLS_STEPS: dict[str, dict[str, Any]] = {
    "off": {},
    **{mode: {"internalTls": {"secret": "nodes", "mode": mode}} for mode in ("accept", "prefer", "require")},
}

# The releases whose volumes scripts/packaging/chart empties.
EMPTIED: dict[str, dict[str, Any]] = {
    f"founders-{founders}": {"founders": founders, "replicas": 4, "config": {"cluster.replace_after_ms": 3000}} for founders in (1, 3)
}

REFUSED = {
    "a backup to the pod's own disk": {"backup": {"url": "/backup"}},
    "a password among the values": {"mirrorSecrets": {"old": {"password": "a"}}},
    "a TLS mode without certificates": {"internalTls": {"mode": "accept"}},
    "a label that breaks the selectors": {"podLabels": {"app.kubernetes.io/name": "other"}},
    "annotations for an account that the chart does not create": {"serviceAccount": {"annotations": {"a": "b"}}},
    "more founders than nodes": {"founders": 5, "replicas": 3},
    "an even number of founders": {"founders": 2},
    "a value that does not exist": {"replicaCount": 3},
    "clients outside without an address": {"external": {"enabled": True}},
    "a mount without a path": {"extraVolumeMounts": [{"name": "kubernetes"}]},
    "a host name with a port": {"web": {"hosts": ["console.example.org:443"]}},
    "a negative delay": {"shutdownDelaySeconds": -1},
    "a timeout without a unit": {"upgradeCheck": {"timeout": "240"}},
    "one address for all pods": {"external": {"enabled": True, "advertise": "events.example.org:9420"}},
}


class Chart:
    """What one set of values renders to."""

    def __init__(self, chart, values, access=None):
        access = {"auth.anonymous": "accepted"} if access is None else access
        values = values | {"config": access | values.get("config", {})}
        self.values = chart.merge_values(values)
        rendered = chart.render(values, name="highwater", namespace="events", is_upgrade=True)
        texts = [text for path, text in rendered.items() if path.endswith(".yaml")]
        self.notes = next(text for path, text in rendered.items() if path.endswith("NOTES.txt"))
        self.objects = [it for text in texts for it in yaml.safe_load_all(text) if it]
        self.nodes = self.one("StatefulSet", "highwater")["spec"]
        self.pod = self.nodes["template"]["spec"]
        self.broker = self.pod["containers"][0]

    def all(self, kind):
        return [it for it in self.objects if it["kind"] == kind]

    def one(self, kind, name):
        (found,) = [it for it in self.all(kind) if it["metadata"]["name"] == name]
        return found

    def environment(self, pod):
        """The variables of a pod as Kubernetes hands them over; what it takes from the pod's labels is not there."""
        variables = {"POD_NAME": pod}
        for it in self.broker["env"]:
            if "value" in it:
                expand = lambda match: variables.get(match[1], match[0])
                variables[it["name"]] = re.sub(r"\$\((\w+)\)", expand, it["value"])
            elif reference := it["valueFrom"].get("configMapKeyRef"):
                variables[it["name"]] = self.one("ConfigMap", reference["name"])["data"][reference["key"]]
        return variables


def objects_fit_their_schemas(chart):
    for it in chart.objects:
        if it["kind"] in ("ServiceMonitor", "PrometheusRule"):  # Custom resources, for which Kubernetes has no schema.
            continue
        for version in KUBERNETES:
            kubernetes_validate.validate(it, version, strict=True)


def seeds_are_the_founders_however_many_nodes_there_are(chart):
    expected = [f"highwater-{n}.highwater-nodes.events.svc:7421" for n in range(chart.values["founders"])]
    assert chart.environment("highwater-0")["HIGHWATER__NODE__SEEDS"] == ",".join(expected)
    assert chart.nodes["replicas"] == chart.values["replicas"]


def a_pod_with_an_empty_volume_asks_every_pod(chart: Chart) -> None:
    expected = [f"highwater-{n}.highwater-nodes.events.svc:7421" for n in range(chart.values["replicas"])]
    assert chart.environment("highwater-0")["HIGHWATER__NODE__PEERS"] == ",".join(expected)


def nodes_find_each_other_before_any_is_ready(chart):
    assert chart.nodes["podManagementPolicy"] == "Parallel"
    names = chart.one("Service", chart.nodes["serviceName"])["spec"]
    assert names["clusterIP"] == "None" and names["publishNotReadyAddresses"]
    own = chart.environment("highwater-0")["HIGHWATER__LISTEN__INTERNAL_ADVERTISE"]
    assert own in chart.environment("highwater-0")["HIGHWATER__NODE__SEEDS"].split(",")


def a_node_that_recovers_is_left_alone(chart):
    path = lambda probe: chart.broker[probe]["httpGet"]["path"]
    assert (path("startupProbe"), path("livenessProbe"), path("readinessProbe")) == ("/livez", "/livez", "/readyz")
    startup = chart.broker["startupProbe"]
    assert startup["periodSeconds"] * startup["failureThreshold"] >= 1800
    assert chart.pod["terminationGracePeriodSeconds"] >= 45


def a_stopping_node_leaves_the_service_before_it_stops_serving(chart: Chart) -> None:
    service = chart.one("Service", "highwater")["spec"]
    assert "clusterIP" not in service and not service.get("publishNotReadyAddresses")
    delay = int(chart.environment("highwater-0")["HIGHWATER__NODE__SHUTDOWN_DELAY_MS"]) / 1000
    assert delay == chart.values["shutdownDelaySeconds"]
    probe = chart.broker["readinessProbe"]
    assert probe["periodSeconds"] * (probe["failureThreshold"] + 1) < delay
    assert chart.pod["terminationGracePeriodSeconds"] == delay + 45


def one_node_goes_at_a_time_and_no_data_with_it(chart):
    (budget,) = chart.all("PodDisruptionBudget")
    assert budget["spec"]["maxUnavailable"] == 1
    assert set(chart.nodes["persistentVolumeClaimRetentionPolicy"].values()) == {"Retain"}


def pods_spread_over_the_zones_that_are_their_racks(chart: Chart) -> None:
    (spread,) = chart.pod["topologySpreadConstraints"]
    assert (spread["topologyKey"], spread["maxSkew"]) == ("topology.kubernetes.io/zone", 1)
    assert spread["labelSelector"] == chart.nodes["selector"]
    if not (chart.values["rack"] or "node.rack" in chart.values["config"] or chart.values["extraEnv"]):
        (rack,) = [it for it in chart.broker["env"] if it["name"] == "HIGHWATER__NODE__RACK"]
        assert rack["valueFrom"]["fieldRef"]["fieldPath"] == f"metadata.labels['{spread['topologyKey']}']"


def the_notes_of_an_upgrade_say_how_to_turn_balancing_on(chart: Chart) -> None:
    assert "exec highwater-0 -- broker-cli cluster balance on\n" in chart.notes


def an_upgrade_waits_for_a_healthy_cluster(chart: Chart) -> None:
    check = chart.values["upgradeCheck"]
    if not check["enabled"]:
        assert not chart.all("Job")
        return
    job = chart.one("Job", "highwater-upgrade-check")
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"
    template = job["spec"]["template"]
    assert not chart.nodes["selector"]["matchLabels"].items() <= template["metadata"]["labels"].items()
    for key in ("imagePullSecrets", "nodeSelector", "tolerations"):
        assert template["spec"].get(key) == chart.pod.get(key), key
    (container,) = template["spec"]["containers"]
    assert container["image"] == chart.broker["image"]
    assert container["args"][-3:] == ["cluster", "health", "--wait"] and f"--timeout={check['timeout']}" in container["args"]
    secret = not check["plaintext"] and (check["tlsSecret"] or chart.values["tls"]["secret"])
    assert [it["secret"]["secretName"] for it in template["spec"].get("volumes", [])] == ([secret] if secret else [])
    assert ("https://" in container["args"][0]) == bool(secret)
    assert any(it.startswith("--cert-file") for it in container["args"]) == chart.values["tls"]["requireClientCertificates"]
    assert ("env" in container) == bool(check["apiKeySecret"])


def selectors_find_the_pods(chart):
    labels = chart.nodes["template"]["metadata"]["labels"]
    selectors = [it["spec"]["selector"] for it in chart.all("Service")]
    selectors += [it["spec"]["selector"]["matchLabels"] for it in chart.all("PodDisruptionBudget")]
    selectors.append(chart.nodes["selector"]["matchLabels"])
    for selector in selectors:
        selector = {name: value for name, value in selector.items() if name != "statefulset.kubernetes.io/pod-name"}
        assert selector.items() <= labels.items()


def ports_of_services_exist(chart):
    ports = {it["name"]: it["containerPort"] for it in chart.broker["ports"]}
    for service in chart.all("Service"):
        for port in service["spec"]["ports"]:
            assert port["targetPort"] in ports, port
    listens = [value for name, value in chart.environment("x").items() if re.search("__(BIND|CLIENT|INTERNAL|HTTP|LISTEN)$", name)]
    assert sorted(int(it.split(":")[-1]) for it in listens if it != "off") == sorted(ports.values())


def kubernetes_own_variables_are_kept_out(chart):
    assert chart.pod["enableServiceLinks"] is False


def each_pod_says_where_it_is_reached(chart):
    first, second = (chart.environment(f"highwater-{n}") for n in (0, 1))
    advertised = [name for name in first if name.endswith("ADVERTISE")]
    assert advertised and all(first[name] != second[name] for name in advertised)
    outside = [it["metadata"]["name"] for it in chart.all("Service") if "external" in it["metadata"]["name"]]
    expected = chart.values["replicas"] if chart.values["external"]["enabled"] else 0
    assert len(outside) == expected, outside


def what_was_configured_arrives(chart):
    environment = chart.environment("highwater-1")
    for key, value in chart.values["config"].items():
        text = {True: "true", False: "false"}.get(value, value) if isinstance(value, bool) else str(value)
        assert environment["HIGHWATER__" + key.replace(".", "__").upper()] == text, key
    assert ("HIGHWATER__KAFKA__ADVERTISE" in environment) == chart.values["kafka"]["enabled"]
    if chart.values["internalTls"]["secret"]:
        assert environment["HIGHWATER__INTERNAL_TLS__CERT_FILE"] == "/etc/highwater/internal-tls/highwater-1.crt"
        mounted = {it["mountPath"] for it in chart.broker["volumeMounts"]}
        files = [value for name, value in environment.items() if name.endswith("_FILE")]
        assert len(files) == 6 and all(str(Path(it).parent) in mounted for it in files)


def extra_volumes_are_mounted(chart: Chart) -> None:
    assert all(it in chart.pod["volumes"] for it in chart.values["extraVolumes"])
    assert all(it in chart.broker["volumeMounts"] for it in chart.values["extraVolumeMounts"])


def no_variable_is_named_twice(chart: Chart) -> None:
    names = [it["name"] for it in chart.broker["env"]]
    assert len(names) == len(set(names)), names


def the_console_accepts_the_names_of_its_services(chart: Chart) -> None:
    web, environment = chart.values["web"], chart.environment("highwater-1")
    for name in ("highwater", "highwater-nodes"):
        assert any(it["port"] == 7424 for it in chart.one("Service", name)["spec"]["ports"]) == web["enabled"]
    if not web["enabled"]:
        assert environment["HIGHWATER__WEB__LISTEN"] == "off"
    suffixes = ("", ".events", ".events.svc", ".events.svc.cluster.local")
    expected = [name + suffix for name in ("highwater", "highwater-1.highwater-nodes") for suffix in suffixes]
    assert environment["HIGHWATER__WEB__HOSTS"].split(",") == expected + web["hosts"]
    assert ("HIGHWATER__WEB__ALLOW_CHANGES" in environment) == web["allowChanges"]


def the_schema_registry_is_published_if_enabled(chart: Chart) -> None:
    enabled = chart.values["schemas"]["enabled"]
    for name in ("highwater", "highwater-nodes"):
        assert any(it["port"] == 8081 for it in chart.one("Service", name)["spec"]["ports"]) == enabled
    assert chart.environment("highwater-1")["HIGHWATER__SCHEMAS__LISTEN"] == ("0.0.0.0:8081" if enabled else "off")
    assert ("highwater.events.svc:8081" in chart.notes) == enabled


def the_notes_name_what_a_certificate_must_cover(chart: Chart) -> None:
    assert "highwater.events.svc and *.highwater-nodes.events.svc" in chart.notes


def the_config_check_sees_what_each_pod_would(chart: Chart) -> None:
    if not chart.values["upgradeCheck"]["enabled"]:
        return
    job = chart.one("Job", "highwater-config-check")
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"
    pod = job["spec"]["template"]["spec"]
    assert pod["volumes"][1:] == chart.pod.get("volumes", []) and pod["securityContext"] == chart.pod["securityContext"]
    assert pod.get("serviceAccountName") not in [it["metadata"]["name"] for it in chart.all("ServiceAccount")]
    assert (job["spec"]["completionMode"], job["spec"]["completions"]) == ("Indexed", chart.values["replicas"])
    (container,) = pod["containers"]
    cluster, index, name, *settings = container["env"]
    assert cluster == {"name": "HIGHWATER_CHECK_CLUSTER", "value": "true"}
    assert name == {"name": "POD_NAME", "value": f"highwater-$({index['name']})"}
    assert settings == chart.broker["env"][1:]
    assert set(container["resources"]["requests"].values()) == {"0"}, "the check must fit on a full host"
    assert all(container.get(key) == chart.broker.get(key) for key in ("image", "envFrom", "volumeMounts"))


def every_pod_is_admitted_like_a_broker(chart: Chart) -> None:
    """scripts/packaging/kubernetes checks the resources against real LimitRanges and quotas."""
    jobs = [it["spec"] for it in chart.all("Job")] + [it["spec"]["jobTemplate"]["spec"] for it in chart.all("CronJob")]
    assert all(it.get("parallelism", 1) == 1 for it in jobs)
    for pod in [it["template"]["spec"] for it in jobs] + [it["spec"] for it in chart.all("Pod")]:
        for key in ("securityContext", "imagePullSecrets", "nodeSelector", "tolerations", "priorityClassName"):
            assert pod.get(key) == chart.pod.get(key), key
        assert len(pod["containers"]) == 1
        for container in pod.get("initContainers", []) + pod["containers"]:
            assert all(container[key] == chart.broker[key] for key in ("image", "imagePullPolicy", "securityContext"))
            assert container["resources"]["limits"] == chart.broker["resources"].get("limits", {})


def external_annotations_name_their_pod(chart: Chart) -> None:
    for service in chart.all("Service"):
        if pod := service["spec"]["selector"].get("statefulset.kubernetes.io/pod-name"):
            expected = {key: value.replace("{pod}", pod) for key, value in chart.values["external"]["annotations"].items()}
            assert service["metadata"].get("annotations", {}) == expected


def a_long_backup_finishes_unless_it_has_a_deadline(chart: Chart) -> None:
    for job in chart.all("CronJob"):
        assert job["spec"]["concurrencyPolicy"] == "Forbid"
        assert job["spec"]["jobTemplate"]["spec"].get("activeDeadlineSeconds", 0) == chart.values["backup"]["deadlineHours"] * 3600


def external_clients_reach_unready_pods(chart: Chart) -> None:
    assert all(it["spec"]["publishNotReadyAddresses"] for it in chart.all("Service") if "external" in it["metadata"]["name"])


def pod_settings_are_applied(chart: Chart) -> None:
    values, account = chart.values, chart.values["serviceAccount"]
    assert values["podLabels"].items() <= chart.nodes["template"]["metadata"]["labels"].items()
    assert all(it in chart.broker["env"] for it in values["extraEnv"]) and chart.broker.get("envFrom", []) == values["extraEnvFrom"]
    for key in ("runAsUser", "runAsGroup", "fsGroup"):
        assert chart.pod["securityContext"].get(key, "auto") == values["podSecurityContext"].get(key, 10001), key
    assert chart.pod["automountServiceAccountToken"] == account["automountToken"]
    if account["create"]:
        assert chart.one("ServiceAccount", chart.pod["serviceAccountName"])["metadata"]["annotations"] == account["annotations"]
    else:
        assert chart.pod.get("serviceAccountName", "") == account["name"] and not chart.all("ServiceAccount")


def each_pod_is_scraped_once(chart: Chart) -> None:
    assert len(chart.all("ServiceMonitor")) == chart.values["serviceMonitor"]["enabled"]
    for monitor in chart.all("ServiceMonitor"):
        selector, (endpoint,) = monitor["spec"]["selector"]["matchLabels"], monitor["spec"]["endpoints"]
        selected = [it for it in chart.all("Service") if selector.items() <= it["metadata"]["labels"].items()]
        assert [port["port"] for it in selected for port in it["spec"]["ports"] if port["name"] == endpoint["port"]] == [7422]


def the_helm_test_connects_as_a_client_would(chart: Chart) -> None:
    pod = chart.one("Pod", "highwater-test")
    assert pod["metadata"]["annotations"]["helm.sh/hook"] == "test"
    assert ("https://" in pod["spec"]["containers"][0]["args"][0]) == bool(chart.values["tls"]["secret"])


def secrets_of_stores_and_mirrors_reach_the_nodes(chart: Chart) -> None:
    secrets = {it["name"]: it["secret"]["secretName"] for it in chart.pod.get("volumes", []) if "secret" in it}
    mounted = {Path(it["mountPath"]): secrets.get(it["name"]) for it in chart.broker["volumeMounts"]}
    variables = {it["name"]: it for it in chart.broker["env"]}
    expected = {"REMOTE__SECRET_ACCESS_KEY": chart.values["remote"]["secret"], "REMOTE__CA_FILE": chart.values["remote"]["caSecret"]}
    keys = {"secret": "PASSWORD", "schemasSecret": "SCHEMAS_PASSWORD", "caSecret": "CA_FILE", "tlsSecret": "KEY_FILE"}
    for name, source in chart.values["mirrorSecrets"].items():
        expected |= {f"MIRRORS__SOURCES__{name.upper()}__{keys[kind]}": secret for kind, secret in source.items()}
    for name, secret in expected.items():
        if not secret:
            assert f"HIGHWATER__{name}" not in variables, name
        elif name.endswith("_FILE"):
            assert mounted[Path(variables[f"HIGHWATER__{name}"]["value"]).parent] == secret, name
        else:
            assert variables[f"HIGHWATER__{name}"]["valueFrom"]["secretKeyRef"]["name"] == secret, name


def a_backup_is_pruned_only_after_a_successful_run(chart: Chart) -> None:
    backup = chart.values["backup"]
    assert len(chart.all("CronJob")) == bool(backup["schedule"])
    assert len(chart.all("PrometheusRule")) == bool(backup["schedule"] and chart.values["serviceMonitor"]["enabled"])
    for job in chart.all("CronJob"):
        template = job["spec"]["jobTemplate"]["spec"]["template"]
        assert not chart.nodes["selector"]["matchLabels"].items() <= template["metadata"]["labels"].items()
        pod = template["spec"]
        assert pod.get("serviceAccountName") == chart.pod.get("serviceAccountName")
        steps = pod.get("initContainers", []) + pod["containers"]
        assert [it["name"] for it in steps] == (["create", "prune"] if backup["keepLast"] else ["create"]) and len(pod["containers"]) == 1
        assert ("https://" in steps[0]["args"][0]) == bool(chart.values["tls"]["secret"])
        assert all(f"--remote-credentials={backup['credentials']}" in it["args"] for it in steps)


RULES = [
    objects_fit_their_schemas,
    seeds_are_the_founders_however_many_nodes_there_are,
    a_pod_with_an_empty_volume_asks_every_pod,
    nodes_find_each_other_before_any_is_ready,
    a_node_that_recovers_is_left_alone,
    a_stopping_node_leaves_the_service_before_it_stops_serving,
    one_node_goes_at_a_time_and_no_data_with_it,
    pods_spread_over_the_zones_that_are_their_racks,
    the_notes_of_an_upgrade_say_how_to_turn_balancing_on,
    an_upgrade_waits_for_a_healthy_cluster,
    selectors_find_the_pods,
    ports_of_services_exist,
    kubernetes_own_variables_are_kept_out,
    each_pod_says_where_it_is_reached,
    what_was_configured_arrives,
    extra_volumes_are_mounted,
    no_variable_is_named_twice,
    the_console_accepts_the_names_of_its_services,
    the_schema_registry_is_published_if_enabled,
    the_notes_name_what_a_certificate_must_cover,
    the_config_check_sees_what_each_pod_would,
    every_pod_is_admitted_like_a_broker,
    external_annotations_name_their_pod,
    a_long_backup_finishes_unless_it_has_a_deadline,
    external_clients_reach_unready_pods,
    pod_settings_are_applied,
    each_pod_is_scraped_once,
    the_helm_test_connects_as_a_client_would,
    secrets_of_stores_and_mirrors_reach_the_nodes,
    a_backup_is_pruned_only_after_a_successful_run,
]


def check_versions(source: helm.Chart, folder: Path) -> None:
    manifest = (folder.parents[2] / "Cargo.toml").read_text()
    (version,) = re.findall(r'^version = "(.+)"', manifest, re.MULTILINE)
    metadata = yaml.safe_load((folder / "Chart.yaml").read_text())
    assert metadata["version"] == metadata["appVersion"] == version, f"Chart.yaml must have the workspace's version, {version}"
    assert Chart(source, {}).broker["image"] == f"highwater:{version}"
    manual = (folder.parents[2] / "docs/guides/kubernetes.md").read_text()
    assert set(re.findall(r"/highwater:(\S+)", manual)) == {version}, "the manual must build the image that the chart uses"


def render_error(source: helm.Chart, values: dict[str, Any], access: dict[str, str] | None = None) -> str:
    """Why the values do not render; empty if they do."""
    try:
        Chart(source, values, access)
    except helm.HelmError as error:
        return str(error)
    return ""


def check_nested_config(source: helm.Chart) -> None:
    dotted = {"topics.auto_create": False, "auth.oidc.audience": "a", "web.hosts": "a,b"}
    nested = {"topics": {"auto_create": False}, "auth": {"oidc.audience": "a"}, "web": {"hosts": ["a", "b"]}}
    assert Chart(source, {"config": nested}).objects == Chart(source, {"config": dotted}).objects
    assert "topics.auto_create twice" in render_error(source, {"config": nested | {"topics.auto_create": True}})


def check_access(source: helm.Chart) -> None:
    secured, tls = {"auth.initial": "on"}, {"tls": {"secret": "clients"}}
    outside = {"external": {"enabled": True, "advertise": "{pod}.example.org:9420"}}
    assert "choose who may connect" in render_error(source, {}, {})
    assert not render_error(source, {"tls": {"secret": "clients", "requireClientCertificates": True}}, {})
    assert "needs TLS" in render_error(source, outside, secured) and not render_error(source, outside | tls, secured)
    assert "node.data_dir" in render_error(source, {"config": {"node.data_dir": "/data"}})

    internal, others = Chart(source, {}).one("NetworkPolicy", "highwater")["spec"]["ingress"]
    admitted = [it["podSelector"]["matchLabels"]["app.kubernetes.io/name"] for it in internal["from"]]
    assert admitted == ["highwater", "highwater-upgrade-check"]
    assert "from" not in others and not any(it["port"] <= 7421 <= it["endPort"] for it in others["ports"])

    jobs = {"upgradeCheck": {"apiKeySecret": "check"}, "backup": STORE | {"schedule": "@daily", "apiKeySecret": "backup"}}
    for choice, count in (("refused", 0), ("accepted", 3)):
        objects = Chart(source, jobs, secured | {"auth.plain_secrets": choice}).objects
        assert str(objects).count("HIGHWATER_PLAIN_SECRETS") == count, choice


def check_shutdown_delay(source: helm.Chart) -> None:
    cases: list[tuple[dict[str, Any], str | None, int]] = [
        ({"shutdownDelaySeconds": 0}, None, 45),
        ({}, "10000", 55),
        ({"config": {"node.shutdown_delay_ms": 1500, "node.shutdown_ms_max": "1m"}}, "1500", 97),
        ({"config": {"node.shutdown_delay_ms": "1m30s"}}, "1m30s", 645),
    ]
    for values, delay, grace_period in cases:
        chart = Chart(source, values)
        assert chart.environment("highwater-0").get("HIGHWATER__NODE__SHUTDOWN_DELAY_MS") == delay, values
        assert chart.pod["terminationGracePeriodSeconds"] == grace_period, values


def check_reused_values(source: helm.Chart, folder: Path, work: Path) -> None:
    """`--reuse-values` replaces the chart's defaults with those of the older chart, which lack the newer keys."""
    copy = shutil.copytree(folder, work / "reused")
    shutil.copy(Path(__file__).with_name("values-6229031.json"), copy / "values.yaml")
    with helm.Chart.load(copy) as reused:
        for name, values in VALUES.items():
            assert Chart(reused, values).objects == Chart(source, values).objects, name


def check_upgrades(folder: Path, work: Path) -> None:
    """Renders upgrades of a running release, with a copy of the chart that reads a value instead of calling `lookup`."""
    copy = shutil.copytree(folder, work / "upgraded")
    template = copy / "templates/_checks.tpl"
    template.write_text(re.sub(r'lookup "apps/v1" "StatefulSet" \S+ \S+', "(.Values.global).running | default dict", template.read_text()))
    with helm.Chart.load(copy) as source:

        def running(values: dict[str, Any], ready: int = 3) -> dict[str, Any]:
            status = {"replicas": 3, "updatedReplicas": 3} | ({"readyReplicas": ready} if ready else {})
            return {"global": {"running": Chart(source, values).one("StatefulSet", "highwater") | {"status": status}}}

        def arguments(job: str, values: dict[str, Any]) -> str:
            return " ".join(Chart(source, values).one("Job", f"highwater-{job}")["spec"]["template"]["spec"]["containers"][0]["args"])

        tls: dict[str, Any] = {"tls": {"secret": "clients"}}
        assert "https://" not in arguments("upgrade-check", running({}) | tls)
        assert "https://" in arguments("upgrade-check", running(tls))
        assert "https://" in arguments("upgrade-check", running(tls) | tls | {"upgradeCheck": {"plaintext": True}})

        repair = Chart(source, running({}, ready=0))
        assert [it["metadata"]["name"] for it in repair.all("Job")] == ["highwater-config-check"] and "delete pod" in repair.notes
        assert len(Chart(source, running({}, ready=1)).all("Job")) == 2

        five: dict[str, Any] = {"replicas": 5}
        assert Chart(source, five).pod == Chart(source, {}).pod
        assert len(Chart(source, running({}, ready=2) | five).all("Job")) == 1, "more pods need no healthy cluster"
        assert len(Chart(source, running({}, ready=2) | five | tls).all("Job")) == 2
        (members,) = Chart(source, running(five)).one("Job", "highwater-upgrade-check")["spec"]["template"]["spec"]["containers"]
        assert re.findall(r"highwater-(\d)", members["command"][2]) == ["3", "4"] and "nothing to check" not in members["command"][2]
        assert "HIGHWATER__NODE__PEERS" not in Chart(source, {"config": {"node.peers": ""}}).environment("highwater-0")

        for before, old in enumerate(TLS_STEPS.values()):
            for after, new in enumerate(TLS_STEPS.values()):
                assert ("one step at a time" in render_error(source, running(old) | new)) == (abs(before - after) > 1), (old, new)
        assert not render_error(source, running(TLS_STEPS["require"], ready=2)), "a stuck update can be undone"


def write_environments(source: helm.Chart, first_port: int, work: Path) -> None:
    """Writes the variables of four pods for each set of values that scripts/packaging/chart runs, as VALUES-NODE.env."""
    for label, values in (TLS_STEPS | EMPTIED | {"misspelt": {"config": {"topics": {"auto_creat": True}}}}).items():
        for pod in range(4):
            lines = []
            for name, value in Chart(source, values | {"shutdownDelaySeconds": 1}).environment(f"highwater-{pod}").items():
                local = value.replace("/var/lib/highwater", f"{work}/node{pod + 1}").replace("/etc/highwater", str(work))
                lines.append(f"{name}={shlex.quote(on_this_machine(local, pod, first_port))}\n")
            (work / f"{label}-{pod + 1}.env").write_text("".join(lines))


def pod_script(pod: dict[str, Any], first_port: int, work: Path) -> str:
    """Returns a script that runs a pod's containers in order. Each Secret is a folder in `secrets`."""
    secrets = work / "secrets"
    volumes = {it["name"]: secrets / it["secret"]["secretName"] for it in pod.get("volumes", [])}
    lines = ["set -e"]
    for container in pod.get("initContainers", []) + pod["containers"]:
        words = []
        for source in container.get("envFrom", []):
            words += [f'{key.name}="$(cat {key})"' for key in (secrets / source["secretRef"]["name"]).glob("*")]
        for variable in container["env"]:
            if "value" in variable:
                words.append(shlex.quote(f"{variable['name']}={variable['value']}"))
            else:
                reference = variable["valueFrom"]["secretKeyRef"]
                words.append(f'{variable["name"]}="$(cat {secrets / reference["name"] / reference["key"]})"')
        line = " ".join(['env -i PATH="$PATH"', f"HOME={work}", *words, shlex.join(container["command"] + container["args"])])
        for mount in container.get("volumeMounts", []):
            line = line.replace(mount["mountPath"] + "/", f"{volumes[mount['name']]}/")
        lines.append(line.replace("highwater.events.svc:7420", f"127.0.0.1:{first_port}"))
    return "\n".join(lines) + "\n"


def write_backup_jobs(source: helm.Chart, first_port: int, work: Path) -> None:
    """Writes the backup's CronJob, and the guide's commands, as scripts named backup-*, and its alert rules."""
    assert "backup.url" in render_error(source, {"backup": {"schedule": "@daily"}})
    assert "remote.secret" in render_error(source, {"remote": {"url": "s3://events"}})
    (work / "secrets/s3").mkdir(parents=True)
    for key, value in {"AWS_ACCESS_KEY_ID": "highwater", "AWS_SECRET_ACCESS_KEY": "highwater-test"}.items():
        (work / "secrets/s3" / key).write_text(value)
    backup = STORE | {"endpoint": f"https://127.0.0.1:{first_port + 6}", "schedule": "@daily", "keepLast": 1, "apiKeySecret": "highwater-backup"}
    chart = Chart(source, {"backup": backup, "serviceMonitor": {"enabled": True}})
    (work / "rules.yml").write_text(yaml.safe_dump(chart.one("PrometheusRule", "highwater-backup")["spec"]))
    pod = chart.one("CronJob", "highwater-backup")["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    (work / "backup-job").write_text(pod_script(pod, first_port, work))
    for key in ("secret", "caSecret"):
        misspelt = Chart(source, {"backup": backup | {key: "misspelt"}}).one("CronJob", "highwater-backup")
        (work / f"backup-misspelt-{key}").write_text(pod_script(misspelt["spec"]["jobTemplate"]["spec"]["template"]["spec"], first_port, work))
    for command in (["list"], ["restore", "--into-empty"]):
        job = Chart(source, {"backup": backup | {"command": command}}).one("Job", "highwater-backup-command")
        for version in KUBERNETES:
            kubernetes_validate.validate(job, version, strict=True)
        (work / f"backup-{command[0]}").write_text(pod_script(job["spec"]["template"]["spec"], first_port, work))


def on_this_machine(value, pod, first_port):
    """Pods have addresses of their own; here each has ten ports, in the order that scripts/lib/common.sh gives them."""
    places = {7420: 0, 7421: 1, 7422: 2, 9092: 3, 7424: 4, 8081: 5}
    value = re.sub(r"0\.0\.0\.0:(\d+)", lambda it: f"127.0.0.1:{first_port + 10 * pod + places[int(it[1])]}", value)
    local = lambda it: f"127.0.0.1:{first_port + 10 * int(it[1]) + places[int(it[2])]}"
    return re.sub(r"highwater-(\d+)\.highwater-nodes\.events\.svc:(\d+)", local, value)


def main(folder, first_port, work):
    report = helm.lint(folder, strict=True)
    assert not report["errors"], report
    with helm.Chart.load(folder) as source:
        laptop = yaml.safe_load(Path(folder, "values-laptop.yaml").read_text())
        for name, values in (VALUES | {"laptop": laptop}).items():
            source.validate_schema(values)
            chart = Chart(source, values)
            for rule in RULES:
                try:
                    rule(chart)
                except Exception as error:  # noqa: BLE001 - a rule that fails in any way names itself
                    sys.exit(f"{name}: {rule.__name__.replace('_', ' ')}: {error!r}")
            print(f"{name}: {len(chart.objects)} objects, {len(RULES)} rules hold")
        for name, values in REFUSED.items():
            try:
                source.validate_schema(values)
            except helm.HelmError:
                continue
            sys.exit(f"{name} must be refused")
        check_versions(source, Path(folder))
        check_nested_config(source)
        check_access(source)
        check_shutdown_delay(source)
        check_reused_values(source, Path(folder), Path(work))
        check_upgrades(Path(folder), Path(work))
        write_environments(source, int(first_port), Path(work))
        write_backup_jobs(source, int(first_port), Path(work))
        job = Chart(source, {"upgradeCheck": {"timeout": "10s"}}).one("Job", "highwater-upgrade-check")
        pod = job["spec"]["template"]["spec"]
        (check,) = pod["containers"]
        words = [it.replace("highwater.events.svc:7420", f"127.0.0.1:{first_port}") for it in check["command"] + check["args"]]
        Path(work, "upgrade-check").write_text("".join(f"{on_this_machine(it, 0, int(first_port))}\n" for it in words))


main(*sys.argv[1:])
