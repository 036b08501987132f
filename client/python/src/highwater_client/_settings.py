"""A client's options, and their defaults from the environment."""

import ipaddress
import os
import re
import ssl
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypedDict
from urllib.parse import quote

import grpc

from ._time import Duration, to_seconds

_DEFAULT_PORT = 7420
_ADDRESS = re.compile(
    r"(?:(highwater|https?)://)?([\w.-]+|\[[\da-f:.]+\])(?::(\d{1,5}))?/?", re.ASCII
)


class ClientOptions(TypedDict, total=False):
    """The options of a client. The first five default to `HIGHWATER_<NAME>`."""

    api_key: str | None
    api_key_file: str | Path | None
    """Holds an API key or a token. It is read for each request, so it can be rotated."""
    ca_file: str | Path | None
    cert_file: str | Path | None
    key_file: str | Path | None
    client_id: str
    """The service's name. It selects a quota, and is the source of typed events."""
    timeout: Duration
    """How long a call is retried. Default: 30 s."""


class Settings:
    def __init__(self, servers: str | Sequence[str] | None, options: ClientOptions):
        if unknown := options.keys() - ClientOptions.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        if servers is None:
            servers = _variable("SERVERS") or "127.0.0.1"
        scheme, self.seeds = _parse_servers(servers)
        self.credentials = _load_tls(scheme, options)
        self.timeout_s = to_seconds("timeout", options.get("timeout", 30))
        if not self.timeout_s:
            raise ValueError("timeout must be positive")
        self.client_id = options.get("client_id", "highwater-python")
        self.source = "/" + re.sub(r"[^\w.~/-]", "-", self.client_id, flags=re.ASCII)
        self._key, self._key_file = options.get("api_key"), options.get("api_key_file")
        if self._key and self._key_file:
            raise ValueError("set api_key or api_key_file, not both")
        if not self._key and not self._key_file:
            self._key = _variable("API_KEY")
            self._key_file = None if self._key else _variable("API_KEY_FILE")
        if self._key_file:
            self._key = _parse_key(Path(self._key_file).read_text())
        elif self._key:
            self._key = _parse_key(self._key)
        self._accepts_plain_secrets = _variable("PLAIN_SECRETS") == "accepted"
        for seed in self.seeds:
            if not self.may_connect(seed):
                raise ValueError(
                    f"credentials are not sent to {seed} without TLS: use https://, or set "
                    "HIGHWATER_PLAIN_SECRETS=accepted if the network encrypts the traffic"
                )

    def may_connect(self, address: str) -> bool:
        """Returns False if the key would leave this machine unencrypted."""
        is_plain_secret = self._key and not self.credentials
        return not is_plain_secret or self._accepts_plain_secrets or _is_loopback(address)

    def headers(self) -> tuple[tuple[str, str], ...]:
        if self._key_file:
            # While the file is being replaced, the previous key applies.
            with suppress(OSError, ValueError):
                self._key = _parse_key(Path(self._key_file).read_text())
        client_id = ("highwater-client-id", quote(self.client_id))
        return (client_id, ("authorization", f"Bearer {self._key}")) if self._key else (client_id,)


def _variable(name: str) -> str | None:
    # Docker's --env-file keeps quotes.
    return os.environ.get(f"HIGHWATER_{name}", "").strip().strip("\"'") or None


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def _parse_key(text: str) -> str:
    if not re.fullmatch(r"[!-~]+", key := text.strip()):
        raise ValueError("the API key is empty, or has characters other than visible ASCII")
    return key


def _parse_servers(servers: str | Sequence[str]) -> tuple[str | None, list[str]]:
    text = servers if isinstance(servers, str) else ",".join(servers)
    if "@" in text:
        raise ValueError("servers: an address must not contain a user name or password")
    schemes, addresses = set(), []
    for part in text.rstrip(", ").split(","):
        match = _ADDRESS.fullmatch(part.strip().lower())
        if not match or not 0 < (port := int(match[3] or _DEFAULT_PORT)) < 65_536:
            raise ValueError(f"servers: {part!r} is not a valid address; use [https://]host:port")
        if match[1]:
            schemes.add(match[1])
        addresses.append(f"{match[2]}:{port}")
    if len(schemes) > 1:
        raise ValueError("servers: all addresses must use the same scheme")
    return next(iter(schemes), None), addresses


def _load_tls(scheme: str | None, options: ClientOptions) -> grpc.ChannelCredentials | None:
    ca = options.get("ca_file") or _variable("CA_FILE")
    cert = options.get("cert_file") or _variable("CERT_FILE")
    key = options.get("key_file") or _variable("KEY_FILE")
    if bool(cert) != bool(key):
        raise ValueError("set both cert_file and key_file, or neither")
    if not ca and not cert and scheme != "https":
        return None
    if scheme == "http":
        raise ValueError("TLS files are configured, but http:// disables TLS; use https://")
    ca = ca or ssl.get_default_verify_paths().cafile
    return grpc.ssl_channel_credentials(*(_read_pem(it) if it else None for it in (ca, key, cert)))


def _read_pem(path: str | Path) -> bytes:
    if b"-----BEGIN " not in (pem := Path(path).read_bytes()):
        raise ValueError(f"{path} is not a PEM file")
    return pem
