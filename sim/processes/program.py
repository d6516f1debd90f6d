"""The base class of host programs that run as process hosts."""

import signal
from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping
from functools import cached_property
from math import inf
from typing import TYPE_CHECKING, ClassVar

from ..engines.watchdog import watchdog
from ..machine import SimHost
from .engine import LockstepEngine
from .errors import ServerError
from .shortages import explaining_shortages

if TYPE_CHECKING:
    from ..machine import Machine
    from ..scenario import Scenario

__all__ = ["ProcessProgram", "describe_status", "find_process_hosts", "prepare_process_hosts"]


class ProcessProgram(ABC):
    """A host program that runs as a process host.  It holds no state of a run, so any number of hosts and runs can share it."""

    is_app: ClassVar[bool] = False
    stop_signal: ClassVar[int] = signal.SIGTERM
    """The signal that the first process gets when its host gets SIGTERM."""
    patience = 0.8
    """The real time that one turn may take, as a multiple of the watchdog's limit."""
    patience_without_progress = inf
    """The processor time without new output or a change of a file after which a turn gets a warning, in the same unit."""
    purpose = ""
    """What progress lines call the program, if it is not a host of the scenario."""
    prepared_ids: tuple[str, ...] = ()
    """The `repeatable_ids` for which an app prepares its zygote.  A run with others has to start its own."""
    is_tool = False
    """Whether the program only prepares files, and is not under test."""

    @cached_property
    def stuck_executables(self) -> set[str]:
        """The static executables that have not ended in time, for which later runs do not wait again."""
        return set()

    @property
    def has_scheduling_points(self) -> bool:
        """True if noise can delay the processes at scheduling points."""
        return self.is_app

    @abstractmethod
    def prepare_among(self, name: str, programs: Mapping[str, object], loop: str) -> None:
        """Prepare the host `name` for a run.  `programs` has the programs of all hosts.  Only the first call in a process is slow.

        Raises:
            AuthorError: Something is missing, or the declaration has an error.
        """

    @abstractmethod
    def describe_start(self, name: str) -> object:
        """Return JSON values that change with the options and the initial files of the host `name`.  A server must be prepared."""

    @abstractmethod
    def start(self, machine: Machine, engine: LockstepEngine) -> None:
        """Set `machine.instance` if this is the first incarnation, and call `engine.launch`."""

    def create_engine(self, machine: Machine) -> LockstepEngine:
        """Return the engine for a new incarnation."""
        return LockstepEngine(machine, self)

    def __call__(self, host: object) -> None:
        """Refuse to run, because only a machine can start this program."""
        if not isinstance(host, SimHost):
            raise ServerError(f"{self} runs only in the simulator, and not in a real run")
        advice = "put it directly into the scenario's `hosts` or `outsiders`"
        host._machine.world.drive.abort(ServerError(f"the program of {host.name} calls {self}, which cannot be wrapped: {advice}"))

    def find_time_limit(self) -> float:
        """Return the most real seconds of one turn."""
        return watchdog.limit * self.patience if watchdog.limit > 0 else inf

    def read_line(self, machine: Machine, level: str, line: str) -> None:
        """Record a line of the processes' output."""
        machine.world.event_log.log(level, line)

    def report_exit(self, machine: Machine, status: int) -> None:
        """Record the failure of a host whose first process has ended with `status`, which is negative for a signal."""
        machine.world.exit_now(machine, f"its first process {describe_status(status)}", status)


def describe_status(status: int) -> str:
    """Return a phrase such as `ended with the status 1`."""
    if status > 0 or -status not in set(signal.Signals):
        return f"ended with the status {status}"
    return f"was killed by {signal.Signals(-status).name}"


def find_process_hosts(scenario: Scenario | type[Scenario]) -> list[tuple[str, ProcessProgram]]:
    """Return the name and the program of each process host, in any version of the scenario."""
    groups = (scenario.hosts, scenario.outsiders, scenario.spares, scenario._kp_list_set_ups(), *scenario.versions.values())
    return [(name, program) for group in groups for name, program in group.items() if isinstance(program, ProcessProgram)]


def prepare_process_hosts(scenario: Scenario | type[Scenario], without: Collection[ProcessProgram] = ()) -> None:
    """Prepare the process hosts, the servers first, except the programs `without`.  See `ProcessProgram.prepare_among`."""
    hosts = find_process_hosts(scenario)
    for _, program in hosts:
        program.prepared_ids = tuple(scenario.repeatable_ids)
    hosts = [(name, program) for name, program in hosts if program not in without]
    if hosts:
        programs = {**scenario.hosts, **scenario.outsiders, **scenario.spares}
        for name, program in sorted(hosts, key=lambda host: host[1].is_app):
            with explaining_shortages(name):
                program.prepare_among(name, programs, scenario.loop)
