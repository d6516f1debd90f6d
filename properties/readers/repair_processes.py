"""Pair the records of operations that have no process, as in some examples of Elle and elle-cli::

    {:index 2 :type :invoke, :value [[:append 255 8] [:r 253 nil]]}
    {:index 3 :type :ok,     :value [[:append 255 8] [:r 253 [1 3 4]]]}

Each operation gets a process of its own, so no session order is assumed.  A completion must match exactly one open invocation by function
and value.  Lock and lease operations have an owner, so they always need a real process.
"""

from ..history import Value

__all__ = ["OWNED", "SyntheticProcesses"]


OWNED = frozenset({"acquire", "lock", "release", "renew", "unlock"})


class SyntheticProcesses:
    """A source of synthetic process names.  `count` is the number of names issued."""

    def __init__(self) -> None:
        self.count = 0
        self._open: dict[str, tuple[str, Value]] = {}

    def new_name(self) -> str:
        """Return a new, unique name."""
        self.count += 1
        return f"unnamed {self.count}"

    def record_invocation(self, function: str, value: Value) -> str:
        """Record an invocation and return its process name."""
        name = self.new_name()
        self._open[name] = function, value
        return name

    def match_completion(self, function: str, value: Value) -> str | None:
        """Return the process of the open invocation that matches this completion, or None.  Cost: linear in the open operations.

        Raises:
            ValueError: Several invocations match.
        """
        fitting = [name for name, (called, given) in self._open.items() if called == function and _matches_completed_value(given, value)]
        if len(fitting) > 1:
            many = f"{len(fitting)} open operations match this completion"
            raise ValueError(f"{many}, so each {function} needs a process: add a process field to its records")
        if not fitting:
            return None
        del self._open[fitting[0]]
        return fitting[0]


def _matches_completed_value(given: Value, value: Value) -> bool:
    """Return True if the invoked value `given` matches the completed `value`.  A nil on either side matches anything."""
    if given is None or value is None or given == value:
        return True
    if isinstance(given, dict) and isinstance(value, dict):
        return given.keys() == value.keys() and all(_matches_completed_value(item, value[key]) for key, item in given.items())
    if not isinstance(given, tuple) or not isinstance(value, tuple) or len(given) != len(value):
        return False
    return all(map(_matches_completed_value, given, value, strict=False))
