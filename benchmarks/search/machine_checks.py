"""State each of six planted bugs as an `@invariant` and as a property, and compare the two failing tests.

    python -m benchmarks.search.machine_checks [--seed 1] [--runs 300] [CASE ...]

The CPU time covers the search, the shrinking and the report, without the replay in a fresh process.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hypothesis import settings
from hypothesis.stateful import invariant

from benchmarks.support.command import Parser, Table, parse_count
from killpoint import ClusterMachine, Scenario, faults, machine, operation, unique
from killpoint.explore.shrink import shrinker
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Agreement
from killpoint.sim import codec

Bug = Callable[[int, list[int], list[str]], bool]

BUGS: dict[str, Bug] = {
    "fourth-start": lambda start, _jobs, _senders: start >= 4,
    "full-queue": lambda _start, jobs, _senders: len(jobs) >= 5,
    "job-after-restart": lambda start, jobs, _senders: start > 1 and bool(jobs),
    "two-clients": lambda _start, _jobs, senders: len(set(senders)) > 1,
    "duplicate": lambda _start, jobs, _senders: len(set(jobs)) < len(jobs),
    "busy-third-start": lambda start, jobs, _senders: start >= 3 and len(jobs) >= 2,
}
"""The conditions under which a worker breaks, from the number of its start, its jobs and their senders."""


def make_machines(is_broken: Bug) -> tuple[Any, Any]:
    """Return the machine with the invariant, and the one with the property."""

    async def work(host: Any) -> None:
        jobs: list[int] = []
        senders: list[str] = []
        while True:
            host.observe(health=("pool", "broken" if is_broken(host.incarnation, jobs, senders) else "well"))
            message = await host.receive()
            jobs.append(message.body)
            senders.append(message.sender)
            message.reply(None)

    class Pool(Scenario):
        hosts = dict.fromkeys(("n1", "n2", "n3"), work)
        faults = faults.kills() | faults.partitions()

        @operation(job=unique)
        async def submit(self, client: Any, job: int) -> None:
            await client.request("n1", job, timeout=0.2)

    class CheckedPool(Pool):
        properties = (Agreement("health"),)

    class Watched(ClusterMachine):
        scenario = Pool

        @invariant()
        def no_worker_is_broken(self) -> None:
            assert not self.cluster.find(health=("pool", "broken"))

    return Watched, machine(CheckedPool)


def measure(kind: Any, seed: int) -> tuple[object, str]:
    """Return the actions of a test's saved failure, and the test's CPU seconds."""
    kind.TestCase.settings = settings(database=None, deadline=None)
    with TemporaryDirectory() as folder, use(ExploreOptions(seed=seed, examples=300, folder=Path(folder))):
        started = time.process_time()
        with suppress(AssertionError):
            kind.TestCase("runTest").runTest()
        seconds = time.process_time() - started
        lengths = [len(codec.read(path).schedule.actions) for path in Path(folder).glob("*.json")]
    return min(lengths, default="missed"), f"{seconds:.1f}"


def main() -> None:
    """Print one row for each bug."""
    parser = Parser(__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the seed of each search (default: 1)")
    parser.add_argument("--runs", type=parse_count, default=300, help="the most runs for shrinking each failure (default: 300)")
    parser.add_cases(BUGS)
    options = parser.parse_args()
    shrinker.BUDGET = options.runs
    measure(make_machines(lambda start, _jobs, _senders: start > 1)[0], options.seed)  # the first test pays for the imports
    table = Table("bug", "invariant: actions", "CPU s", "property: actions", "CPU s")
    for name in options.cases:
        watched, checked = make_machines(BUGS[name])
        table.add_row(name, *measure(watched, options.seed), *measure(checked, options.seed))


if __name__ == "__main__":
    main()
