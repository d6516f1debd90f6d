"""Describe the hosts that tried to reach each other through loopback addresses, and never could."""

from collections.abc import Collection

from ..sim.base.doubts import Doubt, Severity
from ..sim.record import Obstacle, Record, Unreached
lazy from .formatting import clean, format_count

__all__ = ["find_unreached_doubts", "unreached_lines"]

_SENTENCES = {
    Obstacle.NOT_SHARED: (
        "{host} never reached {owner}: it tried {protocol} port {port} of localhost, and each host has its own localhost{more}.",
        "Set `shared_localhost = True` in the scenario to route such a port to the host that listens on it.",
    ),
    Obstacle.LOOPBACK_ONLY: (
        "{host} never reached {owner}, which listens on {protocol} port {port} only on localhost{more}.",
        "Listen on 0.0.0.0, or connect to localhost and set `shared_localhost = True` in the scenario.",
    ),
    Obstacle.OTHER_ADDRESS: (
        "{host} never reached {owner}: it tried {protocol} port {port} of localhost, but {owner} listens on another address{more}.",
        "Use the same address on both sides.  A loopback address needs `shared_localhost = True` in the scenario.",
    ),
    Obstacle.SEVERAL_LISTENERS: (
        "{host} never reached {protocol} port {port} of localhost, on which several other hosts listen{more}.",
        "Connect to a host by its name, such as {owner}.  With `shared_localhost = True`, each host needs a port of its own.",
    ),
}


def find_unreached_doubts(attempts: Collection[Unreached]) -> list[Doubt]:
    """Return a doubt for each obstacle, with its first attempt as the example."""
    doubts = []
    for obstacle, sentences in _SENTENCES.items():
        alike = sorted({attempt for attempt in attempts if attempt.obstacle is obstacle})
        if not alike:
            continue
        host, protocol, port = alike[0].contact
        more = f" ({format_count(len(alike) - 1, 'more such case')})" if len(alike) > 1 else ""
        names = {"host": clean(host, 40), "owner": clean(alike[0].owner, 40), "protocol": protocol, "port": port, "more": more}
        message, remedy = (sentence.format_map(names) for sentence in sentences)
        remedy += "  If the attempt is meant to fail, set it to False."
        doubts.append(Doubt("host-unreached", Severity.UNKNOWN, message, remedy, str(obstacle.value)))
    return doubts


def unreached_lines(record: Record) -> list[str]:
    """Return the warnings for the report of one run."""
    return [doubt.text for doubt in find_unreached_doubts(record.statistics.unreached)]
