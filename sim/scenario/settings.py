"""The place of each setting, and the search for settings in a place where they have no effect.

There is one table of settings: the annotated attributes of `Scenario`.  A marked test runs as a scenario, and the marker's arguments become
its attributes.  This module lists only the settings that the marker does *not* take, so that it cannot forget a new one.
"""

import inspect
from collections.abc import Iterator
from typing import NamedTuple

from . import Scenario
from .attribute_use import Use, find_use, list_user_classes

__all__ = ["MARKER_SETTINGS", "Misplaced", "describe_place", "list_misplaced"]

SCENARIO_SETTINGS = tuple(name for name in inspect.get_annotations(Scenario) if not name.startswith("_"))

_SCENARIO_ONLY = (
    *("name", "hosts", "clients", "outsiders", "spares", "settings"),  # a marked test is its own host, and has `servers`
    *("versions", "release_jobs"),  # it has no releases
    *("faults", "message_noise", "extra_faults", "nemesis", "roles", "phases", "keys", "killpoints"),  # it has no faults
    *("tolerates", "survives_outages", "calm", "recovery_time", "clients_under_test", "persistence", "drills"),  # so it has no recovery
    "max_faulty_hosts",
    *("properties", "liveness", "mutants", "minimal"),  # its assertions judge it
    *("run_for", "check_hangs"),  # it passes only by returning
)
MARKER_SETTINGS = tuple(name for name in SCENARIO_SETTINGS if name not in _SCENARIO_ONLY)
"""The attributes of `Scenario` that `@pytest.mark.killpoint` takes too.  A new attribute is one of them by default."""


class _Option(NamedTuple):
    """A setting that is not an attribute of `Scenario`.  An attribute whose value has none of its `types` is the user's own."""

    types: tuple[type, ...]
    place: str


_EXAMPLES = _Option((int,), "write machine(..., examples=N), or pass --examples (--killpoint-examples to pytest)")
_OPTIONS = {
    "shared_memory": _Option((bool, int), "make it a keyword of the scenario's class, as in `class Pool(Scenario, shared_memory=True)`"),
    "timeout": _Option((int, float), "write @operation(timeout=...)"),
    "may_block": _Option((bool, list, tuple, set, frozenset), "write @operation(may_block=True)"),
    "examples": _EXAMPLES,
    "max_examples": _EXAMPLES,
    "seed": _Option((int,), "pass --seed (--killpoint-seed to pytest)"),
    "jobs": _Option((int,), "pass --jobs to `killpoint explore`"),
    "profile": _Option((str,), "pass --killpoint-profile to pytest"),
    "strict": _Option((bool,), "pass --strict (--killpoint-strict to pytest)"),
    "budget": _Option((str,), "write machine(..., budget=...), or pass --budget to `killpoint explore`"),
    "mutant": _Option((str,), "write machine(..., mutant=...), or pass --mutant to `killpoint explore`"),
    "require_sometimes": _Option((bool,), "write machine(..., require_sometimes=True)"),
    "fail_on_unknown": _Option((bool,), "write machine(..., fail_on_unknown=True)"),
    "stateful_step_count": _Option((int,), "assign Hypothesis's settings to `TestCase.settings`"),
}


class Misplaced(NamedTuple):
    """An attribute that looks like a setting, on a class where Killpoint does not read it.

    Attributes:
        is_certain: Whether no code reads it.  Otherwise it may be the user's own, and only deserves a warning.
    """

    name: str
    place: str
    is_certain: bool

    def describe(self, owner: str) -> str:
        """Return the message.  `owner` is a noun phrase for the class."""
        return f"`{self.name}` has no effect on {owner}: {self.place}.  If the attribute is your own, rename it"


def describe_place(name: str) -> str | None:
    """Return the advice on where a setting belongs, or None if there is no such setting."""
    if name in SCENARIO_SETTINGS:
        return "set it in the body of a Scenario class"
    return _OPTIONS[name].place if name in _OPTIONS else None


def list_misplaced(owner: type, scenario: type[Scenario]) -> Iterator[Misplaced]:
    """Yield the misplaced settings of `owner`, which is the scenario, or a state machine or test case for it."""
    own = list_user_classes(owner)
    bases = [base for base in owner.__mro__ if base not in own]
    for name in (*SCENARIO_SETTINGS, *_OPTIONS):
        if any(name in vars(base) for base in bases):  # this is its place
            continue
        if not _would_change(scenario, name, inspect.getattr_static(owner, name, None)):
            continue
        use = find_use(owner, name, [program for _, program in scenario._kp_list_programs()])
        if use is not Use.CERTAIN:
            place = _OPTIONS[name].place if name in _OPTIONS else f"move it to {scenario.__name__}"
            yield Misplaced(name, place, is_certain=use is Use.NONE)


def _would_change(scenario: type[Scenario], name: str, value: object) -> bool:
    """Return True if the value could be meant as this setting, and is not in force already."""
    if name == "shared_memory" and value is scenario._kp_clients_share_host:
        return False
    if name in _OPTIONS:
        return type(value) in _OPTIONS[name].types
    is_method = hasattr(value, "__get__")
    if value is None or is_method or name == "name":  # many classes have a name, and it changes no result
        return False
    return value is not getattr(scenario, name)
