"""Parse and validate a request to check a history: the models, the consistency or isolation level, and the options."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from difflib import get_close_matches
from shlex import quote
from typing import Self

import msgspec

from ..properties._support.plugins import PluginError
from ..properties.consistency import GUARANTEES
from ..properties.history import Value
from ..properties.isolation import LEVELS, WORKLOADS, Isolation
from ..properties.isolation.levels import SYNONYMS
from ..properties.linearizability.checker import Linearizable
from ..properties.linearizability.plain_rejections import read_fault_errors
from ..properties.models.plain.model import PlainModel
from ..properties.models.user_model import guard_specification
from ..properties.registry import Checker, all_checkers, find_checker
from ..properties.specification import Specification
from ..properties.workloads import Workload
from .catalog import CONSISTENCY, Configurable, UnknownModelError, options_of
from .user_models import is_reference, load_user_model

__all__ = ["Question", "format_option"]


@dataclass(frozen=True)
class Question:
    """The models to check a history against, with their options applied.

    Attributes:
        names: The model names, without duplicates.  Each is a key of exactly one of the next three mappings.
        specifications: The sequential specifications.
        checkers: The workload checkers.
        transactions: The transaction workloads, each with its isolation level.
        consistency: A value of `--consistency` that replaces linearizability and the isolation level, or None.
    """

    names: tuple[str, ...]
    specifications: Mapping[str, Specification]
    checkers: Mapping[str, Workload]
    transactions: Mapping[str, Isolation]
    consistency: str | None = None

    @classmethod
    def of(
        cls,
        model: str,
        isolation: str | None = None,
        consistency: str | None = None,
        options: Mapping[str, str] | None = None,
    ) -> Self:
        """Build a request from command-line strings.  It takes the same arguments as `check`.

        Raises:
            UnknownModelError: A model, level, consistency or option does not exist, they cannot be combined, or a model cannot be loaded.
        """
        names = tuple(dict.fromkeys(name.strip() for name in model.split(",")))
        entries = {name: _require_checker(name) for name in names if not is_reference(name)}
        if isolation is not None:
            _check_isolation(isolation, names)
        if consistency is not None:
            _check_consistency(consistency, names, isolation)
        own = {name: load_user_model(name) for name in names if is_reference(name)}
        known = {name: entry.instance for name, entry in entries.items()}
        if isolation is not None:
            known |= {name: replace(prop, level=isolation) for name, prop in known.items() if isinstance(prop, Isolation)}
        made = _apply_options(known, options or {})
        return cls(
            names,
            own | {name: model for name, model in made.items() if entries[name].kind == "specification"},
            {name: model for name, model in made.items() if entries[name].kind == "workload"},
            {name: model for name, model in made.items() if entries[name].kind == "transactions"},
            None if consistency == "linearizable" else consistency,
        )

    @classmethod
    def about(cls, specification: Specification, consistency: str | None = None) -> Self:
        """Build a request for one specification object.

        Raises:
            UnknownModelError: The consistency does not exist.
        """
        name = guard_specification(specification).name
        if consistency is not None:
            _check_consistency(consistency, (name,), None)
        return cls((name,), {name: specification}, {}, {}, None if consistency == "linearizable" else consistency)

    def declare_faults(self, errors: Collection[str]) -> Self:
        """Return the request with `Linearizable`'s `fault_errors` for each plain class.

        Raises:
            UnknownModelError: There are errors, but no plain class.
        """
        texts = read_fault_errors(errors)
        if not texts:
            return self
        plain = {name: model for name, model in self.specifications.items() if isinstance(model, PlainModel)}
        if not plain:
            raise UnknownModelError(f"fault errors are for a plain class, and not for {' and '.join(self.names)}: leave them out")
        declared = {name: Linearizable(model, fault_errors=texts).specification for name, model in plain.items()}
        return replace(self, specifications={**self.specifications, **declared})


def _require_checker(name: str) -> Checker:
    try:
        checker = find_checker(name)
    except PluginError as error:
        raise UnknownModelError(str(error)) from error
    if checker is None:
        known = all_checkers()
        # Verdicts name a model by its class, so users may type that name.
        by_class = [each.name for each in known.values() if type(each.instance).__name__.lower() == name.lower()]
        near = by_class or get_close_matches(name, known)
        hint = f"did you mean {' or '.join(near)}?" if near else f"choose one of {', '.join(known)}"
        raise UnknownModelError(f"there is no model {name!r}: {hint}")
    return checker


def _check_isolation(isolation: str, names: Sequence[str]) -> None:
    if isolation not in LEVELS and isolation not in SYNONYMS:
        near = get_close_matches(isolation.lower(), LEVELS)
        hint = f"did you mean {' or '.join(near)}?" if near else f"choose one of {', '.join(LEVELS)}"
        raise UnknownModelError(f"there is no level of isolation {isolation!r}: {hint}")
    if not any(name in WORKLOADS for name in names):
        what = f"an isolation level is for transactions ({' and '.join(WORKLOADS)})"
        raise UnknownModelError(f"{what}, not for {' and '.join(names)}")


def _check_consistency(consistency: str, names: Sequence[str], isolation: str | None) -> None:
    kind, given, value = consistency.partition("=")
    if kind not in CONSISTENCY:
        raise UnknownModelError(f"there is no consistency {consistency!r}: choose one of {', '.join(CONSISTENCY)}")
    if isolation is not None:
        raise UnknownModelError("an isolation level and a consistency cannot be combined: give one of the two")
    if any(name in WORKLOADS for name in names) and kind not in GUARANTEES:
        what = f"transactions take a session guarantee ({', '.join(GUARANTEES)}) or an isolation level"
        raise UnknownModelError(f"{what}: {kind} is neither")
    if all(checker is not None and checker.kind == "workload" for checker in map(find_checker, names)):
        raise UnknownModelError(f"a consistency is for specifications and transactions, not for {' and '.join(names)}: leave it out")
    if kind == "k-atomic" and not (value.isascii() and value.isdigit() and int(value[:9]) > 0):
        raise UnknownModelError(f"k-atomic needs a number of versions, such as k-atomic=2, not {consistency!r}")
    if kind == "staleness" and not _is_time(value):
        raise UnknownModelError(f"staleness needs a number of seconds, such as staleness=0.5, not {consistency!r}")
    if given and kind not in ("k-atomic", "staleness"):
        raise UnknownModelError(f"{kind} takes no number: write only {kind}")


def _is_time(text: str) -> bool:
    try:
        return 0 <= float(text) < float("inf")
    except ValueError:
        return False


def _apply_options(models: Mapping[str, Configurable], options: Mapping[str, str]) -> dict[str, Configurable]:
    """Return the models with each option applied to every model that has it."""
    made = {**models}
    for option, text in options.items():
        owners = [name for name in made if option.replace("_", "-") in options_of(made[name])]
        if not owners:
            have = [f"{name} has {', '.join(options_of(model)) or 'none'}" for name, model in made.items()]
            told = "; ".join(have) or "a specification of your own takes none"
            raise UnknownModelError(f"there is no option {option!r}: {told}")
        for name in owners:
            try:
                made[name] = _set_field(made[name], options_of(made[name])[option.replace("_", "-")], text)
            except ValueError as error:
                raise UnknownModelError(f"{name} cannot have the option {option}={text}: {error}") from None
    return made


def _set_field(model: Configurable, field: str, text: str) -> Configurable:
    """Return a copy of the model with `field` set to the value that `text` spells.

    Raises:
        ValueError: `text` does not fit the field's type.
    """
    kind = next(one.type.__name__ if isinstance(one.type, type) else str(one.type) for one in fields(model) if one.name == field)
    value: object = text
    if kind.startswith("bool"):
        if text not in ("true", "false"):
            raise ValueError("it must be true or false")
        value = text == "true"
    elif kind.startswith("int"):
        value = _number(int, text, "a whole number")
    elif kind.startswith("float"):
        value = _number(float, text, "a number")
    elif kind.startswith("frozenset"):
        value = frozenset(map(_parse_scalar, text.split(",")) if "Value" in kind else text.split(","))
    elif kind == "Value":
        value = _parse_scalar(text)
    return replace(model, **{field: value})


def format_option(option: str, value: Value) -> str:
    """Format an option for a shell: `initial=5` for a number, and `'initial="5"'` for a string that looks like one."""
    word = str(value)
    return quote(f"{option}={word if _parse_scalar(word) == value else msgspec.json.encode(value).decode()}")


def _parse_scalar(text: str) -> object:
    """Parse a number, `true`, `false`, `nil` or `null`.  Treat other text as a string, with or without quotes."""
    if text == "nil":
        return None
    try:
        value: object = msgspec.json.decode(text)
    except msgspec.DecodeError:
        return text
    if isinstance(value, list | dict):
        raise ValueError("it must be a number, a string, true, false or nil")  # noqa: TRY004  # callers catch ValueError
    return value


def _number(kind: Callable[[str], float], text: str, what: str) -> float:
    try:
        return kind(text)
    except ValueError:
        raise ValueError(f"it must be {what}") from None
