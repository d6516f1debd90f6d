"""Draw the two kinds of transaction that `Isolation` checks.  Source: Elle (Kingsbury & Alvaro 2020)."""

from collections.abc import Sequence
from itertools import product

from ...properties.history import Value
from . import KeyChoice, ScenarioError, any_key, unique

__all__ = ["TransactionPool", "transactions"]

_WRITES = {"list-append": "append", "rw-register": "w"}

_LONGEST = 10
"""The pool lists every order of reads and writes, so each further micro-operation doubles it."""


class TransactionPool(tuple[Value, ...]):
    """The result of `transactions`.  Its first transaction only reads one key, and serves the read-back."""

    __slots__ = ()


def transactions(workload: str = "list-append", *, keys: Sequence[Value] = any_key, max_steps: int = 4) -> Sequence[Value]:
    """Return an argument source for an operation named `txn`, whose history `Isolation` checks.

    A transaction is a tuple of micro-operations, such as `(("r", "k1", None), ("append", "k2", 7))`.  The operation returns them, with the
    value that each read saw in place of None.  Written values are `unique`, and shrinking deletes micro-operations.

    Args:
        workload: `"list-append"`, or `"rw-register"` for writes such as `("w", "k2", 7)`.  Give `Isolation` the same one.
        keys: A sequence of strings or integers.  By default, Killpoint chooses the keys and reads them back.
        max_steps: The most micro-operations of a transaction, from 1 to 10.

    Raises:
        ScenarioError: An argument has the wrong type or is out of range.

    Example:
        >>> transactions("rw-register", max_steps=1)
        ((('r', any_key, None),), (('w', any_key, unique),))
    """
    if workload not in list(_WRITES):
        raise ScenarioError(f"the workload of transactions is {' or '.join(map(repr, _WRITES))}, and not {workload!r}")
    if type(max_steps) is not int or not 1 <= max_steps <= _LONGEST:
        raise ScenarioError(f"max_steps of transactions is a whole number from 1 to {_LONGEST}, and not {max_steps!r}")
    if not _is_key_list(keys):
        raise ScenarioError(f'the keys of transactions are a list of strings or integers, such as ["x", "y"], and not {keys!r}')
    key = any_key if keys is any_key else KeyChoice(keys)
    choices = ("r", key, None), (_WRITES[workload], key, unique)
    return TransactionPool(each for length in range(1, max_steps + 1) for each in product(choices, repeat=length))


def _is_key_list(keys: object) -> bool:
    if isinstance(keys, str) or not isinstance(keys, Sequence):
        return False
    return len(keys) > 0 and all(type(key) in (str, int) for key in keys)
