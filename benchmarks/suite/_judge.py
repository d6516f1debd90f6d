"""Judge many mutations with one run of the tests, by adaptive group testing.

All mutations of a group are applied together.  A test that fails is repeated without any, and then with halves of the group.  A mutation
is caught only if a test passes without any mutation and fails with that mutation alone.  Survivors continue with the remaining tests.

Mutations can mask each other, and a test may fail only after other tests.  Both can only leave a mutation a survivor.
A test that fails by chance can count as a catch, so each catch is printed with its test.
"""

import sys
from collections import Counter, defaultdict
from collections.abc import Sequence
from enum import StrEnum
from pathlib import Path

import msgspec

from ._copy import Copy, RefusalError, Run
from ._operators import Mutation
from ._sample import Step


class Outcome(StrEnum):
    """The effect of a mutation on some tests."""

    CAUGHT = "caught"
    TIMED_OUT = "timed out"
    SURVIVED = "survived"


class Entry(msgspec.Struct):
    """The outcome of tests or whole steps for each of some mutations.  Without mutations, the tests fail by themselves."""

    mutations: list[Mutation]
    outcome: Outcome
    tests: list[str]


class Judge:
    """Runs the tests for mutations, and stores each result in the file `journal`.  A test is suspect after `limit` seconds.

    Attributes:
        broken: The tests that fail without a mutation.
    """

    def __init__(self, copy: Copy, journal: Path, limit: float) -> None:
        self._copy = copy
        self._journal = journal
        self._limit = limit
        self._entries: list[Entry] = []
        self._noticed: dict[Mutation, Entry] = {}
        self._survived: defaultdict[Mutation, set[str]] = defaultdict(set)
        self.broken: set[str] = set()
        if journal.exists():
            for entry in msgspec.json.decode(journal.read_bytes(), type=list[Entry]):
                self._add(entry)

    def get_result(self, mutation: Mutation) -> tuple[Outcome, str]:
        """Return a mutation's outcome so far, and the test that has noticed it."""
        entry = self._noticed.get(mutation)
        return (Outcome.SURVIVED, "") if entry is None else (entry.outcome, entry.tests[0])

    def list_survivors(self, mutations: Sequence[Mutation]) -> list[Mutation]:
        """Return the mutations that no test has noticed so far."""
        return [mutation for mutation in mutations if mutation not in self._noticed]

    def run_step(self, step: Step, mutations: Sequence[Mutation]) -> None:
        """Run a step for the survivors that it has not judged yet.  Mutations of one line go into different groups."""
        groups: defaultdict[int, list[Mutation]] = defaultdict(list)
        lines: Counter[tuple[str, int]] = Counter()
        for mutation in self.list_survivors(mutations):
            if str(step) not in self._survived[mutation]:
                lines[mutation.path, mutation.line] += 1
                groups[lines[mutation.path, mutation.line]].append(mutation)
        for group in groups.values():
            print(f"{step} with {len(group)} of the mutations", file=sys.stderr)
            self._run_group(step, group)

    def _run_group(self, step: Step, group: list[Mutation]) -> None:
        suspects: list[str] = []
        while group := self.list_survivors(group):
            settled = self.broken | set.intersection(*(self._survived[mutation] for mutation in group))
            with self._copy.mutate(group):
                run = self._copy.run_tests(step, self._limit, only=suspects, skipped=settled)
            self._store(Entry(group, Outcome.SURVIVED, run.passed))
            failed = [test for test in run.failed if test not in settled]
            if failed:
                # One mutation usually explains all failures, so the others are first repeated without it.
                self._attribute(step, group, failed[0])
                suspects = failed[1:]
            elif suspects:
                suspects = []
            elif run.is_complete and self.broken.issuperset(run.failed):
                self._store(Entry(group, Outcome.SURVIVED, [str(step)]))
                return
            elif not run.passed:
                self._separate(step, group, run)
                return

    def _separate(self, step: Step, group: list[Mutation], run: Run) -> None:
        """Run a step for each half of a group with which it cannot be collected, although no single mutation is to blame."""
        if len(group) == 1 or step.path in self.broken:
            raise RefusalError(f"{step} cannot be collected; fix that first:\n{run.output[-3000:]}")
        for half in _halve(group):
            self._run_group(step, half)

    def _attribute(self, step: Step, group: list[Mutation], test: str) -> None:
        """Find the mutations that fail a test alone.  Cost: about two runs of the test for each halving and each such mutation."""
        baseline = self._copy.run_tests(step, 10 * self._limit, only=[test])
        if baseline.failed:
            self._store(Entry([], Outcome.CAUGHT, [test]))
            return
        is_file = "::" not in test  # it could not be collected
        if is_file or test in baseline.passed:  # otherwise only a mutation has given the test its id
            self._bisect(step, group, test, 2 * baseline.seconds + self._limit / 4)
        self._store(Entry(self.list_survivors(group), Outcome.SURVIVED, [test]))

    def _bisect(self, step: Step, group: list[Mutation], test: str, seconds: float) -> None:
        with self._copy.mutate(group):
            run = self._copy.run_tests(step, seconds, only=[test])
        if not run.failed:
            return
        if len(group) > 1:
            for half in _halve(group):
                self._bisect(step, half, test, seconds)
            return
        outcome = Outcome.TIMED_OUT if run.has_timed_out else Outcome.CAUGHT
        self._store(Entry(group, outcome, [test]))
        print(f"  {group[0].path}:{group[0].line} {outcome} {test}", file=sys.stderr)

    def _add(self, entry: Entry) -> None:
        self._entries.append(entry)
        if entry.outcome is Outcome.SURVIVED:
            for mutation in entry.mutations:
                self._survived[mutation].update(entry.tests)
        elif entry.mutations:
            self._noticed[entry.mutations[0]] = entry
        else:
            self.broken.update(entry.tests)

    def _store(self, entry: Entry) -> None:
        self._add(entry)
        self._journal.parent.mkdir(parents=True, exist_ok=True)
        draft = self._journal.with_suffix(".draft")
        draft.write_bytes(msgspec.json.encode(self._entries))
        draft.replace(self._journal)


def _halve(group: list[Mutation]) -> tuple[list[Mutation], list[Mutation]]:
    return group[: len(group) // 2], group[len(group) // 2 :]
