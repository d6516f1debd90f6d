"""Operations whose process nobody recorded, as in some examples of Elle and elle-cli.

    {:index 2 :type :invoke, :value [[:append 255 8] [:r 253 nil]]}
    {:index 3 :type :ok,     :value [[:append 255 8] [:r 253 [1 3 4]]]}

Each then counts as a process of its own, so nothing is asked of an order that a client might expect of its own operations.  An end belongs
to the only open operation of its function that was called like this; where several were, any choice would be a guess.  Locks and leases
are somebody's, so theirs need a process.
"""

from __future__ import annotations

from ..history import Value

__all__ = ["OWNED", "Nameless"]


OWNED = frozenset({"acquire", "lock", "release", "renew", "unlock"})


class Nameless:
    """Names for such processes; `count` is how many there are."""

    def __init__(self) -> None:
        self.count = 0
        self._open: dict[str, tuple[str, Value]] = {}

    def new(self) -> str:
        """A name that no other has."""
        self.count += 1
        return f"unnamed {self.count}"

    def invoke(self, function: str, value: Value) -> str:
        """The name of whoever calls this."""
        name = self.new()
        self._open[name] = function, value
        return name

    def end(self, function: str, value: Value) -> str | None:
        """The name of whoever called what ends like this; None if nobody did.  Cost: linear in the number of open operations.

        Raises:
            ValueError: several may have.
        """
        fitting = [name for name, (called, given) in self._open.items() if called == function and _may_become(given, value)]
        if len(fitting) > 1:
            many = f"{len(fitting)} open operations may end here"
            raise ValueError(f"{many}, and without a process nobody knows which: each {function} needs one")
        if not fitting:
            return None
        del self._open[fitting[0]]
        return fitting[0]


def _may_become(given: Value, value: Value) -> bool:
    """True if what was called with `given` may end with this `value`: what was left open is filled in, all else stays."""
    if given is None or value is None or given == value:
        return True
    if not isinstance(given, tuple) or not isinstance(value, tuple) or len(given) != len(value):
        return False
    return all(map(_may_become, given, value))
