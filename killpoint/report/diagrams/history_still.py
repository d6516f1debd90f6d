"""Draw a static excerpt of a history.  See `stills.py`."""

from collections.abc import Sequence

from ...properties.history import Operation, Outcome
from ...properties.verdict import Verdict
from .lanes import lanes_of
from .stills import MARGIN, ROW, TOP, WIDTH, Drawing, describe_operation

__all__ = ["history_still"]

MOST_OPERATIONS = 12


def history_still(operations: Sequence[Operation], verdict: Verdict | None, title: str) -> str:
    """Return a static picture of a history as HTML: the evidence and the operations nearest to it, with evenly spaced events."""
    evidence = verdict.evidence.operations if verdict is not None and verdict.evidence is not None else ()
    blamed = set(evidence)
    focus = next((one.invoked for one in operations if evidence and one.id == evidence[-1]), 0)
    nearest = sorted(operations, key=lambda one: (one.id not in blamed, abs(one.invoked - focus)))
    shown = sorted(nearest[:MOST_OPERATIONS], key=lambda one: one.invoked)

    # An operation with an unknown outcome may take effect at any later time, so its bar has no end.
    ends = {one.id: one.completed for one in shown if one.completed is not None and one.outcome is not Outcome.INFO}
    indices = sorted([*(one.invoked for one in shown), *ends.values()])
    step = (WIDTH - MARGIN - 120) / max(len(indices), 1)
    x = {index: MARGIN + step * rank for rank, index in enumerate(indices)}

    drawing = Drawing()
    y = TOP
    for lane in lanes_of(shown):
        drawing.add_text(MARGIN - 10, y, lane[0], MARGIN - 12, "bold end")
        drawing.add_line(MARGIN, y, WIDTH - 10, y, "lane")
        own = [one for one in shown if one.process in lane]
        for position, one in enumerate(own):
            left = x[one.invoked]
            right = x[ends[one.id]] if one.id in ends else WIDTH - 10
            style = "invalid bold" if one.id in blamed else one.outcome.value
            drawing.add_line(left, y, right, y, f"bar {style}")
            # Labels alternate above and below the lane, so each has room up to the next but one.
            limit = x[own[position + 2].invoked] if position + 2 < len(own) else WIDTH
            drawing.add_text(left, y + (13 if position % 2 else -13), describe_operation(one), limit - left - 6, style)
        y += 3 * ROW
    caption = f"A static picture of {len(shown):,} of {len(operations):,} operations."
    return drawing.render(y - ROW, verdict, title, caption)
