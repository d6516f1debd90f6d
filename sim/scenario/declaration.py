"""The class `Scenario`, with its settings and their defaults.

The annotated attributes are the one table of settings.  `scenario/settings.py` derives the arguments of the pytest marker from it.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import date
from typing import Any, ClassVar, Self

from ...properties.history import Value
from ...properties.verdict import Property
from ..engines.host_errors import NETWORK_ERRORS
from ..fault import Cast, FaultMix, list_forks
from ..fs.models import POSIX
from .errors import ScenarioError
from .hooks import ScenarioHooks
from .operations import OperationSpec, collect_operations
from .set_ups import SetUp, collect_set_ups
from .variants import CLIENTS, HOSTS, MOST, load_mutant, resize
lazy from ..world import World

__all__ = ["REPLICATION_ROLES", "Scenario"]

REPLICATION_ROLES = ("primary", "replica")
"""The roles of a scenario that names none and has replicated servers."""


class Scenario:
    """The base class of scenarios.  A subclass sets class attributes and marks its client operations with `operation`.

    Most tests set only `hosts`, `faults` and `properties`, and few need more than the common settings.  Only `hosts` is required.

    With `class Pool(Scenario, shared_memory=True)`, all clients run on the host c1 and share one `client.memory`.

    Attributes: Common settings
        hosts: The program of each system host, by host name.
        faults: The mix from which faults are drawn.  See `killpoint.faults`.
        properties: The properties that must hold in every run.
        tolerates: How many system hosts may be impaired at once.  The default is a minority, so set it for a single server.
        clients: The number of client hosts, which are named c1, c2, ...
        loop: The event loop of `async def` programs and operations, `"trio"` (the default) or `"asyncio"`.
        run_for: The virtual seconds within which faults and calls are drawn.  The recovery phase does not begin earlier.  With None, the
            default, a scenario without operations runs until the programs of its system hosts return.

    Attributes: More hosts and their environment
        outsiders: The programs of external hosts, which are neither system hosts nor clients.
        spares: The programs of hosts that run only after a fault adds them.
        versions: Alternative programs for rolling restarts, by version name and then by host name.
        release_jobs: The hosts of `versions` whose programs must return before a release continues, such as migrations.  All others are
            services.  With None, the default, it is an error if a version replaces a program that has returned.
        settings: The values to draw each parameter of a run from, simplest first.
        shared_localhost: Whether `localhost:PORT` reaches the host that listens on that port.  With None, the default, it does not, and
            a search in which hosts tried that in vain is `unknown`.  False accepts such attempts.
        wall_clock_start: The `datetime` or `date` at which the hosts' wall clocks start, in UTC unless it has a zone.  These clocks then
            judge every certificate.  With None, the default, they start on 2026-01-01, and the real clock judges a certificate from
            outside the simulation.
        shared_tls_loads: Whether the certificates that a host loads into an `ssl.SSLContext` from import reach all hosts and later runs.
            With None, the default, they do not, and a handshake that lacks such a load is an error.
        persistence: The disk model for power losses, `"posix"` (the default) or `"ext4"`.  See docs/reference/file-system.md.

    Attributes: Aiming and limiting faults
        roles: The roles that hosts observe and faults can target.
        phases: The phases that hosts observe and faults can wait for.
        keys: The names of the keys that a fault can steal.
        killpoints: The kill points that faults can wait for.  By default, those seen in runs are used.
        message_noise: What may happen to a message without a fault of the mix: any of `"loss"`, `"duplicate"` and `"reorder"`.  The
            default is all three.  Random delays count as reordering.
        max_faulty_hosts: How many hosts may have a twin, a rollback, or a lost or damaged disk in one run, even an unlimited one.  The
            default, None, means 1 with twins or rollbacks, and otherwise any number.
        extra_faults: Whether the default nemeses may add slow disks and late messages to the mix.  The default is True.
        nemesis: The nemesis that draws schedules, or None for the default.  See `killpoint.nemeses`.

    Attributes: Recovery and verdicts
        calm: The virtual seconds between the end of the faults and the final operations.
        liveness: Additional properties that must hold in quorum-safe runs.
        survives_outages: Whether the system recovers even after all hosts were impaired.  If so, `liveness` is also checked in unlimited
            runs, unless more than `tolerates` hosts have permanent damage.  With None, the default, a stall after such an outage is
            `unknown`.  False accepts it.
        recovery_time: The virtual seconds within which the system must answer again after the recovery phase.  The default, None, is 600
            plus twice the run's longest outage.
        check_hangs: Whether a run fails if the system stops working for good, with or without faults.  The default is True.
        clients_under_test: Whether a run fails if a client works again only after its own restart, or keeps asking a dead host under
            `Available`.  False accepts that.  With None, the default, it is `unknown`, or fails with `shared_memory=True`.
        tolerated_errors: The exception types, or their names, that may end a thread, an asyncio task or a callback.  The
            default has connection errors, timeouts and cancellations.  Add `AssertionError` to let hosts log failed assertions.
        tolerated_refusals: The calls, such as `subprocess.Popen`, that the program works without.  Any other call that Killpoint
            refuses gives a warning, and makes a later failure `unknown`.
        waive: The codes of the doubts to accept.  See docs/reference/verdicts.md.

    Attributes: Threads and determinism
        preemption: Whether threads are preempted, in your own files and in installed packages.  The default is True.
        preempt_packages: The installed packages in which threads are preempted.  The default, None, means all.
        preempt_exclude: The packages or modules in which threads are never preempted, installed or your own.
        assume_gil: Whether installed packages are preempted only where the GIL can switch threads.
        hash_seed: The `PYTHONHASHSEED` that runs need, for code that iterates over sets of strings.  The default, None, allows any.
        repeatable_ids: The modules, classes or functions, by their dotted names, in which `id` returns a repeatable number instead of
            the address.  Name only code whose results never meet other code's results.

    Attributes: Reports, drills and planted bugs
        name: The scenario's name in reports.  The default is the name of the class.
        drills: A list of `killpoint.Drill` objects, or `module:NAME` of one.  They are added to the default drills of a scenario with
            roles.
        mutants: Planted bugs by name.  Each is a subclass, given as `module:ClassName`.  See `planted`.
        minimal: For a mutant, the number of actions in its shortest known trigger.
    """

    name: ClassVar[str] = ""
    hosts: Mapping[str, Callable[[Any], object]] = {}
    clients: ClassVar[int] = 3
    outsiders: Mapping[str, Callable[[Any], object]] = {}
    spares: Mapping[str, Callable[[Any], object]] = {}
    versions: Mapping[str, Mapping[str, Callable[[Any], object]]] = {}
    release_jobs: ClassVar[Collection[str] | None] = None
    faults: ClassVar[FaultMix] = FaultMix()
    message_noise: ClassVar[Collection[str]] = ("loss", "duplicate", "reorder")
    extra_faults: ClassVar[bool] = True
    shared_localhost: ClassVar[bool | None] = None
    wall_clock_start: ClassVar[date | None] = None
    shared_tls_loads: ClassVar[bool | None] = None
    nemesis: ClassVar[Callable[..., Any] | None] = None
    properties: Sequence[Property] = ()
    liveness: Sequence[Property] = ()
    roles: ClassVar[Sequence[str]] = ()
    phases: ClassVar[Sequence[str]] = ()
    keys: ClassVar[Sequence[str]] = ()
    killpoints: ClassVar[Sequence[str]] = ()
    tolerates: ClassVar[int | None] = None
    max_faulty_hosts: ClassVar[int | None] = None
    survives_outages: ClassVar[bool | None] = None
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
    _kp_reported_roles: ClassVar[Sequence[str]] = REPLICATION_ROLES  # a subclass with other hosts replaces them
    recovery_time: ClassVar[float | None] = None
    check_hangs: ClassVar[bool] = True
    clients_under_test: ClassVar[bool | None] = None
    waive: ClassVar[Collection[str]] = ()
    mutants: ClassVar[Mapping[str, str]] = {}
    drills: ClassVar[Sequence[object] | str] = ()
    minimal: ClassVar[int] = 0
    _kp_clients_share_host: ClassVar[bool] = False
    _kp_has_long_cases: ClassVar[bool] = True  # whether the single faults include loads and long outages
    _kp_set_ups: ClassVar[Mapping[str, SetUp]] = {}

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
            cls._kp_clients_share_host = shared_memory
        if isinstance(cls.mutant, Mapping):
            raise ScenarioError(f"{cls.__name__}: `mutant` is a method of Scenario: did you mean `mutants`?")
        for base in cls.__mro__:
            for name, member in vars(base).items():
                _check_name(cls, name, member)
        cls._kp_set_ups = collect_set_ups(cls)
        if isinstance(cls.hosts, Mapping) and (not cls.roles or cls.roles is cls._kp_reported_roles):
            reported = _list_reported_roles(cls.hosts.values())
            if reported or cls.roles:
                cls.roles = cls._kp_reported_roles = reported

    @classmethod
    def operations(cls) -> dict[str, OperationSpec]:
        """Return the operations by name, in order of definition, base classes first."""
        return collect_operations(cls, Scenario)

    @classmethod
    def cast(cls) -> Cast:
        """Return the names that faults can target."""
        return Cast(*map(tuple, (cls.hosts, cls.roles, cls.keys, cls.versions, cls.spares, cls.outsiders, cls.client_names())))

    @classmethod
    def client_names(cls) -> tuple[str, ...]:
        """Return the names of the clients: c1, c2, ..."""
        return tuple(f"c{number}" for number in range(1, cls.clients + 1))

    @classmethod
    def survives(cls) -> int:
        """Return how many system hosts may be impaired at once in a quorum-safe run."""
        return cls.tolerates if cls.tolerates is not None else (len(cls.hosts) - 1) // 2

    @classmethod
    def _kp_count_tolerated(cls, jobs: Collection[str] | None) -> int:
        """Return `survives()`, with a default that does not take the jobs for replicas."""
        if not jobs or cls.tolerates is not None:
            return cls.survives()
        return min(cls.survives(), max(len(cls.hosts) - len(jobs) - 1, 0) // 2)

    @classmethod
    def _kp_limit_faulty(cls) -> int | None:
        """Return `max_faulty_hosts` with its default.  A mix from `--faults` does not count, because a replay lacks it."""
        if cls.max_faulty_hosts is not None:
            return cls.max_faulty_hosts
        declaring = next(base for base in cls.__mro__ if "faults" in vars(base) and "chosen_faults" not in vars(base))
        return 1 if list_forks(name for name, _ in vars(declaring)["faults"]) else None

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
        return load_mutant(cls, name)

    @classmethod
    def sized(cls, hosts: int | None = None, clients: int | None = None) -> type[Self]:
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
        made: dict[tuple[int | None, int | None], Any] | None = vars(cls).get("_kp_sizes")
        if made is None:
            made = {}
            cls._kp_sizes = made  # type: ignore[attr-defined]  # cached on the class, so that it is freed with the class
        if (hosts, clients) not in made:
            made[hosts, clients] = cls._kp_resized(hosts, clients)
        resized: type[Self] = made[hosts, clients]
        return resized

    @classmethod
    def fitted(cls, settings: Mapping[str, Value]) -> type[Scenario]:
        """Return the scenario resized to the numbers of hosts and clients in a schedule's settings.

        Raises:
            ScenarioError: See `sized`.
        """
        return cls.sized(settings.get(HOSTS), settings.get(CLIENTS))  # type: ignore[arg-type]  # `sized` validates them

    @classmethod
    def _kp_resized(cls, hosts: int | None, clients: int | None) -> type[Scenario]:
        """Create the class that `sized` caches.  A bundled scenario extends this method."""
        return resize(cls, hosts, clients)

    @classmethod
    def code_digest(cls) -> str:
        """Return a digest of the scenario's source: the modules of the class and its bases, or their whole packages, and its apps."""
        return cls._kp_private_hooks().digest_code(frozenset())

    @classmethod
    def _kp_list_programs(cls) -> list[tuple[str, Callable[..., object]]]:
        """Return each host's name with its program, for all versions and set-ups.  A malformed group is left to validation."""
        versions = cls.versions.values() if isinstance(cls.versions, Mapping) else ()
        groups = (cls.hosts, cls.spares, cls.outsiders, cls._kp_list_set_ups(), *versions)
        return [entry for group in groups if isinstance(group, Mapping) for entry in group.items()]

    @classmethod
    def _kp_list_set_ups(cls) -> dict[str, Callable[..., object]]:
        """Return the app or the unbound method of each set-up, by the name of its host."""
        return {name: each.program for name, each in cls._kp_set_ups.items()}

    @classmethod
    def _kp_tests_clients(cls) -> bool:
        """Return True if the clients are under test."""
        return cls._kp_clients_share_host if cls.clients_under_test is None else cls.clients_under_test

    @classmethod
    def _kp_draws_calls(cls) -> bool:
        """Return True if schedules have client calls.  Otherwise the hosts' programs do all the work."""
        return any(spec.weight > 0 for spec in cls.operations().values())

    @classmethod
    def _kp_private_hooks(cls) -> ScenarioHooks[Any]:
        """Return the hooks that differ for a plain script and a marked test."""
        return ScenarioHooks(cls)

    def compromise(self, world: World, key: str) -> tuple[str, ...]:  # noqa: ARG002  # for subclasses
        """Handle the theft of `key`, for example by giving it to an attacker host.  `CompromiseKey` calls this hook.

        Returns:
            The affected hosts.  If there are none, the fault has no effect.  `RevocationEnforced` takes the outsiders for the thieves.
        """
        return ()

    def notice(self, world: World, key: str) -> None:
        """Handle the detection of the theft of `key`, for example by revoking it."""

    def added(self, world: World, host: str) -> None:
        """Handle the start of a spare host, for example by announcing it to the system."""

    def removed(self, world: World, host: str) -> None:
        """Handle the permanent removal of a host, for example by announcing it to the system."""


def _check_name(scenario: type[Scenario], name: str, member: object) -> None:
    """Raise `ScenarioError` if an operation or a plain method would replace a member of `Scenario` that a run needs."""
    if isinstance(member, SetUp) and name in vars(Scenario):
        raise ScenarioError(f"{scenario.__name__}: a set-up cannot be called `{name}`, which Scenario uses: rename it")
    if name not in vars(Scenario) or name.startswith("__"):
        return
    unused_hooks = [*(() if scenario.keys else ("compromise", "notice")), *(() if scenario.spares else ("added", "removed"))]
    if hasattr(member, "__killpoint_operation__") and name not in unused_hooks:
        raise ScenarioError(f"{scenario.__name__}: an operation cannot be called `{name}`, which Scenario uses: rename it")
    if isinstance(vars(Scenario)[name], classmethod) and not isinstance(member, classmethod | staticmethod):
        raise ScenarioError(f"{scenario.__name__}: `{name}` is a class method of Scenario: rename yours, or override it with @classmethod")


def _list_reported_roles(programs: Iterable[object]) -> tuple[str, ...]:
    """Return the roles that apps and replicated servers report by themselves."""
    roles: list[str] = []
    for program in programs:
        if getattr(program, "is_replicated", False) is True:
            roles += REPLICATION_ROLES
        elif getattr(program, "is_app", False) is True:
            roles += getattr(program, "roles", ())
    return tuple(dict.fromkeys(roles))
