"""Measure the tests: make one-line mistakes in a copy of the checkout, and count those that a test notices.

    python -m benchmarks.suite.mutations --seed 1 --count 100 --until matching

A mutation deletes a statement, drops an operand of `and` or `or`, or changes an operator, a constant, `min`, `max`, `any` or `all`.
The areas take turns, and a larger count extends the same sample.  The tests run in stages, and stop at the first failure:

    quick      the quick tests in the folders that match the module
    matching   the other tests that CI runs in those folders
    ci         the tests that CI runs in all folders but tests/project, which can take half an hour for each survivor

Tests marked `real_time` never run, because they can fail by chance.  Each selection of tests must first pass without a mutation.
A mutation that reaches the time limit is counted separately.  Read each survivor: some change no behaviour.

The same command resumes an interrupted run, and a later stage runs only for the survivors.  Any change to the checkout starts afresh,
so give --only to repeat the survivors after adding tests.  The exit code is 2 if nothing can be measured, and 0 despite survivors.
"""

import re
import signal
import sys
import tempfile
from collections import Counter
from enum import StrEnum
from pathlib import Path

import msgspec

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count

from ._copy import Copy, RefusalError
from ._operators import Mutation
from ._sample import AREAS, STAGES, Step, draw_sample, list_steps


class Outcome(StrEnum):
    """The effect of a mutation on some tests."""

    CAUGHT = "caught"
    TIMED_OUT = "timed out"
    SURVIVED = "survived"


class Result(msgspec.Struct):
    """One run of pytest.  `mutation` is None for a baseline, and `test` names the failed test."""

    mutation: Mutation | None
    step: Step
    outcome: Outcome
    seconds: float
    test: str = ""


class Judge:
    """Runs the tests for mutations, and stores each result in the file `journal`.  `limit` is in seconds."""

    def __init__(self, copy: Copy, journal: Path, limit: int | None) -> None:
        self._copy = copy
        self._journal = journal
        self._limit = limit
        stored = msgspec.json.decode(journal.read_bytes(), type=list[Result]) if journal.exists() else []
        self._results = {(result.mutation, result.step): result for result in stored}

    def judge(self, mutation: Mutation, last_stage: str) -> Result:
        """Return the first result that is not a pass, or else the last result."""
        result = None
        for step in list_steps(self._copy.root, mutation.path, last_stage):
            result = self._run_step(mutation, step)
            if result.outcome is not Outcome.SURVIVED:
                break
        if result is None:
            raise RefusalError(f"no folder in tests/ matches {mutation.path}; add one to AREAS")
        return result

    def _run_step(self, mutation: Mutation, step: Step) -> Result:
        baseline = self._run_baseline(step)
        limit = self._limit or 2 * baseline.seconds + 20
        known = self._results.get((mutation, step))
        if known is not None and (known.outcome is not Outcome.TIMED_OUT or known.seconds >= limit):
            return known
        with self._copy.mutate(mutation):
            run = self._copy.run_tests(step, limit)
        if run.exit_code is None:
            return self._store(Result(mutation, step, Outcome.TIMED_OUT, run.seconds))
        if run.has_passed:
            return self._store(Result(mutation, step, Outcome.SURVIVED, run.seconds))
        failed = re.search(r"(?m)^(?:FAILED|ERROR) (tests/\S+)", run.output)
        test = failed[1] if failed else f"exit code {run.exit_code}"
        return self._store(Result(mutation, step, Outcome.CAUGHT, run.seconds, test))

    def _run_baseline(self, step: Step) -> Result:
        if (None, step) not in self._results:
            print(f"without a mutation: {step}", file=sys.stderr)
            run = self._copy.run_tests(step, None)
            if not run.has_passed:
                raise RefusalError(f"{step} fails without a mutation; fix that first:\n{run.output[-3000:]}")
            self._store(Result(None, step, Outcome.SURVIVED, run.seconds))
        baseline = self._results[None, step]
        if self._limit is not None and baseline.seconds >= self._limit:
            raise RefusalError(f"{step} takes {baseline.seconds:.0f} s without a mutation; raise --limit")
        return baseline

    def _store(self, result: Result) -> Result:
        self._results[result.mutation, result.step] = result
        self._journal.parent.mkdir(parents=True, exist_ok=True)
        draft = self._journal.with_suffix(".draft")
        draft.write_bytes(msgspec.json.encode(list(self._results.values())))
        draft.replace(self._journal)
        return result


def print_report(sample: dict[int, Mutation], outcomes: dict[int, Outcome]) -> None:
    """Print each mutation that was not caught as a diff, and then the counts."""
    counts: dict[str, Counter[Outcome]] = {}
    for number, outcome in outcomes.items():
        area = next(area for area in AREAS if sample[number].path.startswith(f"{area}/"))
        counts.setdefault(area, Counter())[outcome] += 1
        if outcome is not Outcome.CAUGHT:
            print(f"mutation {number} {outcome}\n{sample[number].format_diff()}\n")
    counts["all"] = Counter(outcomes.values())
    table = Table("area", *Outcome)
    for area, count in counts.items():
        table.add_row(area, *(count[outcome] for outcome in Outcome))


def main() -> int:
    """Judge a sample of mutations, and return the exit code."""
    parser = Parser(__doc__)
    parser.add_cases(AREAS)
    parser.add_argument("--seed", type=int, default=1, help="chooses the mutations (default: 1)")
    parser.add_argument("--count", type=parse_count, default=100, help="the size of the sample (default: 100)")
    parser.add_argument("--only", type=parse_count, nargs="+", metavar="NUMBER", help="judge only these mutations of the sample")
    parser.add_argument("--until", choices=STAGES, default="quick", help="the last stage of tests (default: quick)")
    limit_help = "the time limit of each run of pytest with a mutation (default: twice the time without it, plus 20)"
    parser.add_argument("--limit", type=parse_count, metavar="SECONDS", help=limit_help)
    parser.add_argument("--checkout", type=Path, default=ROOT, help="the checkout to measure (default: this one)")
    options = parser.parse_args()
    if not options.checkout.is_dir():
        parser.error(f"{options.checkout} is not a folder")
    sample: dict[int, Mutation] = {}
    outcomes: dict[int, Outcome] = {}
    try:
        with tempfile.TemporaryDirectory(prefix="mutations-") as scratch:
            copy = Copy(options.checkout, Path(scratch))
            for area in options.cases:
                copy.check_import(area)
            sample = dict(enumerate(draw_sample(copy.root, options.cases, options.seed, options.count), 1))
            numbers = options.only or list(sample)
            if not sample.keys() >= set(numbers):
                parser.error(f"the sample has only {len(sample)} mutations; raise --count")
            judge = Judge(copy, options.checkout / ".killpoint" / "mutations" / f"{copy.digest}.json", options.limit)
            for number in numbers:
                mutation = sample[number]
                result = judge.judge(mutation, options.until)
                outcomes[number] = result.outcome
                print(f"{number}/{len(sample)} {mutation.path}:{mutation.line} {result.outcome} {result.test}".strip(), file=sys.stderr)
    except RefusalError as error:
        print(error, file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print_report(sample, outcomes)
        print("interrupted; the same command resumes", file=sys.stderr)
        return 130
    print_report(sample, outcomes)
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # pytest has its own session, so this process must end it
    sys.exit(main())
