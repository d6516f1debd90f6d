"""Check leases (locks that expire) and their fencing tokens.

Expiry depends on clocks, so a lease has no sequential specification.  The checker uses timestamps as well as event order, and reports only
certain violations:

- A client *holds* a lease from the completion of `acquire` or `renew` until it invokes `release` or the lease expires.  Expiry is the
  earlier of the time returned and the invocation time plus the duration.  The last `bound` seconds are ignored to allow for clock skew.
- Two clients never hold a lease at once.
- Tokens increase from one grant to the next.
- The resource rejects stale tokens.  A `write` must not succeed if a write with a greater token completed before it began.  With `strict`,
  it must not succeed after a greater token was granted.  Fencing protects the resource whatever the clocks do (Kleppmann 2016, "How to do
  distributed locking").

An `acquire`, `renew` or `write` of unknown outcome proves nothing.  A `release` of unknown outcome may end any later lease of its client,
and a `release` concurrent with an `acquire` may end that grant.  Such leases do not count as held.  Failed operations are ignored.  So
are those that return false, because a correct server may reject a free lease, as it does after a restart.

For locks with tokens but no expiry, use `FencedMutex`.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from heapq import heappop, heappush
from itertools import islice
from math import inf, ulp
from operator import attrgetter
from typing import ClassVar, NamedTuple

from .._support.gc_control import gc_disabled
from .._support.time_format import format_timestamp
from ..batch_monitor import BatchMonitor
from ..history import OK, Operation, Value, clients_of, render
from ..judged import Need, list_attempted_need
from ..models.revealing import RevealingOperations
from ..rejections import rejected
from ..specification import SpecificationError
from ..verdict import Monitor, Verdict, require_unit
from .findings import Findings, count_noun, describe_completion
from .shapes import as_mapping, malformed_error
from .workload import Workload, events

__all__ = ["Lease"]

TOKEN = ("token", "fence", "epoch")
EXPIRES = ("expires", "expiry", "deadline")
DURATION = ("duration", "ttl")
LEASE = ("lease", "key", "name")
COMPARED = 4
"""The maximum number of current holders with which a new holder is compared."""

_UNIX_TIME = 1e9
"""The seconds above which a time is probably a reading of `time.time()`.  It is the year 2001, and no run lasts 31 years."""

KINDS = ("overlapping-leases", "stale-token", "token-reused", "token-not-rising")


@dataclass(frozen=True)
class Lease(Workload):
    """A lease has one holder at a time, and stale tokens are rejected: `acquire(client) -> token`, `renew`, `release`, `write((token, x))`.

    The argument of `acquire`, `renew` and `release` is the client, or a map with `client`, `lease` and `duration`.  The client defaults to
    the process.  The result is a token, a pair (token, expires), or a map with `token`, `expires` and `duration`.  The argument of `write`
    is a token, a tuple that starts with one, or a map with `token` and `lease`.  A `write` can instead return its token, as the map
    `(("token", token),)`.  The verdict is `unknown` if grants have tokens and writes have none.

    Times are seconds on the history's clock, which starts at 0 in a run.  A host's `time.time()` is not on that clock.  In a scenario,
    return only the token and set `duration`.

    Evidence kinds: `overlapping-leases`, `stale-token`, `token-reused`, `token-not-rising`.  Cost: O(n log n).

    Args:
        duration: The duration in seconds of leases whose operations give none.
        bound: The most seconds by which two clock readings can disagree.  This much of the end of each lease is ignored.  Under
            `faults.clocks`, it is twice `max_offset`.
        strict: Also reject a write that began after a greater token was granted.

    Raises:
        SpecificationError: `duration` is not positive, or `bound` is negative.
    """

    duration: float | None = None
    bound: float = 0.0
    strict: bool = False

    functions: ClassVar[frozenset[str]] = frozenset({"acquire", "renew", "release", "write"})
    revealing: ClassVar[tuple[str, ...]] = ("acquire", "renew", "write")
    lasting: ClassVar[frozenset[str]] = frozenset(KINDS)
    measures_durations: ClassVar[bool] = True

    def __post_init__(self) -> None:
        if (self.duration is not None and not self.duration > 0) or not self.bound >= 0:
            raise SpecificationError("Lease: duration must be more than 0 seconds, and bound must be at least 0")

    def start(self) -> Monitor:
        """Return a new monitor that checks the history each time its length doubles."""
        return BatchMonitor(self, growth=2, for_good=self._kp_is_permanent, whole=True, revealing=self._kp_find_revealing())

    def _kp_find_revealing(self) -> RevealingOperations:
        return replace(super()._kp_find_revealing(), list_further_needs=self._kp_list_contention_need)

    def _kp_list_contention_need(self, operations: Sequence[Operation]) -> list[Need]:
        """Return the need that a call competes with a lease, because only then can two overlap.  A test of fencing needs no such call."""
        operations = rejected(operations, self.functions)
        is_met = any(one.function == "write" and one.outcome is OK for one in operations)
        requests = [one for one in operations if one.function in ("acquire", "renew") and one.completed_at is not None]
        held_until = -inf
        grants = 0
        for one in sorted(requests, key=attrgetter("completed_at")):
            if one.invoked_at < held_until:
                is_met = True
            if one.outcome is not OK:
                continue
            until = self._kp_held_until(one, self._kp_parse_call(one, one.process))
            if until is None:  # the verdict reports such grants
                continue
            grants += 1
            if until > (one.completed_at or 0.0):
                held_until = max(held_until, until)
        return list_attempted_need("an acquire or renew more than `bound` seconds before a lease expires", met=is_met, failures=grants)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check `operations` and return the verdict.  Other functions' operations only help to match processes to clients.

        Raises:
            SpecificationError: A lease operation is malformed.
        """
        require_unit(self, operations)
        given = sorted(operations, key=attrgetter("invoked"))
        chosen = rejected([one for one in given if one.function in self.functions], self.functions)
        if not chosen:
            return super().judge(())
        with gc_disabled():
            return self._check_operations(chosen, clients_of(given))

    def _check_operations(self, operations: Sequence[Operation], clients: Mapping[str, str] = {}) -> Verdict:
        findings = Findings(self.name, *KINDS)
        timed = any(one.completed_at for one in operations)
        leases: dict[Value, _LeaseState] = {}
        grants = endless = 0
        begun: dict[int, tuple[_LeaseCall, _GreatestToken | None, _GreatestToken | None]] = {}
        for beginning, one in events(operations):
            if beginning:
                call = self._kp_parse_call(one, clients.get(one.process, one.process))
                lease = leases.get(call.lease)
                if lease is None:
                    lease = leases[call.lease] = _LeaseState()
                if one.outcome is OK:
                    begun[one.id] = call, lease.given, lease.written
                if one.function == "release":
                    lease.begin_release(call.client)
                elif one.function != "write":
                    lease.begin_grant(call.client, self._kp_held_until(one, call))
                continue
            call, given, written = begun.pop(one.id)
            lease = leases[call.lease]
            if one.function == "release":
                lease.end_release(one, call.client)
            elif one.function == "write":
                lease.write(one, call, (written, given) if self.strict else (written,), findings)
            else:
                grants += 1
                until = self._kp_held_until(one, call) if timed else None
                endless += until is None
                lease.complete_grant(one, call, given, until, findings)
        if findings:
            return findings.verdict()
        tokens = any(lease.given or lease.written for lease in leases.values())
        if grants and endless == grants:
            why = "how long it lasts (set duration for all grants)" if timed else "when, as the history has no times"
            if not tokens:
                return self._kp_unknown_verdict(f"none of {count_noun(grants, 'grant')} says {why}, and none has a token")
            return self._kp_unknown_verdict(f"tokens rise and old ones are rejected, but none of {count_noun(grants, 'grant')} says {why}")
        has_writes = any(one.function == "write" and one.outcome is OK for one in operations)
        if tokens and has_writes and not any(lease.written for lease in leases.values()):
            return self._kp_unknown_verdict('no write has a token, so fencing was not checked: let write return (("token", token),)')
        some = f" ({endless} of them without an end, which were not compared)" if endless else ""
        rising = "; tokens rise and old ones are rejected" if tokens else ""
        return self._kp_valid_verdict(f"{count_noun(grants, 'grant')}, no two known to overlap{some}{rising}")

    def _kp_parse_call(self, one: Operation, process: str) -> _LeaseCall:
        argument, result = one.argument, one.result if one.outcome is OK else None
        told = as_mapping(result) or {}
        if one.function == "write" and "token" in told:  # a scenario cannot draw a token as an argument
            argument = {**(as_mapping(argument) or {}), "token": told["token"]}
        if one.function == "write" and isinstance(argument, tuple) and argument and type(argument[0]) is int:
            return _LeaseCall(None, None, argument[0], None, None)
        asked = as_mapping(argument) or {}
        if one.function == "write":
            token = _first_present_field(asked, TOKEN) if asked else argument[0] if isinstance(argument, tuple) and argument else argument
            return _LeaseCall(None, _first_present_field(asked, LEASE) if asked else None, self._kp_require_number(one, token), None, None)
        client = asked.get("client") if asked else argument
        duration: Value = None
        if told:
            token, expires, duration = (
                _first_present_field(told, TOKEN),
                _first_present_field(told, EXPIRES),
                _first_present_field(told, DURATION),
            )
        else:
            token, expires = result if isinstance(result, tuple) and len(result) == 2 else (result, None)
        return _LeaseCall(
            process if client is None else client,
            _first_present_field(asked, LEASE),
            self._kp_require_number(one, token),
            self._kp_require_number(one, expires),
            self._kp_require_number(one, _first_present_field(asked, DURATION) if duration is None else duration),
        )

    def _kp_require_number(self, one: Operation, value: Value) -> float | None:
        if value is None or type(value) is int:
            return value
        if isinstance(value, str) and value.isdecimal():  # JSON often encodes large integers as strings
            return int(value)
        if isinstance(value, bool | str):
            return None
        if not isinstance(value, int | float):
            raise malformed_error(self.name, one, f"tokens and times must be numbers, not {render(value)}")
        return value

    def _kp_held_until(self, one: Operation, call: _LeaseCall) -> float | None:
        """Return the time until which the lease is certainly held unless released, or None if no expiry is known."""
        duration = self.duration if call.duration is None else call.duration
        ends = [one.invoked_at + duration] if duration is not None else []
        ends += [call.expires] if call.expires is not None else []
        rounding = 4 * ulp(one.invoked_at)  # of a Unix time, nearly a microsecond
        return min(ends) - self.bound - rounding if ends else None


class _LeaseCall(NamedTuple):
    client: Value
    lease: Value
    token: float | None
    expires: float | None
    duration: float | None


class _GreatestToken(NamedTuple):
    """The greatest token so far, with its operation and client."""

    token: float
    operation: Operation
    client: Value


@dataclass
class _LeaseState:
    """The state of one lease while the history is replayed."""

    given: _GreatestToken | None = None
    written: _GreatestToken | None = None
    _holders: dict[Value, tuple[float, Operation]] = field(default_factory=dict)
    _ends: list[tuple[float, int, Value]] = field(default_factory=list)
    _owners: dict[float, tuple[Value, Operation]] = field(default_factory=dict)
    _releasing: dict[Value, int] = field(default_factory=dict)
    _released: dict[Value, Operation] = field(default_factory=dict)

    def begin_release(self, client: Value) -> None:
        """Handle the invocation of a release.  A release of unknown outcome stays in progress forever."""
        self._holders.pop(client, None)
        self._releasing[client] = self._releasing.get(client, 0) + 1

    def begin_grant(self, client: Value, until: float | None) -> None:
        """Handle the invocation of an acquire or renew.  The new grant may be shorter, so cap the current hold at `until`."""
        if client in self._holders:
            end, one = self._holders[client]
            if until is None:
                del self._holders[client]
            elif until < end:
                self._holders[client] = until, one
                heappush(self._ends, (until, one.id, client))

    def end_release(self, one: Operation, client: Value) -> None:
        """Handle the successful completion of a release."""
        self._releasing[client] -= 1
        self._released[client] = one

    def complete_grant(
        self, one: Operation, call: _LeaseCall, before: _GreatestToken | None, until: float | None, findings: Findings
    ) -> None:
        """Handle a successful acquire or renew.  `before` is the greatest token granted before its invocation."""
        if call.token is not None:
            self._check_token_order(one, call, call.token, before, findings)
        now = one.completed_at
        # A concurrent release may have ended this grant.
        released = self._released.get(call.client)
        maybe_released = self._releasing.get(call.client, 0) > 0 or (released is not None and (released.completed or 0) > one.invoked)
        if until is None or now is None or until <= now or maybe_released:
            return
        while self._ends and self._ends[0][0] <= now:
            end, _order, client = heappop(self._ends)
            if client in self._holders and self._holders[client][0] == end:
                del self._holders[client]
        for client, (end, other) in islice(self._holders.items(), COMPARED):
            if client != call.client and end > now:
                findings.record_violation(
                    "overlapping-leases", partial(_describe_overlap, other, client, end, one, call.client), other, one
                )
        self._holders[call.client] = until, one
        heappush(self._ends, (until, one.id, call.client))

    def _check_token_order(self, one: Operation, call: _LeaseCall, token: float, before: _GreatestToken | None, findings: Findings) -> None:
        owner, first = self._owners.setdefault(token, (call.client, one))
        if owner != call.client:
            told = partial(
                "token {} was given to {} by {} and to {} by {}".format,
                token,
                owner,
                describe_completion(first),
                call.client,
                describe_completion(one),
            )
            findings.record_violation("token-reused", told, first, one, items=[token])
        elif before is not None and (token < before.token or (token == before.token and not self._may_keep_token(one, call, before))):
            told = partial(
                "{} got token {}, and {} had got {} before".format,
                describe_completion(one),
                token,
                describe_completion(before.operation),
                before.token,
            )
            findings.record_violation("token-not-rising", told, before.operation, one, items=[token])
        if self.given is None or token > self.given.token:
            self.given = _GreatestToken(token, one, call.client)

    def _may_keep_token(self, one: Operation, call: _LeaseCall, before: _GreatestToken) -> bool:
        """Return True if the client may get the token `before` again: it owns the token and has not certainly released it."""
        released = self._released.get(call.client)
        if before.client != call.client or released is None:
            return before.client == call.client
        return released.invoked < (before.operation.completed or 0) or (released.completed or 0) > one.invoked

    def write(self, one: Operation, call: _LeaseCall, before: Sequence[_GreatestToken | None], findings: Findings) -> None:
        """Handle a successful write.  `before` holds the greatest tokens known at its invocation."""
        if call.token is None:
            return
        newer = next((seen for seen in before if seen is not None and seen.token > call.token), None)
        if newer is not None:
            then = describe_completion(newer.operation)
            told = partial(
                "{} was accepted with token {}, after {} with {}".format, describe_completion(one), call.token, then, newer.token
            )
            findings.record_violation("stale-token", told, newer.operation, one, items=[call.token])
        if self.written is None or call.token > self.written.token:
            self.written = _GreatestToken(call.token, one, None)


def _first_present_field(fields: Mapping[Value, Value], names: Sequence[str]) -> Value:
    """Return the value of the first of `names` that is in `fields`, or None."""
    return next((fields[name] for name in names if name in fields), None) if fields else None


def _describe_overlap(other: Operation, client: Value, end: float, one: Operation, holder: Value) -> str:
    text = (
        f"{describe_completion(one)} gave the lease to {holder}, while {client} has it from "
        f"{describe_completion(other)} at least until {format_timestamp(end)}"
    )
    if end > _UNIX_TIME > one.invoked_at:
        text += ".  That expiry is not on the history's clock: return only the token, and set `duration`"
    return text
