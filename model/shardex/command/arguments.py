"""The arguments of `shardex`.  This module does not import numpy, so that `shardex --help` is fast."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

from ..names import escape

__all__ = ["BAD_INPUT", "FAILED", "GOOD", "INTERRUPTED", "parse"]

GOOD, FAILED, BAD_INPUT, INTERRUPTED = 0, 1, 3, 130

_CODES = "exit codes: 0 good, 1 something does not hold, 3 bad input or usage, 130 interrupted"
_FILE = "vectors with ids: .npy, .npz, or JSON Lines with objects such as {\"id\": \"a\", \"vector\": [0.1, 0.2]}"


class _Parser(argparse.ArgumentParser):
    """A parser that exits with code 3 on a usage error, as for other bad input."""

    def error(self, message: str) -> NoReturn:
        self.exit(BAD_INPUT, f"{self.prog}: {escape(message)}; see {self.prog} --help\n")


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the command line.

    Raises:
        SystemExit: Help was shown (code 0), or the usage is wrong (code 3).
    """
    parser = _Parser(prog="shardex", description="A vector index that survives crashes at any point.", epilog=_CODES)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", parser_class=_Parser, required=True)

    def add(name: str, does: str) -> argparse.ArgumentParser:
        command: argparse.ArgumentParser = commands.add_parser(name, help=does, description=f"{does[0].upper()}{does[1:]}.", epilog=_CODES)
        command.add_argument("index", type=Path, metavar="INDEX", help="the directory of the index")
        command.add_argument("--json", action="store_true", help="one JSON document instead of text")
        return command

    build = add("build", "make an index out of files")
    build.add_argument("files", type=Path, nargs="+", metavar="FILE", help=_FILE)
    build.add_argument("--first", type=int, default=0, metavar="N", help="the id of the first row that has none (0)")
    build.add_argument("--shard-size", type=int, default=10_000, metavar="N", help="postings that a shard holds at most (10000)")
    build.add_argument("--slop", type=int, default=3, metavar="N", help="shards that a search looks at (3)")
    more = add("add", "add what is in files; what has the id, start and length of something older replaces it")
    more.add_argument("files", type=Path, nargs="+", metavar="FILE", help=_FILE)
    more.add_argument("--first", type=int, metavar="N", help="the id of the first row that has none; else such rows are refused")
    more.add_argument("--replace", action="store_true", help="remove everything else that these documents had")
    search = add("search", "find the nearest vectors")
    search.add_argument("query", metavar="QUERY", help="a vector such as '[0.1, 0.2]', or a file of vectors")
    search.add_argument("-k", type=int, default=10, metavar="N", help="how many are wanted (10)")
    search.add_argument("--slop", type=int, metavar="N", help="shards to look at; more find more (that of the index)")
    search.add_argument("--exact", action="store_true", help="look at all shards")
    remove = add("remove", "remove documents")
    remove.add_argument("documents", nargs="+", metavar="ID", help="as `search` shows them")
    recover = add("recover", "bring an index back after a crash; what is damaged is given up, and reported")
    recover.add_argument("--strict", action="store_true", help="refuse a damaged index, and leave it as it is")
    recover.add_argument("--vector-size", type=int, metavar="N", help="numbers in a vector; needed only if nothing but the log is left")
    add("verify", "read everything, and say what is wrong")
    add("stats", "show an index in numbers")
    return parser.parse_args(arguments)
