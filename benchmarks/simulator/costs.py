"""Measure the time and memory that the simulator needs.

    python -m benchmarks.simulator.costs [--against PYTHON] [--rounds N] [CASE ...]

- basics: a message and a sleep as multiples of a bare trio checkpoint, idle Raft, and a restart.  The figures are medians.
- tuples, copies: a message that is a tuple, and one that is a dict or a dataclass.
- hosts: a run with ten times the hosts, without and with partitions.
- memory: the peak of a run with a million messages, without and with the full trace.
- nodes, clocks, messages: an event among 5 to 100 nodes, a clock reading, and the immutability check of a large message.  Each figure is
  the least of three rounds.

Times are CPU time.  Each round runs in its own process.  With `--against`, the rounds alternate with those of another installation.
"""

import gc
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import NamedTuple

from benchmarks.simulator._large_runs import measure_clocks, measure_messages, measure_nodes
from benchmarks.simulator._many_hosts import measure_hosts
from benchmarks.simulator._small_runs import Figures, measure_basics, measure_copies, measure_memory, measure_tuples
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.processes import call_in_new_process


class Case(NamedTuple):
    """A measurement, and the way in which its samples are taken and combined."""

    measure: Callable[[], Figures]
    combine: Callable[[list[float]], float] = median
    rounds: int = 1
    collects_garbage: bool = True


CASES = {
    "basics": Case(measure_basics),
    "tuples": Case(measure_tuples, min, rounds=3, collects_garbage=False),
    "copies": Case(measure_copies, collects_garbage=False),
    "memory-bare": Case(partial(measure_memory, trace=False)),
    "memory-traced": Case(partial(measure_memory, trace=True)),
    "nodes": Case(measure_nodes, min, rounds=3, collects_garbage=False),
    "hosts": Case(measure_hosts, rounds=3),
    "clocks": Case(measure_clocks, min, rounds=3, collects_garbage=False),
    "messages": Case(measure_messages, min, rounds=3, collects_garbage=False),
}


def run_round(name: str) -> list[tuple[str, float, str]]:
    """Return the samples of one round of a case."""
    if not CASES[name].collects_garbage:
        gc.disable()  # as in a run
    return list(CASES[name].measure())


def main() -> None:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_cases(CASES)
    parser.add_argument("--against", metavar="PYTHON", help="the interpreter of another installation")
    parser.add_argument("--rounds", type=parse_count, metavar="N")
    options = parser.parse_args()
    pythons, headings = [None], ["case", "measure", "unit", "result"]
    if options.against:
        pythons.append(options.against)
        headings += ["other", "other / this"]
    table = Table(*headings)
    for name in options.cases:
        case = CASES[name]
        samples: dict[tuple[str, str], dict[str | None, list[float]]] = {}
        for python in pythons * (options.rounds or case.rounds):
            for label, value, unit in call_in_new_process(run_round, name, python=python):
                samples.setdefault((label, unit), {}).setdefault(python, []).append(value)
        for (label, unit), by_python in samples.items():
            figures = [case.combine(values) for values in by_python.values()]
            if options.against:
                figures.append(figures[1] / figures[0])
            table.add_row(name, label, unit, *(f"{figure:.2f}" for figure in figures))


if __name__ == "__main__":
    main()
