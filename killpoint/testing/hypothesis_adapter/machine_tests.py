"""Build the test function of a state machine, with a seed or with saved choices."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial, wraps
from typing import Any

import hypothesis
from hypothesis import settings
from hypothesis.errors import DidNotReproduce, InvalidArgument

from .internals import (
    REPRODUCE,
    SEED,
    Function,
    StaleStepsError,
    decode_failure,
    encode_failure,
    get_machine_test,
    make_error,
    override,
    with_reporter,
)

__tracebackhide__ = True  # pytest shows the user's frames only


def intercept_machine_tests(run: Callable[[Function, Any, settings | None], None]) -> None:
    """Make `run_state_machine_as_test` call `run` with Hypothesis's own test, the factory and the settings.

    Users import that function by name, often before Killpoint, so its helper is replaced instead.
    """
    if "get_state_machine_test" not in vars(hypothesis.stateful):
        return

    @wraps(get_machine_test)
    def get_test(factory: Any, **options: Any) -> Any:
        test = get_machine_test(factory, **options)
        if sys._getframe(1).f_code.co_name != "run_state_machine_as_test":  # a fuzzer
            return test
        return partial(run, test, factory, options.get("settings"))

    vars(hypothesis.stateful)["get_state_machine_test"] = get_test


def get_seed(kind: object) -> Any:
    """Return the argument of a machine's `@seed` decorator, or None."""
    return getattr(kind, SEED, None)


def has_reproduce_failure(kind: object) -> bool:
    """Return True if a machine has a `@reproduce_failure` decorator."""
    return getattr(kind, REPRODUCE, None) is not None


def has_own_profile() -> bool:
    """Return True if the active settings profile is not one of Hypothesis's own."""
    name = settings.get_current_profile_name()
    return name.partition("-with-")[0] not in ("default", "ci")  # options such as --hypothesis-verbosity add "-with-..."


def build_test(factory: Any, create: Function, chosen: settings) -> Callable[[], None]:
    """Return a test whose machines come from `create`.  It has the database key and the `@reproduce_failure` of `factory`."""
    usual = get_machine_test(factory, settings=chosen)
    test = get_machine_test(create, settings=chosen)
    vars(test.hypothesis.inner_test).update(vars(usual.hypothesis.inner_test))
    setattr(test, REPRODUCE, getattr(usual, REPRODUCE))
    setattr(test, SEED, 0)  # only saved choices reach the engine, and `@seed` would switch the database off
    return test  # type: ignore[no-any-return]


def is_empty_test(skipped: BaseException) -> bool:
    """Return True if Hypothesis has skipped a test because its phases gave it no example."""
    return "Hypothesis has been told to run no" in str(skipped)


def drop_seed_advice(test: Function) -> None:
    """Keep a running test from printing its seed when it ends."""
    vars(test)["_hypothesis_internal_use_generated_seed"] = None


@contextmanager
def repeat_steps(test: object, blob: str) -> Iterator[None]:
    """Make the test that runs in the block repeat the steps from `encode_choices`, without printing them.

    Raises:
        StaleStepsError: the steps do not fit the machine.
    """
    try:
        # The saved choices end at the failing step.  If that passes now, one more choice tells Hypothesis to end the example.
        choices = encode_failure([*decode_failure(blob.encode()), True])
        with override(test, REPRODUCE, (hypothesis.__version__, choices)), with_reporter(lambda _line: None):
            yield
    except DidNotReproduce as error:
        if "shape of the test data" in str(error) or "an assumption" in str(error):
            raise StaleStepsError("the rules now draw other arguments") from error
        if "completed successfully" not in str(error):
            raise make_error(f"it ended a replay with the unknown message {str(error)!r}") from error
    except InvalidArgument as error:
        raise StaleStepsError(f"Hypothesis cannot read them: {error}") from error
