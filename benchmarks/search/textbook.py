"""Count the schedules that the default search needs for each bug of the textbook, and check that the correct systems pass.

The search was designed with the pairs of `design`.  Run `held_out` only to measure.  The exit status is 1 if a correct system fails.

    python -m benchmarks.search.textbook held_out
"""

import importlib
import pkgutil
import sys
import time
from collections import Counter

from benchmarks.support.command import Parser
from killpoint.explore.campaign import search
from killpoint.sim.record import Record
from killpoint.sim.scenario import Scenario


def run_search(scenario: type[Scenario], seed: int, examples: int, events: Counter[str]) -> str | None:
    """Return the schedules up to the first failure and its nemesis, or None.  `events` gets the events of each nemesis."""
    records: list[str] = []

    def count(_number: int, record: Record) -> None:
        records.append(record.nemeses[0] if record.nemeses else "")
        events[records[-1]] += record.statistics.events

    failed = search(scenario, seed=seed, examples=examples, each=count)
    return None if failed is None else f"{len(records)} {records[-1]}"


def main() -> int:
    """Print a row for each pair, and the totals."""
    parser = Parser(__doc__)
    parser.add_argument("part", choices=("design", "held_out"))
    parser.add_argument("names", nargs="*", help="the modules to run (default: all)")
    parser.add_argument("--seeds", type=int, nargs="+", default=[1, 2, 3])
    parser.add_argument("--examples", type=int, default=150, help="the most schedules for a broken system")
    parser.add_argument("--correct", type=int, default=150, help="the schedules for a correct system, with the first seed")
    options = parser.parse_args()
    package = importlib.import_module(f"benchmarks.systems.textbook.{options.part}")
    names = options.names or [module.name for module in pkgutil.iter_modules(package.__path__)]
    finds: Counter[int] = Counter()
    alarms = 0
    for name in names:
        module, began = importlib.import_module(f"{package.__name__}.{name}"), time.process_time()
        cells = []
        for seed in options.seeds:
            found = run_search(module.Bad, seed, options.examples, Counter())
            finds[seed] += found is not None
            cells.append(f"{found or 'missed':20}")
        events: Counter[str] = Counter()
        if alarm := run_search(module.Good, options.seeds[0], options.correct, events):
            alarms += 1
            cells.append(f"ALARM at {alarm}")
        elif events:
            cells.append(f"overlaps had {events['overlaps'] / events.total():4.0%} of the correct system's events")
        print(f"{name:32}", *cells, f"{time.process_time() - began:4.0f} CPU s", flush=True)
    print(*(f"seed {seed}: {finds[seed]} of {len(names)};" for seed in options.seeds), f"false alarms: {alarms}")
    return 1 if alarms else 0


if __name__ == "__main__":
    sys.exit(main())
