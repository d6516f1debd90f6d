"""The command line: one module per command, imported only when it is the one that was asked for.

What every command keeps to: results go to standard output, progress and complaints to standard error; with `--json` standard
output holds one JSON document and nothing else.  Exit codes: 0 valid, 1 a property failed, 2 unknown, 3 bad input or usage, or output that
cannot be written, 130 interrupted, 141 the reader of the output has gone.  Bad input is answered with one sentence, never with a
traceback; so every error that a reader of files or references may raise is a subclass of `ValueError` or `LookupError` of ours, and is
caught here and nowhere else.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path

from .arguments import BAD_INPUT, INTERRUPTED, UNREAD, parse
from .errors import is_bad_input
from .streams import abandon_output, open_closed, output_fails

__all__ = ["main"]


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command; returns the exit code."""
    open_closed()
    try:
        code = _run(arguments)
        sys.stdout.flush()
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)  # noqa: T201  # a command line's last word
        return INTERRUPTED
    except BrokenPipeError:
        abandon_output()  # whoever read it has gone, as `head` does
        return UNREAD
    except Exception as error:
        if isinstance(error, OSError) and output_fails():
            abandon_output()
            print(f"killpoint: standard output cannot be written: {error.strerror}", file=sys.stderr)  # noqa: T201
            return BAD_INPUT
        if not is_bad_input(error):
            raise
        print(f"killpoint: {error}", file=sys.stderr)  # noqa: T201
        return BAD_INPUT
    return code


def _run(arguments: Sequence[str] | None) -> int:
    try:
        options = parse(arguments)
    except SystemExit as ended:  # argparse: help was shown, or the usage was wrong
        return int(ended.code or 0)
    if getattr(options, "escapes", None):
        os.environ["KILLPOINT_ESCAPES"] = options.escapes  # processes that are started inherit it
    # A scenario is found from the folder one stands in, as `python -m` and pytest find modules.
    here = str(Path.cwd())
    if here not in sys.path and "" not in sys.path:
        sys.path.append(here)  # last, as what lies there may be called like a module of Python
    if options.command not in ("check", "convert"):
        from ..sim.platform import require_posix  # noqa: PLC0415

        require_posix(f"`killpoint {options.command}`")
    command = import_module(f".{options.command}", __package__)
    if options.command in ("check", "convert"):  # which have limits of their own
        return int(command.run(options))
    from .heartbeat import judging_limit, patient  # noqa: PLC0415  # heavy

    with patient(judging_limit(options)) as options.heartbeat:
        return int(command.run(options))
