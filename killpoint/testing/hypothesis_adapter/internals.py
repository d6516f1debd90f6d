"""Look up the private objects of Hypothesis, and refuse a version that lacks one to the machines that need them."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from operator import attrgetter
from pkgutil import resolve_name
from typing import Any

import hypothesis
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

Function = Callable[..., Any]

OLDEST = (6, 179)
NEWEST_TESTED = (6, 179)

SEED = "_hypothesis_internal_use_seed"
REPRODUCE = "_hypothesis_internal_use_reproduce_failure"
MARKS = tuple(f"hypothesis_stateful_{name}" for name in ("rule", "initialize_rule", "invariant", "preconditions"))


class UnsupportedHypothesisError(ImportError):
    """The installed Hypothesis is too old, or has changed a private part that Killpoint uses."""


class StaleStepsError(Exception):
    """Saved steps cannot be repeated.  The message is the reason."""


def make_error(problem: str) -> UnsupportedHypothesisError:
    """Return the error that refuses the installed version."""
    known = "hypothesis>={}.{},<{}.{}".format(*OLDEST, NEWEST_TESTED[0], NEWEST_TESTED[1] + 1)
    return UnsupportedHypothesisError(f"Killpoint cannot use Hypothesis {hypothesis.__version__}: {problem}; run pip install '{known}'")


@contextmanager
def override(owner: object, name: str, value: object) -> Iterator[None]:
    """Set an attribute inside the block."""
    before = getattr(owner, name, None)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, before)


_problems: list[str] = []


def require_internals() -> None:
    """Raise `UnsupportedHypothesisError` if the installed version cannot run a machine with rules."""
    if _problems:
        raise make_error(f"{_problems[0]}, which a machine with rules needs")


class _Missing(Exception):  # noqa: N818  # it also replaces an exception class
    """Stands for a private object that is gone."""

    def __init__(self, *_args: object, **_options: object) -> None:
        require_internals()


def _find(name: str) -> Any:
    """Return a private object, given as `module:attribute` below `hypothesis`."""
    try:
        return resolve_name(f"hypothesis.{name}")
    except ImportError, AttributeError:
        _problems.append(f"it has no hypothesis.{name.replace(':', '.')}")
        return _Missing


def _check_state_machines() -> None:
    """Build a small machine, and look for the attributes that this package reads and writes."""
    members: dict[str, Any] = {
        "step": rule()(lambda _: None),
        "start": initialize()(lambda _: None),
        "check": invariant()(lambda _: None),
    }
    kind: Any = type("Probe", (RuleBasedStateMachine,), members)
    hypothesis.seed(1)(kind)
    hypothesis.reproduce_failure("", b"")(kind)
    marked = [*members.values(), precondition(bool)(lambda _: None)]
    expected = [(kind, SEED), (kind, REPRODUCE), *zip(marked, MARKS, strict=True)]
    try:
        for owner, name in expected:
            getattr(owner, name)
        machine = kind()
        attrgetter("rules", "initializers")(kind.setup_state())
        attrgetter("_initialize_rules_to_run", "_add_results_to_targets", "names_to_values")(machine)
        attrgetter("enabled_rules_strategy", "is_valid", "rules")(machine._rules_strategy)
        attrgetter("function", "arguments", "arguments_strategies", "preconditions", "bundles", "targets")(machine.rules[0])
        attrgetter("function", "preconditions", "check_during_init")(machine.invariants[0])
        attrgetter("prefix", "index", "choices", "expected_exception", "target_observations")(Data(random=None, on_misalignment="fresh"))
    except (AttributeError, TypeError) as error:
        _problems.append(f"its state machines have changed ({error})")


if hypothesis.__version_info__ < OLDEST:
    raise make_error("it is too old")

_find("internal.conjecture.data:ConjectureData.draw_boolean")
_find("internal.conjecture.data:ConjectureData.draw_integer")
_find("internal.conjecture.data:ConjectureData.draw_bytes")
_find("strategies:SearchStrategy.do_draw")
encode_failure = _find("core:encode_failure")
decode_failure = _find("core:decode_failure")
with_reporter = _find("reporting:with_reporter")
describe_statistics = _find("statistics:describe_statistics")
Data = _find("internal.conjecture.data:ConjectureData")
Execution = _find("core:StateForActualGivenExecution")
Arguments = _find("core:Stuff")
_find("core:StateForActualGivenExecution._execute_once_for_engine")
find_provider = _find("internal.conjecture.engine:_get_provider")
local_settings = _find("_settings:local_settings")
Runner = _find("internal.conjecture.engine:ConjectureRunner")
BuildContext = _find("control:BuildContext")
current_build_context = _find("control:current_build_context")
with_context = _find("control:_current_build_context.with_value")
thread_variables = _find("control:_current_build_context"), _find("reporting:reporter")
StopTest = _find("errors:StopTest")
Variable = _find("stateful:VarReference")
get_machine_test = _find("stateful:get_state_machine_test")
if not _problems:
    _check_state_machines()
