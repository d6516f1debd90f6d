"""Support `--help` in the benchmarks that do not use argparse."""

import sys

__all__ = ["exit_on_help"]


def exit_on_help(text: str | None) -> None:
    """Print `text` and exit if the command line contains `-h` or `--help`."""
    if "-h" in sys.argv[1:] or "--help" in sys.argv[1:]:
        print(text)
        sys.exit(0)
