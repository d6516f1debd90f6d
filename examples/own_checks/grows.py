"""A property of your own, as docs/how-to/write-checks.md explains it."""

from dataclasses import dataclass

from killpoint.properties import Event, Evidence, Judged, Monitor, Need, Observe, Status, Verdict, type_line


@dataclass(frozen=True)
class Grows:
    """The value that a host observes under a key never falls, except in a restart."""

    key: str

    @property
    def name(self) -> str:
        return f"Grows({self.key})"

    def start(self) -> Monitor:
        return _Growing(self)


class _Growing:
    def __init__(self, prop: Grows) -> None:
        self.prop = prop
        self.last: dict[str, Observe] = {}  # by host
        self.changes = 0

    def feed(self, event: Event) -> Verdict | None:
        key = self.prop.key
        if not isinstance(event, Observe) or key not in event.values:
            return None
        before = self.last.get(event.host)
        self.last[event.host] = event
        if before is None or before.incarnation != event.incarnation:
            return None
        if before.values[key] == event.values[key]:
            return None
        self.changes += 1
        if before.values[key] < event.values[key]:
            return None
        lines = tuple(type_line(f"{each.host} said {each.values[key]} at {each.time:.3f} s", event=each.index) for each in (before, event))
        events = (before.index, event.index)
        evidence = Evidence("fell", lines, events=events, hosts=(event.host,))
        reason = f"{key} of {event.host} fell"
        return Verdict(self.prop.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        reason = f"{len(self.last)} hosts observed {self.prop.key}, and it never fell"
        return Verdict(self.prop.name, Status.VALID, reason)

    def count_judged(self) -> Judged:
        need = Need.for_observation(self.prop.key, met=bool(self.last))
        return Judged(self.changes, "change", (need,))
