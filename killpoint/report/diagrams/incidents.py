"""Turn the incidents of a history into time bands for its diagram.

`hosts.py` computes when the kills, pauses and partitions of simulated and real runs end.  Incidents from other recorders, such as a Jepsen
nemesis, are paired by name: `start-x` lasts until `stop-x`, `kill` until `start`, and `pause` until `resume`.  Any other incident is an
instant.
"""

from collections.abc import Iterable, Sequence

from ...properties.history import Event, Incident
from ...sim.recording.trace import TraceEvent
from ..formatting import clean, event_text, value_text
from ..hosts import cuts, spans

__all__ = ["Band", "bands_of", "find_bands"]

Band = tuple[float, float | None, str]
"""A start, an end and a label.  The end is None if the band lasts to the end of the diagram, and equals the start for an instant."""

_OF_HOSTS = ("start", "restart", "exit", "kill", "power-loss", "crash", "pause", "resume", "cut", "heal", "calm")
_SILENT = ("availability", "calm", "cut", "escape", "exit", "heal", "log", "stable", "strike")
"""Incident kinds that get no band, because they repeat other incidents or do not affect operations."""

_RESTORED = {"kill": "start", "pause": "resume"}
"""The incident that ends each of these kinds, following Jepsen's names."""


def bands_of(history: Iterable[Event]) -> list[Band]:
    """Return the bands of a history's incidents, sorted by start time."""
    return [band for _kind, band in find_bands(history)]


def find_bands(history: Iterable[Event]) -> list[tuple[str, Band]]:
    """Return the same bands as `bands_of`, each after its kind: `partition`, the state of a host, or the kind of its first incident."""
    events = []
    hosts: dict[str, None] = {}
    for one in history:
        if isinstance(one, Incident):
            events.append(TraceEvent(one.index, one.time, one.kind, one.host, None, one.detail))
            if one.host is not None:
                hosts[one.host] = None
    ends = [*(event.time for event in events), None]
    bands = [("partition", (events[cut.top].time, ends[cut.bottom], clean(cut.describe(), 80))) for cut in cuts(events)]
    for span in spans(events, hosts):
        if span.kind != "role":
            label = clean(f"{span.host} {span.label}", 80)
            bands.append((span.label, (events[span.top].time, ends[span.bottom], label)))
    bands += _pair_by_name([event for event in events if event.host is None or event.kind not in _OF_HOSTS])
    return sorted(bands, key=lambda pair: pair[1][0])


def _pair_by_name(events: Sequence[TraceEvent]) -> Iterable[tuple[str, Band]]:
    restoring: set[str] = set()
    for place, event in enumerate(events):
        ending = "stop" + event.kind.removeprefix("start") if event.kind.startswith("start") else _RESTORED.get(event.kind)
        before = events[place - 1] if place else None
        # A Jepsen nemesis logs each action twice: at its invocation and at its completion.
        again = ending is not None and before is not None and (before.kind, before.host) == (event.kind, event.host)
        if again or event.kind in _SILENT or event.kind.startswith("stop"):
            continue
        if event.kind in restoring:
            restoring.remove(event.kind)
            continue
        shown = value_text(event.detail["value"]) if event.host is None and "value" in event.detail else event_text(event)
        what = clean(" ".join(filter(None, (event.host, event.kind, shown))), 80)
        if ending is None:
            yield clean(event.kind, 80), (event.time, event.time, what)
            continue
        end = next((later.time for later in events[place + 1 :] if later.kind == ending and later.host == event.host), None)
        restoring |= {ending} & {*_RESTORED.values()}
        yield clean(event.kind, 80), (event.time, end, what)
