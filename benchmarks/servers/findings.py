"""Reproduce published bugs of real servers with the default search, and replay them exactly.

    python -m benchmarks.servers.findings [--servers DIR] [--seconds 600] [--seed 0] [--resume] [CASE ...]

Each finding takes four steps, each in a new process:

1. Search the affected release.  The expected property must fail within the limit.
2. Replay the failure.  It must have the same digest.
3. Replay it on the control, which is a fixed release or a safe setting.  It must pass.
4. Search the control briefly.  It must pass.

Seconds are CPU time, and include calibration and the servers.  Nothing is shrunk.  Each step's result is saved at once.
The exit code is 1 if a step has another result, or else 2 if a finding could not run.  Its row then says what to install.
"""

import json
import shlex
import subprocess
import sys
from argparse import Namespace
from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from benchmarks.servers._finding_steps import replay_on_release, search_release
from benchmarks.servers._releases import MissingError, Release
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.processes import call_in_new_process
from killpoint.cli.arguments import FAILED, INTERRUPTED, UNKNOWN, VALID
from killpoint.properties._support.atomic_write import write_atomically


class Subject(NamedTuple):
    """A scenario, as `path:Class` from the root of the checkout, and the release that it runs."""

    scenario: str
    release: Release


class Finding(NamedTuple):
    """A published bug.

    Attributes:
        variable: The environment variable that gives the scenarios their server.
        affected: The subject that has the bug.
        control: A fixed release or a safe setting, or None if neither is packaged.
        property: The start of the name of the property that the bug violates.
        reason: A part of the failure's reason, for a property that can fail in several ways.
        driver: A Python package that the scenarios need.
    """

    variable: str
    affected: Subject
    control: Subject | None
    property: str
    reason: str = ""
    driver: str | None = None


MONGODB = Release("mongodb", "4.2.6", "mongod")
POSTGRES_12_3 = Release("postgresql", "12.3", "postgres", ("tzdata",))
POSTGRES_15 = Release("postgresql", "15", "/usr/lib/postgresql/15/bin/postgres")
ETCD_3_4_3 = Release("etcd", "3.4.3", "etcd")
ETCD_3_4_23 = Release("etcd-server", "3.4.23", "/usr/bin/etcd")
NATS = Release("nats-server", "2.9.10", "/usr/sbin/nats-server")

FINDINGS = {
    "mongodb-rollback": Finding(
        "MONGOD",
        affected=Subject("benchmarks/systems/findings/mongodb.py:OneCopy", MONGODB),
        control=Subject("benchmarks/systems/findings/mongodb.py:Majority", MONGODB),
        property="Durable",
        driver="pymongo",
    ),
    "postgres-g2-item": Finding(
        "KILLPOINT_POSTGRES",
        affected=Subject("examples/postgres_isolation.py:WithoutFaults", POSTGRES_12_3),
        control=Subject("examples/postgres_isolation.py:WithoutFaults", POSTGRES_15),
        property="Isolation",
        reason="G2-item",
        driver="psycopg",
    ),
    "etcd-lock": Finding(
        "ETCD",
        affected=Subject("benchmarks/systems/findings/etcd.py:Locks", ETCD_3_4_3),
        control=Subject("benchmarks/systems/findings/etcd.py:FencedLocks", ETCD_3_4_3),
        property="NoDuplicates(read)",
    ),
    "etcd-lost-write": Finding(
        "ETCD",
        affected=Subject("benchmarks/systems/findings/etcd.py:Writes", ETCD_3_4_3),
        control=Subject("benchmarks/systems/findings/etcd.py:Writes", ETCD_3_4_23),
        property="Durable(add)",
    ),
    "etcd-watch": Finding(
        "ETCD",
        affected=Subject("benchmarks/systems/findings/etcd.py:Watches", ETCD_3_4_23),
        control=Subject("benchmarks/systems/findings/etcd.py:UncompactedWatches", ETCD_3_4_23),
        property="NoCrash",
        reason="AssertionError",
    ),
    "nats-power-loss": Finding(
        "NATS_SERVER",
        affected=Subject("examples/bugs/nats_stream.py:PowerLosses", NATS),
        control=None,  # `sync_interval: always` needs NATS 2.10
        property="Durable",
    ),
}


class Trial:
    """The steps of one finding.  Each check adds its cell of the table to `cells`, and returns True if its result is the expected one."""

    def __init__(self, name: str, options: Namespace) -> None:
        self.cells: list[str] = []
        self._name = name
        self._finding = FINDINGS[name]
        self._options = options
        self._folder = options.out.absolute() / name
        self._failure = str(self._folder / "failure.json")
        self._steps: dict[str, dict] = {}

    def run(self) -> bool:
        """Run the steps.

        Raises:
            MissingError: A server or the driver is missing.
        """
        finding = self._finding
        self._check_installation()
        self._folder.mkdir(parents=True, exist_ok=True)
        self.cells.append(self._describe(finding.affected))
        arguments = self._options.seed, sys.maxsize, self._options.seconds, self._failure
        found = self._run_step("search", search_release, finding.affected, *arguments)
        if not self._check_failure(found):
            return False
        is_exact = self._check_digest(found["digest"])
        if finding.control is None:
            self.cells.append("none is packaged")
            return is_exact
        return self._check_control(finding.control) and is_exact

    def _check_installation(self) -> None:
        finding = self._finding
        missing = []
        for subject in filter(None, [finding.affected, finding.control]):
            try:
                subject.release.locate(self._options.servers)
            except MissingError as error:
                missing.append(str(error))
        if finding.driver and find_spec(finding.driver) is None:
            missing.append(f"{finding.driver} is missing: run `pip install {finding.driver}`")
        if missing:
            raise MissingError("; ".join(dict.fromkeys(missing)))

    def _check_failure(self, found: dict) -> bool:
        cost = f"{found['schedules']} schedules, {found['seconds']} s"
        if found["verdict"] != "invalid":
            problem = f"MISSED, {found['verdict']}"
        elif not found["property"].startswith(self._finding.property) or self._finding.reason not in found["reason"]:
            problem = f"ANOTHER FAILURE of {found['property']}"
        elif found["seconds"] > self._options.seconds:
            problem = "FOUND TOO LATE"
        else:
            self.cells.append(f"{found['property']} fails: {cost}")
            return True
        self.cells.append(f"{problem}: {cost}")
        return False

    def _check_digest(self, digest: str) -> bool:
        replayed = self._run_step("replay", replay_on_release, self._finding.affected, self._failure)
        is_equal = replayed["digest"] == digest
        self.cells.append("equal" if is_equal else "DIFFERENT")
        path, _ = self._finding.affected.release.locate(self._options.servers)
        print(f"    {self._finding.variable}={shlex.quote(path)} killpoint replay {shlex.quote(self._failure)}", file=sys.stderr)
        return is_equal

    def _check_control(self, control: Subject) -> bool:
        options = self._options
        self.cells.append(self._describe(control))
        replayed = self._run_step("control-replay", replay_on_release, control, self._failure)
        self.cells.append(replayed["verdict"])
        file = str(self._folder / "control-failure.json")
        searched = self._run_step("control-search", search_release, control, options.seed, options.clean, options.seconds, file)
        self.cells.append(f"{searched['verdict']}: {searched['schedules']} schedules, {searched['seconds']} s")
        return replayed["verdict"] == searched["verdict"] == "valid"

    def _describe(self, subject: Subject) -> str:
        _, version = subject.release.locate(self._options.servers)
        return f"{version} `{subject.scenario.rpartition(':')[2]}`"

    def _run_step(self, step: str, function: Callable[..., dict], subject: Subject, *arguments: object) -> dict:
        """Run a step and save its result.  With `--resume`, reuse the saved steps up to the first whose arguments differ."""
        path, _ = subject.release.locate(self._options.servers)
        call = [subject.scenario, {self._finding.variable: path}, *arguments]
        file = self._folder / "steps.json"
        saved = json.loads(file.read_bytes()).get(step) if self._options.resume and file.exists() else None
        if saved is not None and saved["call"] == call:
            print(f"{self._name}: {step}, from {file}", file=sys.stderr)
            self._steps[step] = saved
            return saved["result"]
        print(f"{self._name}: {step} with {path}", file=sys.stderr)
        write_atomically(file, [json.dumps(self._steps).encode()])  # the later steps belong to an older failure
        self._steps[step] = {"call": call, "result": call_in_new_process(function, *call)}
        write_atomically(file, [json.dumps(self._steps).encode()])
        return self._steps[step]["result"]


def parse_options() -> Namespace:
    """Parse the command line."""
    parser = Parser(__doc__)
    parser.add_cases(FINDINGS)
    add = parser.add_argument
    add("--servers", type=Path, default="/opt/servers", metavar="DIR", help="folder of conda-forge prefixes (default: %(default)s)")
    add("--seconds", type=parse_count, default=600, metavar="N", help="CPU seconds for each search (default: %(default)s)")
    add("--clean", type=parse_count, default=10, metavar="N", help="schedules for each control (default: %(default)s)")
    add("--seed", type=int, default=0, metavar="N", help="seed of each search (default: %(default)s)")
    add("--out", type=Path, default="build/findings", metavar="DIR", help="folder for results and schedules (default: %(default)s)")
    add("--resume", action="store_true", help="reuse the steps that an interrupted command has finished, even if the code has changed")
    return parser.parse_args()


def main() -> int:
    """Print one row for each finding, and return the exit code."""
    options = parse_options()
    headings = "affected", "search", "digests", "control", "its replay", "its search"
    table = Table("finding", *headings)
    codes = set()
    for name in options.cases:
        trial = Trial(name, options)
        try:
            codes.add(VALID if trial.run() else FAILED)
        except (MissingError, OSError) as error:
            trial.cells.append(f"NOT RUN: {error}")
            codes.add(UNKNOWN)
        except subprocess.CalledProcessError:
            trial.cells.append("ERROR, printed above")
            codes.add(FAILED)
        except KeyboardInterrupt:
            print("Interrupted.  To continue, repeat the command with --resume.", file=sys.stderr)
            return INTERRUPTED
        table.add_row(name, *trial.cells, *["-"] * (len(headings) - len(trial.cells)))
    return FAILED if FAILED in codes else max(codes)


if __name__ == "__main__":
    sys.exit(main())
