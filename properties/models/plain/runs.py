"""Run the methods of a model in given states, and detect a faulty model.

Every run is checked for a change before a refusal.  An **audit** also watches the calls of clocks and random sources, repeats the run
with its sets reversed, and compares a copy's answer with that of a replayed state.  The first runs of each method are audited, then a
sample, and all runs on copies that confirm a violation.  After many calls, only some audits replay.  All of them do once a copy has
differed from its original, or a method has used an object's address.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, ItemsView, Iterable, Iterator, KeysView, Mapping, ValuesView
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import Any, NoReturn

from ...history import FAIL, OK, render
from ...specification import Call, SpecificationError
from ...values.kinds import SCALARS
from .calls import Declaration, Methods, locate
from .choices import CURRENT, Attempt, Bindings, ExcludedValue, Placeholder, ValueNeeded, resolve
from .instances import REVERSED, WATCHED, CollisionError, InstanceCopier, find_form
from .references import References, is_installed
from .replays import Plan, Request, Snapshot, plan_replay
from .results import match_result
from .watching import CallWatch, call_watched, locate_error

__all__ = ["DivergenceError", "Run", "Runner", "Shortcut", "TooManyCasesError"]

FIRST_AUDITS, AUDIT_INTERVAL = 3, 128
"""Most faults show in a method's first runs.  An audit costs about ten runs, so the sample adds under a tenth."""

_ALWAYS_REPLAYED, _REPLAYED_PER_AUDIT = 100, 10
"""Replaying 100 calls about doubles the cost of an audit.  Deeper states are sampled, or a check would take quadratic time."""

_ITEMS_PER_CALL = 8
"""The items that could be copied in the time of one replayed call."""

MOST_RUNS = 20_000
"""The most runs of a method for one step of the model.  They take about a second."""

_CHOICE_ADVICE = "use any_value() for a value that the server picks, and any_of() for a free choice"

_NO_CHOICES = Attempt(("", None), (), {}, ())


class TooManyCasesError(SpecificationError):
    """One call has too many possible outcomes.  A check reports this as `unknown`."""


class DivergenceError(SpecificationError):
    """A replay has not given the answers that the search has seen, so a shortcut was wrong or the model is faulty."""


class Shortcut(Enum):
    """How much work a runner saves.  After a `DivergenceError`, a check starts again with the next member.

    - `COPY` reaches a state by copying the one before, for as long as copying works.
    - `MERGE` replays each state, and takes states with equal fingerprints to be the same.
    - `NONE` replays each state, and merges none.
    """

    COPY = auto()
    MERGE = auto()
    NONE = auto()


class Run:
    """One run of a method.

    Attributes:
        instance: The instance after the run.
        error: The exception that ended it.  `ValueNeeded` and `ExcludedValue` are not the model's answers.
        is_refusal: Whether the operation may refuse with that exception.
        place: The line that returned or raised as ` (file:line)`.  A return's line is known only in an audit.
    """

    def __init__(self, instance: Any, attempt: Attempt) -> None:
        self.instance, self.attempt = instance, attempt
        self.result: Any = None
        self.error: BaseException | None = None
        self.is_refusal = False
        self.place = ""

    def describe_answer(self) -> str:
        """Return a predicate for the method's name, such as `returns 3`."""
        if isinstance(self.error, ExcludedValue):
            return f"picks a value unlike {render(self.error.args[0])}"
        if isinstance(self.error, ValueNeeded):
            return f"computes with {self.error.args[0]!r}"
        return f"returns {render(self.result)}" if self.error is None else f"raises {type(self.error).__name__}"

    def summarize_answer(self, bound: Bindings | None = None) -> Hashable:
        """Return a value that is equal for runs with the same answer, after binding more placeholders."""
        return type(self.error).__name__, find_form(self.result, bound, is_ordered=False, names_types=True)

    def summarize(self, bound: Bindings | None = None) -> tuple[Hashable, Hashable]:
        """Return the same for the answer and the effect.  The effect is None if the instance has no fingerprint."""
        return self.summarize_answer(bound), find_form(self.instance, bound, is_ordered=False) if self.error is None else ()


def _list_answers(runs: Iterable[Run]) -> set[Hashable]:
    return {run.summarize_answer() for run in runs}


class Runner:
    """Runs the methods of one class during one check.

    Args:
        kind: The class.
        declared: The scenario's operations, or None for a recorded history.
        shortcut: See `Shortcut`.
        is_careful: Audit every run on a copy, watch the order of dicts, and try both results of comparing the size of a placeholder.

    Attributes:
        initial: The snapshot of a new instance.
        copies: Whether states are still reached by copying.
        count: The number of runs so far.
        copied: The number of items in the containers that those runs have copied, and the same cost of their replays.
        limit: The value of `count` at which a run raises `TooManyCasesError`.

    Raises:
        SpecificationError: from any method, if the model is faulty.
    """

    def __init__(self, kind: type, declared: Mapping[str, Declaration] | None, shortcut: Shortcut, *, is_careful: bool) -> None:
        self._kind, self._is_careful, self._is_recorded = kind, is_careful, declared is None
        self._merges = shortcut is not Shortcut.NONE
        self._requests: Counter[str] = Counter()
        self._first_answers: list[tuple[Snapshot, Request, Bindings, set[Hashable]]] = []
        self._spare: tuple[Hashable, Any] | None = None
        self._refusals_add_defaults = self._doubts_copies = False
        self.references = References(kind)
        self.copies = shortcut is Shortcut.COPY
        self.count = self.copied = self._restored_items = self._replay_credit = 0
        self.limit = MOST_RUNS
        instance = self.create(watch := CallWatch())
        if watch.impure:
            raise SpecificationError(f"{kind.__name__}() calls {watch.impure}, so it does not always start in the same state")
        self.methods = Methods(instance, declared, self.references.errors)
        self.initial = Snapshot(instance, None)
        self.restore(self.initial, {})  # this shows whether copying works
        self.release([self.initial], None)

    def create(self, watch: CallWatch | None = None) -> Any:
        """Return a new instance."""
        try:
            return self._kind() if watch is None else call_watched(self._kind, watch)
        except Exception as error:
            advice = "a model is created without arguments, so give `__init__` defaults, or subclass it"
            problem = f"raised {type(error).__name__}: {error}{locate_error(error)}"
            raise SpecificationError(f"{self._kind.__name__}() {problem}; {advice}") from error

    def restore(self, snapshot: Snapshot, bound: Bindings, replacements: Mapping[type, type] | None = None) -> Any:
        """Return an instance in the snapshot's state for one run.  Only a copy has the `replacements`.

        Raises:
            CollisionError: The bindings make two keys equal, or do not fit an earlier call.
        """
        if self.copies and snapshot.instance is not None:
            copier = InstanceCopier(bound, replacements or {})
            try:
                instance = copier.copy(snapshot.instance)
            except (CollisionError, MemoryError):
                raise
            except Exception:  # noqa: BLE001  # user code may raise anything
                self.copies = False
            else:
                self._restored_items = copier.items
                return instance
        spare, self._spare = self._spare, None
        if spare is not None and spare[0] == snapshot.describe(is_ordered=True) and bound.keys().isdisjoint(snapshot.placeholders):
            self._restored_items = 0
            return spare[1]
        self._restored_items = _ITEMS_PER_CALL * (snapshot.step.depth if snapshot.step else 1)
        return self._rebuild(snapshot, bound)

    def release(self, snapshots: Iterable[Snapshot], refused: Run | None) -> None:
        """Without copying, leave only the fingerprints in new snapshots.  The next run can use the last instance, and saves a replay."""
        if self.copies:
            return
        if refused is not None and self._merges and (form := find_form(refused.instance, is_ordered=True)):
            self._spare = form, refused.instance
        for snapshot in snapshots:
            instance = snapshot.instance
            if instance is not None:
                snapshot.instance = instance if self._merges else None
                snapshot.describe(is_ordered=False)
                self._spare = snapshot.describe(is_ordered=True), instance
                snapshot.instance = None

    def _rebuild(self, snapshot: Snapshot, bound: Bindings) -> Any:
        """Replay the calls of a snapshot on a new instance.  Compare their answers if the bindings give them new values."""
        later = {each: resolve(each, bound) for each in snapshot.placeholders if each in bound}
        instance = self.create()
        for step, attempt in plan_replay(snapshot.step, later):
            if step.is_refusal:
                continue
            run = self.call(instance, step.request, attempt)
            if later and not self.is_answer(run, step.call):
                raise CollisionError
            if run.error is not None:
                raise DivergenceError(f"{self._format_call(step.request)} {run.describe_answer()}{run.place} only when it is replayed")
        return instance

    def accepts(self, steps: Plan) -> bool:
        """Return True if one new instance gives the recorded answer to each call."""
        instance = self.create()
        for step, attempt in steps:
            target = instance
            if step.is_refusal and self._refusals_add_defaults:  # a refusal has no effect, even if it reads a `defaultdict`
                target = InstanceCopier({}, {}, shares=True).copy(instance)
            if not self.is_answer(self.call(target, step.request, attempt), step.call):
                return False
        return True

    def is_answer(self, run: Run, call: Call) -> bool:
        """Return True if a run may have given a call's answer.  A view of a recorded history lacks the name of the system's exception."""
        if run.error is None:
            return next(self.match(run, call, {}), None) is not None if call.outcome is OK else not call.known
        if not run.is_refusal or call.outcome is not FAIL:
            return run.is_refusal and not call.known
        return call.result is None or self.methods.is_same_refusal(call.function, call.result, run.error)

    def match(self, run: Run, call: Call, bound: Bindings, *, is_loose: bool = False) -> Iterator[Bindings]:
        """Yield the bindings under which the result of a run is the recorded one."""
        try:
            yield from match_result(run.result, call.result, bound, is_loose=is_loose)
        except (TypeError, ValueError, RecursionError) as error:
            problem = f"{run.describe_answer():.200}, which cannot be compared with {render(call.result):.200} ({error})"
            raise SpecificationError(f"{self._kind.__name__}.{call.function} {problem}: return lists, dicts and scalars") from None

    def run_all(self, snapshot: Snapshot, request: Request, bound: Bindings, *, audits: bool = False) -> list[Run]:
        """Return a run for each combination of the method's choices.  With `audits`, audit them whatever the replay costs."""
        number = self._requests[request.function] = self._requests[request.function] + 1
        replacements = WATCHED if self._is_careful else {}
        run_paths = partial(self._run_paths, snapshot, request, bound)
        if not (audits or (self._is_careful and self.copies) or number <= FIRST_AUDITS or number % AUDIT_INTERVAL == 0):
            return run_paths(replacements)
        if self._is_careful and self.copies:
            snapshot.describe(is_ordered=True)  # before a run can change it through data that the copy shares
        runs = run_paths(replacements, watch := CallWatch())
        if number <= FIRST_AUDITS:  # a later call may restore the first contents
            self.references.note_changes()
        else:
            self.references.note_assignments()
        if watch.impure:
            problem = f"calls {watch.impure}, which is not repeatable: {_CHOICE_ADVICE}.  A model has no clock"
            self.reject(snapshot, request, problem, "")
        outcomes = {run.summarize() for run in runs}
        answers = {answer for answer, _ in outcomes}
        backwards = {run.summarize() for run in run_paths(REVERSED)}
        if outcomes != backwards:
            again = run_paths({})
            if backwards != {run.summarize() for run in again} == {run.summarize() for run in run_paths({})}:
                self.reject(snapshot, request, "depends on the order of a set: return the set, sort it, or use any_of()")
            if answers != _list_answers(again):
                raise DivergenceError(f"{self._format_call(request)} has given two answers in one state")
        self._replay_credit += _REPLAYED_PER_AUDIT
        depth = snapshot.step.depth if snapshot.step else 0
        if self._is_careful and self.copies and not self._doubts_copies:
            self._doubts_copies = watch.has_used_address or not self._is_copied_exactly(snapshot)
        is_replayed = self.copies and (audits or self._doubts_copies or depth <= max(self._replay_credit, _ALWAYS_REPLAYED))
        if is_replayed:
            self._replay_credit = max(self._replay_credit - depth, 0)
            if not self._is_repeated(snapshot, request, bound, answers):
                raise DivergenceError(f"{self._format_call(request)} gives another answer on a copy than on a new instance")
        if number <= FIRST_AUDITS and (is_replayed or not self.copies):
            self._first_answers.append((snapshot, request, bound, answers))
        return runs

    def _is_copied_exactly(self, snapshot: Snapshot) -> bool:
        """Return True if a copy has the snapshot's first fingerprint.  It has not if it refers to its original, or a run has changed that."""
        return find_form(self.restore(snapshot, {}), is_ordered=True) == snapshot.describe(is_ordered=True)

    def _is_repeated(self, snapshot: Snapshot, request: Request, bound: Bindings, answers: set[Hashable]) -> bool:
        """Return True if a replayed state gives the same answers, or the bindings do not fit its calls."""
        try:
            return answers == _list_answers(self._run_paths(snapshot, request, bound, {}, replays=True))
        except CollisionError:
            return True

    def check_first_answers(self) -> None:
        """Raise `SpecificationError` if a new instance no longer gives an answer that one has given at the start of the check."""
        self.references.note_changes()
        self.limit = self.count + MOST_RUNS
        for snapshot, request, bound, answers in self._first_answers:
            with suppress(DivergenceError):  # an earlier call has changed its answer, which its own entry shows
                if not self._is_repeated(snapshot, request, bound, answers):
                    self.reject_unrepeatable(snapshot, request, "gives different answers")

    def _run_paths(
        self,
        snapshot: Snapshot,
        request: Request,
        bound: Bindings,
        replacements: Mapping[type, type],
        watch: CallWatch | None = None,
        *,
        replays: bool = False,
    ) -> list[Run]:
        runs = []
        paths: list[tuple[int, ...]] = [()]
        while paths:
            runs.append(run := self.run(snapshot, request, bound, paths.pop(), replacements, watch, replays=replays))
            if run.attempt.widths:
                paths += reversed(run.attempt.list_other_paths())
        return runs

    def run(
        self,
        snapshot: Snapshot,
        request: Request,
        bound: Bindings,
        path: tuple[int, ...],
        replacements: Mapping[type, type],
        watch: CallWatch | None = None,
        *,
        replays: bool = False,
    ) -> Run:
        """Run a method once in the snapshot's state.  With `replays`, the run only checks a copy, and is not charged.

        Raises:
            CollisionError: The bindings are impossible.
            TooManyCasesError: The limit is reached.
        """
        attempt = Attempt(request[:2], snapshot.placeholders, bound, path, snapshot.smaller, tries_orders=self._is_careful)
        if replays:
            return self.call(self._rebuild(snapshot, bound), request, attempt)
        self.charge(request)
        if snapshot.is_hidden:  # later states would fail in the same way, which is slow if they are nested too deeply
            self.copies = self._merges = False
        instance = self.restore(snapshot, bound, replacements)
        self.copied += self._restored_items
        if replacements and (not self.copies or snapshot.instance is None):
            instance = self._replace_containers(instance, replacements, attempt)
        run = self.call(instance, request, attempt, watch)
        if run.is_refusal and self._merges:
            self._check_refusal(snapshot, request, run)
        return run

    def _replace_containers(self, instance: Any, replacements: Mapping[type, type], attempt: Attempt) -> Any:
        """Return a replayed instance with other container types, if that keeps its fingerprint.  Otherwise assume the worst use."""
        if self._merges and (form := find_form(instance, is_ordered=True)):
            with suppress(RecursionError):
                replaced = InstanceCopier({}, replacements, shares=True).copy(instance)
                if find_form(replaced, is_ordered=True) == form:
                    return replaced
        attempt.has_seen_order = attempt.has_listed_keys = True
        return instance

    def _check_refusal(self, snapshot: Snapshot, request: Request, run: Run) -> None:
        """Reject a model that changes its state before a refusal.  Reading a `defaultdict` is no change."""
        first, after = run.attempt, find_form(run.instance, is_ordered=True)
        if after is None or after == snapshot.describe(is_ordered=True):
            return
        instance = self.restore(snapshot, first.bound)  # two instances may differ in a sentinel, so compare one with itself
        exact, loose = (find_form(instance, is_ordered=True, skips_defaults=skips) for skips in (False, True))
        again = Attempt(first.label, first.taken, first.bound, first.path, snapshot.smaller, tries_orders=first.tries_orders)
        self.call(instance, request, again)
        self._refusals_add_defaults |= exact != find_form(instance, is_ordered=True)
        if loose != find_form(instance, is_ordered=True, skips_defaults=True):
            problem = f"changes the state and then {run.describe_answer()}{run.place}"
            self.reject(snapshot, request, f"{problem}: a refusal has no effect, so check first, or return the error as a result", "")

    def charge(self, request: Request) -> None:
        """Count one run.  Raise `TooManyCasesError` at the limit."""
        self.count += 1
        if self.count > self.limit:
            advice = "give any_of() fewer options, and let replies show the system's choices"
            raise TooManyCasesError(f"{self._format_call(request)} has more than {MOST_RUNS:,} possible outcomes: {advice}")

    def call(self, instance: Any, request: Request, attempt: Attempt | None, watch: CallWatch | None = None) -> Run:
        """Run a method on an instance, which it may change."""
        run = Run(instance, attempt or _NO_CHOICES)
        method = getattr(instance, request.function)
        token = CURRENT.set(attempt)
        try:
            result = method(**request.keywords) if watch is None else call_watched(partial(method, **request.keywords), watch)
            run.result = result if type(result) in SCALARS or type(result) is Placeholder else _detach(result)
        except MemoryError:
            raise
        except (Exception, SystemExit, ValueNeeded, ExcludedValue) as error:  # noqa: BLE001  # user code may raise anything
            run.error = error
        finally:
            CURRENT.reset(token)
        if run.error is not None:
            is_users = self._is_recorded and not is_installed(type(run.error))
            run.is_refusal = isinstance(run.error, Exception) and (is_users or self.methods.is_refusal(request.function, run.error))
            run.place = locate_error(run.error)
            run.error.__traceback__ = None  # its frames would keep the search's states alive
        elif watch is not None:
            run.place = watch.returned
        return run

    def _format_call(self, request: Request) -> str:
        keywords = ", ".join(f"{name}={render(value)}" for name, value in request.keywords.items())
        return f"{self._kind.__name__}.{request.function}({keywords})"

    def format_state(self, snapshot: Snapshot) -> str:
        """Format the instance of a snapshot with its attributes."""
        try:
            instance = self._rebuild(snapshot, {}) if snapshot.instance is None else snapshot.instance
            instance = InstanceCopier({}, {}, shares=True).copy(instance)  # `render` knows only the ordinary containers
        except (DivergenceError, RecursionError):
            return f"{self._kind.__name__}(...)"
        kind: Any = type(instance)
        if kind.__repr__ is not object.__repr__ or not hasattr(instance, "__dict__"):
            return render(instance)
        return f"{kind.__name__}({', '.join(f'{name}={render(value)}' for name, value in vars(instance).items())})"

    def reject_unrepeatable(self, snapshot: Snapshot, request: Request, answers: str) -> NoReturn:
        """Raise the `SpecificationError` for two new instances that answer the same calls differently."""
        cause = f"Create all state in __init__, and {_CHOICE_ADVICE}"
        if change := next(iter(self.references.changed.values()), None):
            cause = f"The model changes {change.name}, which all instances share: create the state in __init__"
        self.reject(snapshot, request, f"{answers} on two new instances after the same calls.  {cause}")

    def reject(self, snapshot: Snapshot, request: Request, problem: str, place: str | None = None) -> NoReturn:
        """Raise the `SpecificationError` for a faulty model.  The default `place` is the method's first line."""
        if place is None:
            place = locate(getattr(self._kind, request.function, None))
        state = self.format_state(snapshot)
        raise SpecificationError(f"the model is faulty: {self._format_call(request)}{place} {problem}.  The state was {state:.500}")


def _detach(result: object) -> object:
    """Return the items of an iterator or of a view of a dict, which cannot be copied.  Return any other result unchanged."""
    if isinstance(result, KeysView):
        return set(result)
    if isinstance(result, ItemsView):
        return dict(result)
    return list(result) if isinstance(result, Iterator | ValuesView) else result
