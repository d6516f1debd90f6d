"""Validate a scenario class once, before anything runs.

A mistake such as `faults = faults.kills` without the call would otherwise raise deep inside a run, far from the user's code.  A misspelling
such as `fault = faults.kills()` would silently inject nothing.
"""

import inspect
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import fields, is_dataclass
from datetime import date
from difflib import SequenceMatcher, get_close_matches
from importlib.util import find_spec
from math import prod
from types import FunctionType, NoneType
from weakref import WeakSet

from ...properties._support.signatures import read_parameters
from ...properties.verdict import Property
from ..base.doubts import check_waiver
from ..fault import FaultMix
from ..fs.models import MODELS
from . import OperationSpec, Scenario, SetUp, unique
from .earlier_results import Earlier
from .intent import check_jobs, check_start, to_unix_time
from .keys import list_finals, list_values
from .models import check_models
from .nested_values import list_parts
from .placeholders import find_layout
from .settings import list_misplaced

__all__ = ["first_scenario_problem", "list_properties_in", "scenario_problems"]

NEAR = 0.82
"""The difflib ratio from which a name counts as a misspelling.  `rules` and `roles` have a ratio of 0.8."""

UNHARMED = ("name", "minimal", "clients_under_test")
"""Declarations that are not checked for misspellings.  A typo in them is harmless, and users may well define `names`."""


NAMES = ("roles", "phases", "keys", "killpoints", "tolerated_refusals", "repeatable_ids")

LONGEST_RUN = 100_000_000
"""The largest `run_for`.  A schedule file holds times below 1e9."""

SELECTORS = ("acknowledged", "surviving", "select", "pending")
"""The fields of built-in properties that may hold the name of an operation."""

_HYPOTHESIS_MARKS = ("hypothesis_stateful_invariant", "hypothesis_stateful_rule", "hypothesis_stateful_initialize_rule")

_NEVER_PROPERTIES = (type, str, int, float, NoneType, FunctionType, classmethod, staticmethod)
"""The types of most class attributes.  Checking them against a protocol would take most of the time of a validation."""

_valid: WeakSet[type[Scenario]] = WeakSet()

_MOST_FINAL_CALLS = 1000


def first_scenario_problem(scenario: type[Scenario]) -> str | None:
    """Return a message for the first problem of a scenario, or None."""
    if scenario in _valid:
        return None
    problem = next(scenario_problems(scenario), None)
    if problem is not None:
        return f"{scenario.__name__}: {problem}"
    _valid.add(scenario)
    return None


def scenario_problems(scenario: type[Scenario]) -> Iterator[str]:
    """Yield a message for each problem of a scenario."""
    declared = [name for name in inspect.get_annotations(Scenario) if name not in UNHARMED]
    yield from _check_spelling(scenario, declared)
    for attribute in ("hosts", "outsiders", "spares"):
        programs = getattr(scenario, attribute)
        if not isinstance(programs, Mapping):
            yield f"`{attribute}` maps names to programs, and is not {_kind(programs)}"
        else:
            for name, program in programs.items():
                if isinstance(program, SetUp):
                    yield f"the set-up {name!r} belongs in an attribute of its own, and not in `{attribute}`"
                elif not callable(program):
                    yield f"the program of {name!r} is a function with one argument, the host, and not {_kind(program)}"
    yield from _check_versions(scenario)
    yield from _check_loop(scenario)
    yield from _check_duration(scenario)
    yield from _check_start(scenario)
    yield from _check_switches(scenario)
    yield from _check_packages(scenario)
    yield from _check_message_noise(scenario)
    if not scenario.hosts:
        yield "it has no hosts: set `hosts` to a mapping from names to programs"
    if not isinstance(scenario.clients, int) or scenario.clients < 1:
        yield f"`clients` is how many client hosts there are, at least 1, and not {scenario.clients!r}"
    else:
        every = [*scenario.hosts, *scenario.client_names(), *scenario.outsiders, *scenario.spares, *scenario._kp_set_ups]
        for name in dict.fromkeys(name for place, name in enumerate(every) if name in every[:place]):
            yield f"it has two hosts called {name!r}: names are addresses and must differ"
    tolerates: object = scenario.tolerates
    if tolerates is not None and (not isinstance(tolerates, int) or tolerates < 0):
        yield f"`tolerates` is how many hosts may be impaired at once, from 0 on, or None for a minority, and not {tolerates!r}"
    faulty: object = scenario.max_faulty_hosts
    if faulty is not None and (type(faulty) is not int or faulty < 1):
        yield f"`max_faulty_hosts` is a number of hosts from 1 on, or None, and not {faulty!r}"
    seed: object = scenario.hash_seed
    if seed is not None and (type(seed) is not int or not 0 <= seed < 2**32):
        yield f"`hash_seed` is a whole number from 0 to {2**32 - 1}, or None, and not {seed!r}"
    if scenario.persistence not in MODELS:
        yield f"`persistence` is the model of the disks, {' or '.join(map(repr, MODELS))}, and not {scenario.persistence!r}"
    if not isinstance(scenario.faults, FaultMix):
        yield f"`faults` is a mix such as faults.kills() | faults.partitions(), and not {_kind(scenario.faults)}"
    elif "compromise-key" in scenario.faults.names() and not scenario.keys:
        yield "it has key_compromise() among its faults, but no `keys` that could be stolen"
    if scenario.nemesis is not None and not callable(scenario.nemesis):
        yield f"`nemesis` is a function of a Context or one from killpoint.nemeses, and not {_kind(scenario.nemesis)}"
    for attribute in ("properties", "liveness"):
        yield from _check_properties(attribute, getattr(scenario, attribute))
    for attribute in NAMES:
        names = getattr(scenario, attribute, ())
        if not isinstance(names, Sequence) or isinstance(names, str):
            yield f"`{attribute}` is a sequence of names, and not {names!r}"
    for attribute in ("settings", "mutants"):
        if not isinstance(getattr(scenario, attribute), Mapping):
            yield f"`{attribute}` is a mapping, and not {_kind(getattr(scenario, attribute))}"
            return
    for name, values in scenario.settings.items():
        if not isinstance(values, Sequence) or isinstance(values, str) or not values:
            yield f"setting {name!r} is a sequence of values to draw from, the simplest first, and not {values!r}"
    yield from _check_placement(scenario)
    yield from _check_error_options(scenario)
    yield from check_waiver(scenario.waive)
    yield from _misnamed_operations([*scenario.properties, *scenario.liveness], list(scenario.operations()))
    for name, spec in scenario.operations().items():
        yield from _check_operation(name, spec.function, tuple(spec.arguments))
        if any(inspect.ismethod(description) and description == unique.text for description in spec.arguments.values()):
            yield f"operation {name} draws from `unique.text`: write `unique.text()`"
        for source in spec.arguments.values():
            find_layout(source)  # learn it before a run needs it
        if spec.final:
            yield from _check_final(spec)
        yield from _check_references(spec, list(scenario.operations()))
    yield from check_models(scenario)


def _check_references(spec: OperationSpec, operations: Sequence[str]) -> Iterator[str]:
    for argument, source in spec.arguments.items():
        for value in find_layout(source).examples:
            if isinstance(value, Earlier):
                for name in sorted(set(value.operations).difference(operations)):
                    yield f"operation {spec.name} draws from earlier({name!r}), which does not exist; there are {', '.join(operations)}"
            elif _holds_reference(value):
                yield f"{argument!r} of operation {spec.name} has earlier(...) inside a value: give it an argument of its own"


def _holds_reference(value: object) -> bool:
    return isinstance(value, Earlier) or any(map(_holds_reference, value if isinstance(value, tuple) else list_parts(value) or ()))


def _check_final(spec: OperationSpec) -> Iterator[str]:
    calls = prod(len(list_values(source)) for source in spec.arguments.values())
    if calls > _MOST_FINAL_CALLS and list_finals({spec.name: spec}):
        limit = f"the limit is {_MOST_FINAL_CALLS:,}: give it fewer values"
        yield f"the final operation {spec.name} would be called for {calls:,} combinations of its arguments, and {limit}"


def list_properties_in(value: object) -> list[object]:
    """Return the properties that a class attribute is or holds."""
    if isinstance(value, Mapping):
        value = list(value.values())
    members = value if isinstance(value, list | tuple | set | frozenset) else [value]
    return [member for member in members if _is_property(member)]


def _is_property(value: object) -> bool:
    """Return True for a property.  Threads and servers also have `name` and `start`, and are excluded."""
    if isinstance(value, _NEVER_PROPERTIES) or not isinstance(value, Property):
        return False
    return not hasattr(value, "join") and not hasattr(value, "stop") and not inspect.iscoroutinefunction(value.start)


def _check_placement(scenario: type[Scenario]) -> Iterator[str]:
    """Report settings, properties and Hypothesis rules in places where nothing would use them."""
    for setting in list_misplaced(scenario, scenario):
        if setting.is_certain:
            yield setting.describe("a scenario")
    listed: list[object] = []
    for kind in scenario.__mro__:
        listed += [*list_properties_in(vars(kind).get("properties")), *list_properties_in(vars(kind).get("liveness"))]
    for prop in listed:  # the list grows
        listed += list_properties_in(getattr(prop, "properties", ()))
        listed += list_properties_in(getattr(prop, "each", ()))
    for kind in scenario.__mro__:
        for name, value in vars(kind).items():
            if any(hasattr(value, mark) for mark in _HYPOTHESIS_MARKS):
                place = "a subclass of machine(...) or of ClusterMachine"
                yield f"`{name}` is a Hypothesis rule or invariant, which a scenario never runs: move it to {place}"
            elif not name.startswith("_") and any(prop not in listed for prop in list_properties_in(value)):
                remedy = "add it to `properties`, or begin the name with _ if it is meant to be unused"
                yield f"`{name}` holds a property that would never be checked: {remedy}"


def _check_error_options(scenario: type[Scenario]) -> Iterator[str]:
    tolerated: object = scenario.tolerated_errors
    if not isinstance(tolerated, tuple | list | set | frozenset):
        yield f"`tolerated_errors` is a tuple of exception types or their names, and not {_kind(tolerated)}"
        return
    for kind in tolerated:
        if not isinstance(kind, str) and not (isinstance(kind, type) and issubclass(kind, BaseException)):
            yield f"`tolerated_errors` holds {_kind(kind)}, which is neither an exception type nor a name"
    hangs: object = scenario.check_hangs
    if not isinstance(hangs, bool):
        yield f"`check_hangs` is True or False, and not {hangs!r}"


def _check_duration(scenario: type[Scenario]) -> Iterator[str]:
    durations: dict[str, object] = {"run_for": scenario.run_for, "recovery_time": scenario.recovery_time}
    for name, seconds in durations.items():
        if seconds is None:
            continue
        if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 < seconds <= LONGEST_RUN:
            yield f"`{name}` is a number of virtual seconds, above 0 and at most {LONGEST_RUN:,}, or None, and not {seconds!r}"


def _check_start(scenario: type[Scenario]) -> Iterator[str]:
    start: object = scenario.wall_clock_start
    if isinstance(start, date):
        yield from check_start(to_unix_time(start))
    elif start is not None:
        yield f"`wall_clock_start` is a datetime or a date, and not {_kind(start)}"


def _check_switches(scenario: type[Scenario]) -> Iterator[str]:
    for name in ("survives_outages", "shared_localhost", "shared_tls_loads", "clients_under_test", "extra_faults"):
        value = getattr(scenario, name)
        if not isinstance(value, bool | None):
            yield f"`{name}` is True or False, and not {_kind(value)}"


def _check_message_noise(scenario: type[Scenario]) -> Iterator[str]:
    names: object = scenario.message_noise
    if not isinstance(names, tuple | list | set | frozenset) or any(name not in Scenario.message_noise for name in names):
        yield f"`message_noise` is a list with any of {', '.join(map(repr, Scenario.message_noise))}, and not {names!r}"


def _check_packages(scenario: type[Scenario]) -> Iterator[str]:
    enabled: object = scenario.preemption
    if enabled is not None and not isinstance(enabled, int):
        yield f"`preemption` is True or False, and not {enabled!r}; to choose packages, set `preempt_packages`"
    assumed: object = scenario.assume_gil
    if not isinstance(assumed, bool):
        yield f"`assume_gil` is True or False, and not {assumed!r}"
    for attribute in ("preempt_packages", "preempt_exclude"):
        names: object = getattr(scenario, attribute)
        if names is None and attribute == "preempt_packages":
            continue
        if isinstance(names, str):
            yield f"`{attribute}` is a sequence of package names, and not one string: write [{names!r}]"
            continue
        if not isinstance(names, Sequence | set | frozenset):
            yield f"`{attribute}` is a sequence of package names, and not {_kind(names)}"
            continue
        for name in sorted(names, key=repr):
            if not isinstance(name, str) or not all(part.isidentifier() for part in name.split(".")):
                yield f'`{attribute}` holds {name!r}: use the name that `import` takes, such as "socketio" or "sqlalchemy.pool"'
            elif attribute == "preempt_packages" and name.partition(".")[0] in sys.stdlib_module_names:
                yield f"`preempt_packages` holds {name!r}, but threads are never preempted inside the standard library"
            elif attribute == "preempt_packages" and not _is_importable(name.partition(".")[0]):
                yield f"`preempt_packages` holds {name!r}, which is not installed: use the name that `import` takes"


def _is_importable(package: str) -> bool:
    return package in sys.modules or find_spec(package) is not None


def _check_versions(scenario: type[Scenario]) -> Iterator[str]:
    if not isinstance(scenario.versions, Mapping):
        yield f"`versions` maps names to programs by host, and is not {_kind(scenario.versions)}"
        return
    for version, programs in scenario.versions.items():
        known = isinstance(programs, Mapping) and set(programs) <= {*scenario.hosts, *scenario.spares}
        if not known or not all(map(callable, programs.values())):
            yield f"version {version!r} maps names of hosts to their programs, functions with one argument, and not {programs!r}"
            return
    yield from check_jobs(scenario)


def _check_loop(scenario: type[Scenario]) -> Iterator[str]:
    if scenario.loop not in ("trio", "asyncio"):
        yield f'`loop` is "trio" or "asyncio", and not {scenario.loop!r}'
    plain = [name for name, spec in scenario.operations().items() if not inspect.iscoroutinefunction(spec.function)]
    if scenario.loop == "trio" and 0 < len(plain) < len(scenario.operations()):
        yield f'operation {plain[0]} must be an `async def` like the others; to mix both kinds, set `loop = "asyncio"`'


def _check_spelling(scenario: type[Scenario], declared: Sequence[str]) -> Iterator[str]:
    """Report attributes that look like misspelt declarations, which would be silently ignored."""
    for kind in scenario.__mro__:
        for name, value in vars(kind).items():
            if hasattr(Scenario, name) or _is_own(name, value):  # tested first, because comparing names takes milliseconds
                continue
            meant = next((other for other in declared if _is_similar(name, other)), None)
            if meant is not None:
                yield f"`{name}` means nothing to a scenario: did you mean `{meant}`?  If not, rename it"


def _is_similar(name: str, declared: str) -> bool:
    """Return True if `name` is the singular of `declared`, an anagram of it, or similar with the same first letter."""
    singular = declared.removesuffix("ies") + "y" if declared.endswith("ies") else declared.removesuffix("s")
    if name == singular or sorted(name) == sorted(declared):
        return True
    return name[0] == declared[0] and SequenceMatcher(None, name, declared).ratio() >= NEAR


def _is_own(name: str, value: object) -> bool:
    """Return True if an attribute cannot be a misspelt declaration: it is a method, a class, a string or None."""
    defined = isinstance(value, property | staticmethod | classmethod | SetUp) or getattr(value, "__name__", None) == name
    return defined or value is None or isinstance(value, str)


def _check_properties(attribute: str, properties: object) -> Iterator[str]:
    if not isinstance(properties, Sequence):
        yield f"`{attribute}` is a list of properties, and not {_kind(properties)}"
        return
    for prop in properties:
        if isinstance(prop, type) or not isinstance(prop, Property):
            advice = "; to check a model, wrap it in Linearizable(...)" if hasattr(prop, "step") else ""
            yield f"`{attribute}` holds {_kind(prop)}, which is not a property: it needs a name and start(){advice}"


def _misnamed_operations(properties: Sequence[object], operations: Sequence[str]) -> Iterator[str]:
    """Report a built-in property that names an operation which does not exist.  It would check nothing and pass."""
    for prop in properties:
        if not type(prop).__module__.startswith("killpoint.properties.") or not is_dataclass(prop):
            continue
        given = {field.name: getattr(prop, field.name) for field in fields(prop)}
        yield from _misnamed_operations(given.get("properties", ()), operations)
        missing = [name for field in SELECTORS if isinstance(name := given.get(field), str) and name not in operations]
        functions = sorted(given.get("functions") or ())
        unchecked = [name for name in operations if name not in functions]
        # A list of functions may be shared by scenarios that have only some of them, so only a likely typo counts.
        useless = len(unchecked) == len(operations)
        missing += [name for name in functions if name not in operations and (useless or get_close_matches(name, unchecked, 1, 0.75))]
        for name in missing if operations else ():
            near = get_close_matches(name, operations, 1)
            hint = f"did you mean {near[0]!r}?" if near else f"there are {', '.join(operations)}"
            yield f"{type(prop).__name__} names the operation {name!r}, which does not exist; {hint}"


def _check_operation(name: str, function: Callable[..., object], arguments: tuple[str, ...]) -> Iterator[str]:
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        yield f"operation {name} must return its result, and not yield it"
        return
    if not callable(function):
        yield f"a subclass replaces the operation {name} with {function!r}: override it with a method, or remove it with None"
        return
    parameters = list(read_parameters(function).values())[2:]
    takes = {parameter.name for parameter in parameters}
    needs = {parameter.name for parameter in parameters if parameter.default is parameter.empty}
    missing, unknown = sorted(needs - set(arguments)), sorted(set(arguments) - takes)
    if missing:
        yield f"operation {name} takes {missing[0]!r}, but @operation does not say how to draw it; if only rules call it, add weight=0"
    if unknown:
        yield f"@operation of {name} draws {unknown[0]!r}, which the operation does not take"


def _kind(value: object) -> str:
    return f"the class {value.__name__}" if isinstance(value, type) else f"a {type(value).__name__}"
