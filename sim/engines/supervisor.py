"""Restart apps by their policies, and detect crash loops.

A failure that a policy covers is an `exit` incident with an `error`, so `NoCrash` ignores it.  A start is **disturbed** if any fault was
active while it ran.  Only undisturbed starts count towards a crash loop.  A lasting loop still shows, as the recovery phase has no faults.

A policy does not cover an exception before the first fault of a run, because nothing but a bug explains it.  `tolerated_errors` does.

A host that has a twin or an old disk may notice that at any later time, and stop.  That may be right or a bug, and only the user can tell.
So its failures are exits, with a doubt unless `tolerated_errors` names them.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol
from weakref import proxy

from ..base.doubts import Doubt, Severity
from ..base.frames import CrashFrame
from ..base.restart_policy import NEVER, RestartPolicy
from ..injecting.membership import REMOVED, SPARE
from ..recording.event_log import EventLog
from ..recording.last_output import list_last_output
from ..recording.outcomes import Handling
from .error_log import ErrorLog
from .host_errors import NETWORK_ERRORS, Crash, is_among

__all__ = ["Supervisor"]

_FIRST_DELAY, _MAX_DELAY = 0.1, 60.0
_STABLE_SECONDS = 10.0
"""A start that lasts this long resets the back-off and the count of failures."""
_LOOP = 8
"""The failures in a row that end a run.  Their delays give another host about 12 seconds to start."""

# These are names, because the exceptions of a process host arrive as text.
_TYPOS = ("NameError", "SyntaxError", "IndentationError", "TabError", "ImportError", "ModuleNotFoundError")
"""The exceptions that mean a mistake in the code, whatever came before."""
_EXITS = ("Exit", "SystemExit")

_NOT_COVERED = "No fault explains this exception, so the restart policy does not cover it."
_PROPOSAL = 'This followed a fault of another host or the network.  If production restarts the app, use app(..., restart="on-failure").'

_Matcher = Callable[[Collection[type[BaseException] | str]], bool]


class _Host(Protocol):
    name: str
    role: str
    incarnation: int
    paused: bool
    may_notice_fork: bool
    stopping: Callable[[], None] | None

    @property
    def alive(self) -> bool: ...


class _Network(Protocol):
    @property
    def cuts(self) -> Collection[object]: ...


class _World(Protocol):
    now: float
    stopped: bool
    errors: ErrorLog
    event_log: EventLog
    injected: dict[int, tuple[Any, tuple[str, ...]]]

    @property
    def machines(self) -> Mapping[str, _Host]: ...
    @property
    def network(self) -> _Network: ...
    @property
    def troubled(self) -> bool: ...
    def advance(self, seconds: float) -> None: ...
    def restart(self, machine: Any, cause: int | None = None) -> None: ...
    def schedule_timer(self, time: float, machine: Any, call: Callable[[], None]) -> None: ...
    def crash(
        self,
        machine: Any,
        error: str,
        message: str,
        where: str,
        lines: Sequence[str],
        frames: Sequence[CrashFrame] = (),
        *,
        advice: str = "",
    ) -> None: ...


@dataclass
class _Service:
    """The latest start of an app on one host, and the state that outlives it."""

    policy: RestartPolicy = NEVER
    incarnation: int = 0
    started: float = 0.0
    began_in_fault: bool = False
    faults_before: int = 0
    delay: float = _FIRST_DELAY
    restarts: int = 0
    is_waiting: bool = False
    failures: int = 0
    """The undisturbed starts that have failed in a row."""
    lifetime: float = 0.0
    """The seconds that the latest failed start ran."""
    failure: Crash | None = None
    output: tuple[str, ...] = ()


class Supervisor:
    """The restart policies of one world's apps."""

    def __init__(self, world: _World) -> None:
        self._world: _World = proxy(world)  # a world must be freed without a garbage collection
        self._services: dict[str, _Service] = {}
        self._killed: dict[str, int] = {}
        """The latest incarnation of each host that a fault has ended."""

    def watch(self, machine: _Host, policy: RestartPolicy) -> None:
        """Apply `policy` to the app that is starting on `machine`."""
        service = self._services.setdefault(machine.name, _Service())
        if service.began_in_fault and not self._has_fault():
            service.delay = _FIRST_DELAY
        service.policy = policy
        service.incarnation = machine.incarnation
        service.started = self._world.now
        service.began_in_fault = self._has_fault()
        service.faults_before = len(self._world.injected)
        service.is_waiting = False

    def note_kill(self, machine: _Host) -> None:
        """Record that a fault is ending a host's program."""
        self._killed[machine.name] = machine.incarnation

    def has_policy(self, machine: _Host) -> bool:
        """Return True if the host's current program is an app that restarts."""
        service = self._find(machine)
        return service is not None and service.policy != NEVER

    def is_restarting(self, machine: _Host) -> bool:
        """Return True if the host waits for its restart."""
        service = self._find(machine)
        return service is not None and service.is_waiting

    def is_retrying(self, machine: _Host) -> bool:
        """Return True if the host waits for its restart after a failure."""
        return self.is_restarting(machine) and self._services[machine.name].failure is not None

    def record_return(self, machine: _Host) -> None:
        """Record that a program has ended with success.  The caller stops the host."""
        index = self._world.event_log.incident("exit", machine.name)
        service = self._find(machine)
        if service is None:
            return
        service.failure = None
        service.failures = 0
        if service.policy.on_success and machine.stopping is None:
            self._schedule_restart(machine, service, index)

    def record_failure(self, machine: _Host, matches: _Matcher, crash: Crash) -> None:
        """Record a failure that ends a process: as an exit if its policy covers it, or else as a crash.  The caller stops the host.

        `matches` returns True if the exception has one of some types.
        """
        world, service = self._world, self._find(machine)
        if machine.may_notice_fork and crash.error not in _TYPOS:
            self._record_stand_down(machine, service, crash, matches)
            return
        if service is None:
            world.crash(machine, *crash)
            return
        if not service.policy.on_failure:
            world.crash(machine, *crash, advice=_PROPOSAL if self._follows_outage(machine, service) else "")
            return
        if 0 < service.policy.limit <= service.restarts:
            world.crash(machine, *crash, advice=f'The app has used all restarts of restart="on-failure:{service.policy.limit}".')
            return
        service.lifetime = round(world.now - service.started, 6)  # a sleep of exactly 10 s must not fall short
        is_covered = crash.error in _EXITS or self._is_tolerated(matches)
        if not is_covered and (crash.error in _TYPOS or not world.injected):
            world.crash(machine, *crash, advice=f"{_NOT_COVERED}  {_advise_tolerance(crash)}")
            return
        service.restarts += 1
        service.failure = crash
        service.output = list_last_output(machine.name, world.event_log.history, world.event_log.logs)
        if self._is_disturbed(service):
            service.failures = 0
        elif service.lifetime >= _STABLE_SECONDS:
            service.failures = 0
            if not is_covered:  # it would never add up to a crash loop
                message = f"{machine.name} was restarted after {_locate(crash)}, although no fault was active"
                self._doubt("restart-without-fault", message, crash)
        else:
            service.failures += 1
        index = world.event_log.incident("exit", machine.name, error=crash.error, message=crash.message, where=crash.where)
        if service.failures >= _LOOP:
            self._report_loop(machine, service)
        self._schedule_restart(machine, service, index)

    def _record_stand_down(self, machine: _Host, service: _Service | None, crash: Crash, matches: _Matcher) -> None:
        """Record the failure of a forked host as an exit that never counts towards a crash loop."""
        world = self._world
        world.errors.counts[Handling.FORKED, f"{machine.name}, with {crash.error}", crash.where] += 1
        is_retried = service is not None and service.policy.on_failure and self._is_tolerated(matches)
        if not is_retried and not self._is_declared(crash, matches):
            self._doubt("raised-after-fork", f"{machine.name} stopped with {_locate(crash)}, after a twin or a rollback", crash)
        index = world.event_log.incident("exit", machine.name, error=crash.error, message=crash.message, where=crash.where)
        if service is None or not service.policy.on_failure or 0 < service.policy.limit <= service.restarts:
            return
        service.restarts += 1
        service.failure = crash
        service.failures = 0
        self._schedule_restart(machine, service, index)

    def _is_tolerated(self, matches: _Matcher) -> bool:
        return matches(self._world.errors.tolerated)

    def _is_declared(self, crash: Crash, matches: _Matcher) -> bool:
        """Return True if the user has added an exception, or an exit with a status, to `tolerated_errors`."""
        added = [kind for kind in self._world.errors.tolerated if kind not in NETWORK_ERRORS]
        return is_among(SystemExit(), added) if crash.error in _EXITS else matches(added)

    def _doubt(self, code: str, message: str, crash: Crash) -> None:
        self._world.event_log.add_doubt(Doubt(code, Severity.UNKNOWN, message, _advise_tolerance(crash)))

    def check_loops(self) -> None:
        """Prolong the run until each app that has just failed either stays up or completes a crash loop."""
        world = self._world
        for machine in world.machines.values():
            limit = world.now + _LOOP * (_MAX_DELAY + _STABLE_SECONDS)
            while not world.stopped and world.now < limit and self._may_loop(machine):
                world.advance(_FIRST_DELAY)

    def _may_loop(self, machine: _Host) -> bool:
        service = self._find(machine)
        if service is None or not 0 < service.failures < _LOOP:
            return False
        probation = min(service.lifetime + 1.0, _STABLE_SECONDS)
        return service.is_waiting or self._world.now - service.started <= probation

    def _find(self, machine: _Host) -> _Service | None:
        service = self._services.get(machine.name)
        if service is None or service.incarnation != machine.incarnation or machine.role == REMOVED:
            return None
        return service

    def _has_fault(self) -> bool:
        world = self._world
        if world.troubled or world.network.cuts:
            return True
        members = [machine for machine in world.machines.values() if machine.role not in (SPARE, REMOVED)]
        return any(machine.paused or self._is_down(machine) for machine in members)

    def _is_down(self, machine: _Host) -> bool:
        return not machine.alive and self._killed.get(machine.name) == machine.incarnation

    def _is_disturbed(self, service: _Service) -> bool:
        return service.began_in_fault or len(self._world.injected) > service.faults_before or self._has_fault()

    def _follows_outage(self, machine: _Host, service: _Service) -> bool:
        if not self._is_disturbed(service):
            return False
        return any(hosts != (machine.name,) or "cut" in fault.tagged() for fault, hosts in self._world.injected.values())

    def _schedule_restart(self, machine: _Host, service: _Service, cause: int) -> None:
        world, failure = self._world, service.failure
        if failure is None:
            reason, where = "it returned", ""
        else:
            reason, where = (failure.error if failure.where else failure.message), failure.where
        world.errors.counts[Handling.RESTARTED, f"{machine.name}, after {reason}", where] += 1
        if machine.stopping is not None:  # the fault that stops the host also starts it
            return
        # A delay that has grown during a fault could outlast the recovery phase.
        has_fault_ended = self._is_disturbed(service) and not self._has_fault()
        if has_fault_ended or world.now - service.started >= _STABLE_SECONDS:
            service.delay = _FIRST_DELAY
        service.is_waiting = True
        world.schedule_timer(world.now + service.delay, machine, partial(self._restart, machine, machine.incarnation, cause))
        service.delay = min(2 * service.delay, _MAX_DELAY)

    def _restart(self, machine: _Host, incarnation: int, cause: int) -> None:
        if machine.incarnation == incarnation:
            self._world.restart(machine, cause)

    def _report_loop(self, machine: _Host, service: _Service) -> None:
        last = service.failure
        assert last is not None
        message = f"it failed {service.failures} times in a row while no fault was active, last with {last.error}: {last.message}"
        self._world.event_log.incident(
            "crash", machine.name, error="CrashLoop", message=message, where=last.where, traceback=last.lines, output=service.output
        )


def _name_error(crash: Crash) -> str:
    return "SystemExit" if crash.error in _EXITS else crash.error


def _locate(crash: Crash) -> str:
    return f"{crash.error} at {crash.where}" if crash.where else crash.message


def _advise_tolerance(crash: Crash) -> str:
    return f'If it is intended, add `tolerated_errors = (*Scenario.tolerated_errors, "{_name_error(crash)}")` to the scenario.'
