"""Check that the tests catch each listed mistake in the code that decides a result.

    python -m benchmarks.suite.mistakes

The list is benchmarks/suite/mistakes.toml.  The command first runs the named tests in an unchanged copy of the checkout, where they
must pass.  It then makes one mistake at a time in that copy, and one of the entry's tests must fail.
Only tests that every run of CI includes count.  A test that hangs, or a module that cannot be imported, catches nothing.

To find the test for a new entry, give its name and some candidates: `NAME --tests tests/sim/faults`.

The exit code is 0 if all mistakes are caught, and 1 if one survives.  It is 2 if an entry does not fit the source, or if one of its
tests does not pass without the mistake.  After an interruption, the command prints the names that remain.
"""

import os
import signal
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from queue import SimpleQueue

from msgspec.structs import replace

from benchmarks import ROOT
from benchmarks.support.command import Parser, parse_count

from ._copy import Copy, Run
from ._entries import LIST, Mistake, RefusalError, check_entries, read_mistakes


def check_tests(copy: Copy, mistakes: list[Mistake], seconds: float) -> None:
    """Raise RefusalError unless the tests of all mistakes pass in an unchanged copy."""
    tests = sorted({test for mistake in mistakes for test in mistake.tests})
    run = copy.run_tests(tests, seconds * len(tests))
    if run.failed:
        raise RefusalError(f"these tests fail without a mistake; repair them first: {' '.join(run.failed)}")
    if not run.passed:
        raise RefusalError(f"no test passed without a mistake; correct the tests in {LIST}:\n{run.output}")
    for test in tests:
        if not any(is_within(passed, test) for passed in run.passed):
            raise RefusalError(f"{test} is skipped, or CI does not always run it; install its extra, or name another test in {LIST}")


def is_within(test: str, selection: str) -> bool:
    """Return True if the node id `test` is `selection`, or belongs to that function, class, module or folder."""
    parent = selection.removesuffix("/")
    return test == parent or test.startswith((f"{parent}[", f"{parent}::", f"{parent}/"))


def try_mistakes(checkout: Path, mistakes: list[Mistake], jobs: int, seconds: float) -> Iterator[tuple[Mistake, Run]]:
    """Yield each mistake with the run of its tests, in order.  Each job has its own copy of the checkout."""
    stop = threading.Event()
    idle: SimpleQueue[Copy] = SimpleQueue()

    def try_one(mistake: Mistake) -> Run:
        copy = idle.get()
        try:
            with copy.apply(mistake):
                return copy.run_tests(mistake.tests, seconds, "--exitfirst")
        finally:
            idle.put(copy)

    with tempfile.TemporaryDirectory(prefix="mistakes-") as scratch:
        copies = [Copy(checkout, Path(scratch, str(job)), stop) for job in range(jobs)]
        print("running the tests without a mistake", file=sys.stderr)
        check_tests(copies[0], mistakes, seconds)
        for copy in copies:
            idle.put(copy)
        pool = ThreadPoolExecutor(jobs)
        try:
            yield from zip(mistakes, pool.map(try_one, mistakes), strict=True)
        finally:
            stop.set()
            pool.shutdown(cancel_futures=True)


def describe_result(mistake: Mistake, run: Run) -> str:
    """Return the line that names the failed test, or the effect of a mistake that survived."""
    if run.failed:
        return f"{mistake.name} is caught by {run.failed[0]}"
    if not run.has_ended:
        return f"{mistake.name} SURVIVES, because its tests did not end; name a test that fails, or raise --limit"
    if not run.passed:
        return f"{mistake.name} SURVIVES, because no test ran:\n{run.output}"
    return f"{mistake.name} SURVIVES in {mistake.path}: {mistake.effect}"


def select_mistakes(listed: list[Mistake], names: list[str], tests: list[str] | None) -> list[Mistake]:
    """Return the named mistakes, or all without a name.  `tests` replaces their tests."""
    by_name = {mistake.name: mistake for mistake in listed}
    for name in names:
        if name not in by_name:
            raise RefusalError(f"no mistake is named {name!r}; choose from {LIST}")
    selected = [by_name[name] for name in dict.fromkeys(names or by_name)]
    if not selected:
        raise RefusalError(f"{LIST} has no mistake; add one")
    if tests is None:
        return selected
    return [replace(mistake, tests=tuple(tests)) for mistake in selected]


def main() -> int:
    """Check the list, and return the exit code."""
    parser = Parser(__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="check only these mistakes (default: all)")
    parser.add_argument("--tests", nargs="+", metavar="PATH", help="run these tests instead of the listed ones")
    parser.add_argument("--jobs", type=parse_count, default=os.cpu_count() or 1, help="the mistakes to try at once (default: all cores)")
    parser.add_argument("--limit", type=parse_count, default=180, metavar="SECONDS", help="the time for one mistake (default: 180)")
    parser.add_argument("--checkout", type=Path, default=ROOT, help="the checkout to measure (default: this one)")
    options = parser.parse_args()
    mistakes: list[Mistake] = []
    survivors = []
    done = 0
    try:
        mistakes = select_mistakes(read_mistakes(options.checkout), options.names, options.tests)
        check_entries(options.checkout, mistakes)
        with closing(try_mistakes(options.checkout, mistakes, min(options.jobs, len(mistakes)), options.limit)) as results:
            for mistake, run in results:
                done += 1
                if not run.failed:
                    survivors.append(mistake)
                print(f"{done}/{len(mistakes)} {describe_result(mistake, run)}", flush=True)
    except RefusalError as error:
        print(error, file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("interrupted; to resume, give these names:", *(mistake.name for mistake in survivors + mistakes[done:]), file=sys.stderr)
        return 130
    print(f"{done - len(survivors)} of {done} mistakes are caught")
    return 1 if survivors else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # pytest has its own session, so this process must end it
    sys.exit(main())
