"""Build static pictures, for viewers that remove frames and scripts, such as an untrusted notebook.

Such a viewer still prefers HTML to an image among a cell's outputs, and removes inline SVG.  So the picture is an `img` in the same HTML,
and a style rule hides it wherever the frame has survived.

A picture is an excerpt of bounded size, and its caption says how much it leaves out.  Lengths are in pixels.
"""

from base64 import b64encode
from math import atan2, degrees

from ...properties.history import Operation, Outcome, render
from ...properties.verdict import Verdict
from ..formatting import call_text, short
from ..page import asset, escape_html
from ..verdicts import verdict_lines

__all__ = ["MARGIN", "ROW", "TOP", "WIDTH", "Drawing", "describe_operation"]

WIDTH = 900
MARGIN = 80
TOP = 66
ROW = 16
_LETTER = 6.7

# A frame takes its theme from the `color-scheme` of its element, which not every viewer sets.
_RULES = (
    "iframe[srcdoc]+.killpoint-still{display:none}"
    "iframe:has(+.killpoint-still){box-sizing:border-box}"
    ":is([data-jp-theme-light=false],.vscode-dark,[data-theme=dark]) iframe:has(+.killpoint-still){color-scheme:dark}"
    ":is([data-jp-theme-light=true],.vscode-light,[data-theme=light]) iframe:has(+.killpoint-still){color-scheme:light}"
)


class Drawing:
    """An SVG image under construction.  Text is drawn above all shapes."""

    def __init__(self) -> None:
        self._shapes: list[str] = []
        self._texts: list[str] = []

    def add_line(self, x1: float, y1: float, x2: float, y2: float, style: str) -> None:
        """Draw a line.  `style` names classes of `still.css`."""
        self._shapes.append(f'<path class="{style}" d="M{x1:.0f} {y1:.0f}L{x2:.0f} {y2:.0f}"/>')

    def add_arrow(self, x1: float, y1: float, x2: float, y2: float, style: str) -> None:
        """Draw a line with a head at its end."""
        self.add_line(x1, y1, x2, y2, style)
        angle = degrees(atan2(y2 - y1, x2 - x1))
        self._shapes.append(f'<path class="{style}" d="M-7-3L0 0L-7 3" transform="translate({x2:.0f} {y2:.0f}) rotate({angle:.0f})"/>')

    def add_text(self, x: float, y: float, text: str, room: float, style: str = "") -> None:
        """Write a line that is centred on the height `y` and cut to the width `room`."""
        shown = escape_html(short(text, max(int(room / _LETTER), 4)))
        self._texts.append(f'<text class="{style}" x="{x:.0f}" y="{y + 4:.0f}">{shown}</text>')

    def render(self, height: float, verdict: Verdict | None, title: str, caption: str) -> str:
        """Add the heading, and return the HTML that must directly follow the frame."""
        self.add_text(10, 14, title, WIDTH - 20, "bold")
        if verdict is not None:
            self.add_text(10, 30, verdict_lines(verdict)[0], WIDTH - 20, verdict.status.value)
        size = f'width="{WIDTH}" height="{height:.0f}" viewBox="0 0 {WIDTH} {height:.0f}"'
        body = "".join([*self._shapes, *self._texts])
        svg = f'<svg xmlns="http://www.w3.org/2000/svg" {size}><style>{asset("still.css")}</style>{body}</svg>'
        source = f"data:image/svg+xml;base64,{b64encode(svg.encode()).decode()}"
        image = f'<img alt="diagram of {escape_html(short(title, 200))}" src="{source}">'
        advice = "For the interactive diagram, run the cell or trust the notebook."
        return f'<div class="killpoint-still">{image}<p><small>{caption} {advice}</small></p></div><style>{_RULES}</style>'


def describe_operation(operation: Operation, *, ended: bool = True) -> str:
    """Format a call, with its result if it has `ended`."""
    call = call_text(operation.function, operation.argument)
    if not ended:
        return call
    if operation.outcome is Outcome.OK:
        return f"{call} \u2192 {render(operation.result)}"
    return f"{call} \u2192 {'fail' if operation.outcome is Outcome.FAIL else 'unknown'}"
