"""Sequential specifications of locks with an owner: plain, reentrant and fenced.

A specification does not see an operation's process, so `acquire` and `release` take the client as their argument.  A recorded history can
give the client as the argument, as `:client` in a map, or not at all.  In the last case, `killpoint check` fills in the process name.

A client whose operation ended `info` may hold the lock forever.  A call that ends `ok` with the result false was rejected, and
must have been impossible at some moment.  A call that ends `fail` is dropped.

Leases expire by the clock, and linearizability considers only the order of events.  `properties/workloads/leases.py` checks leases by their
times.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count

import msgspec

from ..history import FAIL, Operation, Value, clients_of
from ..specification import Call, Refusal, Specification, SpecificationError, State, UnknownFunctionError
from .attempts import Lock

__all__ = ["FencedMutex", "OwnedMutex", "ReentrantMutex", "fill_in_lock_clients"]

NOBODY = None


@dataclass(frozen=True)
class OwnedMutex(Lock):
    """A lock that only its holder may release: `acquire(client)` and `release(client)`.

    The lock starts free.  The state is the holder, or None.
    """

    @property
    def initial(self) -> State:
        """None, meaning that the lock is free."""
        return NOBODY

    def step(self, state: State, call: Call) -> State | Refusal:
        """Acquire a free lock, or release the caller's own.  Any other call is refused, or is a no-op if its outcome is unknown."""
        if call.outcome is FAIL:
            return self._kp_step_rejected(state, call)
        client = _extract_client(self, call)
        if call.function == "acquire":
            if state is NOBODY or not call.known:
                return client if state is NOBODY else state
            return Refusal("{} holds the lock", state)
        if state == client or not call.known:
            return NOBODY if state == client else state
        return _refuse_release(state, client)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return True if `other` is the holder's release and `call` an acquire, or if `other` acquires for the client that `call` releases."""
        if call.outcome is FAIL:
            return True
        if call.function == "acquire":
            return other.function == "release" and _extract_client(self, other) == state
        return other.function == "acquire" and _extract_client(self, other) == _extract_client(self, call)


@dataclass(frozen=True)
class ReentrantMutex(Lock):
    """A lock that its holder may acquire repeatedly: `acquire(client)` and `release(client)`.

    The lock is free again after as many releases as acquires.

    Attributes:
        limit: The highest hold count, or None for no limit.  Jepsen's Hazelcast test uses 2.
    """

    limit: int | None = None

    def __post_init__(self) -> None:
        """Validate `limit`.

        Raises:
            SpecificationError: `limit` is less than 1.
        """
        _validate_limit(self, self.limit)

    @property
    def initial(self) -> State:
        """The free lock, as (holder, hold count)."""
        return NOBODY, 0

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply an acquire or a release, and update the hold count."""
        if call.outcome is FAIL:
            return self._kp_step_rejected(state, call)
        assert isinstance(state, tuple)
        holder, times = state
        client = _extract_client(self, call)
        if call.function == "acquire":
            if (holder is NOBODY or holder == client) and (self.limit is None or times < self.limit):
                return client, times + 1
            if not call.known:
                return state
            if holder == client:
                return Refusal("{} holds the lock {} times already, which is the limit", holder, times)
            return Refusal("{} holds the lock", holder)
        if holder == client:
            return (client, times - 1) if times > 1 else (NOBODY, 0)
        return _refuse_release(holder, client) if call.known else state

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return True if `other` is the holder's release and `call` an acquire, or if `other` acquires for the client that `call` releases."""
        if call.outcome is FAIL:
            return True
        assert isinstance(state, tuple)
        if call.function == "acquire":
            return other.function == "release" and _extract_client(self, other) == state[0]
        return other.function == "acquire" and _extract_client(self, other) == _extract_client(self, call)


@dataclass(frozen=True)
class FencedMutex(Lock):
    """A lock with increasing fencing tokens: `acquire(client) -> token` and `release(client)`.

    Each new holder gets a token greater than all earlier ones.  The result is a number, or a map with a `:fence` field.  Any other result
    leaves the token unknown.

    Attributes:
        limit: How many times the holder may hold the lock at once.  Each repeated acquire returns the same token.
    """

    limit: int = 1

    def __post_init__(self) -> None:
        """Validate `limit`.

        Raises:
            SpecificationError: `limit` is less than 1.
        """
        _validate_limit(self, self.limit)

    @property
    def initial(self) -> State:
        """The free lock, as (holder, hold count, whether the holder's token is known, last token)."""
        return NOBODY, 0, False, None

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply an acquire or a release, and check that tokens increase."""
        if call.outcome is FAIL:
            return self._kp_step_rejected(state, call)
        assert isinstance(state, tuple)
        holder, times, known, last = state
        client, token = _extract_client(self, call), _extract_token(call)
        if call.function == "release":
            if holder != client:
                return _refuse_release(holder, client) if call.known else state
            if times > 1:
                return client, times - 1, known, last
            return NOBODY, 0, False, last
        if holder is not NOBODY and (holder != client or times == self.limit):
            return Refusal("{} holds the lock", holder) if call.known else state
        if token is None:
            return client, times + 1, known, last
        if known and token != last:
            return Refusal("{} holds the lock with token {}, and not {}", holder, last, token)
        if not known and last is not None and token <= last:
            return Refusal("token {} was given out before, and {} does not exceed it", last, token)
        return client, times + 1, True, token

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Apply the rule of `ReentrantMutex.may_enable`, except that nothing enables an acquire whose token is already too low."""
        if call.outcome is FAIL:
            return True
        assert isinstance(state, tuple)
        holder, _times, known, last = state
        if call.function == "acquire":
            token = _extract_token(call)
            if token is not None and last is not None and (token < last or (token == last and not (known and self.limit > 1))):
                return False
            return other.function == "release" and _extract_client(self, other) == holder
        return other.function == "acquire" and _extract_client(self, other) == _extract_client(self, call)


def fill_in_lock_clients(operations: Sequence[Operation], among: Sequence[Operation] = (), *, keyed: bool = False) -> list[Operation]:
    """Fill in each missing client argument with the operation's process, using the name that the process had first.

    `among` is the whole history if `operations` is only a part.  `keyed` means that arguments are (key, client) pairs.  If results name the
    clients, those names are used instead (see `_clients_from_results`).
    """
    clients = clients_of(among or operations)
    result_clients = _clients_from_results(among or operations, keyed=keyed)
    if result_clients:
        names = [result_clients.get(one.process, clients.get(one.process, one.process)) for one in operations]
        arguments = [(one.argument[0], name) if keyed else name for one, name in zip(operations, names, strict=True)]
        return [msgspec.structs.replace(one, argument=given) for one, given in zip(operations, arguments, strict=True)]
    found = []
    for operation in operations:
        argument: Value = operation.argument
        client = clients.get(operation.process, operation.process)
        if keyed and isinstance(argument, tuple) and argument[1] is None:
            argument = (argument[0], client)
        elif argument is None:
            argument = client
        found.append(operation if argument is operation.argument else msgspec.structs.replace(operation, argument=argument))
    return found


def _clients_from_results(operations: Sequence[Operation], *, keyed: bool) -> dict[str, Value]:
    """Map each process to its client, for histories that name the client only in results, as Jepsen's Hazelcast test does.

    After a crash, Jepsen continues process p as p + the number of threads.  A process with no result of its own gets its successor's
    client.
    """
    found: dict[str, Value] = {}
    for one in operations:
        given, result = one.argument, one.result
        if keyed and isinstance(given, tuple) and isinstance(result, tuple):
            given, result = given[-1], result[-1]
        client = _get_map_field(result, "client")
        if one.ok and client not in (None, result, given) and _get_map_field(given, "client") == given:
            found[one.process] = client
    if found:
        numbers = {int(one.process): one.pending for one in operations if one.process.isdecimal()}
        threads = next(many for many in count(1) if all(one < many or numbers.get(one - many) for one in numbers))
        for number in sorted(numbers, reverse=True):
            if str(number) not in found and str(number + threads) in found:
                found[str(number)] = found[str(number + threads)]
    return found


def _extract_client(specification: Specification, call: Call) -> Value:
    if call.function not in ("acquire", "release"):
        raise UnknownFunctionError(specification.name, call.function, "acquire", "release")
    client = _get_map_field(call.argument, "client")
    if client is None:
        raise SpecificationError(f"{specification.name}: the argument of {call.function} must name the client")
    return client


def _extract_token(call: Call) -> int | float | None:
    token = _get_map_field(call.result, "fence")
    return token if call.known and isinstance(token, int | float) and not isinstance(token, bool) else None


def _get_map_field(value: Value, name: str) -> Value:
    """Return the field `name` of a dict or a tuple of pairs.  Return `value` itself if it is not a map or lacks the field."""
    if isinstance(value, dict):
        return value.get(name, value)
    if isinstance(value, tuple) and all(isinstance(pair, tuple) and len(pair) == 2 for pair in value):
        return next((pair[1] for pair in value if pair[0] == name), value)
    return value


def _validate_limit(specification: Specification, limit: int | None) -> None:
    if limit is not None and limit < 1:
        raise SpecificationError(f"{specification.name}: the limit must be at least 1, not {limit}")


def _refuse_release(holder: Value, client: Value) -> Refusal:
    if holder is NOBODY:
        return Refusal("the lock is free, so there is nothing to release")
    return Refusal("{} holds the lock, so {} cannot release it", holder, client)
