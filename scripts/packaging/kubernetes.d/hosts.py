"""A client of the API server, and a stand-in for the scheduler, the kubelets and the storage."""

import json
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

Object = dict[str, Any]
# Returns the phase that a Job's or a test's pod reaches, or None to leave the pod pending.
Outcome = Callable[[Object], str | None]

# Pods are reported as ready for this long already, which shortens each step of a rolling update.
READY_FOR_SECONDS = 27


class ApiError(Exception):
    """The API server has rejected a request."""


class Api:
    """Sends requests with the credentials that scripts/packaging/kubernetes has written to `work`."""

    def __init__(self, server: str, work: Path) -> None:
        self.address = server.removeprefix("https://")
        self.tls = ssl.create_default_context(cafile=work / "server.crt")
        self.token = (work / "token").read_text().strip()

    def send(self, method: str, path: str, body: Object | None = None) -> Object:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        connection = HTTPSConnection(self.address, context=self.tls, timeout=60)
        try:
            connection.request(method, path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            result: Object = json.load(response)
        finally:
            connection.close()
        if response.status >= 300:
            raise ApiError(result["message"])
        return result

    def items(self, path: str) -> list[Object]:
        return list(self.send("GET", path)["items"])


def containers(pod: Object) -> list[Object]:
    return [*pod["spec"].get("initContainers", []), *pod["spec"]["containers"]]


def secret_references(pod: Object) -> Iterator[Object]:
    for volume in pod["spec"].get("volumes", []):
        if secret := volume.get("secret"):
            yield secret | {"name": secret["secretName"]}
    for container in containers(pod):
        yield from (source["secretRef"] for source in container.get("envFrom", []) if "secretRef" in source)
        sources = [variable.get("valueFrom", {}) for variable in container.get("env", [])]
        yield from (source["secretKeyRef"] for source in sources if "secretKeyRef" in source)


class Hosts:
    """Reports the state of one namespace's pods and claims.

    Only brokers are bound to a host, and no Node has its name, so the API server never connects to one.
    """

    def __init__(self, api: Api, namespace: str) -> None:
        self.api = api
        self.path = f"/api/v1/namespaces/{namespace}"
        self.outcome: Outcome = lambda _: "Succeeded"
        # Every pod of a Job or a test that has finished, by UID.
        self.finished: dict[str, Object] = {}

    def step(self) -> None:
        for claim in self.api.items(f"{self.path}/persistentvolumeclaims"):
            if claim["status"]["phase"] != "Bound":
                status = {"phase": "Bound", "capacity": claim["spec"]["resources"]["requests"]}
                # A controller may have changed or deleted the object. The next step reads it again.
                with suppress(ApiError):
                    self.report("persistentvolumeclaims", claim, status)
        for pod in self.api.items(f"{self.path}/pods"):
            with suppress(ApiError):
                self.advance(pod)

    def report(self, kind: str, item: Object, status: Object) -> None:
        patch = {"metadata": {"uid": item["metadata"]["uid"]}, "status": status}
        self.api.send("PATCH", f"{self.path}/{kind}/{item['metadata']['name']}/status", patch)

    def advance(self, pod: Object) -> None:
        metadata = pod["metadata"]
        path = f"{self.path}/pods/{metadata['name']}"
        if "deletionTimestamp" in metadata:
            self.api.send("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}})
            return
        if pod["status"]["phase"] != "Pending":
            return
        secrets = {secret["metadata"]["name"] for secret in self.api.items(f"{self.path}/secrets")}
        missing = [reference for reference in secret_references(pod) if reference["name"] not in secrets]
        # A kubelet waits indefinitely for a Secret that is not optional.
        if not all(reference.get("optional") for reference in missing):
            return
        if pod["spec"]["restartPolicy"] == "Always":
            if "nodeName" not in pod["spec"]:
                self.api.send("POST", f"{path}/binding", {"metadata": {"name": metadata["name"]}, "target": {"name": "host"}})
            since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - READY_FOR_SECONDS))
            self.report("pods", pod, {"phase": "Running", "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": since}]})
        elif phase := "Failed" if missing else self.outcome(pod):
            self.finished[metadata["uid"]] = pod
            self.report("pods", pod, {"phase": phase})
