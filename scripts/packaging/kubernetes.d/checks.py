"""The checks of scripts/packaging/kubernetes. Each has its own namespace, which enforces restricted Pod Security."""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path

from hosts import Api, Hosts, Object, containers

ROOT = Path(__file__).resolve().parents[3]
WORK = Path.home()
CHART = "deploy/helm/highwater"
GUIDE: list[str] = re.findall(r"^```sh\n(.*?)^```", (ROOT / "docs/guides/kubernetes.md").read_text(), re.MULTILINE | re.DOTALL)
(RESTORE,) = [block for block in GUIDE if "--into-empty" in block]
BACKUP = {"url": "s3://events/nightly", "secret": "store"}

# Replaces the guide's commands that need a running container.
WITHOUT_CONTAINERS = """
docker() { [ "$1" != run ] || touch certs/{nodes-ca,clients-ca}.pem certs/{broker,node-{1,2,3}}.{pem,key}; }
git() { :; }
kubectl() {
    case $1 in
    exec) ;;
    debug) command kubectl debug --attach=false "${@:2}" ;;
    *) command kubectl "$@" ;;
    esac
}
"""


class Namespace:
    """Runs commands in a new namespace. Its pods advance only while a method waits."""

    def __init__(self, api: Api, name: str) -> None:
        self.api = api
        self.name = name
        self.hosts = Hosts(api, name)
        self.folder = WORK / name
        self.folder.mkdir()
        (self.folder / "deploy").symlink_to(ROOT / "deploy")
        (self.folder / "kubeconfig").write_text((WORK / "kubeconfig").read_text())
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        api.send("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        self.run(f"kubectl config set-context --current --namespace={name}")
        self.create("secrets", "store")
        self.until("the default service account exists", lambda: bool(self.items("serviceaccounts")))

    def create(self, kind: str, name: str, **fields: Object) -> None:
        self.api.send("POST", f"{self.hosts.path}/{kind}", {"metadata": {"name": name}, **fields})

    def items(self, kind: str) -> list[Object]:
        group = "/apis/batch/v1" if kind == "jobs" else "/api/v1"
        return self.api.items(f"{group}/namespaces/{self.name}/{kind}")

    def get(self, kind: str, name: str) -> Object:
        return self.api.send("GET", f"{self.hosts.path}/{kind}/{name}")

    def until(self, what: str, condition: Callable[[], bool], seconds: int = 180) -> None:
        deadline = time.monotonic() + seconds
        while not condition():
            if time.monotonic() > deadline:
                raise TimeoutError(f"waited {seconds} s until {what}")
            self.hosts.step()
            time.sleep(0.5)

    def run(self, script: str, *, succeeds: bool = True) -> str:
        """Runs a Bash script, and returns its output."""
        environment = os.environ | {"KUBECONFIG": str(self.folder / "kubeconfig")}
        with tempfile.TemporaryFile("w+", dir=self.folder) as log:
            command = ["timeout", "300", "bash", "-e", "-c", WITHOUT_CONTAINERS + script]
            with subprocess.Popen(command, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
                self.until("the script exits", lambda: process.poll() is not None, 310)
            log.seek(0)
            output = log.read()
        assert process.returncode != 124, f"timed out:\n{script}\n{output}"
        assert (process.returncode == 0) == succeeds, f"exit code {process.returncode}:\n{script}\n{output}"
        return output

    def install(self, values: Object, flags: str = "") -> None:
        (self.folder / "values.json").write_text(json.dumps(values))
        self.run(f"helm install highwater {CHART} -f values.json --set config.auth.anonymous=accepted {flags}; kubectl rollout status statefulset/highwater --timeout=60s")

    def upgrade(self, flags: str, *, succeeds: bool = True) -> str:
        return self.run(f"helm upgrade highwater {CHART} --reuse-values --timeout=90s {flags}", succeeds=succeeds)

    def restrict(self, limits: list[Object], quota: Object) -> None:
        for number, limit in enumerate(limits):
            self.create("limitranges", f"limits-{number}", spec={"limits": [limit]})
        if quota:
            self.create("resourcequotas", "quota", spec={"hard": quota})
            self.until("the quota applies", lambda: "used" in self.get("resourcequotas", "quota")["status"])

    def rejections(self) -> str:
        return "\n".join({event["message"] for event in self.items("events") if event["reason"] == "FailedCreate"})


@dataclass
class Policy:
    """A namespace that admits brokers with the resources `brokers`, and what a check then requests."""

    brokers: Object
    check_requests: Object
    limits: list[Object] = field(default_factory=list)
    quota: Object = field(default_factory=dict)


def amounts(cpu: str, memory: str) -> Object:
    return {"cpu": cpu, "memory": memory}


REQUESTS = {"requests": amounts("1", "2Gi")}
LIMITS = REQUESTS | {"limits": amounts("2", "4Gi")}
NOTHING = amounts("0", "0")
POLICIES = {
    "minimum": Policy(REQUESTS, amounts("10m", "16Mi"), [{"type": "Container", "min": amounts("10m", "16Mi"), "default": amounts("2", "2Gi")}]),
    "two-minimums": Policy(
        REQUESTS,
        amounts("1", "1Gi"),
        [{"type": "Container", "min": amounts("500m", "1Gi")}, {"type": "Pod", "min": amounts("1", "1050M")}],
    ),
    "ratio": Policy(LIMITS, amounts("1", "2Gi"), [{"type": "Container", "maxLimitRequestRatio": amounts("2", "2")}]),
    "pod-maximum": Policy(LIMITS, NOTHING, [{"type": "Pod", "max": amounts("2", "4Gi")}]),
    "small-maximum": Policy({"requests": amounts("100m", "128Mi")}, NOTHING, [{"type": "Container", "max": amounts("200m", "200Mi")}]),
    "quota": Policy(LIMITS, NOTHING, quota={"pods": "4", "requests.cpu": "3250m", "limits.cpu": "8", "limits.memory": "16Gi"}),
    "quota-with-defaults": Policy(
        LIMITS, NOTHING, [{"type": "Container", "default": amounts("500m", "512Mi")}], {"limits.cpu": "6500m", "limits.memory": "12800Mi"}
    ),
}


def every_pod_is_admitted(policy: Policy, namespace: Namespace) -> None:
    namespace.restrict(policy.limits, policy.quota)
    # The schedule is 29 February, so that a scheduled job hardly ever competes for the quota.
    namespace.install({"resources": policy.brokers, "backup": BACKUP | {"schedule": "0 0 29 2 *", "keepLast": 1}})
    namespace.upgrade("--set backup.keepLast=2")
    for pod in namespace.hosts.finished.values():
        assert all(container["resources"]["requests"] == policy.check_requests for container in containers(pod)), containers(pod)
    namespace.run("helm rollback highwater --timeout=90s")
    namespace.run("kubectl create job nightly --from=cronjob/highwater-backup; kubectl wait job/nightly --for=condition=Complete --timeout=90s")
    namespace.run(RESTORE)
    # Unlike a Job, the test's pod is not created again if the quota still counts the previous pod.
    namespace.until("the quota is released", lambda: all(is_released(quota) for quota in namespace.items("resourcequotas")))
    namespace.run("helm test highwater --timeout=90s")
    ran = {container["name"] for pod in namespace.hosts.finished.values() for container in containers(pod)}
    assert ran == {"config", "health", "create", "prune", "list", "restore"}, ran


def is_released(quota: Object) -> bool:
    """Whether only three brokers with `LIMITS` count towards the quota."""
    return bool(quota["status"]["used"]["limits.cpu"] == "6")


def chosen_resources_need_no_access_to_limit_ranges(namespace: Namespace) -> None:
    namespace.run("""
        kubectl create role deployer --verb='*' --resource=pods,services,secrets,configmaps,statefulsets,jobs,cronjobs,poddisruptionbudgets
        kubectl create rolebinding deployer --role=deployer --user=deployer
        kubectl create rolebinding editor --clusterrole=edit --user=editor
    """)
    namespace.install({}, "--kube-as-user=editor")
    assert "limitranges" in namespace.upgrade("--kube-as-user=deployer", succeeds=False)
    namespace.upgrade("--kube-as-user=deployer --set upgradeCheck.resources.requests.cpu=5m")
    assert {pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] for pod in namespace.hosts.finished.values()} == {"5m"}


def check_of_any_pod_fails_the_upgrade(namespace: Namespace) -> None:
    def index(pod: Object) -> str:
        """Follows the variable that names the broker to the annotation that it reads."""
        (source,) = [variable["valueFrom"] for variable in containers(pod)[0]["env"] if variable["name"] == "JOB_COMPLETION_INDEX"]
        return str(pod["metadata"]["annotations"][source["fieldRef"]["fieldPath"].split("'")[1]])

    namespace.install({})
    namespace.hosts.outcome = lambda pod: "Failed" if index(pod) == "2" else "Succeeded"
    namespace.upgrade("--set config.topics.auto_create=true", succeeds=False)
    assert [index(pod) for pod in namespace.hosts.finished.values()] == ["0", "1", "2"]
    assert "AUTO_CREATE" not in namespace.run("kubectl get statefulset highwater -o yaml")


def update_waits_after_each_pod(namespace: Namespace) -> None:
    namespace.install({})
    namespace.upgrade("--set config.topics.auto_create=true")
    namespace.run("kubectl rollout status statefulset/highwater")
    ready = namespace.get("pods", "highwater-2")["status"]["conditions"][0]["lastTransitionTime"]
    replaced = namespace.get("pods", "highwater-1")["metadata"]["creationTimestamp"]
    assert (datetime.fromisoformat(replaced) - datetime.fromisoformat(ready)).total_seconds() >= 30, (ready, replaced)


def backups_resume_once_secrets_are_corrected(namespace: Namespace) -> None:
    misspelt = dict.fromkeys(("secret", "caSecret", "apiKeySecret"), "stoer")
    namespace.install({"backup": BACKUP | misspelt | {"schedule": "* * * * *"}})
    namespace.until("a job starts", lambda: bool(namespace.items("jobs")))
    namespace.upgrade(" ".join(f"--set backup.{key}=store" for key in misspelt))
    namespace.until("a backup succeeds", lambda: any(job["status"].get("succeeded") for job in namespace.items("jobs")))


def restore_waits_for_its_job_and_reports_a_failure(namespace: Namespace) -> None:
    namespace.install({"backup": BACKUP})
    first_seen: dict[str, float] = {}

    def after_waiting_for_a_host(phase: str, pod: Object) -> str | None:
        waited = time.monotonic() - first_seen.setdefault(pod["metadata"]["uid"], time.monotonic())
        if containers(pod)[0]["name"] != "restore":
            return "Succeeded"
        return phase if waited > 6 else None

    for phase in ("Failed", "Succeeded"):
        namespace.hosts.finished.clear()
        namespace.hosts.outcome = partial(after_waiting_for_a_host, phase)
        namespace.run(RESTORE, succeeds=phase == "Succeeded")
        assert [containers(pod)[0]["name"] for pod in namespace.hosts.finished.values()] == ["list", "restore"]
        assert not namespace.items("jobs")


def guide_runs_from_top_to_bottom(namespace: Namespace) -> None:
    annotations = {"storageclass.kubernetes.io/is-default-class": "true"}
    storage = {"metadata": {"name": "growable", "annotations": annotations}, "provisioner": "example.org/none", "allowVolumeExpansion": True}
    namespace.api.send("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)
    namespace.restrict(POLICIES["minimum"].limits, {})
    install, *others = GUIDE
    namespace.run(install)
    namespace.upgrade("--set backup.url=s3://events/nightly,backup.secret=store")
    lost_claim = namespace.get("persistentvolumeclaims", "data-highwater-1")["metadata"]["uid"]
    for block in others:
        namespace.run(block + "kubectl rollout status statefulset/highwater")
        if "kubectl debug" in block:
            (shell,) = namespace.get("pods", "highwater-1")["spec"]["ephemeralContainers"]
            assert shell["volumeMounts"] == [{"name": "data", "mountPath": "/var/lib/highwater"}], shell
    claims = namespace.items("persistentvolumeclaims")
    assert lost_claim not in [claim["metadata"]["uid"] for claim in claims]
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in claims] == ["200Gi"] * 3
    settings = {variable["name"] for variable in containers(namespace.get("pods", "highwater-0"))[0]["env"]}
    assert {"HIGHWATER__TLS__CERT_FILE", "HIGHWATER__INTERNAL_TLS__CERT_FILE"} <= settings


# The slowest come first.
CHECKS: dict[str, Callable[[Namespace], None]] = {
    check.__name__.replace("_", "-"): check
    for check in (
        guide_runs_from_top_to_bottom,
        backups_resume_once_secrets_are_corrected,
        restore_waits_for_its_job_and_reports_a_failure,
        chosen_resources_need_no_access_to_limit_ranges,
        check_of_any_pod_fails_the_upgrade,
        update_waits_after_each_pod,
    )
} | {f"admitted-under-{name}": partial(every_pod_is_admitted, policy) for name, policy in POLICIES.items()}


def passes(api: Api, name: str) -> bool:
    namespace = Namespace(api, name)
    try:
        CHECKS[name](namespace)
    except (AssertionError, TimeoutError):
        print(f"FAILED {name}\n{traceback.format_exc()}{namespace.rejections()}", flush=True)
        return False
    print(f"ok {name}", flush=True)
    return True


def main(server: str, *words: str) -> None:
    names = [name for name in CHECKS if not words or any(word in name for word in words)]
    if not names:
        sys.exit(f"no such check; choose from: {', '.join(CHECKS)}")
    # The checks mostly wait for controllers.
    with ThreadPoolExecutor(5) as pool:
        results = list(pool.map(partial(passes, Api(server, WORK)), names))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    sys.exit(not all(results))


if __name__ == "__main__":
    main(*sys.argv[1:])
