"""Run several checkers on one history and report the worst status, like Jepsen's `compose`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import ClassVar, Protocol, runtime_checkable

from msgspec.structs import replace

from ..history import Event, Operation
from ..specification import SpecificationError
from ..verdict import Monitor, Periodic, Property, Status, Verdict

__all__ = ["Compose", "composed"]

SEVERITY = (Status.VALID, Status.UNKNOWN, Status.INVALID)


@runtime_checkable
class _JudgingProperty(Protocol):
    def judge(self, operations: Iterable[Operation]) -> Verdict: ...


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
    # Shrinking must preserve the failure, so the kind includes the property's name.
    evidence = replace(worst.evidence, kind=f"{worst.name}: {worst.evidence.kind}", lines=tuple(lines))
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

    def start(self) -> Monitor:
        """Return a new monitor that feeds each event to every property."""
        return _ComposeMonitor(self)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check `operations` against every property and return the combined verdict.

        Raises:
            SpecificationError: A property needs the events of a run, or rejects an operation.
        """
        given = [*operations]
        verdicts = []
        for prop in self.properties:
            if not isinstance(prop, _JudgingProperty):
                raise SpecificationError(f"{prop.name} looks at the events of a run, so it cannot check a list of operations")
            verdicts.append(prop.judge(given))
        return composed(verdicts)


class _ComposeMonitor:
    def __init__(self, prop: Compose) -> None:
        self._property = prop
        self._monitors = [part.start() for part in prop.properties]
        self._verdicts: list[Verdict] = []

    def feed(self, event: Event) -> Verdict | None:
        found = [monitor.feed(event) for monitor in self._monitors]
        if all(verdict is None for verdict in found):
            return None
        return self._stop(found)

    def so_far(self) -> Verdict | None:
        verdict = self._stop([None] * len(self._monitors))
        return verdict if verdict.status is Status.INVALID else None

    def _stop(self, found: Sequence[Verdict | None]) -> Verdict:
        """Combine the verdicts of a run that ends early.  The parts without one get a last check, as they would on their own."""
        self._verdicts = []
        for part, monitor, verdict in zip(self._property.properties, self._monitors, found, strict=True):
            latest = monitor.so_far() if verdict is None and isinstance(monitor, Periodic) else verdict
            if latest is None:
                latest = Verdict(part.name, Status.UNKNOWN, "the run was stopped at the first violation of another property")
            self._verdicts.append(latest)
        return composed(self._verdicts)

    def finish(self) -> Verdict:
        self._verdicts = [monitor.finish() for monitor in self._monitors]
        return composed(self._verdicts)

    def list_violations(self) -> list[tuple[Property, Monitor, Verdict]]:
        """Return the parts that made the latest verdict invalid."""
        parts = zip(self._property.properties, self._monitors, self._verdicts, strict=False)
        return [part for part in parts if part[2].status is Status.INVALID]

    def list_parts(self) -> list[tuple[str, Monitor]]:
        """Return the name and monitor of each part, so that the summary counts them separately."""
        return [(part.name, monitor) for part, monitor in zip(self._property.properties, self._monitors, strict=True)]
