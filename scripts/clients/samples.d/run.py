"""Runs the samples of the manual. `scripts/clients/samples` installs the clients and documents the usage."""

import argparse
import json
import os
import shlex
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path

from pages import (
    OWN_BROKERS,
    Sample,
    SampleError,
    contains,
    delegate,
    parse,
    with_outputs,
)

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
MANUAL = Path(os.environ.get("MANUAL", ROOT))
PAGE_TIMEOUT_S = 600
MODES = ["background", "eventually", "fails", "interrupt"]

# For each language: the file that receives the sample, and the command that runs it.
PROGRAMS = {
    "toml": ("sample.toml", "broker --config sample.toml config check >/dev/null"),
    "python": ("sample.py", '"$CLIENTS/python/bin/python" sample.py'),
    "java": ("Sample.java", 'java -cp "$KAFKA_JARS/*" Sample.java'),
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
    if names := sample.values("file"):
        return write_file(names[0], code)
    if sample.language == "sh":
        return code
    if sample.language not in PROGRAMS:
        raise SampleError(
            f"{sample.location}: cannot run a block of '{sample.language}'; "
            "mark it as 'scripts/clients/samples --help' describes"
        )
    name, command = PROGRAMS[sample.language]
    return write_file(name, BOILERPLATE.get(sample.language, "%s") % code) + command + "\n"


def step(number: int, sample: Sample) -> str:
    """Returns the sample's part of a session. The `run_` functions are in session.sh."""
    modes = [mode for mode in MODES if sample.values(mode)] or ["once"]
    if len(modes) > 1:
        raise SampleError(f"{sample.location}: {' and '.join(modes)} exclude each other")
    if modes == ["interrupt"] and not sample.output:
        raise SampleError(f"{sample.location}: add the output to wait for; --update corrects it")
    return f"sample() {{\n{commands(sample)}}}\nbegin_sample {number}\nrun_{modes[0]}\n"


def runnable(page: str) -> tuple[list[Sample], list[str]]:
    """Returns the samples to run here, and a report line for each of the others."""
    text = (MANUAL / page).read_text()
    script = delegate(text)
    if script and page not in (MANUAL / script).read_text():
        raise SampleError(f"{page}: {script} does not read this page")
    samples, report = [], []
    for sample in parse(page, text):
        if reasons := sample.values("skip"):
            report.append(f"skipped   {sample.location}: {reasons[0]}")
        elif tests := sample.values("in"):
            if not (MANUAL / tests[0]).is_file() or not contains(MANUAL / tests[0], sample):
                raise SampleError(f"{sample.location}: {tests[0]} does not contain this sample")
            if sample.values("file"):
                samples.append(sample)
            else:
                report.append(f"elsewhere {sample.location}: {tests[0]}")
        elif script and sample.language in ("sh", "rust"):
            report.append(f"elsewhere {sample.location}: {script}")
        elif sample.expected().is_vacuous():
            raise SampleError(f"{sample.location}: nothing of the output shown would be compared")
        else:
            samples.append(sample)
    return samples, report


def run_session(samples: list[Sample], directory: Path, prelude: str) -> list[str]:
    """Runs the samples in one shell, in new namespaces, and returns what each printed."""
    (directory / "home").mkdir(parents=True)
    script = directory / "session.sh"
    steps = [f"source {shlex.quote(str(HERE))}/session.sh\n", prelude]
    for number, sample in enumerate(samples):
        (directory / f"{number}.json").write_text(json.dumps(asdict(sample.expected())))
        steps.append(step(number, sample))
    script.write_text("".join(steps))

    def printed(number: int) -> str:
        return (directory / f"{number}.log").read_text(errors="replace")

    # The samples can use the default ports, and every process that they start ends with the shell.
    isolate = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid() != 0:
        isolate.append("--map-root-user")
    environment = {k: v for k, v in os.environ.items() if not k.startswith("HIGHWATER_")}
    try:
        status = subprocess.run(
            [*isolate, "bash", script],
            cwd=directory / "home",
            env=environment | {"ROOT": str(ROOT), "MANUAL": str(MANUAL), "SESSION": str(directory)},
            stdin=subprocess.DEVNULL,
            timeout=PAGE_TIMEOUT_S,
            check=False,
        ).returncode
    except subprocess.TimeoutExpired:
        failure = f"did not finish within {PAGE_TIMEOUT_S} s"
    else:
        if status == 0:
            return [printed(number) for number in range(len(samples))]
        failure = f"failed with exit code {status}"
    if not (directory / "current").exists():
        raise SampleError(f"{script} {failure} before its first sample")
    current = int((directory / "current").read_text())
    raise SampleError(f"{samples[current].location}: {failure}:\n{printed(current)[-3000:]}")


def check_page(page: str, samples: list[Sample], work: Path, should_update: bool) -> None:
    """Runs a page's samples, and compares or updates the output that it shows."""
    text = (MANUAL / page).read_text()
    prelude = "output_timeout_s=10\n" if should_update else ""
    if OWN_BROKERS not in text:
        prelude += "start_empty_broker\n"
    outputs = run_session(samples, work / page.replace("/", "-"), prelude)
    different = [
        (sample, output)
        for sample, output in zip(samples, outputs, strict=True)
        if not sample.expected().matches(output)
    ]
    if should_update:
        (MANUAL / page).write_text(with_outputs(text, different))
        for sample, _ in different:
            print(f"updated   {sample.location}")
    elif different:
        raise SampleError(
            "\n".join(
                f"{sample.location}: the page shows:\n{sample.output}but it printed:\n{output}"
                for sample, output in different
            )
        )


def manual() -> list[str]:
    """Returns every page except the changelog and the decision records, which describe the past."""
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.md"]
    pages = subprocess.check_output(listing, cwd=ROOT, text=True).splitlines()
    return [page for page in pages if page != "CHANGELOG.md" and not page.startswith("docs/adr/")]


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--work", type=Path, required=True)
    parser.add_argument("--update", action="store_true")
    parser.add_argument("pages", nargs="*")
    arguments = parser.parse_args()
    failed = ran = False
    for page in arguments.pages or manual():
        try:
            samples, report = runnable(page)
            if samples:
                ran = True
                check_page(page, samples, arguments.work, arguments.update)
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
