"""Runs the samples of the manual. `scripts/samples` installs the clients and documents the usage."""

import argparse
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from pages import Sample, SampleError, contains, delegate, parse

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
README = "README.md"
PAGE_TIMEOUT_S = 600

# For each language: the file that receives the sample, and the command that runs it.
PROGRAMS = {
    "toml": ("sample.toml", "broker --config sample.toml config check"),
    "python": ("sample.py", '"$CLIENTS/python/bin/python" sample.py'),
    "java": ("Sample.java", 'java -cp "$CLIENTS/java/*" Sample.java'),
    "js": ("sample.mjs", "node sample.mjs"),
    "go": ("sample.go", 'go -C "$CLIENTS/go" run "$PWD/sample.go"'),
}

JAVA_PROGRAM = """
import java.time.*;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.*;
class Sample { public static void main(String[] args) {
%s} }
"""

GO_PROGRAM = """
package main
import ("context"; "github.com/twmb/franz-go/pkg/kgo")
func main() {
%s}
"""

# The imports and `main` that the manual leaves out.
BOILERPLATE = {"java": JAVA_PROGRAM, "go": GO_PROGRAM}


def write_file(name: str, text: str) -> str:
    return f"printf %s {shlex.quote(text)} >{shlex.quote(name)}\n"


def commands(sample: Sample) -> str:
    """Returns the shell commands that run the sample."""
    code = sample.code
    for replacement in sample.values("replace"):
        old, new = shlex.split(replacement)
        if old not in code:
            raise SampleError(f"{sample.location}: '{old}' is not in the sample")
        code = code.replace(old, new)
    if names := sample.values("file"):
        return write_file(names[0], code)
    if sample.language == "sh":
        return code
    if sample.language not in PROGRAMS:
        raise SampleError(
            f"{sample.location}: cannot run a block of '{sample.language}'; "
            "mark it as 'scripts/samples --help' describes"
        )
    name, command = PROGRAMS[sample.language]
    return write_file(name, BOILERPLATE.get(sample.language, "%s") % code) + command + "\n"


def step(sample: Sample) -> str:
    """Returns the sample's part of a session: its setup, its commands and its checks."""
    run = commands(sample)
    if sample.values("background"):
        run = f"{{\n{run}}} &\n"
    script = "".join(f"{command}\n" for command in sample.values("given")) + run
    script += "".join(f"{command}\n" for command in sample.values("then"))
    # The host names of a cluster's nodes become loopback addresses; see session.sh.
    script = re.sub(r"\bnode-(\d):", r"127.0.0.1\1:", script)
    checks = "".join(f"expect_output {shlex.quote(text)}\n" for text in sample.values("prints"))
    return f'begin_sample {sample.location}\n{{\n{script}}} >>"$sample_log" 2>&1\n{checks}'


def runnable(page: str) -> tuple[list[Sample], list[str]]:
    """Returns the samples to run here, and a report line for each of the others."""
    text = (ROOT / page).read_text()
    script = delegate(text)
    if script and page not in (ROOT / script).read_text():
        raise SampleError(f"{page}: {script} does not read this page")
    samples, report = [], []
    for sample in parse(page, text):
        if reasons := sample.values("skip"):
            report.append(f"skipped   {sample.location}: {reasons[0]}")
        elif tests := sample.values("in"):
            if not (ROOT / tests[0]).is_file() or not contains(ROOT / tests[0], sample):
                raise SampleError(f"{sample.location}: {tests[0]} does not contain this sample")
            report.append(f"elsewhere {sample.location}: {tests[0]}")
        elif script and sample.language in ("sh", "rust"):
            report.append(f"elsewhere {sample.location}: {script}")
        else:
            samples.append(sample)
    return samples, report


def run_session(samples: list[Sample], directory: Path) -> None:
    """Runs the samples in one shell, in new network and process namespaces."""
    directory.mkdir()
    script = directory / "session.sh"
    script.write_text(f"source {shlex.quote(str(HERE))}/session.sh\n" + "".join(map(step, samples)))
    # The samples can use the default ports, and every process that they start ends with the shell.
    isolate = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid() != 0:
        isolate.append("--map-root-user")
    environment = {k: v for k, v in os.environ.items() if not k.startswith("HIGHWATER_")}
    try:
        status = subprocess.run(
            [*isolate, "bash", script],
            cwd=directory,
            env=environment | {"ROOT": str(ROOT)},
            stdin=subprocess.DEVNULL,
            timeout=PAGE_TIMEOUT_S,
            check=False,
        ).returncode
    except subprocess.TimeoutExpired:
        failure = f"did not finish within {PAGE_TIMEOUT_S} s"
    else:
        if status == 0:
            return
        failure = f"failed with exit code {status}"
    if not (directory / "current").exists():
        raise SampleError(f"{script} {failure} before its first sample")
    location, log = (directory / "current").read_text().splitlines()
    raise SampleError(f"{location}: {failure}:\n{Path(log).read_text(errors='replace')[-3000:]}")


def manual() -> list[str]:
    """Returns every page except the changelog and the decision records, which describe the past."""
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.md"]
    pages = subprocess.check_output(listing, cwd=ROOT, text=True).splitlines()
    return [page for page in pages if page != "CHANGELOG.md" and not page.startswith("docs/adr/")]


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--work", type=Path, required=True)
    parser.add_argument("pages", nargs="*")
    arguments = parser.parse_args()
    failed = ran = False
    for page in arguments.pages or manual():
        try:
            samples, report = runnable(page)
            if samples:
                ran = True
                # Readers start with the README, so every page runs after its shell commands.
                start = [] if page == README else runnable(README)[0]
                run_session(start + samples, arguments.work / page.replace("/", "-"))
            for line in [f"passed    {sample.location}" for sample in samples] + report:
                print(line, flush=True)
        except SampleError as error:
            failed = True
            print(f"FAILED    {error}", flush=True)
    if not ran:
        print("FAILED    no sample ran")
    return int(failed or not ran)


if __name__ == "__main__":
    sys.exit(main())
