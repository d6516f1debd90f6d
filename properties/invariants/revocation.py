"""Check that a revoked key is useless: nothing signed with it after the revocation is accepted."""

import math
from collections.abc import Collection, Iterator
from dataclasses import KW_ONLY, dataclass
from typing import cast

from msgspec.structs import replace

from ..history import Event, HistoryError, Incident, Observe, Value, render
from ..judged import Judged, Need
from ..verdict import Evidence, Monitor, Status, Verdict, link_events

__all__ = ["RevocationEnforced"]


@dataclass(frozen=True)
class RevocationEnforced:
    """No host accepts a token that was signed after its key was revoked.

    Hosts report what they do with `host.observe`.  A token is any hashable value that identifies the signed item.  A key is any hashable
    value that identifies one key, such as its `kid`.  A rotated key needs a new value.

    - `signed=(key, token)`: by every signer, including the thief.
    - `revoked=key`: once the system promises that the key is no longer accepted.
    - `accepted=(key, token)` or `rejected=(key, token)`: by the host that verifies.

    The order of these events decides, so a thief gains nothing by backdating a token.

    A name in the scenario's `keys` may stand for whichever key is current.  The stolen keys are those with which the thief then signs.
    The thief is any outsider that `Scenario.compromise` returns.

    `KeyTheft` makes all these observations, and four more for a thief that speaks for other hosts: `stolen_key=(name, key)`,
    `revoked_there=(host, key)`, `meant_for=host` beside a signature, and `presented_to=host` beside an answer.  Such an answer counts from
    the time of the signature.  Each of those hosts must reject a late token in some run.  It must also accept a forgery of each key in some
    run, or its rejections show nothing.  A search only warns if the host has accepted another key, and another host this one.

    The verdict is `unknown` in these cases:

    - A key was stolen, but the run did not test its revocation.
    - A host accepted a late token before the revocation applied to it, and rejected none afterwards.
    - A token of a revoked key was accepted, and no host reported signing it.

    A system that has lost more hosts for good than it tolerates need not revoke or verify.  Such a run is not `unknown`, but another run
    of the search must then test a revocation.

    The evidence has the kind `accepted-after-revocation`, or `revocation-overdue` if `within` was exceeded.  Cost: constant per event.

    Attributes:
        signed: The name under which hosts observe a signature.  `revoked`, `accepted` and `rejected` name the other observations.
        per_host: If true, a key is revoked for each host when that host observes `revoked`, as in TUF, JWKS and OCSP.  It stays revoked
            when the host restarts.
        within: The seconds that the news may take.  That long after the first observation of `revoked`, the key is revoked for all
            hosts, whatever the faults.  None means at once, or no limit if `per_host` is true.

    Raises:
        ValueError: `within` is not a finite number of at least 0.
    """

    signed: str = "signed"
    revoked: str = "revoked"
    accepted: str = "accepted"
    rejected: str = "rejected"
    _: KW_ONLY
    per_host: bool = False
    within: float | None = None

    def __post_init__(self) -> None:
        if self.within is not None and not (isinstance(self.within, int | float) and 0 <= self.within < math.inf):
            raise ValueError(f"RevocationEnforced: `within` is a finite number of seconds, at least 0, and not {self.within!r}")

    @property
    def measures_durations(self) -> bool:
        """Whether it has a limit in seconds.  See `Property`."""
        return bool(self.within)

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
        self._last_signature: dict[tuple[str, Value], int] = {}
        """The index of each host's last signature with each key."""
        self._revoked: dict[Value, Observe] = {}
        self._learned: dict[tuple[str, Value], Observe] = {}
        self._thefts: list[Incident] = []
        self._stolen: list[tuple[int, Value, Value]] = []
        self._has_answered: dict[str, bool] = {}
        """Whether each host that a thief has asked has rejected a late token."""
        self._key_names: dict[Value, Value] = {}
        self._was_fooled: dict[tuple[str, Value], bool] = {}
        """Whether each host that has answered a thief has accepted a forgery, by the key's name.  Ids may differ from run to run."""
        self._trusted: set[Value] = set()
        self._tested: set[Value] = set()
        self._uninformed: dict[tuple[str, Value], None] = {}
        """The hosts that accepted a late token of a key before its revocation applied to them, and have rejected none since."""
        self._verifiers: set[str] = set()
        self._unsigned: tuple[Value, Value] | None = None
        self._late_tokens = 0
        self._owes_progress = True

    def excuse_progress(self) -> None:
        """Note that the system has more permanent damage than it tolerates."""
        self._owes_progress = False

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident):
            self._note_incident(event)
        if not isinstance(event, Observe):
            return None
        prop = self._property
        if (item := _get_observed_item(event, "stolen_key")) is not None:
            self._stolen.append((event.index, *item))
            self._key_names[item[1]] = item[0]
        if (item := _get_observed_item(event, "revoked_there")) is not None:
            self._learned.setdefault((str(item[0]), item[1]), event)
        if "meant_for" in event.values:
            self._has_answered.setdefault(str(event.values["meant_for"]), False)
        if "presented_to" in event.values:
            event = replace(event, host=str(event.values["presented_to"]))
        if prop.revoked in event.values:
            self._revoked.setdefault(event.values[prop.revoked], event)
            self._learned.setdefault((event.host, event.values[prop.revoked]), event)
        if (item := _get_observed_item(event, prop.signed)) is not None:
            self._signed.setdefault(item, event)
            self._last_signature[event.host, item[0]] = event.index
        if (item := _get_observed_item(event, prop.rejected)) is not None:
            self._note_rejection(item, event)
        if (item := _get_observed_item(event, prop.accepted)) is not None:
            return self._judge_acceptance(item, event)
        return None

    def _note_incident(self, event: Incident) -> None:
        if event.kind == "strike" and event.detail.get("fault") == "compromise-key":
            self._thefts.append(event)
        elif event.kind == "remove":
            self._uninformed = {(host, key): None for host, key in self._uninformed if host != event.host}

    def _note_answer(self, key: Value, event: Observe, *, is_accepted: bool) -> None:
        self._verifiers.add(event.host)
        if "presented_to" in event.values and key in self._key_names:
            asked = event.host, self._key_names[key]
            self._was_fooled[asked] = self._was_fooled.get(asked, False) or is_accepted

    def _note_rejection(self, item: tuple[Value, Value], event: Observe) -> None:
        self._note_answer(item[0], event, is_accepted=False)
        if self._is_signed_after(item, self._find_revocation(item, event)):
            self._tested.add(item[0])
            self._uninformed.pop((event.host, item[0]), None)
            self._late_tokens += 1
            if event.host in self._has_answered:
                self._has_answered[event.host] = True

    def _judge_acceptance(self, item: tuple[Value, Value], event: Observe) -> Verdict | None:
        key = item[0]
        self._note_answer(key, event, is_accepted=True)
        self._trusted.add(key)
        revocation = self._find_revocation(item, event)
        if revocation is not None and self._is_signed_after(item, revocation):
            return self._violation_verdict(item, revocation, event)
        if self._is_signed_after(item, self._revoked.get(key)):
            self._uninformed[event.host, key] = None
        if key in self._revoked and item not in self._signed:
            self._unsigned = self._unsigned or item
        return None

    def _find_revocation(self, item: tuple[Value, Value], event: Observe) -> Observe | None:
        """Return the earliest revocation of an item's key that applies to the host of `event` at its time."""
        prop, key = self._property, item[0]
        first = self._revoked.get(key)
        decided = self._signed.get(item, event) if "presented_to" in event.values else event  # the answer may have been slow
        if first is not None and self._is_overdue(first, decided):
            return first
        if prop.per_host:
            return self._learned.get((event.host, key))
        return None if prop.within else first

    def _is_overdue(self, revocation: Observe, event: Observe) -> bool:
        within = self._property.within
        return within is not None and event.time >= revocation.time + within

    def _is_signed_after(self, item: tuple[Value, Value], revocation: Observe | None) -> bool:
        return revocation is not None and item in self._signed and self._signed[item].index > revocation.index

    def _violation_verdict(self, item: tuple[Value, Value], revocation: Observe, accepted: Observe) -> Verdict:
        prop = self._property
        key, token = map(render, item)
        chain = ((revocation, f"revokes the key {key}"), (self._signed[item], f"signs {token} with it"), (accepted, f"accepts {token}"))
        lines = [f"{event.time:.3f} s  {event.host} {what}" for event, what in chain]
        kind, reason = "accepted-after-revocation", f"{accepted.host} accepted a token that was signed after the key {key} was revoked"
        has_learned = (accepted.host, item[0]) in self._learned
        if prop.within and not (prop.per_host and has_learned):
            kind = "revocation-overdue"
            reason += f", {accepted.time - revocation.time:.3f} s after the revocation (the limit is {prop.within:g} s)"
        elif not prop.per_host and not has_learned and revocation.host in self._verifiers:
            lines.append("If each verifier reports its own revocation, use RevocationEnforced(per_host=True).")
        events = tuple(event.index for event, _ in chain)
        evidence = Evidence(kind, link_events(lines, events), events=events, hosts=(accepted.host,))
        return Verdict(prop.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        prop = self._property
        if self._unsigned is not None:
            reason = f"a token of a revoked key was accepted, but no host observed {prop.signed}={render(self._unsigned)}"
            return Verdict(prop.name, Status.UNKNOWN, reason)
        gap = next(self._list_coverage_gaps(), None)
        if gap and self._owes_progress:
            return Verdict(prop.name, Status.UNKNOWN, gap)
        if gap:
            return Verdict(prop.name, Status.VALID, "too many hosts were lost for good to test the revocation")
        reason = "no token that was signed after a revocation was accepted" if self._revoked else "no key was stolen or revoked"
        return Verdict(prop.name, Status.VALID, reason)

    def count_judged(self) -> Judged:
        prop = self._property
        observed = {prop.signed: bool(self._signed), prop.revoked: bool(self._revoked), prop.accepted: bool(self._trusted)}
        needs: tuple[Need, ...] = ()
        if self._stolen:  # the thief observes it, and not the user's code
            needs = (Need("a revocation that all `revokers` confirm", met=bool(self._revoked)),)
            observed[prop.revoked] = True  # a search still has this need from its runs without a theft
        needs += tuple(Need.for_observation(name, met=met) for name, met in observed.items())
        is_excused = self._thefts and not self._owes_progress
        if is_excused or self._tested:
            needs += (Need("a rejected token that was signed after a revocation", met=bool(self._tested)),)
        needs += tuple(Need(f"an answer of {host} after a revocation", met=met) for host, met in self._has_answered.items())
        for (host, key), met in self._was_fooled.items():
            what = f"a forgery with the key {render(key)} that {host} accepts before the revocation"
            needs += (Need(what, met=met, parts=(f"host {host}", f"key {render(key)}")),)
        return Judged(self._late_tokens, "revoked token", needs)

    def _list_coverage_gaps(self) -> Iterator[str]:
        """Yield the reasons why the run does not show that revocation works."""
        prop = self._property
        for theft in self._thefts:
            if theft.detail.get("effect") != "nothing":
                yield from self._list_theft_gaps(theft)
        for host, key in self._uninformed:
            advice = "let the run last longer" if prop.within else "set `within` to limit how long the news may take"
            yield f"{host} accepted a token of the revoked key {render(key)}, and rejected none once the revocation applied to it; {advice}"

    def _list_theft_gaps(self, theft: Incident) -> Iterator[str]:
        prop, name = self._property, theft.detail["target"]
        keys = self._list_used_keys(theft)
        if stolen := [key for index, each, key in self._stolen if each == name and index > theft.index]:
            keys = stolen[:1]
        elif name in self._revoked or any(key == name for _, key in self._last_signature):
            keys.insert(0, name)
        elif all(key in self._revoked and self._revoked[key].index < theft.index for key in keys):
            thief = "no outsider that `compromise` returned then signed with a valid key"
            yield f"the key {render(name)} was stolen, but no host observed {prop.revoked}={render(name)}, and {thief}"
        for key in keys:
            if key not in self._revoked and stolen:
                yield self._describe_unconfirmed(key)
            elif key not in self._revoked:
                yield f"the key {render(key)} was stolen, but no host observed {prop.revoked}={render(key)}"
            elif key not in self._tested:
                needed = f"`{prop.signed}` and then `{prop.rejected}` for a token of that key"
                yield f"the revocation of {render(key)} was not tested: once it applied, no hosts observed {needed}"

    def _describe_unconfirmed(self, key: Value) -> str:
        silent = [host for host in self._has_answered if (host, key) not in self._learned]
        who = f"{', '.join(silent)} never confirmed" if silent else "not every host confirmed"
        return f"the key {render(key)} was stolen, but {who} its revocation; list only the hosts that revoke keys in `revokers`"

    def _list_used_keys(self, theft: Incident) -> list[Value]:
        """Return the keys with which the thieves signed after a theft.  A key that no host accepted or revoked may be their own."""
        thieves = cast("Collection[str]", theft.detail.get("thieves", ()))
        used = [key for (host, key), index in self._last_signature.items() if host in thieves and index > theft.index]
        return [key for key in used if key in self._trusted or key in self._revoked]


def _get_observed_item(event: Observe, name: str) -> tuple[Value, Value] | None:
    if name not in event.values:
        return None
    match event.values[name]:
        case (key, token):
            return key, token
        case other:
            raise HistoryError(f"{event.host} observed {name}={render(other)}, but RevocationEnforced needs a pair (key, token)")
