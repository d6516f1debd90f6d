"""Measure the CPU seconds of a question and of a shrunk report, for hangs of services with a server.

    python -m benchmarks.exploring.hangs [--against CHECKOUT] [--only ask|shrink] [CASE ...]

Each schedule has twelve calls and two kills. Every command runs in a new process, so its time includes the imports and the server's start.
`shrink` has no time limit, and begins with a full replay of the failure.
"""

import json
import shutil
import tempfile
from pathlib import Path

from benchmarks import ROOT
from benchmarks.search.services import is_installed
from benchmarks.support.command import Parser, Table
from benchmarks.support.processes import time_module

VICTIMS = {
    "aiohttp_postgres_prepare": "db",
    "aiohttp_redis_lock": "web",
    "flask_postgres_reconnect": "db",
    "flask_redis_script": "db",
}
COMMANDS = {"ask": (["errors"], 0), "shrink": (["--seconds=3600"], 1)}
"""The further arguments of each command, and its exit code."""


def encode_hang(service: str) -> str:
    """Return a schedule after which the service hangs."""
    operations = ["read", "read"] if service == "flask_postgres_reconnect" else ["inc", "read"]
    actions = [{"at": (5 + number) / 5, "client": "c1", "operation": operations[number % 2], "arguments": {}} for number in range(12)]
    actions += [{"at": at, "fault": "kill", "target": VICTIMS[service], "duration": 0.1} for at in (1.83, 2.9)]
    actions.sort(key=lambda action: action["at"])
    header = {"format": "killpoint.schedule/1", "scenario": f"{service}.py:Broken", "seed": 1, "repeatable": True, "persistence": "posix"}
    return json.dumps({**header, "actions": actions})


def measure(service: str, command: str, checkout: Path) -> float:
    """Return the CPU seconds of one command."""
    arguments, expected = COMMANDS[command]
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(ROOT / "benchmarks" / "systems" / "services" / f"{service}.py", folder)
        Path(folder, "hang.json").write_text(encode_hang(service))
        process, _wall, seconds = time_module("killpoint", command, "hang.json", *arguments, folder=folder, checkout=checkout)
    if process.returncode != expected or not any(words in process.stdout for words in ("NoHang", "hangs were not")):
        raise SystemExit(f"`killpoint {command}` showed no hang of {service}:\n{process.stdout}{process.stderr}")
    return seconds


def main() -> None:
    """Print one row for each service and command."""
    parser = Parser(__doc__)
    parser.add_cases(VICTIMS)
    parser.add_argument("--against", type=Path, metavar="CHECKOUT", help="another checkout to measure too")
    parser.add_argument("--only", choices=COMMANDS, help="measure only this command")
    options = parser.parse_args()
    checkouts = [ROOT, options.against.resolve()] if options.against else [ROOT]
    table = Table("service", "command", *(checkout.name for checkout in checkouts))
    for service in filter(is_installed, options.cases):
        for command in [options.only] if options.only else COMMANDS:
            table.add_row(service, command, *(f"{measure(service, command, checkout):.1f}" for checkout in checkouts))


if __name__ == "__main__":
    main()
