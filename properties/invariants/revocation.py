"""Check that a revoked key is useless: nothing signed with it after the revocation is accepted."""

from __future__ import annotations

from dataclasses import dataclass

from ..history import Event, HistoryError, Incident, Observe, Value, render
from ..judged import Judged, Need
from ..verdict import Evidence, Monitor, Status, Verdict

__all__ = ["RevocationEnforced"]


@dataclass(frozen=True)
class RevocationEnforced:
    """No host accepts a token that was signed after its key was revoked.

    Hosts report what they do with `host.observe`.  A token is any hashable value that identifies the signed item.

    - `signed=(key, token)`: by every signer, including the thief.
    - `revoked=key`: once the system promises that the key is no longer accepted.
    - `accepted=(key, token)` or `rejected=(key, token)`: by the host that verifies.

    The order of these events decides, so a thief gains nothing by backdating a token.  The verdict is `unknown` if a key was stolen but the
    run did not test its revocation, or if a token of a revoked key was accepted and no host reported signing it.

    A system that has lost more hosts for good than it tolerates need not revoke or verify.  Such a run is not `unknown`, but another run
    of the search must then test a revocation.

    The evidence has the kind `accepted-after-revocation`.  Cost: constant per event.

    Attributes:
        signed: The name under which hosts observe a signature.  `revoked`, `accepted` and `rejected` name the other observations.
    """

    signed: str = "signed"
    revoked: str = "revoked"
    accepted: str = "accepted"
    rejected: str = "rejected"

    @property
    def name(self) -> str:
        """The name used in verdicts."""
        return "RevocationEnforced"

    def start(self) -> Monitor:
        """Return a monitor for one run."""
        return _RevocationMonitor(self)


class _RevocationMonitor:
    kinds = (Incident, Observe)

    def __init__(self, prop: RevocationEnforced) -> None:
        self._property = prop
        self._signed: dict[tuple[Value, Value], Observe] = {}
        self._revoked: dict[Value, Observe] = {}
        self._stolen: dict[Value, None] = {}
        self._tested: set[Value] = set()
        self._unsigned: tuple[Value, Value] | None = None
        self._late_tokens = 0
        self._has_accepted = False
        self._owes_progress = True

    def excuse_progress(self) -> None:
        """Note that the system has more permanent damage than it tolerates."""
        self._owes_progress = False

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "strike" and event.detail.get("fault") == "compromise-key":
            self._stolen[event.detail["target"]] = None
        if not isinstance(event, Observe):
            return None
        prop = self._property
        if prop.revoked in event.values:
            self._revoked.setdefault(event.values[prop.revoked], event)
        if (item := _get_observed_item(event, prop.signed)) is not None:
            self._signed.setdefault(item, event)
        if (item := _get_observed_item(event, prop.rejected)) is not None and self._is_signed_after_revocation(item):
            self._tested.add(item[0])
            self._late_tokens += 1
        if (item := _get_observed_item(event, prop.accepted)) is not None:
            self._has_accepted = True
            if self._is_signed_after_revocation(item):
                return self._violation_verdict(item, event)
            if item[0] in self._revoked and item not in self._signed:
                self._unsigned = self._unsigned or item
        return None

    def _is_signed_after_revocation(self, item: tuple[Value, Value]) -> bool:
        return item[0] in self._revoked and item in self._signed and self._signed[item].index > self._revoked[item[0]].index

    def _violation_verdict(self, item: tuple[Value, Value], accepted: Observe) -> Verdict:
        key, token = map(render, item)
        chain = (
            (self._revoked[item[0]], f"revokes the key {key}"),
            (self._signed[item], f"signs {token} with it"),
            (accepted, f"accepts {token}"),
        )
        lines = tuple(f"{event.time:.3f} s  {event.host} {what}" for event, what in chain)
        evidence = Evidence("accepted-after-revocation", lines, events=tuple(event.index for event, _ in chain), hosts=(accepted.host,))
        reason = f"{accepted.host} accepted a token that was signed after the key {key} was revoked"
        return Verdict(self._property.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        gap = self._describe_coverage_gap()
        if gap:
            return Verdict(self._property.name, Status.UNKNOWN, gap)
        if any(key not in self._tested for key in self._stolen):
            return Verdict(self._property.name, Status.VALID, "too many hosts were lost for good to test the revocation")
        reason = "no token that was signed after a revocation was accepted" if self._revoked else "no key was stolen or revoked"
        return Verdict(self._property.name, Status.VALID, reason)

    def count_judged(self) -> Judged:
        prop = self._property
        observed = {prop.signed: bool(self._signed), prop.revoked: bool(self._revoked), prop.accepted: self._has_accepted}
        needs = tuple(Need.for_observation(name, met=met) for name, met in observed.items())
        is_excused = self._stolen and not self._owes_progress
        if is_excused or self._tested:
            needs += (Need("a rejected token that was signed after a revocation", met=bool(self._tested)),)
        return Judged(self._late_tokens, "revoked token", needs)

    def _describe_coverage_gap(self) -> str:
        """Return why the run does not show that revocation works, or an empty string if it does."""
        prop = self._property
        if self._unsigned is not None:
            return f"a token of a revoked key was accepted, but no host observed {prop.signed}={render(self._unsigned)}"
        if not self._owes_progress:
            return ""
        for key in self._stolen:
            if key not in self._revoked:
                return f"the key {render(key)} was stolen, but no host observed {prop.revoked}={render(key)}"
            if key not in self._tested:
                needed = f"`{prop.signed}` and then `{prop.rejected}` for a token of that key"
                return f"the revocation of {render(key)} was not tested: after it, no hosts observed {needed}"
        return ""


def _get_observed_item(event: Observe, name: str) -> tuple[Value, Value] | None:
    if name not in event.values:
        return None
    match event.values[name]:
        case (key, token):
            return key, token
        case other:
            raise HistoryError(f"{event.host} observed {name}={render(other)}, but RevocationEnforced needs a pair (key, token)")
