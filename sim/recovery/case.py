"""The facts of one finished run that the checks of `NoHang` share, and the reruns that they can make."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from ...properties.history import Value
from ..record import Record
from ..scenario.earlier_results import takes_earlier
from ..schedule import Schedule
from . import paces
from .caller import Caller, Probe
from .comparison import Comparison, compare
from .control import list_thefts, make_control
from .probes import Probes
from .promise import find_damaged
from .rounds import Rounds
from .symptoms import Symptoms
from .table import NO_ANSWERS, Pace, Table

__all__ = ["OPTIONAL_WORK", "OVERTIME", "Case", "Terms", "open_case"]

OPTIONAL_WORK = 20_000
"""The events and wake-ups that a wait may cost if it cannot prove a violation."""

OVERTIME = (2, 10)
"""The multiples of the deadline at which a failed system is called again, to see whether a longer deadline would pass."""

_RESTS = 10
"""The rests that fit into the deadline.  By default, one outlasts a limit per minute."""

_Replay = Callable[[Schedule, bool], AbstractContextManager[Caller]]


class Terms(NamedTuple):
    """The facts of a run's recovery phase.

    Attributes:
        is_owed: Whether to assume that the system has to recover.  If not, waits are short and a stall is not proved.
        deadline: The virtual seconds that it gets.
        began: The virtual time at which the phase began.
        caught_up: The seconds that the phase was prolonged for.
        missing: The acknowledged keys that the read-back could not read.
        may_restart_clients: Whether the scenario declares that its clients are not under test.
    """

    is_owed: bool
    deadline: float
    began: float
    caught_up: float
    missing: Sequence[Value]
    may_restart_clients: bool = False


@dataclass(frozen=True)
class Case:
    """One run under examination.  A check that needs other conditions makes a changed copy.

    Attributes:
        caller: The caller of the run.  The first rerun closes it, because two runs cannot share the state of modules.
        record: Its record, which has no failure.
        terms: The facts of its recovery phase.
        replay: Executes a schedule without properties, and gives the caller of that run.  Its flag marks a control run.
        probes: The calls of the run.
        rounds: The calls of the ordinary rounds.
        client_hosts: The host of each client.
        hosts: The system hosts.
        has_lost_host: Whether a host is removed or has a damaged disk.
        judges_theft: Whether control runs leave the thefts out, so that they show the harm of those.
        longest_silence: The virtual seconds after which further calls interrupt the wait for an ordinary round.
    """

    caller: Caller
    record: Record
    terms: Terms
    replay: _Replay
    probes: Probes
    rounds: Rounds
    client_hosts: dict[str, str]
    hosts: tuple[str, ...]
    has_lost_host: bool
    judges_theft: bool = False
    longest_silence: float = inf

    @property
    def is_brief(self) -> bool:
        """True for a glance."""
        return self.caller.options.brief

    @property
    def tests_clients(self) -> bool:
        """True if the clients are under test."""
        return self.caller.clients.are_under_test

    @property
    def deadline(self) -> float:
        """The virtual seconds that the system gets.  A glance has fewer than `terms`."""
        return self.caller.options.limit_wait(self.terms.deadline)

    @property
    def rest(self) -> float:
        """The virtual seconds between the calls of a slow pace."""
        return self.terms.deadline / _RESTS

    @property
    def work(self) -> int | None:
        """The limit on the cost of one wait."""
        return None if self.terms.is_owed else OPTIONAL_WORK

    @property
    def starts(self) -> list[float]:
        """The virtual seconds after which the ordinary rounds start."""
        return paces.list_starts(self.deadline, is_brief=self.is_brief)

    def plan_rounds(self) -> Pace:
        """Return the ordinary pace, up to the deadline."""
        return paces.ordinary(self.starts, self.deadline, self.work, self.longest_silence)

    def plan_repeat(self, starts: Sequence[float], work: int | None = None) -> Pace:
        """Return the ordinary rounds that an earlier table has made."""
        return paces.ordinary(starts, work=work, longest_silence=self.longest_silence)

    def compare(self, faulty: Table, control: Table = NO_ANSWERS) -> Comparison:
        """Compare two tables of ordinary rounds."""
        expected = self.rounds.expected
        if self.judges_theft:  # the revoked key may have signed an earlier result, which the system must then refuse
            dependent = [name for name, spec in self.caller.operations.items() if takes_earlier(spec)]
            expected = [subject for subject in expected if subject not in dependent]
        return compare(faulty, control, expected, after_theft=self.judges_theft)

    def list_contested(self, comparison: Comparison) -> list[Probe]:
        """Return the failed calls whose excuse may come from the pace."""
        return comparison.list_contested(self.probes.copy(call).identity for call in self.probes.calls if call.ok)

    def has_reached_deadline(self, table: Table) -> bool:
        """Return True if the last round was complete, and began at the deadline."""
        return table.last.is_complete and table.last.start >= self.deadline

    @contextmanager
    def rerun(self) -> Iterator[tuple[Caller, Symptoms]]:
        """Repeat the faulty run."""
        with self.replay(self.record.schedule, False) as again, again.detach() as events:
            self.keep_late_stacks(again)
            yield again, Symptoms(again.world, events)

    @contextmanager
    def run_control(self) -> Iterator[Caller]:
        """Repeat the successful calls of the run without its faults."""
        terms, kept = self.terms, () if self.judges_theft else list_thefts(self.record)
        schedule = make_control(self.record, self.caller.operations, terms.began, terms.began + terms.caught_up, kept)
        with self.replay(schedule, True) as control, control.detach():
            yield control

    def keep_late_stacks(self, caller: Caller) -> None:
        """Keep the stacks of late calls, if a report may blame a client.  An extra call for a stack could change the verdict."""
        if self.tests_clients and not self.is_brief:
            caller.keeps_stacks_from = caller.world.now + self.deadline / 2


def open_case(caller: Caller, record: Record, terms: Terms, replay: _Replay, *, is_disturbed: bool = True) -> Case:
    """Return the case of a run that has just ended.  The arguments are attributes of `Case`."""
    world, clients = caller.world, caller.clients
    probes = Probes(caller.operations, record.history.operations)
    rounds = Rounds(probes, world.clients, terms.began, clients.failed_by_host)
    if clients.are_under_test and is_disturbed:
        rounds.add_each_client(clients.failed_by_host)
    client_hosts = {name: state.machine.name for name, state in clients.states.items()}
    return Case(caller, record, terms, replay, probes, rounds, client_hosts, tuple(world.system), bool(find_damaged(world)))
