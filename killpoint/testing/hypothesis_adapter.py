"""Every use of Hypothesis's private names, data formats and message texts.

Hypothesis has no upper bound in `pyproject.toml`, because it is released every few days.  Instead, importing this module checks that the
installed version has the parts that are used here.  `tests/project/test_tidy.py` lists the other modules that need one.
"""

from __future__ import annotations

import dataclasses
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from functools import partial, wraps
from pkgutil import resolve_name
from random import Random
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, TypeVar

import hypothesis
from hypothesis import settings
from hypothesis.errors import DidNotReproduce, InvalidArgument
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from hypothesis.strategies import SearchStrategy, sampled_from

if TYPE_CHECKING:
    from hypothesis.internal.conjecture.data import ConjectureData

_T = TypeVar("_T")
Function = Callable[..., Any]

OLDEST = (6, 139)
NEWEST_TESTED = (6, 179)

_SEED = "_hypothesis_internal_use_seed"
_REPRODUCE = "_hypothesis_internal_use_reproduce_failure"
_MARKS = tuple(f"hypothesis_stateful_{name}" for name in ("rule", "initialize_rule", "invariant", "preconditions"))
_PADDING = (b"",) * 1000
"""Choices that give the simplest values, because Hypothesis replaces a choice of the wrong type."""
_notes: ContextVar[list[str] | None] = ContextVar("notes", default=None)


class UnsupportedHypothesisError(ImportError):
    """The installed Hypothesis is too old, or has changed a private part that Killpoint uses."""


class StaleStepsError(Exception):
    """Saved steps cannot be repeated.  The message is the reason."""


# -- the check of the installed version -------------------------------------------------------------


def _make_error(problem: str) -> UnsupportedHypothesisError:
    known = "hypothesis>={}.{},<{}.{}".format(*OLDEST, NEWEST_TESTED[0], NEWEST_TESTED[1] + 1)
    return UnsupportedHypothesisError(f"Killpoint cannot use Hypothesis {hypothesis.__version__}: {problem}; run pip install '{known}'")


def _find(name: str) -> Any:
    """Return a private object, given as `module:attribute` below `hypothesis`."""
    try:
        return resolve_name(f"hypothesis.{name}")
    except (ImportError, AttributeError):
        raise _make_error(f"it has no hypothesis.{name.replace(':', '.')}") from None


def _check_state_machines() -> None:
    """Build a small machine, and look for the attributes that this module reads and writes."""
    members: dict[str, Any] = {
        "step": rule()(lambda _: None),
        "start": initialize()(lambda _: None),
        "check": invariant()(lambda _: None),
    }
    kind: Any = type("Probe", (RuleBasedStateMachine,), members)
    hypothesis.seed(1)(kind)
    hypothesis.reproduce_failure("", b"")(kind)
    marked = [*members.values(), precondition(bool)(lambda _: None)]
    expected = [(kind, _SEED), (kind, _REPRODUCE), *zip(marked, _MARKS, strict=True)]
    try:
        for owner, name in expected:
            getattr(owner, name)
        machine = kind()
        list_rule_signatures(kind)
        wrap_rules(machine, lambda function: function)
        postpone_initializers(machine, "")
        prefer_rules(machine, [], list)
        _ = machine.rules[0].arguments_strategies
        run_invariants(machine)
    except (AttributeError, TypeError) as error:
        raise _make_error(f"its state machines have changed ({error})") from error


if hypothesis.__version_info__ < OLDEST:
    raise _make_error("it is too old")

_find("internal.conjecture.data:ConjectureData.draw_boolean")
_find("internal.conjecture.data:ConjectureData.draw_integer")
_find("strategies:SearchStrategy.do_draw")
_encode_failure = _find("core:encode_failure")
_decode_failure = _find("core:decode_failure")
_current_build_context = _find("control:current_build_context")
_current_reporter = _find("reporting:current_reporter")
_with_reporter = _find("reporting:with_reporter")
_with_collector = _find("statistics:collector.with_value")
_Data = _find("internal.conjecture.data:ConjectureData")
_BuildContext = _find("control:BuildContext")
_with_context = _find("control:_current_build_context.with_value")
_StopTest = _find("errors:StopTest")
_Variable = _find("stateful:VarReference")
_Multiple = _find("stateful:MultipleResults")
_pretty = _find("vendor.pretty:pretty")
_get_machine_test = _find("stateful:get_state_machine_test")
_describe_statistics = _find("statistics:describe_statistics")


# -- state machines ---------------------------------------------------------------------------------


def is_rule_or_invariant(member: object) -> bool:
    """Return True if a member of a class has a decorator of `hypothesis.stateful`, such as `@rule` or `@invariant`."""
    return any(hasattr(member, mark) for mark in _MARKS)


def list_rule_signatures(kind: type[RuleBasedStateMachine]) -> list[tuple[str, list[str]]]:
    """Return the name and the argument names of each rule and `@initialize` rule, sorted."""
    setup = kind.setup_state()
    return sorted((each.function.__name__, sorted(each.arguments)) for each in (*setup.rules, *setup.initializers))


def wrap_rules(machine: RuleBasedStateMachine, wrap: Callable[[Function], Function]) -> list[Function]:
    """Pass each rule and invariant through `wrap`, and return the results.  Machines share their rules, so `wrap` must be idempotent."""
    for each in (*machine.rules, *machine.setup_state().initializers):
        each.function = wrap(each.function)
    machine.invariants = [dataclasses.replace(each, function=wrap(each.function)) for each in machine.invariants]
    return [each.function for each in machine.rules] + [each.function for each in machine.invariants]


def postpone_initializers(machine: RuleBasedStateMachine, first: str) -> Callable[[], None]:
    """Hold back every `@initialize` rule but the one named `first`.  Return the function that releases them."""
    pending = machine._initialize_rules_to_run
    later = [each for each in pending if each.function.__name__ != first]
    pending[:] = [each for each in pending if each.function.__name__ == first]
    return lambda: pending.extend(later)


def prefer_rules(machine: RuleBasedStateMachine, groups: Sequence[Sequence[str]], find_shares: Callable[[], Sequence[float]]) -> None:
    """Give each group of rules a share of the steps that the groups before it leave.  Hypothesis picks the other steps among all rules.

    Hypothesis alone disables half of the rules in an average example, and gives the rest equal shares.
    """
    machine._rules_strategy = _PreferredRules(machine._rules_strategy, groups, find_shares)  # type: ignore[assignment]


def run_invariants(machine: RuleBasedStateMachine) -> None:
    """Run the invariants whose preconditions hold.  As in Hypothesis, they wait for the `@initialize` rules."""
    if machine._initialize_rules_to_run and hypothesis.currently_in_test_context():  # pasted steps leave the list as it is
        return
    for each in machine.invariants:
        if all(holds(machine) for holds in each.preconditions):
            each.function(machine)


def intercept_machine_tests(run: Callable[[Function, Any, settings | None], None]) -> None:
    """Make `run_state_machine_as_test` call `run` with Hypothesis's own test, the factory and the settings.

    Users import that function by name, often before Killpoint, so its helper is replaced instead.
    """

    @wraps(_get_machine_test)
    def get_test(factory: Any, **options: Any) -> Any:
        __tracebackhide__ = True
        test = _get_machine_test(factory, **options)
        if sys._getframe(1).f_code.co_name != "run_state_machine_as_test":  # a fuzzer
            return test
        return partial(run, test, factory, options.get("settings"))

    vars(hypothesis.stateful)["get_state_machine_test"] = get_test


def drop_seed_advice(is_needless: Callable[[], bool]) -> AbstractContextManager[object]:
    """Keep Hypothesis from printing its seed in the block once `is_needless` returns True."""
    report = _current_reporter()

    def filter_line(line: object) -> None:
        if not (is_needless() and "@seed(" in str(line)):
            report(line)

    return _with_reporter(filter_line)  # type: ignore[no-any-return]


@contextmanager
def collect_notes() -> Iterator[list[str]]:
    """Yield a list that receives the text of each `hypothesis.note` under `forward_notes`."""
    notes: list[str] = []
    token = _notes.set(notes)
    try:
        yield notes
    finally:
        _notes.reset(token)


@contextmanager
def forward_notes() -> Iterator[None]:
    """Pass the block's notes to `collect_notes`, if that is active.  Other runs do not pay for formatting them."""
    __tracebackhide__ = True
    notes = _notes.get()
    if notes is None:
        yield
        return
    with _override(_current_build_context(), "is_final", True), _with_reporter(notes.append):
        yield


# -- recording and repeating single steps -----------------------------------------------------------


class Draw(NamedTuple):
    """A value from a strategy.  `raw` is the same value, or its variable in a bundle."""

    strategy: object
    raw: object
    value: object
    choices: tuple[object, ...] = ()
    is_outermost: bool = True
    uses_machine: bool = False


def watch_draws(machine: RuleBasedStateMachine, note: Callable[[Draw], None], data: Any = None) -> None:
    """Call `note` after each further draw of `data`, by default of the running example."""
    data = data or _current_build_context().data
    draw = data.draw
    depth = uses = 0

    def watched(strategy: Any, *arguments: Any, **keywords: Any) -> Any:
        nonlocal depth, uses
        start, earlier_uses = len(data.nodes), uses
        depth += 1
        try:
            raw = draw(strategy, *arguments, **keywords)
        finally:
            depth -= 1
        uses += raw is machine
        choices = tuple(node.value for node in data.nodes[start:])
        note(Draw(strategy, raw, _resolve(machine, raw), choices, depth == 0, uses > earlier_uses))
        return raw

    data.draw = watched


def _resolve(machine: RuleBasedStateMachine, raw: Any) -> Any:
    return machine.names_to_values[raw.name] if isinstance(raw, _Variable) else raw


def name_variable(raw: Any) -> str | None:
    """Return the name of a bundle's variable, or None for any other value."""
    return str(raw.name) if isinstance(raw, _Variable) else None


def list_variables(machine: RuleBasedStateMachine) -> list[str]:
    """Return the names of all values that rules have added to bundles, in order."""
    return list(machine.names_to_values)


def describe_value(value: object) -> str:
    """Return a value as Hypothesis prints it, on one line and without addresses."""
    try:
        text = _pretty(value)
    except Exception:  # noqa: BLE001  # the user's `__repr__` must not fail a correct run
        text = f"<{type(value).__name__}>"
    return re.sub(r" at 0x[0-9a-f]+(?=>)", "", re.sub(r"\n *", " ", text))


def _find_rule(machine: RuleBasedStateMachine, name: str) -> Any:
    return next((each for each in (*machine.rules, *machine.setup_state().initializers) if each.function.__name__ == name), None)


def list_strategies(machine: RuleBasedStateMachine, name: str) -> dict[str, Any] | None:
    """Return the strategies of a rule's arguments, or None if there is no such rule."""
    found = _find_rule(machine, name)
    return None if found is None else dict(found.arguments_strategies)


def is_users(function: Function) -> bool:
    """Return False for the function of a standard rule."""
    return not function.__module__.startswith(f"{__package__}.")


class ManualEngine:
    """Does the work of Hypothesis's engine for a machine whose steps the caller chooses."""

    def __init__(self) -> None:
        self._data = _Data(random=Random(0))
        self._context = _BuildContext(self._data, wrapped_test=lambda: None)

    def activate(self) -> AbstractContextManager[object]:
        """Let the code in the block call `note`, `event` and `assume`."""
        return _with_context(self._context)  # type: ignore[no-any-return]

    def attach(self, machine: Any, note: Callable[[Draw], None]) -> None:
        """Take a machine whose cluster has started."""
        self._machine = machine
        self._note = note
        self._pending = machine._initialize_rules_to_run
        self._pending[:] = [each for each in self._pending if is_users(each.function)]

    def list_initializers(self) -> list[str]:
        """Return the names of the `@initialize` rules that have yet to run."""
        return [each.function.__name__ for each in self._pending]

    def is_enabled(self, name: str) -> bool:
        """Return True if Hypothesis could choose the rule now."""
        if self._pending:
            return name in self.list_initializers()
        found = _find_rule(self._machine, name)
        has_values = all(self._machine.bundle(bundle.name) for bundle in found.bundles)
        return has_values and all(holds(self._machine) for holds in found.preconditions)

    def draw(self, strategy: Any, choices: Sequence[object]) -> Any:
        """Build a value from choices.  One that is missing or does not fit is replaced by the simplest."""
        data = _Data(random=Random(0), prefix=[*choices, *_PADDING])
        data.hypothesis_runner = self._machine
        data._shared_strategy_draws = self._data._shared_strategy_draws
        watch_draws(self._machine, self._note, data)
        try:
            with _with_context(_BuildContext(data, wrapped_test=lambda: None)):
                return _resolve(self._machine, data.draw(strategy))
        except _StopTest:
            raise StaleStepsError("a strategy rejects its saved value") from None

    def force(self, strategy: Any, value: object, choices: tuple[object, ...]) -> Any:
        """Return a saved value.  Prefer an equal one from the strategy, which may be an object that the machine holds."""
        note, self._note = self._note, lambda _draw: None
        try:
            with suppress(Exception):  # the strategy may have changed
                drawn = self.draw(strategy, choices)
                value = drawn if type(drawn) is type(value) and drawn == value else value
        finally:
            self._note = note
        note(Draw(strategy, value, value, choices))
        return value

    def take_variable(self, strategy: Any, name: str) -> Any:
        """Return the value of a variable, and remove it from its bundle if the strategy consumes it."""
        bundle = self._machine.bundle(getattr(strategy, "name", ""))
        variable = next((each for each in bundle if each.name == name), None)
        if variable is None:
            raise StaleStepsError(f"the value {name} is not in the rule's bundle")
        if strategy.consume:
            bundle.remove(variable)
        value = _resolve(self._machine, variable)
        self._note(Draw(strategy, variable, value))
        return value

    def call(self, name: str, arguments: dict[str, Any]) -> list[str]:
        """Run a rule, and return the names of the variables that it has added."""
        __tracebackhide__ = True
        found, before = _find_rule(self._machine, name), len(self._machine.names_to_values)
        self._pending[:] = [each for each in self._pending if each is not found]
        result = found.function(self._machine, **arguments)
        self._machine._add_results_to_targets(found.targets, result.values if isinstance(result, _Multiple) else [result])
        return list_variables(self._machine)[before:]

    def check_invariants(self) -> None:
        """Run the invariants that are due."""
        __tracebackhide__ = True
        for each in self._machine.invariants:
            if self._pending and not each.check_during_init:
                continue
            if all(holds(self._machine) for holds in each.preconditions):
                each.function(self._machine)


# -- seeds and saved steps --------------------------------------------------------------------------


def get_seed(kind: object) -> Any:
    """Return the argument of a machine's `@seed` decorator, or None."""
    return getattr(kind, _SEED, None)


def has_reproduce_failure(kind: type) -> bool:
    """Return True if a machine has a `@reproduce_failure` decorator."""
    return getattr(kind, _REPRODUCE, None) is not None


def has_own_profile() -> bool:
    """Return True if the active settings profile is not one of Hypothesis's own."""
    name = settings.get_current_profile_name()
    return name.partition("-with-")[0] not in ("default", "ci")  # options such as --hypothesis-verbosity add "-with-..."


def is_final_example() -> bool:
    """Return True if the running example is the one that Hypothesis reports."""
    return bool(_current_build_context().is_final)


def draw_now(strategy: SearchStrategy[_T]) -> _T:
    """Draw a value in the running example, outside any rule."""
    value: _T = _current_build_context().data.draw(strategy)
    return value


@contextmanager
def _override(owner: object, name: str, value: object) -> Iterator[None]:
    before = getattr(owner, name, None)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, before)


def use_seed(kind: object, seed: int) -> AbstractContextManager[None]:
    """Apply `@seed` to a machine inside the block."""
    return _override(kind, _SEED, seed)


@contextmanager
def repeat_steps(kind: object, blob: str) -> Iterator[None]:
    """Make the machine that runs in the block repeat the steps from `encode_choices`, without printing them.

    Raises:
        StaleStepsError: the steps do not fit the machine.
    """
    try:
        # The saved choices end at the failing step.  If that passes now, one more choice tells Hypothesis to end the example.
        choices = _encode_failure([*_decode_failure(blob.encode()), True])
        with _override(kind, _REPRODUCE, (hypothesis.__version__, choices)), _with_reporter(lambda _line: None):
            yield
    except DidNotReproduce as error:
        if "shape of the test data" in str(error) or "an assumption" in str(error):
            raise StaleStepsError("the rules now draw other arguments") from error
        if "completed successfully" not in str(error):
            raise _make_error(f"it ended a replay with the unknown message {str(error)!r}") from error
    except InvalidArgument as error:
        raise StaleStepsError(f"Hypothesis cannot read them: {error}") from error


def encode_choices() -> str:
    """Return the choices of the running example so far, in the format of `@reproduce_failure`."""
    return str(_encode_failure(_current_build_context().data.choices).decode())


# -- statistics and strategies ----------------------------------------------------------------------


class Statistics:
    """The data behind `--hypothesis-show-statistics`, merged over all batches of a test."""

    def __init__(self) -> None:
        self._merged: dict[str, Any] = {}

    @property
    def has_targets(self) -> bool:
        """True if the test has called `hypothesis.target`."""
        return bool(self._merged.get("targets"))

    @contextmanager
    def collect(self) -> Iterator[None]:
        """Add the statistics of the Hypothesis test that runs in the block."""
        with _with_collector(self._merge):
            yield

    def add_example(self, seconds: float, events: Sequence[str], *, failed: bool) -> None:
        """Add an example that ran without Hypothesis's engine."""
        case = {"status": "interesting" if failed else "valid", "runtime": seconds, "drawtime": 0.0, "events": events}
        self._merge({"generate-phase": {"test-cases": [case], "duration-seconds": seconds, "distinct-failures": int(failed)}})

    def describe(self, test: str, stop_reason: str) -> str:
        """Return the text that Hypothesis would print for the pytest node `test`."""
        return str(_describe_statistics(self._merged | {"nodeid": test, "stopped-because": stop_reason}))

    def _merge(self, more: dict[str, Any]) -> None:
        for key, value in more.items():
            known = self._merged.setdefault(key, value)
            if known is value:
                continue
            if key.endswith("-phase"):
                known["test-cases"] += value["test-cases"]
                known["duration-seconds"] += value["duration-seconds"]
                known["distinct-failures"] = value["distinct-failures"]
            elif key == "targets":
                known.update({label: max(score, known.get(label, score)) for label, score in value.items()})


class WeightedStrategy(SearchStrategy[_T], Generic[_T]):
    """The base of a strategy that needs booleans of a given probability, which `st.composite` cannot draw."""

    def build(self, draw: Function, draw_boolean: Callable[[float], bool]) -> _T:
        """Return one value.  `draw` takes a strategy, and `draw_boolean` the probability of True."""
        raise NotImplementedError

    def do_draw(self, data: ConjectureData) -> _T:
        """Draw one value for Hypothesis's engine."""
        return self.build(data.draw, data.draw_boolean)


class ForcedInteger(SearchStrategy[int]):
    """An integer below `end`, or `forced` unless that is None.  Saved steps repeat a forced value even where it is no longer forced.

    Hypothesis calls a test flaky unless all examples of one batch force the same value.
    """

    def __init__(self, end: int, forced: int | None) -> None:
        super().__init__()
        self._end = end
        self._forced = forced

    def do_draw(self, data: ConjectureData) -> int:
        """Draw one value for Hypothesis's engine."""
        return data.draw_integer(0, self._end - 1, forced=self._forced)


class _PreferredRules(WeightedStrategy[Any]):
    """The next rule of a machine and its arguments, in the format of Hypothesis's `RuleStrategy`."""

    def __init__(self, usual: Any, groups: Sequence[Sequence[str]], find_shares: Callable[[], Sequence[float]]) -> None:
        super().__init__()
        self._usual = usual
        self._flags = usual.enabled_rules_strategy
        self._is_valid = usual.is_valid
        self._groups = [[each for each in usual.rules if each.function.__name__ in names] for names in groups]
        self._find_shares = find_shares

    def build(self, draw: Function, draw_boolean: Callable[[float], bool]) -> Any:
        draw(self._flags)  # only the first draw makes a choice, and a later step that made it could not be deleted
        for rules, share in zip(self._groups, self._find_shares(), strict=True):
            if rules and draw_boolean(share) and any(map(self._is_valid, rules)):
                chosen = draw(sampled_from(rules).filter(self._is_valid))
                return chosen, {name: draw(strategy) for name, strategy in chosen.arguments_strategies.items()}
        return draw(self._usual)


_check_state_machines()
