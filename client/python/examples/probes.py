from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import highwater_client as hw


def serve_probes(worker: hw.Worker, address: tuple[str, int]) -> HTTPServer:
    class Probe(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            health = worker.health()
            is_ok = health.is_ready if self.path == "/ready" else health.is_alive
            self.send_response_only(200 if is_ok else 503, health.state)
            self.end_headers()

    server = HTTPServer(address, Probe)
    Thread(target=server.serve_forever, daemon=True).start()
    return server
