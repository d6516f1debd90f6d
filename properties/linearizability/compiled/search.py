"""A numba version of `linearizability/search.py`.  It takes the same steps in the same order, about fifteen times as fast.

Only `loader.py` imports this module.  The functions are at module level so that numba can cache them on disk.  Compiling takes several
seconds once per machine, and loading takes less than one.

A search consists of arrays, so it can be paused and resumed at any time: `Tables` holds the constant data and `SearchArrays` the mutable
data.  A
list of lists is stored as one array plus offsets.  Failed configurations go into an open-addressing hash table with three words per row:
the rank and state, the mask of placed operations, and a link to the sets of pending operations.  The table is at most half full, and `run`
returns `FULL` when it must grow.

The mask has at most `BITS` bits, because integers are signed.  A set of pending operations uses as many such words as it needs.  Each
function mirrors a method of `Search`, whose module explains the algorithm.
"""

from typing import NamedTuple

import numpy as np
from numba import njit
from numpy.typing import NDArray

__all__ = ["BITS", "DECIDED", "FULL", "PAUSED", "UNKNOWN", "SearchArrays", "Tables", "grown", "run"]

BITS = 62
"""The number of operations that one word of a bit set can hold."""

UNKNOWN = -2
"""Marks an entry of `SearchArrays.hopes` that is not computed yet."""

PAUSED, DECIDED, FULL = 0, 1, 2
"""The results of `run`: the budget is spent, the search has ended, or a table in `SearchArrays` must grow."""

RANK, MASK, STATE, AT, DEPTH, STEPS, BEST_RANK, BEST_DEPTH, SHARED, ROOM, FAILURES, SETS, RESUME = range(13)
"""Indices into `SearchArrays.registers`.

`SHARED` is the length of the common prefix of the best path and the current path.  `ROOM` is the number of failures that may still be
cached.  `FAILURES` and `SETS` count the used rows of `table` and `sets`.  `RESUME` is set while a failure waits for a larger table.
"""

BIT, NUMBER, PENDING_CALLED, MUTATORS_FROM, MUTATORS_UNTIL, READS_FROM, READS_UNTIL, CALLED_FROM = range(8)
"""Column indices of `Tables.returns`."""

Words = NDArray[np.int64]


class Tables(NamedTuple):
    """The constant arrays that describe a history and its model.

    Attributes:
        following: The next state, by call and state, or -1 if the call is refused.
        may: The result of `may_enable`, by state, refused call and other call.
        returns: One row per return, with the columns `BIT` to `CALLED_FROM`.  An extra row marks the end of the last list.
        mutators: The open non-pure operations of each return, as (bit, both, earlier, call, number).
        reads: The open pure operations of each return, as (bit, call, number).
        called: The numbers of the operations that were invoked since the previous return.
        pending: For each pending operation, its call, its number, and the bit set of equal operations that must go first.
        operations: Each operation's bit and call.
        calls: Each call's request id, and whether it is demanding from the start.
        limits: The goal, `FARTHEST` and `WITNESSES`.
    """

    following: Words
    may: Words
    returns: Words
    mutators: Words
    reads: Words
    called: Words
    pending: Words
    operations: Words
    calls: Words
    limits: Words


class SearchArrays(NamedTuple):
    """The mutable arrays of a search.

    Attributes:
        registers: The scalar variables.
        stack: The backtracking frames, as (rank, mask, state, at, number).
        used: The placed pending operations of each frame.  `used_now` is the current set.
        best: The choices of the best path.
        demanding: Whether each call is demanding (see `transitions.py`).
        fitting: The cached result of `fit`, by return and state, or -1.
        hopes: The lookahead masks, by return and state.  -1 ends a list, and `UNKNOWN` means not computed.
        table: The hash table of failed configurations.
        sets: Their sets of pending operations, as linked lists.  The last column is the link.
    """

    registers: Words
    stack: Words
    used: Words
    used_now: Words
    best: Words
    demanding: Words
    fitting: Words
    hopes: Words
    table: Words
    sets: Words


@njit(cache=True)
def step(following: Words, demanding: Words, call: int, state: int) -> int:
    """Return the next state, or -1 if the call is refused.  A refusal marks the call as demanding."""
    after = following[call, state]
    if after < 0:
        demanding[call] = 1
    return after


@njit(cache=True)
def fit(following: Words, demanding: Words, returns: Words, reads: Words, fitting: Words, rank: int, state: int) -> int:
    """Return the mask of the open pure calls that are legal in this state."""
    known = fitting[rank, state]
    if known >= 0:
        return known
    mask = 0
    for place in range(returns[rank, READS_FROM], returns[rank, READS_UNTIL]):
        if step(following, demanding, reads[place, 1], state) == state:
            mask |= reads[place, 0]
    fitting[rank, state] = mask
    return mask


@njit(cache=True)
def place_of(table: Words, position: int, mask: int) -> int:
    """Return the hash table row that holds this configuration, or the free row where it belongs."""
    size = table.shape[0]
    mixed = np.uint64(position) * np.uint64(0x9E3779B97F4A7C15) ^ np.uint64(mask) * np.uint64(0xC2B2AE3D27D4EB4F)
    mixed ^= mixed >> np.uint64(29)
    mixed *= np.uint64(0xBF58476D1CE4E5B9)
    mixed ^= mixed >> np.uint64(32)
    place = np.int64(mixed & np.uint64(size - 1))
    while table[place, 0] >= 0 and (table[place, 0] != position or table[place, 1] != mask):
        place = (place + 1) & (size - 1)
    return int(place)


@njit(cache=True)
def grown(table: Words) -> Words:
    """Return a rehashed copy of the table with twice as many rows."""
    larger: Words = np.full((2 * table.shape[0], 3), -1, np.int64)
    for old in range(table.shape[0]):
        if table[old, 0] >= 0:
            place = place_of(larger, table[old, 0], table[old, 1])
            for column in range(3):
                larger[place, column] = table[old, column]
    return larger


@njit(cache=True)
def is_known(table: Words, sets: Words, now: Words, position: int, mask: int) -> bool:
    """Return True if this configuration has already failed with the same pending operations placed, or with a subset of them."""
    place = place_of(table, position, mask)
    if table[place, 0] < 0:
        return False
    if now.shape[0] == 0:
        return True
    link = table[place, 2]
    while link >= 0:
        contained = True
        for word in range(now.shape[0]):
            if sets[link, word] & ~now[word]:
                contained = False
                break
        if contained:
            return True
        link = sets[link, now.shape[0]]
    return False


@njit(cache=True)
def remember(registers: Words, table: Words, sets: Words, now: Words, position: int, mask: int) -> bool:
    """Cache a failed configuration.  Return False if a table must grow first."""
    if registers[ROOM] <= 0:
        return True
    words = now.shape[0]
    if 2 * registers[FAILURES] >= table.shape[0] or (words and registers[SETS] >= sets.shape[0]):
        return False
    registers[ROOM] -= 1
    place = place_of(table, position, mask)
    if table[place, 0] < 0:
        table[place, 0], table[place, 1], table[place, 2] = position, mask, -1
        registers[FAILURES] += 1
    if words:
        link = registers[SETS]
        for word in range(words):
            sets[link, word] = now[word]
        sets[link, words] = table[place, 2]
        table[place, 2] = link
        registers[SETS] += 1
    return True


@njit(cache=True)
def hope(tables: Tables, demanding: Words, hopes: Words, rank: int, state: int) -> None:
    """Compute the lookahead conditions for this return and state, and store them in `hopes[rank, state]`.  -1 ends the list.

    There is one pair of masks from `helpers_of` for each upcoming operation that this state refuses.  Only demanding calls are examined:
    completed reads, and calls that some state has refused.
    """
    goal, farthest, witnesses = tables.limits[0], tables.limits[1], tables.limits[2]
    found = looked_at = 0
    for at in range(rank, min(rank + farthest, goal)):
        number = tables.returns[at, NUMBER]
        wanted = tables.operations[number, 1]
        if not demanding[wanted]:
            continue
        looked_at += 1
        if step(tables.following, demanding, wanted, state) < 0:
            care, helpers = helpers_of(tables, rank, at, number, state)
            if care >= 0:
                hopes[rank, state, found, 0], hopes[rank, state, found, 1] = care, helpers
                found += 1
        if looked_at == witnesses:
            break
    hopes[rank, state, found, 0] = -1


@njit(cache=True)
def helpers_of(tables: Tables, rank: int, at: int, number: int, state: int) -> tuple[int, int]:
    """Return the mask pair of the open operations that may enable operation `number`, which returns at rank `at`.

    Return (-1, 0) if an operation that is pending or not yet open at `rank` may enable it.
    """
    returns, operations = tables.returns, tables.operations
    may = tables.may[state, operations[number, 1]]
    for place in range(returns[rank + 1, CALLED_FROM], returns[at + 1, CALLED_FROM]):
        other = tables.called[place]
        if other != number and may[operations[other, 1]]:
            return -1, 0
    for place in range(returns[at, PENDING_CALLED]):
        if may[tables.pending[place, 0]]:
            return -1, 0
    helpers = own = 0
    for place in range(returns[rank, MUTATORS_FROM], returns[rank, MUTATORS_UNTIL]):
        if tables.mutators[place, 4] == number:
            own = operations[number, 0]
        elif may[tables.mutators[place, 3]]:
            helpers |= tables.mutators[place, 0]
    for place in range(returns[rank, READS_FROM], returns[rank, READS_UNTIL]):
        if tables.reads[place, 2] == number:
            own = operations[number, 0]
        elif may[tables.reads[place, 1]]:
            helpers |= tables.reads[place, 0]
    return helpers | own, helpers


@njit(cache=True)
def is_hopeless(hopes: Words, rank: int, state: int, mask: int) -> bool:
    """Return True if an operation that returns soon can no longer be enabled."""
    for witness in range(hopes.shape[2]):
        care = hopes[rank, state, witness, 0]
        if care < 0:
            return False
        if not care & (mask ^ hopes[rank, state, witness, 1]):
            return True
    return False


@njit(cache=True)
def is_used(used: Words, index: int) -> int:
    """Return 1 if the pending operation `index` is in the bit set, and 0 otherwise."""
    return used[index // BITS] >> (index % BITS) & 1


@njit(cache=True)
def next_pending(
    tables: Tables, demanding: Words, fitting: Words, used: Words, rank: int, mask: int, state: int, start: int
) -> tuple[int, int]:
    """Return the index of the next useful pending operation from `start`, and the state after it.  Return (-1, -1) if there is none."""
    following, pending, mutators, calls = tables.following, tables.pending, tables.mutators, tables.calls
    low, high = tables.returns[rank, MUTATORS_FROM], tables.returns[rank, MUTATORS_UNTIL]
    asked = False
    for index in range(start, tables.returns[rank, PENDING_CALLED]):
        enabled = not is_used(used, index)
        for word in range(used.shape[0]):
            if pending[index, 2 + word] & ~used[word]:
                enabled = False
        if not enabled:
            continue
        call = pending[index, 0]
        after = step(following, demanding, call, state)
        if after < 0 or after == state:
            continue
        twin = False
        for place in range(low, high):
            if not mask & mutators[place, 0]:
                other = mutators[place, 3]
                # Call `step` for every operation the first time, because it marks calls as demanding, as in Python.
                result = following[other, state] if asked else step(following, demanding, other, state)
                if result == after and calls[other, 0] == calls[call, 0]:
                    twin = True
        asked = True
        if not twin and needed(tables, demanding, fitting, used, rank, mask, state, after, index):
            return index, after
    return -1, -1


@njit(cache=True)
def needed(
    tables: Tables, demanding: Words, fitting: Words, used: Words, rank: int, mask: int, before: int, after: int, taken: int
) -> bool:
    """Return True if some enabled call behaves differently in state `after` than in state `before`."""
    following, returns = tables.following, tables.returns
    if fit(following, demanding, returns, tables.reads, fitting, rank, after) & ~mask:
        return True
    for place in range(returns[rank, MUTATORS_FROM], returns[rank, MUTATORS_UNTIL]):
        if not mask & tables.mutators[place, 0] and differs(following, demanding, tables.mutators[place, 3], before, after):
            return True
    for index in range(returns[rank, PENDING_CALLED]):
        if index != taken and not is_used(used, index) and differs(following, demanding, tables.pending[index, 0], before, after):
            return True
    return False


@njit(cache=True)
def differs(following: Words, demanding: Words, call: int, before: int, after: int) -> bool:
    """Return True if the call is legal in `after`, and its result there differs from its result in `before`."""
    result = step(following, demanding, call, after)
    return result >= 0 and result != step(following, demanding, call, before)


@njit(cache=True)
def note_best(registers: Words, stack: Words, best: Words, rank: int, depth: int) -> None:
    """Save the current path as the best one.  Its first `SHARED` choices are already saved."""
    for place in range(registers[SHARED], depth):
        best[place] = stack[place, 4]
    registers[SHARED] = registers[BEST_DEPTH] = depth
    registers[BEST_RANK] = rank


@njit(cache=True)
def run(tables: Tables, memory: SearchArrays, budget: int) -> int:
    """Continue for about `budget` steps, like `Search.run`.  Return `PAUSED`, `DECIDED` or `FULL`."""
    registers, stack, used, now = memory.registers, memory.stack, memory.used, memory.used_now
    demanding, fitting, hopes, table, sets = memory.demanding, memory.fitting, memory.hopes, memory.table, memory.sets
    following, returns, mutators, reads = tables.following, tables.returns, tables.mutators, tables.reads
    states, words = following.shape[1], now.shape[0]
    rank, mask, state, at, depth = registers[RANK], registers[MASK], registers[STATE], registers[AT], registers[DEPTH]
    resume = registers[RESUME]
    total = tables.limits[0]
    steps = 0
    reason = DECIDED
    while rank < total:
        alive = True
        if at == 0 and not resume:
            if steps >= budget:
                reason = PAUSED
                break
            while rank < total:
                mask |= fit(following, demanding, returns, reads, fitting, rank, state)
                bit = returns[rank, BIT]
                steps += 1
                if not mask & bit:
                    break
                mask ^= bit
                rank += 1
            if rank > registers[BEST_RANK]:
                note_best(registers, stack, memory.best, rank, depth)
            if rank == total:
                break
            alive = not is_known(table, sets, now, rank * states + state, mask)
            if alive:
                if hopes[rank, state, 0, 0] == UNKNOWN:
                    hope(tables, demanding, hopes, rank, state)
                alive = not is_hopeless(hopes, rank, state, mask)
        if alive:
            low, high = returns[rank, MUTATORS_FROM], returns[rank, MUTATORS_UNTIL]
            after = number = -1
            count = high - low
            while at < count and not resume:
                place = low + at
                at += 1
                if mask & mutators[place, 1] == mutators[place, 2]:
                    after = step(following, demanding, mutators[place, 3], state)
                    if after >= 0:
                        stack[depth, 0], stack[depth, 1], stack[depth, 2], stack[depth, 3] = rank, mask, state, at
                        for word in range(words):
                            used[depth, word] = now[word]
                        number = mutators[place, 4]
                        mask |= mutators[place, 0]
                        break
            if after < 0 and words and not resume:
                index, after = next_pending(tables, demanding, fitting, now, rank, mask, state, at - count)
                if after >= 0:
                    stack[depth, 0], stack[depth, 1], stack[depth, 2], stack[depth, 3] = rank, mask, state, count + index + 1
                    for word in range(words):
                        used[depth, word] = now[word]
                    now[index // BITS] |= 1 << (index % BITS)
                    number = tables.pending[index, 1]
            if after >= 0:
                stack[depth, 4] = number
                depth += 1
                state, at = after, 0
                continue
            resume = 0
            if not remember(registers, table, sets, now, rank * states + state, mask):
                resume = 1
                reason = FULL
                break
        if depth == 0:
            break
        depth -= 1
        rank, mask, state, at = stack[depth, 0], stack[depth, 1], stack[depth, 2], stack[depth, 3]
        for word in range(words):
            now[word] = used[depth, word]
        if registers[SHARED] > depth:
            registers[SHARED] = depth
    registers[RANK], registers[MASK], registers[STATE], registers[AT], registers[DEPTH] = rank, mask, state, at, depth
    registers[RESUME] = resume
    registers[STEPS] += steps
    return reason
