"""The `shardex` command, which builds, updates, searches and recovers an index.

Results go to standard output, and progress and errors to standard error.  With `--json`, standard output holds one JSON document.

Exit codes: 0 success, 1 damage or data loss found, 3 bad input or a failed write, 130 interrupted.
"""

import os
import sys
from collections.abc import Sequence

from ....properties._support.output_encoding import escape_unencodable
from ..names import escape
from .arguments import BAD_INPUT, INTERRUPTED, parse
lazy from ...wal.ordinary import CAN_LOCK

__all__ = ["main"]


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    escape_unencodable()
    try:
        options = parse(arguments)
    except SystemExit as ended:  # argparse: help was shown, or the usage was wrong
        return int(ended.code or 0)
    if not CAN_LOCK:
        return _print_error("this system has no POSIX file locks, which an index needs: run it on Linux, or in WSL on Windows")
    try:
        from ..errors import ShardexError  # noqa: PLC0415
        from . import work  # noqa: PLC0415  # imports numpy, which `--help` does not need
    except ModuleNotFoundError as error:
        if error.name != "numpy":
            raise
        return _print_error("numpy is not installed: it comes with the extra `shardex`, pip install 'killpoint[shardex]'")
    try:
        code = work.COMMANDS[options.command](options)
        sys.stdout.flush()
    except KeyboardInterrupt:
        _print_error("interrupted")
        return INTERRUPTED
    except ShardexError as error:
        return _print_error(str(error))
    except BrokenPipeError:  # the reader closed the pipe, as `head` does
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except MemoryError:
        return _print_error("there is not enough memory for this")
    except OSError as error:
        return _print_error(f"{error.filename}: {error.strerror}" if error.filename else str(error.strerror or error))
    return code


def _print_error(sentence: str) -> int:
    print(f"shardex: {escape(sentence)}", file=sys.stderr)  # noqa: T201  # the command's error output
    return BAD_INPUT
