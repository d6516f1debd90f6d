"""Check each key of a history separately, like Jepsen's `independent`."""

from collections.abc import Iterable, Sequence
from copy import copy
from dataclasses import dataclass

from msgspec.structs import replace

from ..batch_monitor import BatchMonitor
from ..consistency import SessionGuarantee
from ..history import Event, Operation, Value, render
from ..isolation import Isolation
from ..linearizability.linearizations import Part
from ..models.independent import operations_by_key
from ..models.revealing import READING_TRANSACTIONS
from ..verdict import Monitor, Status, Verdict, require_unit
from .compose import judge_parts
from .findings import count_noun
from .workload import Workload, WorkloadMonitor

__all__ = ["ByKey"]


@dataclass(frozen=True)
class ByKey:
    """Apply a workload checker, isolation level or session guarantee to each key separately: `ByKey(SetFull())`.

    Arguments and results are (key, value) pairs, as in `add((key, x))` and `read((key, None)) -> (key, (x, ...))`.  The verdict and
    evidence come from the first `invalid` key, or else from the first `unknown` key.  Cost: the sum over all keys.

    Args:
        each: The property to check for every key.
    """

    each: Workload | Isolation | SessionGuarantee

    @property
    def functions(self) -> frozenset[str] | None:
        """The function names that the wrapped property checks, or None for all."""
        return self.each.functions

    @property
    def judges_final_state(self) -> object:
        """The declaration of the wrapped property.  See `Property`."""
        return getattr(self.each, "judges_final_state", False)

    @property
    def measures_durations(self) -> bool:
        """The declaration of the wrapped property.  See `Property`."""
        return getattr(self.each, "measures_durations", False)

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `SetFull by key`."""
        return f"{self.each.name} by key"

    def start(self) -> Monitor:
        """Return a new monitor that checks the history each time its length doubles."""
        each = self.each
        if isinstance(each, Workload):
            return WorkloadMonitor(self, growth=2, for_good=each._kp_is_permanent, revealing=each._kp_find_revealing())
        revealing = READING_TRANSACTIONS if isinstance(each, Isolation) else each._kp_find_revealing()
        return BatchMonitor(self, growth=2, for_good=lambda _verdict: False, revealing=revealing)

    def _kp_learn_recovery(self, history: Iterable[Event], *, in_run: bool = False) -> ByKey:
        """Return a copy whose workload knows when the recovery phase began."""
        informed = copy(self)
        if isinstance(self.each, Workload):
            object.__setattr__(informed, "each", self.each._kp_learn_recovery(history, in_run=in_run))
        return informed

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check each key's operations and return the overall verdict.

        Raises:
            SpecificationError: An operation has no key, or the wrapped property rejects it.
        """
        require_unit(self, operations)
        return self.decided(operations)[0]

    def decided(self, operations: Iterable[Operation]) -> tuple[Verdict, Sequence[Part]]:
        """Return the overall verdict and a `Part` for each key, with the key that decided the verdict first.

        Each part holds the key's status and its operations, without the key.

        Raises:
            SpecificationError: An operation has no key, or the wrapped property rejects it.
        """
        functions = self.functions
        by_key = operations_by_key(self.name, [one for one in operations if functions is None or one.function in functions])
        found = judge_parts([self.each.name] * len(by_key), map(self.each.judge, by_key.values()))
        verdicts = dict(zip(by_key, found, strict=True))
        parts = [Part(key, tuple(part), verdicts[key].status) for key, part in by_key.items()]
        for status in (Status.INVALID, Status.UNKNOWN):
            keys = [key for key, verdict in verdicts.items() if verdict.status is status]
            if keys:
                parts.sort(key=lambda part: part.name != keys[0])
                return self._kp_summarize_verdicts(keys, len(verdicts), verdicts[keys[0]]), parts
        if not verdicts:
            return Verdict(self.name, Status.VALID, "there are no operations to judge"), ()
        key, first = next(iter(verdicts.items()))
        reason = f"each of {count_noun(len(verdicts), 'key')} by itself; key {render(key)}: {first.reason}"
        return Verdict(self.name, Status.VALID, reason), parts

    def _kp_summarize_verdicts(self, keys: list[Value], count: int, verdict: Verdict) -> Verdict:
        """Return the first key's verdict, extended with the number of other `keys` that have the same status."""
        others = f" (and so are {len(keys) - 1} more of {count} keys)" if len(keys) > 1 else ""
        reason = f"key {render(keys[0])} is {verdict.status.value}: {verdict.reason}{others}"
        told = verdict.evidence
        if told is not None:
            lines = (f"Of key {render(keys[0])}:", *told.lines)
            told = replace(told, lines=lines)
        return Verdict(self.name, verdict.status, reason, told)
