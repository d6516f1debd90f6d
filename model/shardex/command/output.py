"""Print results and show progress bars."""

import codecs
import json
import sys
from argparse import Namespace
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

lazy from rich.console import Console
lazy from rich.progress import BarColumn, TaskProgressColumn, TextColumn, TimeRemainingColumn
lazy from rich.progress import Progress as Bars

from ..names import escape
from ..replay import Progress

__all__ = ["progress_bars", "show"]


def show(options: Namespace, document: Mapping[str, object], text: str) -> None:
    """Print `document` as JSON if `--json` was given, and `text` otherwise."""
    if options.json:
        is_utf8 = codecs.lookup(sys.stdout.encoding or "utf-8").name == "utf-8"  # otherwise the stream would write escapes that JSON lacks
        lines = json.dumps(document, indent=2, ensure_ascii=not is_utf8).split("\n")
        text = "\n".join(map(escape, lines))  # JSON escapes only the first 32 control characters by itself
    print(text)  # noqa: T201  # the command's output


@contextmanager
def progress_bars() -> Iterator[Progress]:
    """Yield a progress callback that shows a bar for each phase on standard error, if that is a terminal."""
    if not sys.stderr.isatty():
        yield lambda _phase, _done, _total: None
        return
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), TaskProgressColumn(), TimeRemainingColumn())
    with Bars(*columns, console=Console(stderr=True), transient=True) as bars:
        tasks = {}

        def update_bar(phase: str, done: int, total: int) -> None:
            if phase not in tasks:
                tasks[phase] = bars.add_task(escape(phase), total=total)
            bars.update(tasks[phase], completed=done, total=total)

        yield update_bar
