"""Registers that count their changes: each answer says which version it is about, so there is an order to check and none to find.

Version v came to be at some moment E(v), after E(v-1).  Whoever made it was called before that, and returned after it; whoever read it
returned after it, and was called before E(v+1).  So each answer is a lower bound for one of these moments (a call) and an upper one for
another (a return), and moments that respect all of them exist if and only if no lower bound of a version reaches an upper bound of the same
or a later one.  In words: nobody finds a version that had been followed by another before he began.  The rest is about values: all who
speak of a version agree on it, and a compare-and-set replaced what the version before it was.

**What nobody knows.**  Pending reads say nothing.  A version that nobody returned with was made by a pending change, which had been called
before anybody returned who saw that version or a later one, and any such will do that has the right value (`version_matching.py`).  Only
where a
compare-and-set may have followed a version that nobody saw either, and would have to, the search decides.

It does not apply where a change returned no version, or a read a value without one.  Cost: O(n log n).  The algorithm is ours; the bounds
are those of `zones`, with an order given.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from ...history import Operation, Value, render
from ...models.versioned_register import NOTHING, VersionedRegister
from .result import NEVER, NONE, Conflict, returned
from .version_matching import UNKNOWN, Missing, without_maker

__all__ = ["conflict"]


def conflict(specification: VersionedRegister, operations: Sequence[Operation]) -> Conflict | None:
    """The first conflict found, one without operations if there is none, None if it cannot tell."""
    if specification.begins != NOTHING:
        return None
    versions = _Versions()
    for one in operations:
        if one.function == "cas" and not (isinstance(one.argument, tuple) and len(one.argument) == 2):
            return None  # of which the specification speaks
        if one.completed is None:
            if one.function != "read":
                versions.pending.append(one)
            continue
        version, value = specification.answer(one)
        if version is None:
            if one.function != "read" or value is not None:
                return None
            version = 0
        if found := versions.note(one, version, value):
            return found
    return versions.disagreement() or versions.overtaken() or versions.unmade()


@dataclass(slots=True)
class _Versions:
    """What was said of each version, and the operations that bound the moment at which it came to be."""

    made: dict[int, Operation] = field(default_factory=dict)
    values: dict[int, tuple[Value, Operation | None]] = field(default_factory=lambda: {0: (None, None)})
    called: dict[int, Operation] = field(default_factory=dict)  # the last to be called before it
    returned: dict[int, Operation] = field(default_factory=dict)  # the first to return after it
    pending: list[Operation] = field(default_factory=list)

    def note(self, one: Operation, version: int, value: Value) -> Conflict | None:
        """Put down what an operation says of a version; a conflict if another says otherwise."""
        reads = one.function == "read"
        if version < (0 if reads else 1):
            return Conflict((one,), f"there is no version {version}" if reads else f"no change makes version {version}")
        if not reads:
            shown, value = value, one.argument[1] if one.function == "cas" else one.argument  # type: ignore[index]  # it is a pair
            if shown not in (None, one.argument, value):
                return Conflict((one,), f"it wrote {render(value)}", self._before(one))
            if version in self.made:
                return self._apart(self.made[version], one, f"version {version} was made twice")
            self.made[version] = one
        known, witness = self.values.setdefault(version, (value, one))
        if value != known:
            return self._apart(witness, one, f"version {version} cannot be both {render(known)} and {render(value)}")
        next_one = version + 1 if reads else version
        if next_one not in self.called or one.invoked > self.called[next_one].invoked:
            self.called[next_one] = one
        if version not in self.returned or returned(one) < returned(self.returned[version]):
            self.returned[version] = one
        return None

    def disagreement(self) -> Conflict | None:
        """A compare-and-set of another value than the version before it has."""
        for version, one in self.made.items():
            if one.function == "cas":
                expected = one.argument[0]  # type: ignore[index]  # it is a pair
                value, witness = self.values.setdefault(version - 1, (expected, one))
                if value != expected:
                    return self._apart(witness, one, f"version {version - 1} was {render(value)}, and not {render(expected)}")
        return None

    def overtaken(self) -> Conflict | None:
        """Somebody who found a version, or made it, although he was called when there was a later one."""
        first: Operation | None = None
        for version in sorted({*self.called, *self.returned}, reverse=True):
            seen, late = self.returned.get(version), self.called.get(version)
            if seen is not None and (first is None or returned(seen) < returned(first)):
                first = seen
            if first is not None and late is not None and returned(first) < late.invoked:
                return Conflict((first, late), "versions only rise", self._before(first))
        return None

    def unmade(self) -> Conflict | None:
        """A version that nobody can have made; a conflict without operations if there is none, None if that is not known."""
        last = max(self.returned, default=0)
        if last - len(self.made) > len(self.pending):
            return Conflict((self.returned[last],), f"there were not so many changes as to make version {last}")
        missing = self._missing(last)
        if not missing or not without_maker(missing, self.pending, generous=False):
            return NONE
        short = without_maker(missing, self.pending, generous=True)
        if not short:
            return None
        *_others, one = short
        value = f", which is {render(one.value)}" if one.value is not UNKNOWN else ""
        held = None if one.before is UNKNOWN else one.before
        later = next(seen for seen in self.returned.values() if seen.completed == one.until)
        return Conflict((later,), f"nobody can have made version {one.version}{value}", VersionedRegister((one.version - 1, held)))

    def _missing(self, last: int) -> list[Missing]:
        """The versions up to the last one that nobody returned with, in order."""
        found: list[Missing] = []
        until = NEVER
        for version in range(last, 0, -1):
            if version in self.returned:
                until = min(until, returned(self.returned[version]))
            if version not in self.made:
                value, before = (self.values[one][0] if one in self.values else UNKNOWN for one in (version, version - 1))
                found.append(Missing(version, until, value, before))
        return found[::-1]

    def _apart(self, witness: Operation | None, one: Operation, why: str) -> Conflict:
        """Two who speak of one version, and exclude each other; or one alone, if what he denies needs no witness."""
        if witness is None:
            return Conflict((one,), why)
        base = min(witness, one, key=lambda each: self._before(each).begins[0])
        return Conflict((witness, one), why, self._before(base))

    def _before(self, one: Operation) -> VersionedRegister:
        """A register that holds what this operation found."""
        version, value = VersionedRegister().answer(one)
        if one.function == "read":
            return VersionedRegister((version or 0, value))
        assert version is not None
        held = one.argument[0] if one.function == "cas" else self.values.get(version - 1, (None, None))[0]  # type: ignore[index]  # a pair
        return VersionedRegister((version - 1, held))

