"""Run several checkers on one history and report the worst status, like Jepsen's `compose`."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, Protocol, runtime_checkable

from msgspec.structs import replace

from .._support.interruption import keep_violation
from ..history import Event, Operation, is_revocation
from ..specification import SpecificationError
from ..verdict import Monitor, Periodic, Property, Status, Verdict, require_unit, select_for, takes_revocations

__all__ = ["Compose", "composed", "judge_parts"]

SEVERITY = (Status.VALID, Status.UNKNOWN, Status.INVALID)


@runtime_checkable
class _JudgingProperty(Protocol):
    def judge(self, operations: Iterable[Operation]) -> Verdict: ...


def judge_parts(names: Sequence[str], checks: Iterable[Verdict]) -> list[Verdict]:
    """Run the lazy `checks`, one for each name.  A limit that is reached after a violation leaves only the remaining parts `unknown`."""
    verdicts: list[Verdict] = []
    with keep_violation(lambda: any(verdict.status is Status.INVALID for verdict in verdicts)):
        for verdict in checks:
            verdicts.append(verdict)  # noqa: PERF402  # the loop may be interrupted
    return verdicts + [Verdict(name, Status.UNKNOWN, "not decided within the limits") for name in names[len(verdicts) :]]


def composed(verdicts: Sequence[Verdict]) -> Verdict:
    """Combine several verdicts into one.

    Args:
        verdicts: The verdicts to combine.

    Returns:
        A verdict with the worst status and every reason.  Its evidence is based on the first invalid verdict.
    """
    name = f"Compose({', '.join(verdict.name for verdict in verdicts)})"
    status = max((verdict.status for verdict in verdicts), key=SEVERITY.index, default=Status.VALID)
    reason = "; ".join(f"{verdict.name} is {verdict.status.value}: {verdict.reason}" for verdict in verdicts)
    worst = next((verdict for verdict in verdicts if verdict.status is Status.INVALID), None)
    if worst is None or worst.evidence is None:
        return Verdict(name, status, reason)
    lines: list[str] = []
    for verdict in verdicts:
        # The combined reason already gives the first invalid verdict's reason.
        lines.append(f"{verdict.name} is {verdict.status.value}:{'' if verdict is worst else f' {verdict.reason}'}")
        lines += [f"    {line}" for line in verdict.evidence.lines] if verdict.evidence is not None else []
    rows = tuple(row for verdict in verdicts if verdict.evidence is not None for row in verdict.evidence.rows)
    # Shrinking must preserve the failure, so the kind includes the property's name.
    evidence = replace(worst.evidence, kind=f"{worst.name}: {worst.evidence.kind}", lines=tuple(lines), rows=rows)
    failed = [verdict.name for verdict in verdicts if verdict.status is Status.INVALID]
    others = f" ({', '.join(failed[1:])} fail{'' if len(failed) > 2 else 's'} too)" if len(failed) > 1 else ""
    return Verdict(name, status, f"{worst.name}: {worst.reason}{others}", evidence)


@dataclass(frozen=True, init=False)
class Compose:
    """A combination of properties that holds if all of them hold: `Compose(Bank(), Stats())`.

    The status is the worst of the parts: `invalid`, then `unknown`, then `valid`.  The evidence kind comes from the first invalid part,
    prefixed with its name.  Cost: the sum of the parts.

    Args:
        *properties: The properties to check.

    Raises:
        SpecificationError: An argument is not a property instance.
    """

    properties: tuple[Property, ...]
    functions: ClassVar[None] = None
    _kp_passes_history_on: ClassVar[bool] = True

    def __init__(self, *properties: Property) -> None:
        for prop in properties:
            if isinstance(prop, type) or not isinstance(prop, Property):
                what = f"{prop.__name__}, a class" if isinstance(prop, type) else repr(prop)
                raise SpecificationError(f"Compose takes property instances such as Bank(), not {what}")
        object.__setattr__(self, "properties", properties)

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `Compose(Bank, Stats)`."""
        return f"Compose({', '.join(prop.name for prop in self.properties)})"

    @property
    def measures_durations(self) -> bool:
        """Whether any of the properties does.  See `Property`."""
        return any(getattr(prop, "measures_durations", False) for prop in self.properties)

    def start(self) -> Monitor:
        """Return a new monitor that feeds each event to every property."""
        return _ComposeMonitor(self)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check `operations` against every property and return the combined verdict.

        Raises:
            SpecificationError: A property needs the events of a run, or rejects an operation.
        """
        require_unit(self, operations)
        given = [*operations]
        judges = []
        for prop in self.properties:
            if not isinstance(prop, _JudgingProperty):
                raise SpecificationError(f"{prop.name} looks at the events of a run, so it cannot check a list of operations")
            judges.append(partial(prop.judge, [*select_for(prop, given)]))
        return composed(judge_parts([prop.name for prop in self.properties], (judge() for judge in judges)))


class _ComposeMonitor:
    def __init__(self, prop: Compose) -> None:
        self._property = prop
        self._monitors = [part.start() for part in prop.properties]
        self._verdicts: list[Verdict] = []

    def feed(self, event: Event) -> Verdict | None:
        for place in range(len(self._monitors)):
            if (verdict := self._feed_part(place, event)) is None:
                continue
            found: list[Verdict | None] = [None] * len(self._monitors)
            found[place] = verdict
            with keep_violation():
                for later in range(place + 1, len(found)):
                    found[later] = self._feed_part(later, event)
                self._check_rest(found)
            return self._stop(found)
        return None

    def _feed_part(self, place: int, event: Event) -> Verdict | None:
        if is_revocation(event) and not takes_revocations(self._property.properties[place]):
            return None
        return self._monitors[place].feed(event)

    def so_far(self) -> Verdict | None:
        found: list[Verdict | None] = [None] * len(self._monitors)
        self._check_rest(found)
        verdict = self._stop(found)
        return verdict if verdict.status is Status.INVALID else None

    def _check_rest(self, found: list[Verdict | None]) -> None:
        """Give the parts without a verdict a last check, as they would get on their own."""
        with keep_violation(lambda: any(verdict is not None for verdict in found)):
            for place, monitor in enumerate(self._monitors):
                if found[place] is None and isinstance(monitor, Periodic):
                    found[place] = monitor.so_far()

    def _stop(self, found: Sequence[Verdict | None]) -> Verdict:
        """Combine the verdicts of a run that ends early."""
        self._verdicts = []
        for part, verdict in zip(self._property.properties, found, strict=True):
            stopped = Verdict(part.name, Status.UNKNOWN, "the run was stopped at the first violation of another property")
            self._verdicts.append(stopped if verdict is None else verdict)
        return composed(self._verdicts)

    def finish(self) -> Verdict:
        names = [part.name for part in self._property.properties]
        self._verdicts = judge_parts(names, (monitor.finish() for monitor in self._monitors))
        return composed(self._verdicts)

    def list_violations(self) -> list[tuple[Property, Monitor, Verdict]]:
        """Return the parts that made the latest verdict invalid."""
        parts = zip(self._property.properties, self._monitors, self._verdicts, strict=False)
        return [part for part in parts if part[2].status is Status.INVALID]

    def list_parts(self) -> list[tuple[str, Monitor]]:
        """Return the name and monitor of each part, so that the summary counts them separately."""
        return [(part.name, monitor) for part, monitor in zip(self._property.properties, self._monitors, strict=True)]
