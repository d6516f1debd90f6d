"""Describe the registered checkers, and suggest the ones that fit a history.  The entries are in `properties/registry.py`."""

from collections.abc import Iterable, Sequence
from dataclasses import fields, is_dataclass
from difflib import get_close_matches
from typing import Any

from ..properties.consistency import GUARANTEES
from ..properties.isolation import Isolation
from ..properties.models.revealing import functions_of
from ..properties.models.unordered_queue import UnorderedQueue
from ..properties.registry import BUILT_IN, ISOLATION, LOCKING, Checker, all_checkers, find_checker
from ..properties.specification import Specification
from ..properties.workloads import Workload
from .normalize import SETTING, SYNONYMS

__all__ = [
    "CHECKERS",
    "CONSISTENCY",
    "ISOLATION",
    "LOCKING",
    "MODELS",
    "Configurable",
    "UnknownModelError",
    "find_typos",
    "fitting",
    "functions_known",
    "functions_of",
    "keyless_functions",
    "models",
    "none_fits",
    "options_of",
]

type Configurable = "Any"
"""A specification, workload or `Isolation` whose dataclass fields are its options."""

MODELS: dict[str, Specification] = {name: each.instance for name, each in BUILT_IN.items() if each.kind == "specification"}
"""The built-in sequential specifications by name.  This table and the next are derived from the registry."""

CHECKERS: dict[str, Workload] = {name: each.instance for name, each in BUILT_IN.items() if each.kind == "workload"}
"""The built-in workload checkers by name."""


CONSISTENCY: dict[str, str] = {
    "linearizable": "One order of all operations that respects real time.  The default.",
    "sequential": "One order of all operations that respects each process's order, but not real time.",
    "regular": "A read returns the last value written, or the value of a concurrent write.",
    "strong-regular": "Like regular, but all reads agree on one order of the writes.",
    "safe": "A read returns the last value written, or any value if a write is concurrent.",
    "k-atomic": "A read returns one of the last K values: k-atomic=2.",
    "staleness": "A read is at most N seconds out of date: staleness=0.5.",
    **{name: f"The session guarantee {name.replace('-', ' ')}." for name in GUARANTEES if name != "causal"},
    "causal": "All four session guarantees together.",
}
"""The values of `--consistency`, each with a description."""


class UnknownModelError(ValueError):
    """A model, isolation level, consistency or option does not exist, cannot be loaded, or cannot be combined with the others."""


def models() -> dict[str, str]:
    """Return a line for each built-in and installed checker, by name: its description, functions and options."""
    return {name: _describe(checker) for name, checker in all_checkers().items()}


def _describe(checker: Checker) -> str:
    functions = ", ".join(_functions(checker) or ("any function",))
    options = ", ".join(options_of(checker.instance))
    return f"{checker.description} [{functions}]{f' [options: {options}]' if options else ''}".lstrip()


def _functions(checker: Checker) -> Sequence[str] | None:
    model = checker.instance
    if checker.kind == "workload":
        return None if model.functions is None else sorted(model.functions)
    if checker.kind == "transactions":
        return ("txn",)
    try:
        return functions_of(model) or None
    except Exception:
        if checker.name in BUILT_IN:
            raise
        return None  # another package's specification may raise anything for a function that it does not know


def keyless_functions(name: str) -> frozenset[str]:
    """Return `Checker.keyless` of the named checker, or an empty set if there is no such checker."""
    checker = find_checker(name)
    return frozenset(() if checker is None else checker.keyless)


def functions_known(name: str) -> Sequence[str] | None:
    """Return the functions that the named model accepts, or None if it accepts all or does not declare them."""
    checker = find_checker(name)
    functions = None if checker is None else _functions(checker)
    # A `set` history with reads of the whole set is checked as a `grow-set`.
    return (*(functions or ()), "read") if name == "set" else functions


def fitting(functions: Iterable[str]) -> list[str]:
    """Return the names of the models that know all these functions.  Models that accept any function are left out."""
    called = set(functions)
    fit = [name for name in all_checkers() if all(_accepts(name, function) for function in called)]
    # Plain reads and writes are rarely multi-register transactions, and versioned registers are detected automatically.
    return [name for name in fit if name != "versioned-register" and (name != "multi-register" or "txn" in called)]


def _accepts(name: str, function: str) -> bool:
    """Return True if the named model knows a function, its lowercase form or its synonym."""
    synonyms = SETTING if name == "kv" else SYNONYMS
    lower = function.lower()
    return not {function, lower, synonyms.get(lower)}.isdisjoint(functions_known(name) or ())


ALIKE = 0.8
"""The difflib similarity from which a name counts as a typo: `aquire` matches `acquire`, but `head` does not match `read`."""


def find_typos(functions: Iterable[str], names: Iterable[str]) -> dict[str, str]:
    """Map each function that looks like a typo of one of the named models' functions to the intended name."""
    asked = sorted(_functions_of_all(names))
    known = {*asked, *_functions_of_all(BUILT_IN)}
    typos: dict[str, str] = {}
    for function in dict.fromkeys(functions):
        if function in known:
            continue
        lower = function.lower()
        near = [other for other in asked if sorted(other) == sorted(lower)]
        if not near:
            near = get_close_matches(lower, asked, 1, ALIKE)
        if near and (near[0] == lower or near[0] not in lower):  # `unsubscribe` is not a typo of `subscribe`
            typos[function] = near[0]
    return typos


def _functions_of_all(names: Iterable[str]) -> set[str]:
    return {function for name in names for function in functions_known(name) or ()}


def none_fits(functions: Iterable[str]) -> str:
    """Explain why `fitting` found no model for these functions, and what the user can do."""
    called = [*dict.fromkeys(functions)]
    names = all_checkers()
    unknown = [function for function in called if not any(_accepts(name, function) for name in names)]
    if unknown:
        return (
            f"no model knows {' or '.join(unknown[:8])}, but one of your own may: --model file.py:Name (see docs/how-to/check-a-history.md)"
        )
    return f"no model knows all of {', '.join(called)}, but you can give several, separated by commas (--list shows their functions)"


def options_of(model: Configurable) -> dict[str, str]:
    """Map the options that `--option` can set on a model to the names of their dataclass fields."""
    if not is_dataclass(model) or (isinstance(model, Isolation) and model.workload != "rw-register"):
        return {}
    known = [one.name for one in fields(model) if one.init and one.name != "within" and "tuple[" not in str(one.type)]
    if isinstance(model, Isolation):
        known = ["sequential_keys", "linearizable_keys", "initial_value"]
    elif isinstance(model, UnorderedQueue):
        known = []
    return {name.removesuffix("_value").replace("_", "-"): name for name in known}
