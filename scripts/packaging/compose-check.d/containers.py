"""Writes what each container of the image and of the Compose files gets, for scripts/packaging/compose-check.

Called with the repository and an output directory. For each container it writes NAME.env (one
variable on each line), NAME.ports (host address, host port and container port) and NAME.health
(one argument on each line).
"""

import re
import sys
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped, unused-ignore]

Service = dict[str, Any]


def image_environment(root: Path) -> dict[str, str]:
    stage = (root / "Dockerfile").read_text().split(" AS broker\n")[1].partition("\nFROM ")[0]
    lines = [line.removeprefix("ENV ") for line in stage.splitlines() if line.startswith("ENV ")]
    return {name: value for name, _, value in (line.partition("=") for line in lines)}


def services(file: Path) -> dict[str, Service]:
    return dict(yaml.safe_load(file.read_text())["services"])


def check_one_service_builds_each_image(compose: dict[str, Service]) -> None:
    for image in {service["image"] for service in compose.values()}:
        users = [service for service in compose.values() if service["image"] == image]
        (builder,) = [service for service in users if "build" in service]
        assert builder["pull_policy"].endswith(":-build}"), image
        assert all(service["pull_policy"] == "never" for service in users if service is not builder), image


def write(path: Path, environment: dict[str, str], ports: list[str], health: list[str]) -> None:
    assert not any("$" in value for value in environment.values()), "interpolation is not supported"
    assert all(port.startswith("127.0.0.1:") for port in ports), "ports must be published on loopback"
    files = {
        ".env": [f"{name}={value}" for name, value in environment.items()],
        ".ports": [re.sub(r"\$\{\w+:-(\d+)\}", r"\1", port).replace(":", " ") for port in ports],
        ".health": health,
    }
    for suffix, lines in files.items():
        path.with_suffix(suffix).write_text("".join(f"{line}\n" for line in lines))


def main(root: Path, out: Path) -> None:
    image = image_environment(root)
    plain, secure = services(root / "docker-compose.yml"), services(root / "docker-compose.secure.yml")
    check_one_service_builds_each_image(plain)
    out.joinpath("certs.command").write_text("".join(f"{it}\n" for it in secure.pop("certs")["entrypoint"]))
    for name, overrides in secure.items():
        node = plain[name]
        environment, health = image | node["environment"], node["healthcheck"]["test"][1:]
        write(out / f"plain-{name}", environment, node["ports"], health)
        write(out / f"secure-{name}", environment | overrides["environment"], node["ports"], health)
    # As with `docker run -p` and ports that differ from the advertised ones.
    ports = ["127.0.0.1:17420:7420", "127.0.0.1:17424:7424", "127.0.0.1:18081:8081"]
    write(out / "image-node1", image | {"HIGHWATER__AUTH__ANONYMOUS": "accepted"}, ports, health)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
