"""Check that the servers of docs/reference/programs.md survive kills, and that their runs have equal digests in two processes.

    python -m benchmarks.servers.programs [--schedules 20] [--seeds 20] [CASE ...]

MariaDB and etcd must also pass power losses, and fail them without their syncs.
The exit status is 1 after an unexpected result, or else 2 if a program or its client library is missing.
"""

import os
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from benchmarks import ROOT
from benchmarks.support.command import Parser
from benchmarks.support.optional import INCOMPLETE, has_packages, has_program
from killpoint.cli.arguments import FAILED, VALID

SCENARIOS = Path(__file__).with_name("_program_scenarios.py")
DEPOSITS = ROOT / "examples" / "mariadb_lost_update.py"
REGISTER = ROOT / "examples" / "etcd_register.py"
PROGRAMS = {
    "memcached": [f"{SCENARIOS}:Memcached"],
    "haproxy": [f"{SCENARIOS}:HAProxy"],
    "nginx": [f"{SCENARIOS}:Nginx"],
    "mosquitto": [f"{SCENARIOS}:Mosquitto"],
    "node": [f"{SCENARIOS}:Node"],
    "mariadb": [f"{DEPOSITS}:LockedDeposits", "--faults=kill"],
    "rabbitmq": [f"{SCENARIOS}:RabbitMQ"],
    "zookeeper": [f"{SCENARIOS}:ZooKeeper"],
    "etcd": [f"{REGISTER}:NormalReads"],
    "nats": [f"{ROOT}/examples/bugs/nats_stream.py:Stream", "--faults=kill"],
}
EXECUTABLES = {
    "memcached": {"memcached": "memcached"},
    "haproxy": {"haproxy": "haproxy", "nginx": "nginx"},
    "nginx": {"nginx": "nginx"},
    "mosquitto": {"mosquitto": "mosquitto"},
    "node": {"node": "nodejs"},
    "mariadb": {"mariadbd": "mariadb-server"},
    "rabbitmq": {"/usr/lib/rabbitmq/bin/rabbitmq-server": "rabbitmq-server"},
    "zookeeper": {"/usr/share/zookeeper/bin/zkServer.sh": "zookeeper"},
    "etcd": {"etcd": "etcd-server"},
    "nats": {os.environ.get("NATS_SERVER", "/usr/sbin/nats-server"): "nats-server"},
}
"""The executables of each case, with their Debian packages."""
CLIENTS = {"mosquitto": ["paho"], "mariadb": ["pymysql"], "rabbitmq": ["amqp"], "zookeeper": ["kazoo"]}


@dataclass(frozen=True)
class Check:
    """A `killpoint` command, and the property that it must report as failed, if any.  An empty name stands for any property."""

    claim: str
    arguments: list[str]
    failure: str | None = None


def is_installed(program: str) -> bool:
    """Return True if a program and its client library are installed.  Name each missing part."""
    path = os.pathsep.join([*os.get_exec_path(), "/usr/local/sbin", "/usr/sbin", "/sbin"])  # as `app` searches
    found = [has_program(executable, package, path) for executable, package in EXECUTABLES[program].items()]
    found.append(has_packages(*CLIENTS.get(program, [])))
    return all(found)


def list_checks(program: str, schedules: int, seeds: int) -> list[Check]:
    """Return the checks of one program."""
    explore = ["explore", "--jobs=1", f"--examples={schedules}"]
    checks = [
        Check("survives kills", [*explore, *PROGRAMS[program]]),
        Check("has equal digests", ["determinism", f"--seeds={seeds}", *PROGRAMS[program]]),
    ]
    if program == "mariadb":
        explore.append("--faults=power-loss")
        checks.append(Check("survives power losses", [*explore, f"{DEPOSITS}:LockedDeposits"]))
        checks.append(Check("loses unsynced commits", [*explore, f"{DEPOSITS}:UnsyncedDeposits"], "Linearizable"))
    if program == "etcd":
        checks.append(Check("survives power losses", [*explore, f"{REGISTER}:PowerLosses"]))
        checks.append(Check("loses unsynced commits", [*explore, f"{REGISTER}:Unsynced"], ""))
    return checks


def run_check(check: Check) -> bool:
    """Return True if the command has the expected result.  Otherwise print its output."""
    with tempfile.TemporaryDirectory() as folder:
        command = [sys.executable, "-m", "killpoint", *check.arguments]
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if check.failure is None and done.returncode == VALID:
        return True
    if done.returncode == FAILED and f"failed: {check.failure}" in done.stdout:
        return True
    print(done.stdout + done.stderr, file=sys.stderr)
    return False


def main() -> int:
    """Print one line for each check, and return the exit status."""
    parser = Parser(__doc__)
    parser.add_cases(PROGRAMS)
    parser.add_argument("--schedules", type=int, default=20, help="schedules for each search (default 20)")
    parser.add_argument("--seeds", type=int, default=20, help="schedules whose digests are compared (default 20)")
    options = parser.parse_args()
    installed = list(filter(is_installed, options.cases))
    status = VALID if installed == options.cases else INCOMPLETE
    for program in installed:
        for check in list_checks(program, options.schedules, options.seeds):
            start = time.monotonic()
            held = run_check(check)
            print(f"{program:10} {check.claim:23} {'yes' if held else 'NO':3} {time.monotonic() - start:4.0f} s", flush=True)
            if not held:
                status = FAILED
    return status


if __name__ == "__main__":
    sys.exit(main())
