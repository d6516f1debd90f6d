"""Crash scripts at their disk operations, and print the reasons of the failures as JSON.  Each argument is KIND:SCRIPT.

All scripts share this process, because starting `killpoint crashes` for each would take most of a minute.
"""

import json
import sys
from itertools import chain, count

from killpoint.explore.catalog import find_scenario
from killpoint.properties import Status
from killpoint.sim.faults import Kill, PowerLoss
from killpoint.sim.schedule import Boundary, Inject, Schedule
from killpoint.sim.session import run


def find_failures(kind, script):
    scenario = find_scenario(script)
    (host,) = scenario.hosts
    fault = Kill(target=host) if kind == "kill" else PowerLoss(target=host, keep="none")
    reasons = set()
    for ordinal in chain(range(1, 50), count(50, 40)):  # SQLite makes hundreds of calls
        crash = Inject(0.0, fault, Boundary(host, "disk", ordinal))
        # PySyncObj spins until the monotonic clock has passed one second, so the machine needs an uptime, as under the commands.
        record = run(Schedule(scenario=script, seed=0, actions=(crash,), uptime=32768), scenario)
        if not any(strike.effect == "struck" for strike in record.strikes):
            assert ordinal > 1, f"{script} was never crashed: {record.verdicts}"
            assert record.status == Status.VALID, f"{script} does not pass without a crash: {record.verdicts}"
            break
        assert record.status != Status.UNKNOWN, f"{script} is undecided after crash {ordinal}: {record.verdicts}"
        if record.failure:
            reasons.add(record.failure.reason)
    return sorted(reasons)


if __name__ == "__main__":
    print(json.dumps([find_failures(*argument.split(":")) for argument in sys.argv[1:]]))
