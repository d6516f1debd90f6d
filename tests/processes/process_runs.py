"""Run hosts for some virtual time, and read what they have printed."""

from killpoint import Scenario, Schedule
from killpoint.sim.session import run


def declare(hosts, seconds=5.0, **attributes):
    return type("Hosts", (Scenario,), {"hosts": hosts, "clients": 1, "run_for": seconds, "calm": 0.1, **attributes})


def play(hosts, *actions, seed=0, seconds=5.0, persistence="posix", **attributes):
    return run(Schedule("hosts", seed, actions, budget="unlimited", persistence=persistence), declare(hosts, seconds, **attributes))


def printed(record, host=None):
    """Return the lines of the standard output, after checking that nothing has failed."""
    assert record.status == "valid", (record.verdicts, [line.text for line in record.logs])
    return [line.text for line in record.logs if line.level == "print" and host in (None, line.host)]
