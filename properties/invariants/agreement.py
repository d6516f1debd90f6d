"""Check agreement, the safety property of consensus: at most one value is ever decided for each key."""

from collections import Counter
from dataclasses import KW_ONLY, dataclass
from typing import ClassVar

from .._support.differences import describe_difference, list_differing
from ..history import Event, HistoryError, Incident, Observe, Value, render
from ..judged import Judged, Need
from ..values.nan import NAN_ADVICE, contains_nan
from ..verdict import Evidence, Monitor, Status, Verdict, flatten_items, link_events

__all__ = ["Agreement"]


@dataclass(frozen=True)
class Agreement:
    """No two hosts, and no two incarnations of a host, ever observe different values for one key, such as a log slot.

    A host reports each decision with `host.observe(decided=(slot, value))` for `Agreement("decided")`, or with
    `host.observe(slot=slot, decided=value)` for `Agreement("decided", key="slot")`.  A host that changes its own decision also fails.
    The check does not depend on clients, so it finds a disagreement that no read happens to reveal.

    A key may be reported only once, as a term is by its leader.  Such a decision counts as judged if several hosts report decisions in
    the run, because they could have chosen the same key.  A key that contains its host's name is not open to other hosts.

    Cost: one dictionary entry per key.  The evidence's kind is `disagreement`.

    Attributes:
        observed: The name of the observation.
        key: The name of the observation that holds the key.  By default `observed` is a pair of key and value.
        twins: Whether to judge twins, and hosts that have had a twin or got an old, an empty or another host's disk.  Pass False if
            hosts trust their own messages, so that only the honest ones must agree.

    Example:
        >>> from killpoint.properties import verdict_of
        >>> events = [Observe(1, 0.1, "n1", 1, {"decided": (7, "a")})]
        >>> events += [Observe(2, 0.2, "n2", 1, {"decided": (7, "b")})]
        >>> verdict_of(Agreement("decided"), events).reason
        "n1 and n2 disagree on 7: 'a' against 'b'"
    """

    observed: str
    key: str | None = None
    _: KW_ONLY
    twins: bool = True

    @property
    def name(self) -> str:
        """The name used in verdicts, such as `Agreement(decided)`."""
        return f"Agreement({self.observed})"

    def start(self) -> Monitor:
        """Return a monitor for one run."""
        return _AgreementMonitor(self) if self.twins else _HonestAgreementMonitor(self)


class _AgreementMonitor:
    kinds: ClassVar[tuple[type[Event], ...]] = (Observe,)

    def __init__(self, prop: Agreement) -> None:
        self._property = prop
        self._first: dict[Value, tuple[Value, Observe]] = {}
        self._compared = 0
        self._claims: Counter[str] = Counter()
        """For each host, the number of keys that it reported first, and that another host could have reported."""

    def feed(self, event: Event) -> Verdict | None:
        if not isinstance(event, Observe) or self._property.observed not in event.values:
            return None
        key, value = self._read_decision(event)
        agreed, first = self._first.setdefault(key, (value, event))
        if first is event:
            if not _contains(key, event.host):
                self._claims[event.host] += 1
            return None
        self._compared += 1
        if value == agreed:
            return None
        if contains_nan(value) and contains_nan(agreed):
            raise HistoryError(f"{self._property.name} cannot compare {event.host}'s value for {render(key)}: it holds NaN, {NAN_ADVICE}")
        return self._disagreement_verdict(key, (agreed, first), (value, event))

    def _read_decision(self, event: Observe) -> tuple[Value, Value]:
        name, key = self._property.observed, self._property.key
        observed = event.values[name]
        if key is not None:
            if key not in event.values:
                raise HistoryError(f"{event.host} observed {name} without {key}, but Agreement needs both in one call of host.observe")
            return event.values[key], observed
        if not isinstance(observed, tuple) or len(observed) != 2:
            advice = "a pair (key, value), or key= with the name of the observation that holds the key"
            raise HistoryError(f"{event.host} observed {name}={render(observed)}, but Agreement needs {advice}")
        return observed[0], observed[1]

    def _disagreement_verdict(self, key: Value, earlier: tuple[Value, Observe], later: tuple[Value, Observe]) -> Verdict:
        (agreed, first), (value, second) = earlier, later
        if first.host != second.host:
            subject = f"{first.host} and {second.host} disagree"
        elif first.incarnation != second.incarnation:
            subject = f"{first.host} before and after a restart disagrees"
        else:
            subject = f"{first.host} changed its decision"
        lines = tuple(f"{event.time:.3f} s  {event.host} observes {render(seen)} for {render(key)}" for seen, event in (earlier, later))
        hosts, events = tuple(dict.fromkeys((first.host, second.host))), (first.index, second.index)
        evidence = Evidence(
            "disagreement", link_events(lines, events), events=events, hosts=hosts, items=flatten_items(list_differing(value, agreed))
        )
        difference = describe_difference(value, agreed)
        contrast = f"the later value {difference}" if difference else f"{render(agreed)} against {render(value)}"
        reason = f"{subject} on {render(key)}: {contrast}"
        return Verdict(self._property.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        if not self._compared and self._count_contested():
            return Verdict(self._property.name, Status.VALID, f"{len(self._claims)} hosts decided {len(self._first)} keys, each only once")
        if not self._compared:
            return Verdict(self._property.name, Status.VALID, "no key was observed twice, so nothing was compared")
        return Verdict(self._property.name, Status.VALID, f"all {self._compared} repeated decisions agree")

    def count_judged(self) -> Judged:
        need = Need.for_observation(self._property.observed, met=bool(self._first))
        return Judged(self._compared + self._count_contested(), "decision", (need,))

    def _count_contested(self) -> int:
        """Return the number of first decisions that could have conflicted with another host's."""
        return self._claims.total() if len(self._claims) > 1 else 0


class _HonestAgreementMonitor(_AgreementMonitor):
    kinds = (Incident, Observe)

    def __init__(self, prop: Agreement) -> None:
        super().__init__(prop)
        self._faulty: set[Value] = set()
        self._replaced_at: float | None = None
        """The time of the latest fault, if it replaces disks."""

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident):
            self._note_incident(event)
        elif isinstance(event, Observe) and event.host not in self._faulty:
            return super().feed(event)
        return None

    def _note_incident(self, event: Incident) -> None:
        if event.kind in ("twin", "rollback"):
            self._faulty.update((event.host, event.detail.get("twin")))
        elif event.kind == "strike":  # its target may be a role, so the power losses that follow name the hosts
            self._replaced_at = event.time if event.detail.get("fault") in ("disk-loss", "disk-swap") else None
        elif event.kind == "power-loss" and event.time == self._replaced_at:
            self._faulty.add(event.host)


def _contains(key: Value, host: str) -> bool:
    return key == host or (isinstance(key, tuple) and host in key)
