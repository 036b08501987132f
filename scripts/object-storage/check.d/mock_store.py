"""A proxy on loopback that adds one store's documented rules to MinIO.

usage: mock_store.py STORE PORT MINIO_PORT

MinIO verifies signatures, so the proxy passes requests on unchanged wherever it can.
"""

import base64
import hashlib
import http.client
import http.server
import sys
import threading
import time
from collections.abc import Callable

# The status and code of an error response.
Rejection = tuple[int, str]

written_at: dict[str, float] = {}
written_lock = threading.Lock()


class Handler(http.server.BaseHTTPRequestHandler):
    body = b""

    def serve(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        rejection = RULES[sys.argv[1]](self)
        headers: list[tuple[str, str]] = []
        if rejection:
            status, code = rejection
            body = f"<Error><Code>{code}</Code><Message>mocked</Message></Error>".encode()
        else:
            minio = http.client.HTTPConnection("127.0.0.1", int(sys.argv[3]))
            minio.request(self.command, self.path, self.body, dict(self.headers))
            response = minio.getresponse()
            status, headers, body = response.status, response.getheaders(), response.read()
            minio.close()
        self.send_response_only(status)
        self.send_header("content-length", str(len(body)))
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = do_HEAD = serve

    def is_object_write(self) -> bool:
        return self.command == "PUT" and self.path.split("?")[0].count("/") > 1


def object_lock(request: Handler) -> Rejection | None:
    """Amazon S3 requires a checksum for each object that gets a retention period."""
    checksum = base64.b64encode(hashlib.sha256(request.body).digest()).decode()
    if request.is_object_write() and request.headers["x-amz-checksum-sha256"] != checksum:
        return 400, "InvalidRequest"
    return None


def ceph(request: Handler) -> Rejection | None:
    """Ceph compares If-Match with the tag without its quotes."""
    if request.is_object_write() and request.headers.get("if-match", "").startswith('"'):
        return 412, "PreconditionFailed"
    return None


def one_write_per_second(request: Handler) -> Rejection | None:
    """Cloudflare R2 and Google Cloud Storage limit the changes of each key."""
    if not request.is_object_write() and request.command != "DELETE":
        return None
    with written_lock:
        if time.monotonic() < written_at.get(request.path, -1) + 1:
            return 429, "TooManyRequests"
        written_at[request.path] = time.monotonic()
    return None


RULES: dict[str, Callable[[Handler], Rejection | None]] = {
    "object-lock": object_lock,
    "ceph": ceph,
    "r2": one_write_per_second,
}

http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Handler).serve_forever()
