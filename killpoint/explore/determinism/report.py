"""Format the result of a determinism check: the first differing event and any leaked state."""

from ...properties._secrets.masking import mask
from ...report.formatting import clean
from .compare import DeterminismReport, Divergence
from .job import Event

__all__ = ["describe_first_difference", "describe_replays", "divergence_lines", "summarize_divergence"]

_FIRST_SUSPECTS = 3
_DETAIL = 160
"""The most characters of an event's details."""


def divergence_lines(scenario: str, report: DeterminismReport, *, interrupted: bool = False) -> list[str]:
    """Return the lines that report a determinism check."""
    many = f"{report.compared:,} schedule{'s' if report.compared != 1 else ''} in two processes"
    seeds = "different hash seeds" if report.hash_seed is None else f"the scenario's hash seed {report.hash_seed}"
    head = f"{scenario}: {many} under {seeds}, the second in reverse order{' (interrupted)' if interrupted else ''}: "
    if report.divergence is None:
        return [f"{head}0 differing digests.", *_describe_coverage(report)]
    return [
        f"{head}schedule {report.divergence.number} differs.",
        *_describe_divergence(f"Schedule {report.divergence.number}", report.divergence),
    ]


def describe_replays(file: str, report: DeterminismReport, *, interrupted: bool = False) -> list[str]:
    """Return the lines that report the check of a saved schedule."""
    if report.divergence is not None:
        return [f"{file}: its runs in two processes differ.", *_describe_divergence("The run", report.divergence)]
    if interrupted:
        return [f"{file}: the comparison was interrupted."]
    return [
        f"{file}: {2 * report.compared} runs in two processes: 0 differing digests.",
        "    To look for state that other schedules leave behind, run `killpoint determinism` on the scenario.",
    ]


def describe_first_difference(found: Divergence) -> list[str]:
    """Return the lines that announce a difference while its cause is sought."""
    return ["Two runs differ.  Looking for the cause; Ctrl-C reports what is known.", *_list_difference(found)]


def summarize_divergence(found: Divergence | None) -> list[str]:
    """Return the lines of a failure report that give the cause, the first difference and the remedies."""
    if found is None:
        return []
    details = [*_list_difference(found), *(f"outlives a run: {text}" for text in found.leaked[:_FIRST_SUSPECTS])]
    if others := found.leaked[_FIRST_SUSPECTS:]:
        details.append(f"and {len(others):,} more, which `killpoint determinism FILE` lists")
    details += found.remedies
    return [f"Replays differ.  The run depends on {found.cause}.", *(f"    {clean(line.strip(), 400)}" for line in details)]


def _list_difference(found: Divergence) -> list[str]:
    lines: list[str] = []
    if found.left is not None or found.right is not None:
        lines += [f"    one   {_describe_event(found.left, found.right)}", f"    other {_describe_event(found.right, found.left)}"]
    lines += [f"    at {line}" for line in found.left_stack[-1:]]
    lines += [f"    differs after its import: {text}" for text in found.imported[:_FIRST_SUSPECTS]]
    return lines


def _describe_coverage(report: DeterminismReport) -> list[str]:
    """Return the lines that list the faults and kill points that the compared runs covered."""
    struck = ", ".join(f"{kind} in {count:,}" for kind, count in sorted(report.struck.items(), key=lambda item: (-item[1], item[0])))
    lines = [f"    Faults injected: {struck}."] if struck else []
    if report.crossed:
        never = f"Never: {', '.join(report.never)}." if report.never else "Every fault kind was injected, and every kill point reached."
        lines.append(f"    {never}")
    return lines


def _describe_divergence(subject: str, found: Divergence) -> list[str]:
    lines = [f"{subject} depends on {found.cause}."]
    if found.left is None and found.right is None:
        if found.before:
            lines.append("    The traces are equal, so the difference is in the task order or the disk contents.")
    else:
        lines.append("    First event that differs:")
        lines += [f"          {_describe_event(event)}" for event in found.before]
        sides = ("one  ", found.left, found.right, found.left_stack), ("other", found.right, found.left, found.right_stack)
        for side, event, other, stack in sides:
            lines += [f"    {side} {_describe_event(event, other)}", *(f"              {line}" for line in stack)]
    if found.imported:
        lines.append("    Variables that differ after their import:")
        lines += [f"        {text}" for text in found.imported]
    if found.leaked:
        lines.append("    Attributes that outlive a run:")
        lines += [f"        {text}" for text in found.leaked]
    if found.remedies:
        lines.append("    What to check:")
        lines += [f"        {text}" for text in found.remedies]
    return lines


def _describe_event(event: Event | None, other: Event | None = None) -> str:
    """Describe an event.  Long details are cut around their first difference from the details of `other`."""
    if event is None:
        return "(the run had ended)"
    detail = mask(event.detail)
    pairs = list(zip(detail, "" if other is None else mask(other.detail), strict=False))
    same = next((place for place, (first, second) in enumerate(pairs) if first != second), len(pairs))
    quarter = _DETAIL // 4
    if same > 3 * quarter:
        detail = f"{detail[:quarter]} ... {detail[same - quarter :]}"
    if len(detail) > _DETAIL:
        detail = f"{detail[:_DETAIL]} ..."
    return f"{event.index:>6}  {event.time:.6f} s  {event.host:<4} {event.kind:<9} {detail}"
