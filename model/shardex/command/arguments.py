"""The arguments of `shardex`.  This module does not import numpy, so that `shardex --help` is fast."""

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

from ..names import escape

__all__ = ["BAD_INPUT", "FAILED", "GOOD", "INTERRUPTED", "parse"]

GOOD, FAILED, BAD_INPUT, INTERRUPTED = 0, 1, 3, 130

_CODES = "exit codes: 0 success, 1 damage or data loss found, 3 bad input, usage or a failed write, 130 interrupted"
_FILE = 'vectors with ids: .npy, .npz, or JSON Lines with objects such as {"id": "a", "vector": [0.1, 0.2]}'


class _ArgumentParser(argparse.ArgumentParser):
    """A parser that exits with code 3 on a usage error, as for other bad input."""

    def error(self, message: str) -> NoReturn:
        self.exit(BAD_INPUT, f"{self.prog}: {escape(message)}; see {self.prog} --help\n")


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the command line.

    Raises:
        SystemExit: Help was shown (code 0), or the usage is wrong (code 3).
    """
    parser = _ArgumentParser(prog="shardex", description="A vector index that survives crashes at any point.", epilog=_CODES)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", parser_class=_ArgumentParser, required=True)

    def add(name: str, does: str) -> argparse.ArgumentParser:
        command: argparse.ArgumentParser = commands.add_parser(name, help=does, description=f"{does[0].upper()}{does[1:]}.", epilog=_CODES)
        command.add_argument("index", type=Path, metavar="INDEX", help="the directory of the index")
        command.add_argument("--json", action="store_true", help="print one JSON document instead of text")
        return command

    build = add("build", "create an index from files of vectors")
    build.add_argument("files", type=Path, nargs="+", metavar="FILE", help=_FILE)
    build.add_argument("--first", type=int, default=0, metavar="N", help="number rows without ids from N (default: 0)")
    build.add_argument("--shard-size", type=int, default=10_000, metavar="N", help="maximum postings per shard (default: 10000)")
    build.add_argument("--slop", type=int, default=3, metavar="N", help="default search effort, in shards' worth of postings (default: 3)")
    more = add("add", "add postings from files, replacing any with the same id, start and length")
    more.add_argument("files", type=Path, nargs="+", metavar="FILE", help=_FILE)
    more.add_argument("--first", type=int, metavar="N", help="number rows without ids from N (default: reject such rows)")
    more.add_argument("--replace", action="store_true", help="also remove all other postings of these documents")
    search = add("search", "find the nearest vectors")
    search.add_argument("query", metavar="QUERY", help="a vector such as '[0.1, 0.2]', or a file of vectors")
    search.add_argument("-k", type=int, default=10, metavar="N", help="number of results (default: 10)")
    search.add_argument("--slop", type=int, metavar="N", help="search effort; higher improves recall (default: the index's setting)")
    search.add_argument("--exact", action="store_true", help="compare the query with every posting")
    remove = add("remove", "remove documents")
    remove.add_argument("documents", nargs="+", metavar="ID", help="document ids, as `search` prints them")
    recover = add("recover", "recover an index after a crash, dropping and reporting any damaged data")
    recover.add_argument("--strict", action="store_true", help="fail on a damaged index and leave it unchanged")
    recover.add_argument("--vector-size", type=int, metavar="N", help="elements per vector; needed if only the log is left")
    add("verify", "check every file and report any damage")
    add("stats", "show statistics of an index")
    return parser.parse_args(arguments)
