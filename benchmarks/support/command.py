"""The command line and the output of a benchmark."""

import argparse
from collections.abc import Collection
from fnmatch import fnmatchcase
from typing import Any


class Parser(argparse.ArgumentParser):
    """An argument parser whose help is the docstring of a command."""

    def __init__(self, description: str | None) -> None:
        super().__init__(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)

    def add_cases(self, names: Collection[str]) -> None:
        """Add the argument `cases`, which becomes the list of the selected names.  The help lists all names."""
        text = "the start of a case's name, in which * matches any text (default: all cases)"
        self.add_argument("cases", nargs="*", default=["*"], metavar="CASE", action=_SelectCases, const=names, help=text)
        self.epilog = "\n  ".join(["cases:", *names])


class _SelectCases(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, options: argparse.Namespace, patterns: Any, _flag: str | None = None) -> None:
        selected = []
        for pattern in patterns:
            matches = [name for name in self.const if fnmatchcase(name, f"{pattern}*")]
            if not matches:
                parser.error(f"no case starts with {pattern!r}; --help lists the cases")
            selected += matches
        options.cases = list(dict.fromkeys(selected))


def parse_count(text: str) -> int:
    """Parse an argument that must be a positive integer."""
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


class Table:
    """A Markdown table that prints each row at once, so that an interrupted benchmark keeps its results."""

    def __init__(self, *headings: str) -> None:
        self.add_row(*headings)
        self.add_row(*["---"] * len(headings))

    def add_row(self, *cells: object) -> None:
        """Print one row."""
        print("|", " | ".join(map(str, cells)), "|", flush=True)
