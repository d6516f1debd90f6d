"""`killpoint diff A B`: show where two runs first differ, and the differences that follow."""

from argparse import Namespace

from ..debugging.diff import Difference
from ..run import Run, load
from ..sim.engines.debugging import ignoring_breakpoints
from .arguments import UsageError
from .console import print_json, show, verdict_to_dict
from .variants import asks_for_variant, load_variant

__all__ = ["run"]

IDENTICAL, DIFFERENT = 0, 1


def run(options: Namespace) -> int:
    """Compare two runs.  Return 0 if they are identical and 1 if they differ, like `diff`."""
    if options.other is None and not asks_for_variant(options):
        raise UsageError("diff needs a second run: give another schedule, or --mutant NAME or --no-mutant to vary the first")
    options.heartbeat.begin("comparing the runs")
    with ignoring_breakpoints():
        a, b = load(options.file), load_variant(options.other or options.file, options)
        difference = a.diff(b, limit=options.limit or None, everything=options.all)
    if options.json:
        print_json(_document(difference, a, b))
    else:
        show(difference.lines())
    return IDENTICAL if difference.identical else DIFFERENT


def _document(difference: Difference, a: Run, b: Run) -> dict[str, object]:
    return {
        "identical": difference.identical,
        "a": _summary(a),
        "b": _summary(b),
        "schedules": difference.schedules,
        "first": None if difference.first is None else dict(zip("ab", difference.first, strict=True)),
        "variables": [{"name": name, "a": a, "b": b} for name, a, b in difference.variables],
        "changes": difference.changes,
        "operations": [{"call": call, "a": a, "b": b} for call, a, b in difference.operations],
    }


def _summary(run: Run) -> dict[str, object]:
    return {
        "scenario": run.schedule.scenario,
        "mutant": run.schedule.mutant,
        "verdict": run.record.status.value,
        "failure": None if run.failure is None else verdict_to_dict(run.failure),
        "digest": run.digest,
        "ended": run.record.ended,
    }
