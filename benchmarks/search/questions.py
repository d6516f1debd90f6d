"""Measure the CPU time of each question about a saved schedule, as a multiple of a plain replay.

    python -m benchmarks.search.questions FILE FUNCTION VARIABLE

`lines` asks about FUNCTION, and `writes` about VARIABLE.  Each figure is the best of three runs after the imports.
"""

import time
import timeit
from collections.abc import Callable
from functools import partial

import killpoint
from benchmarks.support.command import Parser


def measure(work: Callable[[], object]) -> float:
    """Return the least CPU seconds of three calls."""
    return min(timeit.repeat(work, timer=time.process_time, number=1, repeat=3))


def main() -> None:
    """Print one line for each question."""
    parser = Parser(__doc__)
    parser.add_argument("file", help="a saved schedule")
    parser.add_argument("function", help="the subject of `lines`")
    parser.add_argument("variable", help="the subject of `writes`")
    options = parser.parse_args()
    run = killpoint.load(options.file)
    plain = measure(partial(killpoint.load, options.file, run.scenario))
    print(f"replay  {plain:.3f} s")
    for question in (("calls",), ("lines", options.function), ("writes", options.variable), ("errors",)):
        try:
            print(f"{question[0]:7} {measure(partial(run.ask, *question)) / plain:.1f} times")
        except ValueError as error:
            parser.error(str(error))


if __name__ == "__main__":
    main()
