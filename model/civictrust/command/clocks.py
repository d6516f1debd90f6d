"""Compare the nodes' clocks with this machine's, for `status` and `keys revoke`."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ....real.service.clock import format_utc_time, now
from ..health import MAX_SKEW
from .cluster import Client

__all__ = ["NodeClock", "find_clock_problems", "read_clocks"]


class NodeClock(NamedTuple):
    """A node's answer to the request `clock-and-version`.

    Attributes:
        offset: The seconds by which its clock is certainly ahead of this machine's.  Negative if it is behind.
        time: Its clock, in Unix time.
        ledger_time: The latest time in its ledger.
        newest_commands: The newest version of log commands that it understands.
    """

    offset: float
    time: float
    ledger_time: float
    newest_commands: int


def read_clocks(client: Client) -> dict[str, NodeClock]:
    """Return the clock of each node that answers.  Nodes of earlier releases do not."""
    before = now()
    answers = client.request_from_each(("clock-and-version",), optional=True)
    after = now()
    clocks = {}
    for name, answer in answers.items():
        match answer:
            case (float(time), int() | float() as ledger_time, int(version)):
                nearest = min(max(time, before), after)  # The node read its clock at some moment between the two.
                clocks[name] = NodeClock(time - nearest, time, ledger_time, version)
    return clocks


def find_clock_problems(clocks: Mapping[str, NodeClock]) -> Iterator[str]:
    """Yield a sentence for each clock that disagrees with this machine's, and one if all are behind the ledger's time."""
    for name, clock in clocks.items():
        if abs(clock.offset) > MAX_SKEW:
            way = "ahead of" if clock.offset > 0 else "behind"
            yield f"the clock of {name} is {abs(clock.offset):,.0f} s {way} this machine's: set the clock that is wrong"
    if not clocks:
        return
    ledger_time = max(clock.ledger_time for clock in clocks.values())
    if all(clock.time < ledger_time - MAX_SKEW for clock in clocks.values()):
        stalled = format_utc_time(ledger_time)
        yield f"the nodes' clocks are behind the ledger's time, {stalled}: new documents get that time until the clocks reach it"
