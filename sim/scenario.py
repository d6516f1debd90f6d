"""Scenarios: a system under test with its client operations, faults and properties.

A scenario is a class.  Its hosts are ordinary trio programs.  Its operations are methods marked with `@operation`, which run on separate
client hosts.  `faults` lists what may go wrong, and `properties` lists what must hold in every run::

    class ReplicatedRegister(Scenario):
        hosts = {name: replica for name in ("n1", "n2", "n3")}
        faults = faults.kills() | faults.partitions()
        properties = [Linearizable(Register())]

        @operation(value=unique)
        async def write(self, client, value): ...

A scenario without operations runs until the programs of its hosts return, or for `run_for` virtual seconds.

Each run creates a new instance, so instance attributes do not outlive the run.

An operation has one of three outcomes:

- `ok`: it returned.
- `fail`: it raised `Failed`, so it certainly had no effect.
- `info`: it raised `Unknown` or `trio.TooSlowError`, or timed out, so it may have had an effect.

Any other exception is a bug in the client's code and fails the run.
"""

from __future__ import annotations

import hashlib
import importlib
import inspect
import re
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cache, partial
from pathlib import Path
from random import Random
from types import MethodType
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypeVar, overload

import msgspec

from ..properties._secrets.masking import mask
from ..properties.history import Value
from ..properties.verdict import Property
from .base.frames import defined_at
from .base.http_client import HttpClient
from .base.outcomes import Failed, Unknown
from .base.user_errors import format_location
from .fault import Cast, FaultMix
from .fs.models import POSIX
from .machine import SimHost
from .noise import keyed_integer
from .runtime.host_errors import NETWORK_ERRORS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from ..properties.verdict import Verdict
    from .schedule import Schedule
    from .world import World

__all__ = [
    "CLIENTS",
    "HOSTS",
    "Client",
    "Effect",
    "Failed",
    "KeyChoice",
    "OperationSpec",
    "Scenario",
    "ScenarioError",
    "ScenarioHooks",
    "Unique",
    "Unknown",
    "any_key",
    "operation",
    "planted",
    "set_up",
    "unique",
]

HOSTS, CLIENTS = "cluster.hosts", "cluster.clients"
"""The names of the settings with which a schedule changes the number of system hosts or clients."""

MOST = 10_000
"""The largest number of hosts, or of clients, that a schedule may request."""


class ScenarioError(ValueError):
    """A scenario is malformed, or a schedule does not fit it.  The message says what to change."""

    def __str__(self) -> str:
        return mask(super().__str__())


class Unique:
    """The type of `unique` and `unique.text()`.  Checkers are fastest when values never repeat within a run."""

    def __repr__(self) -> str:
        return "unique"

    def text(self, template: str = "v{}") -> Unique:
        """Return an argument generator that yields `template` with a new number in place of `{}`.

        Raises:
            ScenarioError: The template is not a string with exactly one `{}`.
        """
        if not isinstance(template, str) or template.count("{}") != 1:
            raise ScenarioError(f'unique.text takes a string with one {{}} for the number, such as "order-{{}}", and not {template!r}')
        return _UniqueText(*template.split("{}"))

    def make_value(self, number: int) -> Value:
        """Return the value with this number."""
        return number

    def parse_number(self, value: Value) -> int:
        """Return the number of a value, or 0 if `make_value` cannot have returned it."""
        return value if isinstance(value, int) else 0


class _UniqueText(Unique):
    def __init__(self, prefix: str, suffix: str) -> None:
        self._prefix = prefix
        self._suffix = suffix

    def __repr__(self) -> str:
        return f"unique.text({self._prefix + '{}' + self._suffix!r})"

    def make_value(self, number: int) -> Value:
        return f"{self._prefix}{number}{self._suffix}"

    def parse_number(self, value: Value) -> int:
        match = re.fullmatch(f"{re.escape(self._prefix)}([0-9]+){re.escape(self._suffix)}", str(value))
        return int(match[1]) if match else 0


unique = Unique()
"""An argument generator for `operation` that yields 1, 2, 3, ..., so that no two calls in a run get the same value.

`unique.text()` yields "v1", "v2", ... instead.
"""


class KeyChoice(tuple[Any, ...]):
    """A placeholder inside a drawn value, which stands for one of these keys."""

    __slots__ = ()


class _AnyKey(KeyChoice):
    """The type of `any_key`.  It is also a pool of the first few keys, for all code that draws calls one at a time."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "any_key"


any_key: tuple[str, ...] = _AnyKey(("k1", "k2", "k3"))
"""An argument generator for `operation` that lets Killpoint choose among the keys "k1", "k2", ...

Some schedules contend for a few keys, and others write each key once.  The recovery phase reads all written keys back.
"""


class Client(SimHost):
    """The host on which an operation runs.

    Attributes:
        servers: The names of the system hosts.
        memory: A dictionary in which this client can keep state between operations.
        http: Makes HTTP requests, and raises `Failed` or `Unknown` for their errors.
    """

    __slots__ = ("_called", "_random", "http", "memory", "servers")

    def __init__(self, machine: Any) -> None:  # a Machine; only the world creates clients
        super().__init__(machine)
        self.servers = machine.world.system
        self.memory: dict[str, Value] = {}
        self.http = HttpClient()
        self._called = 0.0
        self._random: Random | None = None

    def begin(self, time: float) -> None:
        """Prepare for an operation that starts at virtual time `time`."""
        self._called = time
        self._random = None

    @property
    def random(self) -> Random:
        """The random generator of the current operation.

        It is seeded by the client and the time of the call, so removing another call from the schedule does not change its numbers.
        """
        if self._random is None:
            self._random = Random(keyed_integer(self.world.seed, "operation", self.name, self._called))
        return self._random


class Effect(StrEnum):
    """The declared effect of an operation on the system's data."""

    READ = "read"
    WRITE = "write"
    REMOVE = "remove"


class OperationSpec(msgspec.Struct, frozen=True):
    """The declaration of one client operation.  See `operation` for the meaning of the fields.

    Each `final` operation is called once, on the first client, after the recovery phase.  With `any_key`, it is called for each written key.
    """

    name: str
    function: Callable[..., Any]
    arguments: Mapping[str, object]
    timeout: float
    weight: float
    final: bool
    types: Mapping[str, object]
    effect: Effect | None = None


_Method = TypeVar("_Method", bound=Callable[..., Any])


def operation(
    *_misused: object, timeout: float = 2.0, weight: float | None = None, final: bool = False, **arguments: object
) -> Callable[[_Method], _Method]:
    """Mark a method of a scenario as a client operation.

    The keyword `effect` declares what a call does to the data: `"read"` changes nothing, `"write"` leaves its key readable, and `"remove"`
    may leave it missing.  By default, the effect is guessed from the method's name.  If the method itself has an argument named `effect`,
    the keyword is the source of that argument.

    Args:
        timeout: The time limit in virtual seconds.  An operation that exceeds it has the outcome `info`.
        weight: How often the operation is drawn, relative to the others.  The default is 1, or 0 for a `final` operation.
        final: Call the operation once after all faults have ended, for example to read the final state.  An operation that takes
            `any_key` is called for each written key.
        **arguments: How to draw each argument: a Hypothesis strategy, `unique`, `unique.text()`, `any_key`, or a sequence of values.
            `unique` and `any_key` may also stand inside the values of a strategy or a sequence, at any depth.

    Returns:
        A decorator that marks the method and returns it.

    Raises:
        ScenarioError: The decorator was used without parentheses, or the effect is unknown.
    """
    if _misused:
        where = format_location(defined_at(_misused[0]))
        raise ScenarioError(f"write @operation() and not @operation{where}: the parentheses are required")

    def mark(method: _Method) -> _Method:
        share = weight if weight is not None else 0.0 if final else 1.0
        sources = dict(arguments)
        effect = _pop_effect(method, sources)
        method.__killpoint_operation__ = (timeout, share, final, sources, effect)  # type: ignore[attr-defined]
        return method

    return mark


def _pop_effect(method: Callable[..., Any], keywords: dict[str, object]) -> Effect | None:
    """Remove the declared effect from the keywords of `operation`, and return it.

    `effect` is not a parameter of `operation`, because an argument of that name must keep its place in the history's tuple.
    """
    if "effect" not in keywords:
        return None
    parameter = inspect.signature(method).parameters.get("effect")
    if parameter is not None and (parameter.default is parameter.empty or not isinstance(keywords["effect"], str)):
        return None
    declared = keywords.pop("effect")
    if declared is None:
        return None
    if declared not in list(Effect):
        where = format_location(defined_at(method))
        raise ScenarioError(f'the effect of operation {method.__name__}{where} is "read", "write" or "remove", and not {declared!r}')
    return Effect(str(declared))


@dataclass(frozen=True)
class SetUp:
    """The declaration of one set-up.  As an attribute of a scenario, it behaves like its program."""

    program: Callable[..., object]
    timeout: float

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., Any]:
        if instance is not None and inspect.isfunction(self.program):
            return MethodType(self.program, instance)
        return self.program


_LONGEST_SET_UP = 86_400


@overload
def set_up(program: Callable[..., object], /, *, timeout: float = ...) -> SetUp: ...
@overload
def set_up(*, timeout: float = ...) -> Callable[[Callable[..., object]], SetUp]: ...
def set_up(program: Callable[..., object] | None = None, /, *, timeout: float = 2.0) -> object:
    """Mark a method of a scenario, or an `app` in one of its attributes, to run once before the first fault and the first call.

    A method takes `(self, client)`, like an operation, and can keep its results in `self`.  The run fails if a set-up fails or times out.

    Args:
        program: The method or the app.  Without it, the result is a decorator.
        timeout: The virtual seconds that each run reserves for the set-up, at most a day.

    Raises:
        ScenarioError: An argument has the wrong type or is out of range.
    """
    if type(timeout) not in (int, float) or not 0 < timeout <= _LONGEST_SET_UP:
        raise ScenarioError(f"the timeout of a set-up is above 0 and at most {_LONGEST_SET_UP:,} virtual seconds, and not {timeout!r}")
    if program is None:
        return partial(set_up, timeout=timeout)
    if not callable(program):
        raise ScenarioError(f"set_up takes a method or an app, and not {program!r}; write a time limit as set_up(timeout=...)")
    if inspect.isgeneratorfunction(program) or inspect.isasyncgenfunction(program):
        raise ScenarioError(f"the set-up {program.__name__} must return, and not yield")
    return SetUp(program, timeout)


def _collect_set_ups(scenario: type) -> dict[str, SetUp]:
    """Return the set-ups in order of definition, base classes first.  A subclass can override one, or remove it with None."""
    found: dict[str, SetUp] = {}
    for base in reversed(scenario.__mro__):
        for name, member in vars(base).items():
            if isinstance(member, SetUp):
                found[name] = member
            elif member is None:
                found.pop(name, None)
            elif name in found:
                found[name] = set_up(member, timeout=found[name].timeout)
    return found


REPLICATION_ROLES = ("primary", "replica")
"""The roles of a scenario that names none and has replicated servers."""


class Scenario:
    """The base class of scenarios.  A subclass sets class attributes and marks its client operations with `operation`.

    With `class Pool(Scenario, shared_memory=True)`, all clients run on the host c1 and share one `client.memory`.

    Attributes:
        hosts: The program of each system host, by host name.
        clients: The number of client hosts, which are named c1, c2, ...
        outsiders: The programs of external hosts, which are neither system hosts nor clients.
        spares: The programs of hosts that run only after a fault adds them.
        versions: Alternative programs for rolling restarts, by version name and then by host name.
        faults: The mix from which faults are drawn.  See `killpoint.faults`.
        message_noise: What may happen to a message without a fault of the mix: any of `"loss"`, `"duplicate"` and `"reorder"`.  The
            default is all three.  Random delays count as reordering.
        shared_localhost: Whether `localhost:PORT` reaches the host that listens on that port.  With None, the default, it does not, and
            a search in which hosts tried that in vain is `unknown`.  False accepts such attempts.
        nemesis: The nemesis that draws schedules, or None for the default.  See `killpoint.nemeses`.
        properties: The properties that must hold in every run.
        liveness: Additional properties that must hold in quorum-safe runs.
        roles: The roles that hosts observe and faults can target.
        phases: The phases that hosts observe and faults can wait for.
        keys: The names of the keys that a fault can steal.
        killpoints: The kill points that faults can wait for.  By default, those seen in runs are used.
        tolerates: How many system hosts may be impaired at once.  The default is a minority.
        survives_outages: Whether the system recovers even after all hosts were impaired.  If so, `liveness` is also checked in unlimited
            runs, unless more than `tolerates` hosts have permanent damage.
        settings: The values to draw each parameter of a run from, simplest first.
        run_for: The virtual seconds within which faults and calls are drawn.  The recovery phase does not begin earlier.  With None, the
            default, a scenario without operations runs until the programs of its system hosts return.
        calm: The virtual seconds between the end of the faults and the final operations.
        persistence: The disk model for power losses, `"posix"` (the default) or `"ext4"`.  See docs/reference/file-system.md.
        loop: The event loop of `async def` programs and operations, `"trio"` (the default) or `"asyncio"`.
        preemption: Whether threads are preempted, in your own files and in installed packages.  The default is True.
        preempt_packages: The installed packages in which threads are preempted.  The default, None, means all.
        preempt_exclude: The installed packages in which threads are never preempted.
        assume_gil: Whether installed packages are preempted only where the GIL can switch threads.
        hash_seed: The `PYTHONHASHSEED` that runs need, for code that iterates over sets of strings.  The default, None, allows any.
        tolerated_errors: The exception types, or their names, that may end an asyncio task or callback without failing the run.  The
            default has connection errors, timeouts and cancellations.  Add `AssertionError` to let hosts log failed assertions.
        tolerated_refusals: The calls, such as `subprocess.Popen`, that the program works without.  A failure after any other call that
            Killpoint has refused is `unknown`.
        repeatable_ids: The modules, classes or functions, by their dotted names, in which `id` returns a repeatable number instead of
            the address.  Name only code whose results never meet those of other code.
        check_hangs: Whether a run fails if the system stops working for good, with or without faults.  The default is True.
        waive: The codes of the doubts to accept.  See docs/reference/verdicts.md.
        mutants: Planted bugs by name.  Each is a subclass, given as `module:ClassName`.  See `planted`.
        drills: A list of `killpoint.Drill` objects, or `module:NAME` of one.  They are added to the default drills of a scenario with
            roles.
        minimal: For a mutant, the number of actions in its shortest known trigger.
    """

    name: ClassVar[str] = ""
    hosts: Mapping[str, Callable[[Any], object]] = {}
    clients: ClassVar[int] = 3
    outsiders: Mapping[str, Callable[[Any], object]] = {}
    spares: Mapping[str, Callable[[Any], object]] = {}
    versions: Mapping[str, Mapping[str, Callable[[Any], object]]] = {}
    faults: ClassVar[FaultMix] = FaultMix()
    message_noise: ClassVar[Collection[str]] = ("loss", "duplicate", "reorder")
    shared_localhost: ClassVar[bool | None] = None
    nemesis: ClassVar[Callable[..., Any] | None] = None
    properties: Sequence[Property] = ()
    liveness: Sequence[Property] = ()
    roles: ClassVar[Sequence[str]] = ()
    phases: ClassVar[Sequence[str]] = ()
    keys: ClassVar[Sequence[str]] = ()
    killpoints: ClassVar[Sequence[str]] = ()
    tolerates: ClassVar[int | None] = None
    survives_outages: ClassVar[bool] = False
    settings: ClassVar[Mapping[str, Sequence[Value]]] = {}
    run_for: ClassVar[float | None] = None
    calm: ClassVar[float] = 3.0
    persistence: ClassVar[str] = POSIX
    loop: ClassVar[str] = "trio"
    preemption: ClassVar[bool] = True
    preempt_packages: ClassVar[Sequence[str] | None] = None
    preempt_exclude: ClassVar[Sequence[str]] = ()
    assume_gil: ClassVar[bool] = True
    hash_seed: ClassVar[int | None] = None
    tolerated_errors: ClassVar[tuple[type[BaseException] | str, ...]] = NETWORK_ERRORS
    tolerated_refusals: ClassVar[Sequence[str]] = ()
    repeatable_ids: ClassVar[Sequence[str]] = ()
    check_hangs: ClassVar[bool] = True
    waive: ClassVar[Collection[str]] = ()
    mutants: ClassVar[Mapping[str, str]] = {}
    drills: ClassVar[Sequence[object] | str] = ()
    minimal: ClassVar[int] = 0
    _clients_share_host: ClassVar[bool] = False
    _set_ups: ClassVar[Mapping[str, SetUp]] = {}

    def __init_subclass__(cls, *, shared_memory: bool | None = None, **misplaced: object) -> None:
        """Reject a subclass that uses a name of `Scenario` for something else."""
        super().__init_subclass__()
        if misplaced:
            keyword = next(iter(misplaced))
            advice = f"write `{keyword} = ...` in the class body" if keyword in vars(Scenario) else "the only one is `shared_memory`"
            raise ScenarioError(f"{cls.__name__}: `{keyword}` is not a class keyword: {advice}")
        if shared_memory is not None:
            if type(shared_memory) is not bool:
                raise ScenarioError(f"{cls.__name__}: `shared_memory` is True or False, and not {shared_memory!r}")
            cls._clients_share_host = shared_memory
        if isinstance(cls.mutant, Mapping):
            raise ScenarioError(f"{cls.__name__}: `mutant` is a method of Scenario: did you mean `mutants`?")
        for base in cls.__mro__:
            for name, member in vars(base).items():
                _check_name(cls, name, member)
        cls._set_ups = _collect_set_ups(cls)
        if isinstance(cls.hosts, Mapping) and (not cls.roles or cls.roles is REPLICATION_ROLES):
            is_replicated = any(getattr(program, "is_replicated", False) is True for program in cls.hosts.values())
            if is_replicated or cls.roles:
                cls.roles = REPLICATION_ROLES if is_replicated else ()

    @classmethod
    def operations(cls) -> dict[str, OperationSpec]:
        """Return the operations by name, in order of definition, base classes first."""
        found: dict[str, OperationSpec] = {}
        for base in reversed(cls.__mro__):
            if base is Scenario or base is object:
                continue  # they have none
            for name, member in vars(base).items():
                mark = getattr(member, "__killpoint_operation__", None)
                if mark is not None and getattr(cls, name) is not None:  # a subclass removes an operation with None
                    timeout, weight, final, arguments, effect = mark
                    types = getattr(member, "__killpoint_types__", None)
                    if types is None:  # cached, because every run calls this method
                        types = {n: t for n, t in inspect.get_annotations(member, eval_str=True).items() if n in arguments}
                        member.__killpoint_types__ = types
                    # A subclass may override the method and inherit its `@operation` arguments.
                    found[name] = OperationSpec(name, getattr(cls, name), arguments, timeout, weight, final, types, effect)
        return found

    @classmethod
    def cast(cls) -> Cast:
        """Return the names that faults can target."""
        return Cast(tuple(cls.hosts), tuple(cls.roles), tuple(cls.keys), tuple(cls.versions), tuple(cls.spares), tuple(cls.outsiders))

    @classmethod
    def client_names(cls) -> tuple[str, ...]:
        """Return the names of the clients: c1, c2, ..."""
        return tuple(f"c{number}" for number in range(1, cls.clients + 1))

    @classmethod
    def survives(cls) -> int:
        """Return how many system hosts may be impaired at once in a quorum-safe run."""
        return cls.tolerates if cls.tolerates is not None else (len(cls.hosts) - 1) // 2

    @classmethod
    def label(cls) -> str:
        """Return the scenario's name in reports."""
        return cls.name or cls.__name__

    @classmethod
    def mutant(cls, name: str | None) -> type[Scenario]:
        """Return the scenario with a planted bug.

        Args:
            name: A key of `mutants`, or None for the scenario itself.

        Raises:
            ScenarioError: The mutant does not exist or cannot be imported.
        """
        if name is None:
            return cls
        if name not in cls.mutants:
            raise ScenarioError(f"{cls.label()} has no mutant {name!r}; it has {', '.join(cls.mutants) or 'none'}")
        module, _, attribute = cls.mutants[name].partition(":")
        try:
            found = getattr(importlib.import_module(module), attribute)
        except ImportError as error:
            raise ScenarioError(f"the planted bugs of {cls.label()} cannot be loaded: {error}") from error
        return found if issubclass(found, cls) else _with_bug(cls, found)  # type: ignore[arg-type]  # classes are hashable

    @classmethod
    def sized(cls, hosts: int | None = None, clients: int | None = None) -> type[Scenario]:
        """Return a subclass with another number of system hosts or clients.  The result is cached.

        Hosts are added and removed at the end.  A new host continues the numbering (n4 after n3) and runs the last host's program.  Spares
        take the names after those.  Override this method if the hosts do not follow that pattern.

        Args:
            hosts: The number of system hosts, or None to keep it.
            clients: The number of clients, or None to keep it.

        Raises:
            ScenarioError: A number is out of range, or the host names do not end in numbers.
        """
        if hosts in (None, len(cls.hosts)) and clients in (None, cls.clients):
            return cls
        for name, number in ((HOSTS, hosts), (CLIENTS, clients)):
            if number is not None and (type(number) is not int or not 1 <= number <= MOST):
                raise ScenarioError(f"{cls.label()}: {name} is a whole number from 1 to {MOST:,}, and not {number!r}")
        made: dict[tuple[int | None, int | None], type[Scenario]] | None = vars(cls).get("_sizes")
        if made is None:
            made = {}
            cls._sizes = made  # type: ignore[attr-defined]  # cached on the class, so that it is freed with the class
        if (hosts, clients) not in made:
            made[hosts, clients] = cls._resized(hosts, clients)
        return made[hosts, clients]

    @classmethod
    def fitted(cls, settings: Mapping[str, Value]) -> type[Scenario]:
        """Return the scenario resized to the numbers of hosts and clients in a schedule's settings.

        Raises:
            ScenarioError: See `sized`.
        """
        return cls.sized(settings.get(HOSTS), settings.get(CLIENTS))  # type: ignore[arg-type]  # `sized` validates them

    @classmethod
    def _resized(cls, hosts: int | None, clients: int | None) -> type[Scenario]:
        def mutant(kind: type[Scenario], name: str | None) -> type[Scenario]:
            return kind if name is None else cls.mutant(name).sized(hosts, clients)

        asked = {name: (number,) for name, number in ((HOSTS, hosts), (CLIENTS, clients)) if number is not None}
        members: dict[str, object] = {"__doc__": cls.__doc__, "__module__": cls.__module__, "__qualname__": cls.__qualname__}
        members |= {"mutant": classmethod(mutant), "settings": {**cls.settings, **asked}}
        members |= {"clients": clients} if clients is not None else {}
        made: type[Scenario] = type(cls.__name__, (cls,), members)
        if hosts is not None:
            made.hosts, made.spares = _resize_hosts(cls, hosts)  # set last, because `__init_subclass__` may rebuild them
        return made

    @classmethod
    def code_digest(cls) -> str:
        """Return a digest of the scenario's source: the modules of the class and its bases, or their whole packages, and its apps."""
        files: set[Path] = set()
        for base in cls.__mro__:
            module = sys.modules.get(base.__module__)
            source = getattr(module, "__file__", None)
            if base in (Scenario, object) or source is None:
                continue
            path = Path(source)
            in_package = bool(getattr(module, "__package__", ""))
            files.update(path.parent.glob("**/*.py") if in_package else [path])
        for _, program in cls._list_programs():
            files.update(getattr(program, "source_files", tuple)())
        digest = hashlib.sha256()
        for path in sorted(files):
            digest.update(path.name.encode() + b"\0" + path.read_bytes())
        return digest.hexdigest()[:16]

    @classmethod
    def _list_programs(cls) -> list[tuple[str, Callable[..., object]]]:
        """Return each host's name with its program, for all versions and set-ups.  A malformed group is left to validation."""
        versions = cls.versions.values() if isinstance(cls.versions, Mapping) else ()
        groups = (cls.hosts, cls.spares, cls.outsiders, cls._list_set_ups(), *versions)
        return [entry for group in groups if isinstance(group, Mapping) for entry in group.items()]

    @classmethod
    def _list_set_ups(cls) -> dict[str, Callable[..., object]]:
        """Return the app or the unbound method of each set-up, by the name of its host."""
        return {name: each.program for name, each in cls._set_ups.items()}

    @classmethod
    def _duration(cls) -> float | None:
        """Return `run_for`, or None if a subclass has a method of its own with that name."""
        value: object = cls.run_for
        return None if callable(value) or isinstance(value, property) else cls.run_for

    @classmethod
    def _draws_calls(cls) -> bool:
        """Return True if schedules have client calls.  Otherwise the hosts' programs do all the work."""
        return any(spec.weight > 0 for spec in cls.operations().values())

    @classmethod
    def _private_hooks(cls) -> ScenarioHooks[Any]:
        """Return the hooks that differ for a plain script and a marked test."""
        return ScenarioHooks(cls)

    def compromise(self, world: World, key: str) -> tuple[str, ...]:  # noqa: ARG002  # for subclasses
        """Handle the theft of `key`, for example by giving it to an attacker host.  `CompromiseKey` calls this hook.

        Returns:
            The affected hosts.  If there are none, the fault has no effect.
        """
        return ()

    def notice(self, world: World, key: str) -> None:
        """Handle the detection of the theft of `key`, for example by revoking it."""

    def added(self, world: World, host: str) -> None:
        """Handle the start of a spare host, for example by announcing it to the system."""

    def removed(self, world: World, host: str) -> None:
        """Handle the permanent removal of a host, for example by announcing it to the system."""


_Scenario = TypeVar("_Scenario", bound=Scenario)


class ScenarioHooks(Generic[_Scenario]):
    """The behaviour that differs between a user's scenario class, a plain script and a marked test.  This class serves the first.

    Attributes:
        serves_clients: Whether hosts are meant to keep running and answer calls.
        brief_preemptions: Whether all preemptions of a run take only milliseconds.  A marked test sleeps to wait for threads.
        exact_timers: Whether asyncio's timers are free of rounding errors.  The saved schedules of other scenarios depend on those errors.
        sweep_states: A crash sweep's default limit of disk states at one injection point.
    """

    serves_clients = True
    brief_preemptions = False
    exact_timers = False
    sweep_states = 8

    def __init__(self, scenario: type[_Scenario]) -> None:
        self.scenario = scenario

    def script_source(self) -> str:
        """Return the source whose f-strings show which words of a failure's reason are values."""
        return ""

    def definition(self) -> tuple[str | None, str]:
        """Return the file that defines the scenario, and its name there."""
        return getattr(sys.modules.get(self.scenario.__module__), "__file__", None), self.scenario.__qualname__

    def own_reference(self) -> str | None:
        """Return the reference by which commands find the scenario, or None if it follows from the class."""
        return None

    def check_nemesis(self, nemesis: object) -> None:
        """Raise `ScenarioError` if the user may not choose a nemesis, and has chosen one."""

    def own_schedule(self, seed: int, number: int, budget: str | None) -> Schedule | None:  # noqa: ARG002  # for subclasses
        """Return schedule `number` of a seed, or None to let the nemeses draw it."""
        return None

    def is_unfinished(self, reached: Iterable[str] | None = None) -> bool:  # noqa: ARG002  # for subclasses
        """Return True if a program that should return does not.  `reached` are the events of a run without faults, if they are known."""
        return False

    def reason_key(self, verdict: Verdict) -> str:  # noqa: ARG002  # for subclasses
        """Return the text that distinguishes failures with the same property and kind of evidence."""
        return ""

    def prolong_phase(self, world: World) -> None:
        """Advance the world at the end of the fault phase and of the recovery phase.  A plain script uses this to finish its waits."""

    def clean_up(self, world: World) -> None:
        """Run the world on after a violation has stopped it.  The record is complete already."""


def _check_name(scenario: type[Scenario], name: str, member: object) -> None:
    """Raise `ScenarioError` if an operation or a plain method would replace a member of `Scenario` that a run needs."""
    if isinstance(member, SetUp) and name in vars(Scenario):
        raise ScenarioError(f"{scenario.__name__}: a set-up cannot be called `{name}`, which Scenario uses: rename it")
    if name not in vars(Scenario) or name.startswith("__") or name in ("run_for", "shared_localhost", "minimal", "drills", "waive"):
        return
    unused_hooks = [*(() if scenario.keys else ("compromise", "notice")), *(() if scenario.spares else ("added", "removed"))]
    if hasattr(member, "__killpoint_operation__") and name not in unused_hooks:
        raise ScenarioError(f"{scenario.__name__}: an operation cannot be called `{name}`, which Scenario uses: rename it")
    if isinstance(vars(Scenario)[name], classmethod) and not isinstance(member, classmethod | staticmethod):
        raise ScenarioError(f"{scenario.__name__}: `{name}` is a class method of Scenario: rename yours, or override it with @classmethod")


@cache
def _with_bug(scenario: type[Scenario], mutant: type[Scenario]) -> type[Scenario]:
    """Combine `scenario` with a mutant that was written for one of its base classes."""
    members = {"__doc__": mutant.__doc__, "__module__": scenario.__module__, "__qualname__": scenario.__qualname__}
    return type(scenario.__name__, (scenario, mutant), members)


_Programs = Mapping[str, Callable[[Any], object]]


def _resize_hosts(scenario: type[Scenario], number: int) -> tuple[_Programs, _Programs]:
    """Return the hosts and the spares of a scenario resized to `number` hosts."""
    if number <= len(scenario.hosts):
        return dict([*scenario.hosts.items()][:number]), scenario.spares
    # A spare keeps its own program, but its name moves past those of the new hosts.
    programs = [*scenario.hosts.values()]
    programs += [programs[-1]] * (number - len(programs)) + [*scenario.spares.values()]
    names = [*scenario.hosts, *scenario.spares]
    others = {*scenario.client_names(), *scenario.outsiders}
    while len(names) < len(programs):
        numbered = re.fullmatch(r"(.*?)(\d+)", names[-1])
        if numbered is None:
            raise ScenarioError(f"{scenario.label()} cannot have {number} hosts: {names[-1]!r} does not end in a number; override `sized`")
        following = f"{numbered[1]}{int(numbered[2]) + 1:0{len(numbered[2])}d}"
        if following in others or following in names:
            raise ScenarioError(f"{scenario.label()} cannot have {number} hosts: {following!r} is already in use; override `sized`")
        names.append(following)
    row = [*zip(names, programs, strict=True)]
    return dict(row[:number]), dict(row[number:])


def planted(module: str, *classes: str) -> dict[str, str]:
    """Build a `mutants` mapping without importing the mutants.

    Args:
        module: The dotted name of the module that defines the mutants.
        *classes: Their class names.  Each mutant is named by its class name in kebab case.

    Example:
        >>> planted("bugs", "AckBeforeFsync")
        {'ack-before-fsync': 'bugs:AckBeforeFsync'}
    """
    return {re.sub(r"(?<!^)(?=[A-Z])", "-", name).lower(): f"{module}:{name}" for name in classes}
