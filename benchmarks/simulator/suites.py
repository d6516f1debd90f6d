"""Put `@pytest.mark.killpoint` on a seeded sample of another project's tests, and count the results.

    python -m benchmarks.simulator.suites ../janus --pytest "tests --ignore tests/test_benchmarks.py"

Install the project and the packages of its tests first.  The sample also runs plainly, on the real machine, so read the tests, and leave
out those that reach or listen beyond loopback.  Of the tests that pass plainly, each gets one result:

    equal     It passes with the marker too.
    refused   Killpoint says that it cannot simulate or repeat the test, or the test skips itself in a host.
    failed    It fails with the marker.  This is a false alarm, unless the report shows a real race.
    error     Killpoint's own code raises, or the process dies or exceeds --timeout.

All tests of a mode share one process, so state that a marked test leaves behind counts too.  The results and their reasons go to a file
of JSON lines.  The same command resumes from that file; delete it to measure again.
"""

import json
import os
import shlex
import subprocess
import sys
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path
from random import Random

from benchmarks.support.command import Parser, Table, parse_count

SCRIPT = Path(__file__).with_name("_sampled_session.py")
RESULTS = {"passed": "equal", "refused": "refused", "skipped": "refused", "failed": "failed", "error": "error"}
_POLL = 0.2
_EXIT = 5.0
"""The seconds that a process gets after its last test.  A thread that a test has left behind may keep it alive."""


class Suite:
    """The tests of one project, and the file of their results."""

    def __init__(self, options: Namespace) -> None:
        self._options = options
        key = sha256(repr((options.pytest, options.seed, options.examples)).encode()).hexdigest()[:8]
        self.file = (options.folder / f"killpoint-suite-{key}.jsonl").resolve()
        self.log = self.file.with_suffix(".log")
        self.file.touch()

    def _read_rows(self) -> list[dict[str, str]]:
        lines = self.file.read_text(encoding="utf-8").split("\n")[:-1]  # the last one may be half written
        return [json.loads(line) for line in lines]

    def read_outcomes(self, mode: str) -> dict[str, str]:
        """Return the outcome of each test that has finished in a mode."""
        return {row["test"]: row["outcome"] for row in self._read_rows() if row["mode"] == mode and row["outcome"] != "started"}

    def draw_sample(self) -> list[str]:
        """Return the sampled tests.  A larger sample contains a smaller one."""
        if not self.read_outcomes("collect"):
            self._run_session("collect", [], "--collect-only")
        tests = sorted(self.read_outcomes("collect"))
        if not tests:
            sys.exit(f"pytest has collected no tests in {self._options.folder}: see {self.log}")
        Random(self._options.seed).shuffle(tests)
        return tests[: self._options.sample]

    def run(self, mode: str, tests: Sequence[str]) -> dict[str, str]:
        """Run the tests that have no result in a mode yet, and return the outcomes of all."""
        while missing := [test for test in tests if test not in self.read_outcomes(mode)]:
            before = len(self._read_rows())
            self._run_session(mode, missing, f"--killpoint-seed={self._options.seed}", f"--killpoint-examples={self._options.examples}")
            rows = self._read_rows()[before:]
            if not rows:
                sys.exit(f"pytest has not run {missing[0]}: see {self.log}")
            if rows[-1]["outcome"] == "started":
                with self.file.open("a", encoding="utf-8") as file:
                    print(json.dumps({**rows[-1], "outcome": "error", "reason": "the process died or took too long"}), file=file)
        outcomes = self.read_outcomes(mode)
        return {test: outcomes[test] for test in tests}

    def _run_session(self, mode: str, tests: Sequence[str], *arguments: str) -> None:
        command = [sys.executable, SCRIPT, self.file, mode, *shlex.split(self._options.pytest), *arguments]
        environment = {**os.environ, "KILLPOINT_SHRINKING": "0"}
        with self.log.open("ab") as log:
            process = subprocess.Popen(command, cwd=self._options.folder, env=environment, stdin=subprocess.PIPE, stdout=log, stderr=log)
        try:
            assert process.stdin is not None
            with process.stdin:
                process.stdin.write(json.dumps(tests).encode())
            self._show_progress(process, mode, tests)
        finally:
            process.kill()
            process.wait()

    def _show_progress(self, process: subprocess.Popen[bytes], mode: str, tests: Sequence[str]) -> None:
        """Print each result, until the process ends or one test takes too long."""
        shown: set[str] = set()
        due = time.monotonic() + self._options.timeout
        is_running = True
        while is_running and time.monotonic() < due:
            time.sleep(_POLL)
            is_running = process.poll() is None
            for test, outcome in self.read_outcomes(mode).items():
                if test in tests and test not in shown:
                    shown.add(test)
                    due = time.monotonic() + (self._options.timeout if len(shown) < len(tests) else _EXIT)
                    print(f"{mode} {len(shown)}/{len(tests)} {outcome}: {test}", file=sys.stderr, flush=True)


def main() -> None:
    """Print the counts, and the tests whose result has changed."""
    parser = Parser(__doc__)
    parser.add_argument("folder", type=Path, help="the folder in which the project runs pytest")
    parser.add_argument("--pytest", default="", metavar="ARGUMENTS", help="the arguments that select its tests, as one string")
    parser.add_argument("--sample", type=parse_count, default=30, help="the number of tests (default: 30)")
    parser.add_argument("--examples", type=parse_count, default=20, help="the runs of each marked test (default: 20)")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the sample and of the schedules (default: 1)")
    parser.add_argument("--timeout", type=parse_count, default=120, help="the real seconds for one test (default: 120)")
    options = parser.parse_args()
    if not options.folder.is_dir():
        parser.error(f"there is no folder {options.folder}")
    suite = Suite(options)
    plain = suite.run("plain", suite.draw_sample())
    marked = suite.run("marked", [test for test, outcome in plain.items() if outcome == "passed"])
    counts = Counter(RESULTS[outcome] for outcome in marked.values())
    kinds = list(dict.fromkeys(RESULTS.values()))
    table = Table("project", "sampled", "pass plainly", *kinds)
    table.add_row(options.folder.resolve().name, len(plain), len(marked), *(counts[kind] for kind in kinds))
    print()
    for test, outcome in sorted(marked.items()):
        if outcome != "passed":
            print(f"{RESULTS[outcome]}: {test}")
    print(f"The reasons are in {suite.file}")


if __name__ == "__main__":
    main()
