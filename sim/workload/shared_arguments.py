"""Decide whether a call may repeat an argument of another call.

Related calls find more bugs if they concern the same key.  But an operation must never get a value that its own source cannot produce.
"""

from collections.abc import Mapping

from ...properties.history import Value
from ..scenario import OperationSpec, Unique, any_key
from ..scenario.argument_pools import argument_pool
from ..scenario.keys import is_pool
from ..scenario.placeholders import find_layout
from ..schedule import Call

__all__ = ["can_share", "share_arguments"]


def can_share(value: Value, origin: object, source: object, pool_seed: int = 0) -> bool:
    """Return True if an argument with this `source` may take a value that was drawn from `origin`.

    Hypothesis cannot compare strategies or test a value, so the value must be among the examples for `pool_seed`.  Equal strategies have
    the same examples.  Collecting them runs Hypothesis, which must not happen for the first time in the middle of a run.
    """
    if isinstance(source, Unique) or find_layout(source).has_unique:
        return False
    if source is origin:
        return True
    if source is any_key:
        return value in any_key
    if isinstance(source, range):  # it may be too long to search
        return type(value) is int and value in source
    pool = source if is_pool(source) else argument_pool(source, pool_seed)
    return any(each == value and type(each) is type(value) for each in pool)  # 1, 1.0 and True are equal


def share_arguments(operations: Mapping[str, OperationSpec], call: Call, spec: OperationSpec) -> dict[str, Value]:
    """Return the arguments of `call` that the operation `spec` may take under the same names."""
    origins = operations[call.operation].arguments
    common = {name: value for name, value in call.arguments.items() if name in spec.arguments}
    return {name: value for name, value in common.items() if can_share(value, origins[name], spec.arguments[name])}
