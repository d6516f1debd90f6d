"""Measure the CPU seconds of a drawn schedule of scenarios with servers and apps, in all their processes together.

    PYTHONHASHSEED=0 python benchmarks/applications.py [--schedules 6] examples/django_postgres/scenario.py:Wallets ...

The schedules are drawn without calibration, so two versions of Killpoint can run the same ones: `--saved` names a folder that keeps them.
"""

import argparse
from pathlib import Path

from server_costs import read_cpu_seconds

from killpoint import Schedule
from killpoint.explore.catalog import find_scenario
from killpoint.explore.generate import generate
from killpoint.sim import codec
from killpoint.sim.session import run

FIRST = 6
"""The schedules before this one are short."""


def list_schedules(reference: str, count: int, saved: Path | None) -> list[Schedule]:
    """Draw the schedules of a scenario, or read those that were saved."""
    schedules = []
    for number in range(FIRST, FIRST + count):
        path = None if saved is None else saved / f"{reference.rpartition(':')[2]}-{number}.json"
        if path is not None and path.exists():
            schedules.append(codec.read(path).schedule)
            continue
        schedules.append(generate(find_scenario(reference), 1, number, where=()))
        if path is not None:
            codec.write(path, schedules[-1])
    return schedules


def main() -> None:
    """Print one line for each scenario."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenarios", nargs="+")
    parser.add_argument("--schedules", type=int, default=6)
    parser.add_argument("--saved", type=Path)
    options = parser.parse_args()
    for reference in options.scenarios:
        scenario, schedules = find_scenario(reference), list_schedules(reference, options.schedules, options.saved)
        run(schedules[0].replace(actions=()), scenario)
        before = read_cpu_seconds()
        failures = sum(run(schedule, scenario).failure is not None for schedule in schedules)
        seconds = (read_cpu_seconds() - before) / len(schedules)
        print(f"{reference}: {seconds:.2f} s per schedule, {failures} of {len(schedules)} failed", flush=True)


if __name__ == "__main__":
    main()
