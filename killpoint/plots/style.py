"""Colors and axes that the plots share.  The colors are from the Okabe-Ito palette, which color-blind readers can tell apart."""

from collections.abc import Sequence
from typing import Any

from matplotlib import pyplot as plt
from matplotlib.axes import Axes

from ..report.formatting import short

__all__ = ["BLUE", "GREY", "OUTCOMES", "PALETTE", "RED", "axes", "finish", "label", "no_data"]

BLUE, ORANGE, RED, GREY = "#0072B2", "#E69F00", "#D55E00", "#666666"
PALETTE = (BLUE, ORANGE, "#009E73", "#CC79A7", "#56B4E9", RED, "#8C6D31", "#000000")

OUTCOMES = {"ok": BLUE, "info": ORANGE, "fail": "#C2185B", "skipped": GREY}


def axes(ax: Axes | None, height: float = 3.4, width: float = 9.0) -> Axes:
    """Return `ax`, or the axes of a new figure of this size in inches."""
    if ax is None:
        _figure, ax = plt.subplots(figsize=(width, height), layout="constrained")
    return ax


def label(text: str, limit: int = 60) -> str:
    """Shorten a user's text, and escape the dollar signs that matplotlib would read as mathematics."""
    return short(text, limit).replace("$", r"\$")


def finish(ax: Axes, title: str, x: str, y: str, legend: Sequence[Any] = ()) -> Axes:
    """Add the title, the axis labels, a grid, and a legend of these artists to the right."""
    ax.set_title(title, loc="left", fontsize="medium")
    ax.set(xlabel=x, ylabel=y)
    ax.spines[["top", "right"]].set_visible(False)
    ax.grid(alpha=0.25, linewidth=0.5)
    ax.set_axisbelow(True)
    if legend:
        ax.legend(handles=legend, loc="upper left", bbox_to_anchor=(1.0, 1.0), frameon=False, fontsize="small")
    return ax


def no_data(ax: Axes, text: str) -> None:
    """Write in the middle of a plot why it is empty."""
    ax.text(0.5, 0.5, text, transform=ax.transAxes, ha="center", va="center", color=GREY)
