"""Measure whole `killpoint` and `pytest` commands, in this checkout and in others.

    python -m benchmarks.exploring.commands [--against CHECKOUT]... [--rounds 3] [--seed N] [--examples N] [CASE ...]

- first-result, first-bug: the time to one schedule of the FastAPI example, and to its shrunk bug.  It includes the start of Python, and
  the fresh process that confirms a failure.
- job-queue: the speed on each checkout's own examples/redis_job_queue.py, including the start and the Redis servers.  Checkouts may
  generate schedules of different lengths, so operations are counted too.
- pytest: the cost of the same schedules under pytest and under `explore`.  The CPU time of a short run is subtracted from that of a long
  one, which removes startup and calibration.
- replay-test-file, replay-scenario-file: `replay`, `ask` and a first `load` of the README's failure, which are mostly imports.  The
  scenario file lacks the line with `machine`, and so imports neither Hypothesis nor pytest.

The checkouts alternate, and the table has the median of the rounds.
"""

import json
import shutil
import statistics
import sys
import tempfile
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.optional import can_run, has_packages
from benchmarks.support.processes import Timing, time_module

SHORT = 5
SERVER = """
from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register

async def server(host):
    written = [None]
    while True:
        message = await host.receive()
        if message.body not in written:
            written.append(message.body)
        message.reply(written[-1])

class Base(Scenario):
    hosts = {"db": server}
    tolerates = 1
    faults = faults.pauses()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("db", value, timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("db", None, timeout=1.0)
"""
CIVICTRUST = "from killpoint.model.civictrust.scenario import CivicTrust as Base"
TEST = """
from killpoint import machine

class Measured(Base):
    pass

TestMeasured = machine(Measured).TestCase
"""
LOAD = "import os, sys, killpoint; killpoint.load(sys.argv[1]); os._exit(0)"  # a notebook does not wait for the exit


class Round(NamedTuple):
    """The figures of one round by their labels, and the outcome of its command."""

    figures: dict[str, float]
    outcome: str = "valid"


def explore(scenario: str, folder: str | Path, checkout: Path, examples: int, seed: int) -> Timing:
    """Run `killpoint explore` in `folder`.  Exit if it prints no result."""
    with tempfile.TemporaryDirectory() as out:
        options = [f"--examples={examples}", f"--seed={seed}", f"--out={out}", "--json", "--jobs=1"]
        timing = time_module("killpoint", "explore", scenario, *options, folder=folder, checkout=checkout)
    if not timing.process.stdout:
        sys.exit(f"killpoint of {checkout} printed no result:\n{timing.process.stderr}")
    return timing


def require_pass(timing: Timing) -> Timing:
    """Return the timing of a command that passed.  Otherwise exit with its output."""
    if timing.process.returncode:
        sys.exit(f"{' '.join(timing.process.args)} did not pass:\n{timing.process.stdout}{timing.process.stderr}")
    return timing


def measure_orders(checkout: Path, examples: int, seed: int = 0) -> Round:
    """Explore a new copy of this checkout's FastAPI example with the Killpoint of `checkout`."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(ROOT / "examples" / "fastapi_orders", folder, dirs_exist_ok=True)
        timing = explore("scenario.py:Orders", folder, checkout, examples, seed)
    figures = {"wall seconds": timing.wall, "CPU seconds": timing.cpu}
    result = json.loads(timing.process.stdout)
    failure = result["failure"]
    if failure is None:
        return Round(figures, result["verdict"])
    return Round(figures, f"schedule {failure['found_at']}, {failure['actions']} actions after {failure['shrinking_runs']} runs")


def measure_job_queue(checkout: Path, examples: int, seed: int = 0) -> Round:
    """Explore the job queue of `checkout`."""
    timing = require_pass(explore("examples/redis_job_queue.py:JobQueue", checkout, checkout, examples, seed))
    result = json.loads(timing.process.stdout)
    operations = sum(sum(outcomes.values()) for outcomes in result["summary"]["operations"].values())
    rates = {"schedules per CPU second": result["next"] / timing.cpu, "operations per CPU second": operations / timing.cpu}
    return Round({"CPU seconds": timing.cpu, **rates})


def measure_pytest(source: str, checkout: Path, examples: int, seed: int = 1) -> Round:
    """Measure `examples` further schedules under both commands.  `source` defines the scenario `Base`."""
    commands = (
        ("killpoint", "explore", "test_measured.py:Measured", f"--seed={seed}", "--jobs=1", "--examples"),
        ("pytest", f"--killpoint-seed={seed}", "--killpoint-examples"),
    )
    costs = []
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "test_measured.py").write_text(source + TEST, encoding="utf-8")
        for command in commands:
            long = require_pass(time_module(*command, str(SHORT + examples), folder=folder, checkout=checkout))
            short = require_pass(time_module(*command, str(SHORT), folder=folder, checkout=checkout))
            costs.append(1000 * (long.cpu - short.cpu) / examples)
    explored, tested = costs
    return Round({"explore, ms per schedule": explored, "pytest, ms per schedule": tested, "pytest / explore": tested / explored})


def measure_replay(checkout: Path, examples: int, seed: int = 1, *, has_machine: bool) -> Round:
    """Find the README's failure with the Killpoint of `checkout`, and replay it in three ways."""
    source = (ROOT / "examples" / "test_register_invariants.py").read_text(encoding="utf-8")
    if not has_machine:
        source = source.replace(" machine,", "").partition("TestRegisterInvariants =")[0]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "register.py").write_text(source, encoding="utf-8")
        Path(folder, "first_load.py").write_text(LOAD, encoding="utf-8")
        run = partial(time_module, folder=folder, checkout=checkout)
        search = run("killpoint", "explore", "register.py:ReplicatedRegister", f"--examples={examples}", f"--seed={seed}", "--jobs=1")
        file = next(Path(folder, ".killpoint").glob("*.json"), None)
        if file is None:
            sys.exit(f"killpoint of {checkout} found no failure:\n{search.process.stdout}{search.process.stderr}")
        replay = run("killpoint", "replay", str(file))
        ask = require_pass(run("killpoint", "ask", str(file), "traffic", "n1", "n3"))
        load = require_pass(run("first_load", str(file)))
    figures = {"replay, CPU seconds": replay.cpu, "ask, CPU seconds": ask.cpu, "load, CPU seconds": load.cpu}
    return Round(figures, "identical" if ", the identical run" in replay.process.stdout else "another run")


CASES = {
    "first-result": partial(measure_orders, examples=1),
    "first-bug": partial(measure_orders, examples=100),
    "job-queue": partial(measure_job_queue, examples=30),
    "pytest-one-server": partial(measure_pytest, SERVER, examples=1000 - SHORT),
    "pytest-civictrust": partial(measure_pytest, CIVICTRUST, examples=100 - SHORT),
    "replay-test-file": partial(measure_replay, examples=100, has_machine=True),
    "replay-scenario-file": partial(measure_replay, examples=100, has_machine=False),
}


def is_installed(case: str) -> bool:
    """Return True if the packages and the server of a case are installed."""
    if case == "job-queue":
        return can_run(f"{ROOT}/examples/redis_job_queue.py:JobQueue")
    if case.startswith(("pytest", "replay")):
        return has_packages("pytest")
    return has_packages("fastapi", "sqlalchemy", "uvicorn", "apsw")


def warm_up(checkout: Path, cases: list[str]) -> None:
    """Fill the bytecode caches.  Use the FastAPI example only if a case needs its packages anyway."""
    if any(case.startswith("first") for case in cases):
        measure_orders(checkout, 1)
    else:
        explore("civictrust", checkout, checkout, 1, 0)


def main() -> None:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_cases(CASES)
    parser.add_argument("--against", type=Path, action="append", default=[], metavar="CHECKOUT", help="another checkout of Killpoint")
    parser.add_argument("--rounds", type=parse_count, default=3)
    parser.add_argument("--seed", type=int, help="instead of each case's seed")
    parser.add_argument("--examples", type=parse_count, help="instead of each case's number of schedules")
    options = parser.parse_args()
    overrides = {key: getattr(options, key) for key in ("seed", "examples") if getattr(options, key) is not None}
    installed = list(filter(is_installed, options.cases))
    checkouts = [ROOT, *(path.resolve() for path in options.against)]
    for checkout in checkouts:
        if not (checkout / "killpoint").is_dir():
            parser.error(f"{checkout} is not a checkout of Killpoint")
        if installed:
            warm_up(checkout, installed)
    table = Table("case", "checkout", "measure", "result", "ratio to this checkout", "outcome")
    for name in installed:
        rounds = [{checkout: CASES[name](checkout, **overrides) for checkout in checkouts} for _ in range(options.rounds)]
        for label in rounds[0][ROOT].figures:
            medians = {checkout: statistics.median(each[checkout].figures[label] for each in rounds) for checkout in checkouts}
            for checkout, median in medians.items():
                table.add_row(name, checkout.name, label, f"{median:.2f}", f"{median / medians[ROOT]:.2f}", rounds[0][checkout].outcome)


if __name__ == "__main__":
    main()
