"""Judge the acknowledged keys that cannot be read after the faults."""

from collections.abc import Sequence
from functools import partial

from ...properties.history import Value
from ..base.marks import BY_CHANCE, HELD, skip
from .caller import Caller
from .case import OPTIONAL_WORK, OVERTIME, Case
from .control import list_due_keys
from .findings import Outcome, Signs, advise_deadline, blame_clients, fail, withhold
from .read_back import await_keys, read_key

__all__ = ["check_keys"]


def check_keys(case: Case, missing: Sequence[Value]) -> Outcome:
    """Return a violation if a key stays unreadable, although it is readable after the same calls without faults."""
    due = _list_due_keys(case, missing)
    if due is None:
        return skip("a key was unreadable, and the run without faults ended early", warn_after=BY_CHANCE)
    if not due:
        return HELD  # the run has deleted these keys, or they have expired
    deadline = case.deadline
    with case.rerun() as (again, symptoms):
        waited, failed = await_keys(again, due, case.starts, case.work)
        if failed is None:
            return HELD
        if case.judges_theft and failed.is_answered:
            return HELD  # a revocation is meant to make calls fail
        # `await_keys` has removed the keys that became readable.
        key, signs = due[0], Signs(symptoms.describe(), symptoms.find_client_crashes())
        longer, still_failed = await_keys(again, due, [(factor - 1) * deadline for factor in OVERTIME], OPTIONAL_WORK)
        again.restart_clients()
        blames_clients = still_failed is not None and await_keys(again, due, [0.0], None)[1] is None
    error = f"{failed.probe.operation} of {key!r}: {failed.error}"
    problem = f"the acknowledged key {key!r} was still unreadable {waited:,.0f} virtual seconds after the faults"
    if unproved := withhold(case, f"{problem} ({error})", is_certain=waited >= deadline and failed.end is not None):
        return unproved
    if blames_clients:
        return blame_clients(case, [failed], signs)
    advice = "the key is readable after the same calls without faults" if still_failed else advise_deadline(deadline + longer)
    calls = [call for call in case.probes.calls if key in case.probes.copy(call).arguments.values()]
    return fail(case, "unreadable-key", problem, [error, *failed.describe_reply(), advice, *signs.lines], calls)


def _list_due_keys(case: Case, missing: Sequence[Value]) -> list[Value] | None:
    """Return the keys that are readable without faults, or None if the control run has stopped."""
    # The first attempt has no rests, because keys may expire in them.
    with case.run_control() as control:
        due = list_due_keys(case.probes, missing, control.call, lambda key: read_key(control, key) is None)
        if control.world.stopped:  # all its reads fail, which excuses nothing
            return None
        if due or not _is_revived(case, control, missing):
            return due
    with case.run_control() as control:

        def is_readable(key: Value) -> bool:
            return read_key(control, key) is None or _is_revived(case, control, [key])

        return list_due_keys(case.probes, missing, partial(control.call_rested, seconds=case.rest), is_readable)


def _is_revived(case: Case, control: Caller, keys: Sequence[Value]) -> bool:
    """Return True if one of the keys is readable after a rest, as when the reads have tripped a rate limit."""
    control.rest(case.rest)
    return any(read_key(control, key, attempts=2) is None for key in keys)
