"""The `civictrust` command, which runs and operates a cluster outside the simulator.

Each subcommand has its own module, which is imported on demand.  Results go to standard output and errors to standard error.  With
`--json`, standard output is one JSON document.  The errors listed in `errors.py` are printed without a traceback.

Exit codes: 0 success, 1 a check failed, 2 no answer in time, 3 bad input, 130 interrupted.

`installation.py` defines a cluster's files, and `cluster.py` sends requests to its processes.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.util import find_spec

from ....properties._support.output_encoding import escape_unencodable
from .arguments import BAD_INPUT, FAILED, INTERRUPTED, PREFIX, UNKNOWN, parse

__all__ = ["main"]


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one subcommand and return its exit code."""
    escape_unencodable()
    try:
        options = parse(arguments)
    except SystemExit as ended:  # argparse: help was shown, or the usage was wrong
        return int(ended.code or 0)
    if find_spec("fcntl") is None:
        print(f"{PREFIX}this system has no POSIX file locks: run it on Linux, or in WSL on Windows", file=sys.stderr)  # noqa: T201
        return BAD_INPUT
    try:
        command = import_module(f".{options.module}", __package__)
        code = int(command.run(options))
        sys.stdout.flush()
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)  # noqa: T201  # command-line output
        return INTERRUPTED
    except Exception as error:
        from .errors import UnhealthyError, describe_expected_error, unknown  # noqa: PLC0415  # imported late to keep start-up fast
        from .output import escape  # noqa: PLC0415

        sentence = describe_expected_error(error)
        if sentence is None:
            raise
        print(f"{PREFIX}{escape(sentence)}", file=sys.stderr)  # noqa: T201
        return FAILED if isinstance(error, UnhealthyError) else UNKNOWN if unknown(error) else BAD_INPUT
    return code
