"""Properties that compare what CivicTrust acknowledged with what it did.

The operations `claim`, `rotate` and `revoke` read the cluster's state back and return it with the reply.  Each property here can therefore
check one completed call at a time.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from ...properties.history import Complete, Event, Incident, Invoke, Outcome, Value
from ...properties.judged import Judged
from ...properties.verdict import Evidence, Status, Verdict
from .timeline import KeyStatus

__all__ = ["Claim", "KeyChange", "KeyChangesHold", "OneDocumentPerName", "OnlyNewestKeySigns", "TheftIsInThePast"]


class Claim(NamedTuple):
    """The result of `claim`: whether it was acknowledged, and the requested and the stored (issuer, subject)."""

    request: str
    acknowledged: bool
    asked: tuple[str, str]
    stored: tuple[str, str] | None


class KeyChange(NamedTuple):
    """The result of an acknowledged `rotate` or `revoke`.

    `public` is a hexadecimal prefix of the public key.  `keys` lists the issuer's keys afterwards as (name, public, status), oldest first.
    `ahead` is how far in the future the theft was dated, in seconds.
    """

    key: str
    public: str
    keys: tuple[tuple[str, str, str], ...]
    ahead: float = 0.0


_Problem = tuple[str, str] | None
"""The evidence kind and the reason for a violation, or None if the call is correct."""


@dataclass(frozen=True)
class OneDocumentPerName:
    """A request is acknowledged if and only if the document stored under its name is the requested one.

    Evidence: `other-document`, `repeat-refused`.  Cost: one comparison per call of `claim`.
    """

    name: str = "OneDocumentPerName"

    def start(self) -> _CallMonitor:
        """Return a new monitor."""
        return _CallMonitor(self.name, ("claim",), _check_claim)


def _check_claim(_function: str, result: tuple[Value, ...]) -> _Problem:
    claim = Claim._make(result)
    if claim.acknowledged and claim.stored != claim.asked:
        return "other-document", f"request {claim.request} was acknowledged for {claim.asked}, but its document is {claim.stored}"
    if not claim.acknowledged and claim.stored == claim.asked:
        return "repeat-refused", f"request {claim.request} was refused, but its document {claim.stored} is issued"
    return None


@dataclass(frozen=True)
class KeyChangesHold:
    """After an acknowledged rotation the issuer has the new key, and after an acknowledged revocation the key is revoked.

    Evidence: `rotation-ignored`, `revocation-ignored`.  Cost: linear in the issuer's keys, per call.
    """

    name: str = "KeyChangesHold"

    def start(self) -> _CallMonitor:
        """Return a new monitor."""
        return _CallMonitor(self.name, ("rotate", "revoke"), _check_change)


def _check_change(function: str, result: tuple[Value, ...]) -> _Problem:
    change = KeyChange._make(result)
    status = next((status for key, public, status in change.keys if (key, public) == (change.key, change.public)), None)
    if function == "rotate" and status is None:
        return "rotation-ignored", f"the rotation to {change.key} was acknowledged, but the issuer has no key {change.public}"
    if function == "revoke" and status != KeyStatus.REVOKED:
        return "revocation-ignored", f"the revocation of {change.key} was acknowledged, but the key is {status or 'missing'}"
    return None


@dataclass(frozen=True)
class OnlyNewestKeySigns:
    """A key that was replaced never becomes active again, even if the key that replaced it is revoked.

    Evidence: `older-key-active`.  Cost: linear in the issuer's keys, per call of `rotate` or `revoke`.
    """

    name: str = "OnlyNewestKeySigns"

    def start(self) -> _CallMonitor:
        """Return a new monitor."""
        return _CallMonitor(self.name, ("rotate", "revoke"), _check_active_key)


def _check_active_key(_function: str, result: tuple[Value, ...]) -> _Problem:
    keys = KeyChange._make(result).keys
    for key, _, status in keys[:-1]:
        if status == KeyStatus.ACTIVE:
            return "older-key-active", f"the key {key} is active again, though {keys[-1][0]} replaced it and is {keys[-1][2]}"
    return None


@dataclass(frozen=True)
class TheftIsInThePast:
    """A revocation that dates the theft in the future is never acknowledged, because it would make no document suspect.

    Calls that end after a clock fault are not checked.  Evidence: `future-theft`.  Cost: one comparison per call of `revoke`.
    """

    name: str = "TheftIsInThePast"

    def start(self) -> _CallMonitor:
        """Return a new monitor."""
        return _CallMonitor(self.name, ("revoke",), _check_theft, needs_clocks=True)


def _check_theft(_function: str, result: tuple[Value, ...]) -> _Problem:
    change = KeyChange._make(result)
    if change.ahead > 0:
        return "future-theft", f"the revocation of {change.key} was acknowledged with a theft {change.ahead:g} s in the future"
    return None


@dataclass
class _CallMonitor:
    """Checks each successful call of `functions`.  With `needs_clocks`, it stops at the first clock fault."""

    name: str
    functions: tuple[str, ...]
    check: Callable[[str, tuple[Value, ...]], _Problem]
    needs_clocks: bool = False
    clock_fault: str = ""
    calls: dict[int, str] = field(default_factory=dict)
    checked: int = 0

    kinds = (Invoke, Complete, Incident)

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Invoke) and event.function in self.functions:
            self.calls[event.operation] = event.function
        elif isinstance(event, Incident) and self.needs_clocks and event.kind == "strike":
            fault = str(event.detail.get("fault"))
            self.clock_fault = self.clock_fault or (fault if fault.startswith("clock") else "")
        elif isinstance(event, Complete) and event.operation in self.calls and event.outcome is Outcome.OK and not self.clock_fault:
            assert isinstance(event.result, tuple)
            self.checked += 1
            if problem := self.check(self.calls.pop(event.operation), event.result):
                line = f"{event.time:.3f} s   {event.process} reads the state back"
                return Verdict(self.name, Status.INVALID, problem[1], Evidence(problem[0], (line,), (event.operation,), (event.index,)))
        return None

    def finish(self) -> Verdict:
        """Return a valid verdict that counts the calls."""
        until = f" before the fault {self.clock_fault}" if self.clock_fault else ""
        return Verdict(self.name, Status.VALID, f"{self.checked} calls of {' or '.join(self.functions)} were judged{until}")

    def count_judged(self) -> Judged:
        """Count the checked calls.  They are rare, so a short search may have none."""
        return Judged(self.checked, "call")
