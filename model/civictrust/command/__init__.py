"""The command `civictrust`: a cluster of real processes, and all that its operators do with it.

One module for each command, imported only when it is asked for.  Results go to standard output, complaints to standard error; with `--json`
standard output holds one JSON document.  Exit codes: 0 good, 1 something does not hold, 2 nobody could say in time, 3 bad input,
130 interrupted.  Whatever is wrong with what somebody gave is a `BadInputError` or another error that is listed in `errors.py`, and is
answered with its sentence.

`installation.py` says what the folders of a cluster hold, `cluster.py` asks its processes.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.util import find_spec

from .arguments import BAD_INPUT, FAILED, INTERRUPTED, UNKNOWN, parse

__all__ = ["main"]


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command; returns the exit code."""
    try:
        options = parse(arguments)
    except SystemExit as ended:  # argparse: help was shown, or the usage was wrong
        return int(ended.code or 0)
    if find_spec("fcntl") is None:
        print("civictrust: this system has no POSIX file locks: run it on Linux, or in WSL on Windows", file=sys.stderr)  # noqa: T201
        return BAD_INPUT
    try:
        command = import_module(f".{options.module}", __package__)
        code = int(command.run(options))
        sys.stdout.flush()
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)  # noqa: T201  # a command line's last word
        return INTERRUPTED
    except Exception as error:
        from .errors import UnhealthyError, sentence_of, unknown  # noqa: PLC0415  # knows the errors of all parts
        from .output import escape  # noqa: PLC0415

        sentence = sentence_of(error)
        if sentence is None:
            raise
        print(f"civictrust: {escape(sentence)}", file=sys.stderr)  # noqa: T201
        return FAILED if isinstance(error, UnhealthyError) else UNKNOWN if unknown(error) else BAD_INPUT
    return code
