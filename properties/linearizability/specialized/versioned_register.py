"""Check a versioned register in O(n log n).  Its results give the order of the changes, so no search is needed.

Let E(v) be the moment at which version v was created, so E(v-1) < E(v).  The change that created v was called before E(v) and returned
after it.  A read of v returned after E(v) and was called before E(v+1).  So each call is a lower bound on one of these moments, and each
return is an upper bound.  The bounds can be satisfied if and only if no lower bound of a version exceeds an upper bound of the same or a
later version.  In other words, no operation sees a version that was superseded before it began.  In addition, all operations must agree on
each version's value, and a cas must expect the previous version's value.

**Unknown outcomes.**  Pending reads are ignored.  A version that no completed change created needs a pending change with the right value,
called before any operation that saw this or a later version returned (see `version_matching.py`).  The search must decide only if the
matching needs a cas after a version of unknown value.

The checker does not apply if a change returned no version, or a read returned a value without one.  The algorithm is Killpoint's own.  It
is the zone test of `register.py` with a known order.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from ...history import FAIL, Operation, Value, render
from ...models.versioned_register import NOTHING, VersionedRegister
from .result import NEVER, NONE, Conflict, returned
lazy from .version_matching import UNKNOWN, Missing, find_unmatched_versions

__all__ = ["conflict"]


def conflict(specification: VersionedRegister, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, `NONE` if the history is linearizable, or None if this checker cannot decide."""
    if specification.begins != NOTHING:
        return None
    versions = _VersionTable()
    for one in operations:
        if one.outcome is FAIL:
            return None  # only the search places a rejected cas
        if one.function == "cas" and not (isinstance(one.argument, tuple) and len(one.argument) == 2):
            return None  # leave the error to the specification
        if one.completed is None:
            if one.function != "read":
                versions.pending.append(one)
            continue
        version, value = specification.answer(one)
        if version is None:
            if one.function != "read" or value is not None:
                return None
            version = 0
        if found := versions.record_version(one, version, value):
            return found
    return versions.check_expected_values() or versions.check_real_time() or versions.check_missing_versions()


@dataclass(slots=True)
class _VersionTable:
    """Each version's creator and value, and the operations that bound its creation time."""

    made: dict[int, Operation] = field(default_factory=dict)
    values: dict[int, tuple[Value, Operation | None]] = field(default_factory=lambda: {0: (None, None)})
    called: dict[int, Operation] = field(default_factory=dict)  # the latest call that must precede each version's creation
    returned: dict[int, Operation] = field(default_factory=dict)  # the earliest return that must follow each version's creation
    pending: list[Operation] = field(default_factory=list)

    def record_version(self, one: Operation, version: int, value: Value) -> Conflict | None:
        """Record an operation's version and value.  Return a conflict if they are impossible or contradict an earlier operation."""
        reads = one.function == "read"
        if version < (0 if reads else 1):
            return Conflict((one,), f"there is no version {version}" if reads else f"no change makes version {version}")
        if not reads:
            shown, value = value, one.argument[1] if one.function == "cas" else one.argument
            if shown not in (None, one.argument, value):
                return Conflict((one,), f"it wrote {render(value)}", self._register_before(one))
            if version in self.made:
                return self._pair_conflict(self.made[version], one, f"version {version} was made twice")
            self.made[version] = one
        known, witness = self.values.setdefault(version, (value, one))
        if value != known:
            return self._pair_conflict(witness, one, f"version {version} cannot be both {render(known)} and {render(value)}")
        next_one = version + 1 if reads else version
        if next_one not in self.called or one.invoked > self.called[next_one].invoked:
            self.called[next_one] = one
        if version not in self.returned or returned(one) < returned(self.returned[version]):
            self.returned[version] = one
        return None

    def check_expected_values(self) -> Conflict | None:
        """Return a conflict if a cas expected a value that the previous version did not have."""
        for version, one in self.made.items():
            if one.function == "cas":
                expected = one.argument[0]
                value, witness = self.values.setdefault(version - 1, (expected, one))
                if value != expected:
                    return self._pair_conflict(witness, one, f"version {version - 1} was {render(value)}, and not {render(expected)}")
        return None

    def check_real_time(self) -> Conflict | None:
        """Return a conflict if an operation read or created a version after a later version already existed."""
        first: Operation | None = None
        for version in sorted({*self.called, *self.returned}, reverse=True):
            seen, late = self.returned.get(version), self.called.get(version)
            if seen is not None and (first is None or returned(seen) < returned(first)):
                first = seen
            if first is not None and late is not None and returned(first) < late.invoked:
                return Conflict((first, late), "versions only rise", self._register_before(first))
        return None

    def check_missing_versions(self) -> Conflict | None:
        """Return a conflict for a version that no change can have created, `NONE` if all are explained, or None if undecided."""
        last = max(self.returned, default=0)
        if last - len(self.made) > len(self.pending):
            return Conflict((self.returned[last],), f"there were too few changes to reach version {last}")
        missing = self._find_missing_versions(last)
        if not missing or not find_unmatched_versions(missing, self.pending, generous=False):
            return NONE
        short = find_unmatched_versions(missing, self.pending, generous=True)
        if not short:
            return None
        *_others, one = short
        value = f", which is {render(one.value)}" if one.value is not UNKNOWN else ""
        held = None if one.before is UNKNOWN else one.before
        later = next(seen for seen in self.returned.values() if seen.completed == one.until)
        return Conflict((later,), f"no operation can have created version {one.version}{value}", VersionedRegister((one.version - 1, held)))

    def _find_missing_versions(self, last: int) -> list[Missing]:
        """Return the versions up to `last` that no completed change created, in order."""
        found: list[Missing] = []
        until = NEVER
        for version in range(last, 0, -1):
            if version in self.returned:
                until = min(until, returned(self.returned[version]))
            if version not in self.made:
                value, before = (self.values[one][0] if one in self.values else UNKNOWN for one in (version, version - 1))
                found.append(Missing(version, until, value, before))
        return found[::-1]

    def _pair_conflict(self, witness: Operation | None, one: Operation, why: str) -> Conflict:
        """Build the conflict for two operations that disagree about a version.  `witness` is None for the initial version."""
        if witness is None:
            return Conflict((one,), why)
        base = min(witness, one, key=lambda each: self._register_before(each).begins[0])
        return Conflict((witness, one), why, self._register_before(base))

    def _register_before(self, one: Operation) -> VersionedRegister:
        """Return a register that starts in the state that this operation found."""
        version, value = VersionedRegister().answer(one)
        if one.function == "read":
            return VersionedRegister((version or 0, value))
        assert version is not None
        # checked to be a pair
        held = one.argument[0] if one.function == "cas" else self.values.get(version - 1, (None, None))[0]
        return VersionedRegister((version - 1, held))
