"""Name the code that a search could not preempt or watch."""

from collections.abc import Iterator, Mapping

import msgspec

from ...properties._support.phrases import join_first
from ...sim.base.doubts import Doubt, Severity
from ...sim.record import CodeUse
from ..formatting import clean

__all__ = ["describe_slow_starts", "find_code_doubts"]

_SHOWN = 8
_SHARE_IMPORT = 'Move that work from the import into a function, or remove preload="all".  Starts are correct, but slower.'

_TEMPLATES = {
    CodeUse.SHARED: Doubt(
        "not-preempted",
        Severity.NOTE,
        "Ran in several threads, but no run preempted it: {}.",
        "Run more schedules, or name it in `preempt_packages`.",
    ),
    CodeUse.EXCLUDED: Doubt(
        "not-preempted",
        Severity.NOTE,
        "Ran in several threads, but `preempt_packages` or `preempt_exclude` leaves it out: {}.",
        "Include it to find its races.",
    ),
    CodeUse.OPTED_OUT: Doubt(
        "not-preempted",
        Severity.NOTE,
        "The threads of {} were not preempted, because `preemption` is False.",
        "Turn it on to find their races.",
    ),
    CodeUse.PROCESSES: Doubt(
        "process-host",
        Severity.NOTE,
        "Process hosts ({}) get no memory faults, and no failing, full or lost disks.",
        "Use an in-process app for those.",
    ),
    CodeUse.CONCURRENT_PROCESSES: Doubt(
        "process-host",
        Severity.NOTE,
        "Races in shared memory or between two lines were not explored on {}, whose processes and threads switch only at system calls.",
        "Use an in-process app for those.",
    ),
    # Only older results files have this fact.  Runs now report the doubt themselves.
    CodeUse.UNSEEN_FILES: Doubt(
        "all-files-synced",
        Severity.UNKNOWN,
        "A program on {} changed files without the C library, so they all counted as synced.",
        "Link it dynamically.",
    ),
    CodeUse.UNWATCHED_PYTHON: Doubt(
        "unwatched-python",
        Severity.WARNING,
        "The exceptions of a Python on {} were not judged: it had -E, -I or -S, or was too old.",
        "Use a supported Python without these options.",
    ),
    CodeUse.UVLOOP: Doubt(
        "uvloop-replaced", Severity.NOTE, "uvloop was replaced by asyncio's loop on {}.", "Test code that depends on it in a real run."
    ),
}
"""The doubt that each fact gives.  The names of the packages or hosts replace the braces."""


def find_code_doubts(uses: Mapping[str, Mapping[str, int]]) -> Iterator[Doubt]:
    """Yield a doubt for each reason why code was not preempted or watched.  `uses` is `Tally.threaded_code`."""
    for use, template in _TEMPLATES.items():
        names = set(uses.get(use, {}))
        if use is CodeUse.SHARED:
            names -= uses.get(CodeUse.PREEMPTED, {}).keys()
        if names:
            listed = join_first([clean(name, 40) for name in sorted(names)], _SHOWN)
            yield msgspec.structs.replace(template, message=template.message.format(listed))
    for reason in sorted(uses.get(CodeUse.UNSHARED_IMPORT, {}))[:_SHOWN]:
        yield Doubt("import-not-shared", Severity.WARNING, f'Despite preload="all", {clean(reason, 400)}.', _SHARE_IMPORT)


def describe_slow_starts(uses: Mapping[str, Mapping[str, int]]) -> list[str]:
    """Return a line for each cause of slow starts."""
    return [f"Starts are slow: {clean(text, 240)}." for text in sorted(uses.get(CodeUse.SLOW_IMPORT, {}))[:_SHOWN]]
