"""Compare the schedules that a bug of the textbook needs as a scenario, and as a machine whose own rules make the calls.

    python -m benchmarks.search.textbook_rules [--seeds 3] [--runs 100] [--correct 50] [CASE ...]

The machines have no standard calls, and their scenarios no properties.  So only the assertions in the rules can find a bug.  A miss counts as
`--runs`.  The exit status is 1 if a correct system fails.
"""

import importlib
import sys
from contextlib import suppress
from pathlib import Path
from statistics import geometric_mean
from tempfile import TemporaryDirectory
from typing import Any

from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import rule

from benchmarks.support.command import Parser, parse_count
from killpoint import ClusterMachine, Failed, Scenario, Unknown, machine
from killpoint.explore.support.options import ExploreOptions, use


def make_set_rules(add: str, read: str, delay: float = 0.0) -> type:
    """Return the rules for a set whose acknowledged items appear within `delay` seconds without faults, and never vanish."""

    class SetRules(ClusterMachine):
        def __init__(self) -> None:
            super().__init__()
            self.next_item = 1
            self.added: set[int] = set()

        @rule()
        def add_item(self) -> None:
            item, self.next_item = self.next_item, self.next_item + 1
            with suppress(Failed, Unknown):
                self.cluster.call(add, item)
                self.added.add(item)

        @rule()
        def read_items(self) -> None:
            with suppress(Failed, Unknown):
                items = self.cluster.call(read)
                assert len(set(items)) == len(items)
                assert delay or self.added <= set(items)

        def teardown(self) -> None:
            super().teardown()
            for each in self.cluster.history.operations[-1:]:
                assert each.function != read or not each.ok or self.added <= set(each.result)

    return SetRules


def make_register_rules(write: str, read: str, keys: tuple[str, ...] = ()) -> type:
    """Return the rules for registers.  A write with an unknown outcome may take effect at any later time, but only once."""
    arguments = st.sampled_from([(key,) for key in keys] or [()])

    class RegisterRules(ClusterMachine):
        def __init__(self) -> None:
            super().__init__()
            self.next_value = 1
            self.values: dict[tuple[str, ...], object] = {}
            self.pending: set[tuple[tuple[str, ...], object]] = set()

        @rule(key=arguments)
        def write_value(self, key: tuple[str, ...]) -> None:
            number, self.next_value = self.next_value, self.next_value + 1
            value = f"v{number};" if keys else number
            try:
                self.cluster.call(write, *key, value)
                self.values[key] = value
            except Unknown:
                self.pending.add((key, value))

        @rule(key=arguments)
        def read_value(self, key: tuple[str, ...]) -> None:
            with suppress(Failed, Unknown):
                value = self.cluster.call(read, *key) or None
                if value != self.values.get(key):
                    assert (key, value) in self.pending
                    self.pending.remove((key, value))
                    self.values[key] = value

    return RegisterRules


RULES = {
    "held_out.snapshot_rename": make_set_rules("add", "items"),
    "held_out.late_reply": make_register_rules("put", "get", ("a", "b")),
    "design.snapshot_truncation": make_set_rules("add", "items"),
    "design.concurrent_retry": make_set_rules("charge", "ledger"),
    "design.dual_write": make_set_rules("place", "events", delay=1.0),
    "design.early_acknowledgement": make_register_rules("write", "read"),
}


def make_machine(rules: type, system: type[Scenario]) -> type:
    """Return a machine in which only the rules call and check."""
    scenario = type(system.__name__, (system,), {"properties": ()})
    return type("Rules", (rules,), {"scenario": scenario, **{f"call_{name}": None for name in system.operations()}})


def count_schedules(kind: Any, seed: int, runs: int) -> int | None:
    """Return the schedules up to the first failure, or None."""
    kind.TestCase.settings = settings(database=None, phases=[Phase.generate])
    with TemporaryDirectory() as folder, use(ExploreOptions(seed=seed, seed_source="killpoint", examples=runs, folder=Path(folder))):
        try:
            kind.TestCase().runTest()
        except AssertionError:
            return int(kind.tally.schedules)
    return None


def main() -> int:
    """Print a row for each pair, and the ratio of the geometric means."""
    parser = Parser(__doc__)
    parser.add_cases(list(RULES))
    parser.add_argument("--seeds", type=parse_count, default=3, metavar="N", help="search with the seeds 1 to N (default: %(default)s)")
    parser.add_argument("--runs", type=parse_count, default=100, metavar="N", help="limit for a broken system (default: %(default)s)")
    parser.add_argument("--correct", type=int, default=50, metavar="N", help="schedules for a correct system (default: %(default)s)")
    options = parser.parse_args()
    ratios, alarms = [], 0
    for name in options.cases:
        module = importlib.import_module(f"benchmarks.systems.textbook.{name}")
        seeds = range(1, options.seeds + 1)
        plain = [count_schedules(machine(module.Bad), seed, options.runs) for seed in seeds]
        ruled = [count_schedules(make_machine(RULES[name], module.Bad), seed, options.runs) for seed in seeds]
        ratios += [(second or options.runs) / (first or options.runs) for first, second in zip(plain, ruled, strict=True)]
        alarm = options.correct and count_schedules(make_machine(RULES[name], module.Good), 1, options.correct)
        alarms += bool(alarm)
        print(f"{name:32} scenario {plain!s:20} rules {ruled!s:20}", f"ALARM at {alarm}" if alarm else "", flush=True)
    print(f"The rules need {geometric_mean(ratios):.2f} times the schedules.")
    return 1 if alarms else 0


if __name__ == "__main__":
    sys.exit(main())
