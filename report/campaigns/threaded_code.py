"""Describe the code that ran in several threads and was never preempted, where a campaign cannot have found a race."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ...properties._support.phrases import join_first
from ...sim.record import CodeUse
from ..formatting import clean

__all__ = ["describe_unpreempted"]

_SHOWN = 8
_ONLY_AT_CALLS = (
    "Races in shared memory or between two lines were not explored on {}, whose processes and threads switch only at system calls."
)


def describe_unpreempted(uses: Mapping[str, Mapping[str, int]]) -> list[str]:
    """Return one line for each reason why such code was not preempted, and for each cause of slow starts.  `uses` is `Tally.threaded_code`."""
    missed = uses.get(CodeUse.SHARED, {}).keys() - uses.get(CodeUse.PREEMPTED, {}).keys()
    sentences: tuple[tuple[Collection[str], str], ...] = (
        (missed, "Ran in several threads, but no run preempted it: {}.  Run more schedules, or name it in `preempt_packages`."),
        (uses.get(CodeUse.EXCLUDED, {}), "Ran in several threads, but `preempt_packages` or `preempt_exclude` leaves it out: {}."),
        (uses.get(CodeUse.OPTED_OUT, {}), "The threads of {} were not preempted, because `preemption` is False."),
        (uses.get(CodeUse.TRIO_WORKERS, {}), "The worker threads of trio on {} were not preempted: they switch only when they block."),
        (uses.get(CodeUse.PROCESSES, {}), "Process hosts ({}) get no memory faults, and no disk faults except power losses."),
        (uses.get(CodeUse.CONCURRENT_PROCESSES, {}), _ONLY_AT_CALLS),
        (uses.get(CodeUse.UNSEEN_FILES, {}), "A program on {} changed files without the C library, so they all counted as synced."),
        (uses.get(CodeUse.UNWATCHED_PYTHON, {}), "The exceptions of a Python on {} were not judged: it had -E, -I or -S, or was too old."),
        (uses.get(CodeUse.UVLOOP, {}), "uvloop was replaced by asyncio's loop on {}."),
    )
    lines = [sentence.format(join_first([clean(name, 40) for name in sorted(names)], _SHOWN)) for names, sentence in sentences if names]
    return lines + [f"Starts are slow: {clean(text, 240)}." for text in sorted(uses.get(CodeUse.SLOW_IMPORT, {}))[:_SHOWN]]
