"""Continue long searches in numba-compiled code, if `killpoint[fast]` is installed and the model has few states.

**The results are the same.**  The kernel takes the same steps as `Search.run`, in the same order.  So the verdict, the evidence, the step
count and the point at which a budget runs out do not depend on what is installed.  The kernel restarts the search from the beginning, which
is faster than copying the Python search's cache.

**When it is used.**  Loading the kernel takes half a second, or several seconds the first time on a machine.  So only a search that has
taken `LONG` steps loads it, and simulated runs never do.  The model must be *closed*: its calls reach at most `STATES` states, and pure
calls never change a state.  This holds for registers with few values, locks, small stores and counters.  At most `BITS` operations may be
open at once, not counting pending ones.  All other searches stay in Python.

Memory: about 100 bytes per operation and state, and 48 bytes plus one bit per pending operation for each failed configuration.
"""

from collections.abc import Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any

lazy import numpy as np

from ...history import Operation
from ...specification import Specification
from ..transitions import TransitionTable, enumerate_states
from ..window import Window

if TYPE_CHECKING:  # only `load` may import it
    from . import search as kernel

__all__ = ["LONG", "Compiled", "load", "start_compiled_search"]

LONG = 200_000
"""The number of steps after which a search loads the kernel.  They take a few tenths of a second."""

ROWS = 1 << 14
"""The initial number of rows in the tables of failed configurations."""


def load(name: str) -> Any:
    """Import a module that needs numba, by its name relative to this package.

    Return None if numba is missing, is incompatible with the installed numpy, or has no writable cache folder.
    """
    try:
        return import_module(name, __package__)
    except ImportError, RuntimeError:
        return None


def start_compiled_search(
    specification: Specification, operations: Sequence[Operation], window: Window, goal: int, remembered: int, limits: tuple[int, int]
) -> Compiled | None:
    """Create a compiled search that starts from the beginning.  Return None if the history does not qualify or numba is missing.

    `operations` are in invocation order, and `window` is built from them.  `limits` are the lookahead limits (`FARTHEST`, `WITNESSES`).
    """
    code = load(".search") if window.returning else None
    if code is None or window.width > code.BITS:
        return None
    steps = enumerate_states(TransitionTable(specification, operations), len(window.returning))
    if steps is None:
        return None
    return Compiled(code, window, steps, goal, remembered, limits)


class Compiled:
    """A compiled search, with the same `run` method as `Search`."""

    def __init__(self, code: Any, window: Window, steps: TransitionTable, goal: int, remembered: int, limits: tuple[int, int]) -> None:
        self._code = code
        self._tables = _build_tables(code, window, steps, goal, limits)
        self._memory = _allocate_memory(code, self._tables, remembered)

    @property
    def steps(self) -> int:
        """The number of steps taken so far."""
        return int(self._memory.registers[self._code.STEPS])

    def run(self, budget: int) -> bool | None:
        """Continue for about `budget` steps.  Return whether a linearization exists, or None if that is still undecided."""
        code, begun = self._code, self.steps
        while True:
            found = code.run(self._tables, self._memory, budget - (self.steps - begun))
            if found == code.PAUSED:
                return None
            if found == code.DECIDED:
                return bool(self._memory.registers[code.RANK] >= self._tables.limits[0])
            self._memory = _grow_memory(code, self._memory)

    def best_choices(self) -> tuple[int, list[int]]:
        """Return how many completions the furthest partial order gets past, and the operations that it chose."""
        registers = self._memory.registers
        return int(registers[self._code.BEST_RANK]), self._memory.best[: registers[self._code.BEST_DEPTH]].tolist()


def _build_tables(code: Any, window: Window, steps: TransitionTable, goal: int, limits: tuple[int, int]) -> kernel.Tables:
    def to_int64_table(values: Sequence[Any], width: int = 0) -> Any:
        return np.array(values, np.int64).reshape((len(values), width) if width else len(values))

    states, calls = range(len(steps.states)), range(len(steps.calls))
    demanding = [pure and call.known for pure, call in zip(steps.pure, steps.calls, strict=True)]
    following = to_int64_table([[steps.step(call, state) for state in states] for call in calls], len(states))
    may = np.zeros((len(states), len(calls), len(calls)), np.int64)
    enables = steps.specification.may_enable
    for state in states:
        for call in calls:
            if following[call, state] < 0:
                may[state, call] = [enables(steps.states[state], steps.calls[call], other) for other in steps.calls]
    count = len(window.returning)
    window.build_open_lists(count - 1)
    mutators, mutators_from, mutators_until = _concatenate_lists(window.mutators)
    reads, reads_from, reads_until = _concatenate_lists(window.reads)
    returns = np.zeros((count + 1, code.CALLED_FROM + 1), np.int64)
    returns[:count, code.BIT] = window.return_bits
    returns[:count, code.NUMBER] = window.returning
    returns[:count, code.PENDING_CALLED] = window.pending_called
    returns[:count, code.MUTATORS_FROM], returns[:count, code.MUTATORS_UNTIL] = mutators_from, mutators_until
    returns[:count, code.READS_FROM], returns[:count, code.READS_UNTIL] = reads_from, reads_until
    returns[1:, code.CALLED_FROM] = np.cumsum([len(called) for called in window.called])
    size, full = -(-len(window.pending) // code.BITS), (1 << code.BITS) - 1
    pending = [[*entry[3:], *(entry[2] >> code.BITS * word & full for word in range(size))] for entry in window.pending]
    made: kernel.Tables = code.Tables(
        following=following,
        may=may,
        returns=returns,
        mutators=to_int64_table(mutators, 5),
        reads=to_int64_table(reads, 3),
        called=to_int64_table([number for called in window.called for number in called]),
        pending=to_int64_table(pending, 2 + size),
        operations=to_int64_table([*zip(window.bits, window.classes, strict=True)], 2),
        calls=to_int64_table([*zip(steps.requests, demanding, strict=True)], 2),
        limits=to_int64_table([goal, *limits]),
    )
    return made


def _concatenate_lists(lists: Sequence[Sequence[Any]]) -> tuple[list[Any], list[int], list[int]]:
    """Concatenate lists, storing consecutive repeats of the same list object once.  Also return each list's start and end offset."""
    flat: list[Any] = []
    begins: list[int] = []
    ends: list[int] = []
    before: Sequence[Any] | None = None
    for one in lists:
        if one is before:
            begins.append(begins[-1])
        else:
            begins.append(len(flat))
            flat += one
            before = one
        ends.append(begins[-1] + len(one))
    return flat, begins, ends


def _allocate_memory(code: Any, tables: kernel.Tables, remembered: int) -> kernel.SearchArrays:
    states, witnesses = tables.following.shape[1], int(tables.limits[2])
    returns, depth = len(tables.returns) - 1, len(tables.operations) + 1
    size = tables.pending.shape[1] - 2
    registers = np.zeros(code.RESUME + 1, np.int64)
    registers[code.BEST_RANK] = -1
    registers[code.ROOM] = remembered
    made: kernel.SearchArrays = code.SearchArrays(
        registers=registers,
        stack=np.zeros((depth, 5), np.int64),
        used=np.zeros((depth, size), np.int64),
        used_now=np.zeros(size, np.int64),
        best=np.zeros(depth, np.int64),
        demanding=tables.calls[:, 1].copy(),
        fitting=np.full((returns, states), -1, np.int64),
        hopes=np.full((returns, states, witnesses + 1, 2), code.UNKNOWN, np.int64),
        table=np.full((ROWS, 3), -1, np.int64),
        sets=np.zeros((ROWS if size else 0, size + 1), np.int64),
    )
    return made


def _grow_memory(code: Any, memory: kernel.SearchArrays) -> kernel.SearchArrays:
    """Return the search memory with each full table doubled in size."""
    if 2 * memory.registers[code.FAILURES] >= len(memory.table):
        memory = memory._replace(table=code.grown(memory.table))
    if memory.registers[code.SETS] >= len(memory.sets) > 0:
        memory = memory._replace(sets=np.concatenate([memory.sets, np.zeros_like(memory.sets)]))
    return memory
