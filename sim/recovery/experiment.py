"""Decide by reruns whether a stall is excused, after more hosts have lost their memory than the scenario tolerates.

Nothing in a run shows when a restarted host has copied the state of its peers.  So the stall is a violation only if a similar run, which
certainly owes recovery, stalls too.  Each rerun gets the whole check `NoHang`, because other calls may succeed in it than in the original.

More time between the crashes also hides a bug that needs them close together, such as a failover that is dropped during a cool-down.  So a
last experiment keeps their times, and pauses the other hosts just after them.  A pause cannot bring lost memory back.  If the system then
recovers, it had all the state that it needed.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import combinations, islice, pairwise

from msgspec.structs import replace

from ...properties.verdict import Status, Verdict
from ..base.marks import Finding, Mark
from ..record import Doubt, Record, Severity
from ..schedule import Action, Inject, pin_choices
from .caller import Caller
from .probes import Probes
from .promise import Crash, doubt_outage, list_crashes
from .spacing import Plan, only_crashes

__all__ = ["UNFINISHED", "Experiment"]

_MOST_GROUPS = 20
"""The groups of hosts that are tried besides those that crashed in a row.  That covers all groups of six hosts."""

_Rerun = Callable[[Plan, bool], Finding]

UNFINISHED = Doubt(
    "recovery-unconfirmed",
    Severity.UNKNOWN,
    "The system stalled after several crashes, and a rerun with fewer crashes at a time could not be simulated to its end.",
    "Lower `recovery_time` in the scenario.",
)


class Experiment:
    """The reruns of one run that has stalled.

    Args:
        caller: The caller of the run.
        record: Its record.
        limit: The number of hosts that may lose their memory.
        calm: The scenario's `calm`.
        deadline: The virtual seconds within which the system must recover.
    """

    def __init__(self, caller: Caller, record: Record, limit: int, calm: float, deadline: float) -> None:
        self._caller = caller
        self._record = record
        self._calm = calm
        self._deadline = deadline
        self._crashes = list_crashes(record.history, caller.world.membership.services)
        self._batches = _split_crashes(self._crashes, limit)
        played = record.pinned or record.schedule  # it has the actions of a machine's rules too
        self._plan = Plan(played.replace(actions=pin_choices(played.actions), machine=None, keeps_fault=False), limit)

    def judge(self, problem: str, rerun: _Rerun, confirm: Callable[[], Finding]) -> Finding:
        """Return the result of the run.

        Args:
            problem: The description of its stall.
            rerun: Plays a plan and returns its stall, or else a mark.  Without the flag, it may give up before the deadline.
            confirm: Returns the result of the original run if that owes recovery.
        """
        doubt = doubt_outage(problem)
        for plan, line in self._list_plans(rerun):
            stall = rerun(plan, True)
            if isinstance(stall, Verdict):
                # The verdict must come from the original run, because its schedule is saved and replayed.
                return _add_evidence(confirm(), line)
            if isinstance(stall, Doubt):
                doubt = UNFINISHED
        crash = self._find_fatal_crash(rerun)
        if crash is not None and self._is_cured_by_delay(crash, rerun):
            delay = f"{self._deadline:,.0f} s"
            return _add_evidence(confirm(), f"it recovers if the other hosts notice the crash of {crash.host} {delay} later")
        # An excused stall is a doubt, because the reruns may have missed the timing that a bug needs.
        return doubt

    def _find_fatal_crash(self, rerun: _Rerun) -> Crash | None:
        """Return the end of the first batch after which the system stalls, if each earlier batch had `calm` to recover."""
        for batch, following in pairwise(self._batches):
            # A system may give up while too many hosts are down or starting, even if their state has survived.
            if following[0].time < max(crash.restarted for crash in batch) + self._calm:
                break
            last = following[-1]
            if last is self._crashes[-1] or not isinstance(rerun(self._pause((last.time, 0.0)), False), Mark):
                return last
        return None

    def _is_cured_by_delay(self, crash: Crash, rerun: _Rerun) -> bool:
        """Return True if the system recovers only when the other hosts notice a crash much later."""
        seconds = self._deadline
        delayed = rerun(self._pause((crash.time, seconds)), False)
        if not isinstance(delayed, Mark) or delayed.status is not Status.VALID:
            return False
        # Any short pause may change the winner of a race.  Any long one may make the hosts give their data up and start afresh.
        compared = self._pause((crash.time, self._calm), (self._record.ended + seconds, seconds))
        return isinstance(rerun(compared, True), Verdict)

    def _pause(self, *pauses: tuple[float, float]) -> Plan:
        """Return the plan that keeps all crashes up to the first of these pauses."""
        return self._plan._replace(limit=len(self._crashes), pauses=pauses)

    def _list_plans(self, rerun: _Rerun) -> Iterator[tuple[Plan, str]]:
        """Yield the plans, the cheapest first, each with the line of evidence for its stall."""
        hosts = _list_hosts(self._crashes)
        # Hosts that crashed in a row are the likeliest cause, and must not be lost to the limit on groups.
        groups = [*map(_list_hosts, self._batches), *islice(combinations(hosts, self._plan.limit), _MOST_GROUPS)]
        for group in dict.fromkeys(groups):
            yield self._spare([host for host in hosts if host not in group]), f"it also stalls after only the crashes of {', '.join(group)}"
        line = f"it also stalls with {self._deadline:,.0f} s to recover between the crashes"
        for breaks in dict.fromkeys(self._list_breaks()):
            # Most correct systems need little time, and the deadline is expensive to simulate.
            if not isinstance(rerun(self._space(breaks, [self._calm]), False), Mark):
                yield self._space(breaks, [self._deadline, self._calm]), line

    def _list_breaks(self) -> Iterator[tuple[float, ...]]:
        """Yield the earliest times for the recoveries between the batches, and then the latest.

        After an early recovery, the next crash still interrupts the same calls.  Before a late one, the same faults disturb the restart.
        """
        pairs = list(pairwise(self._batches))
        yield tuple(min(max(crash.restarted for crash in batch), following[0].time) for batch, following in pairs)
        yield tuple(following[0].time for _, following in pairs)

    def _spare(self, hosts: Sequence[str]) -> Plan:
        """Return the plan in which these hosts never crash."""
        spared = {(crash.host, crash.time) for crash in self._crashes if crash.host in hosts}
        fatal = {strike.action for strike in self._record.strikes if any((host, strike.time) in spared for host in strike.hosts)}
        faults = [
            action.fault for number, action in enumerate(self._record.schedule.actions) if number in fatal and isinstance(action, Inject)
        ]

        def is_kept(action: Action) -> bool:
            # A plain crash is intercepted as it happens.  Other faults cannot be halved, so they are left out.
            return not isinstance(action, Inject) or only_crashes(action.fault) or action.fault not in faults

        schedule = self._plan.schedule
        return self._plan._replace(schedule=schedule.replace(actions=tuple(filter(is_kept, schedule.actions))), spared=hosts)

    def _space(self, breaks: Sequence[float], waits: Sequence[float]) -> Plan:
        """Return the plan with a recovery at each of the times `breaks`."""
        probes = Probes(self._caller.operations, self._record.history.operations)
        traffic = [probes.repeat(name, client) for name in probes.names for client in self._caller.world.clients]
        downtimes = {crash.host: min(crash.restarted, self._record.ended) - crash.time for crash in self._crashes}
        return self._plan._replace(breaks=breaks, waits=waits, traffic=traffic, downtimes=downtimes)


def _list_hosts(crashes: Sequence[Crash]) -> tuple[str, ...]:
    return tuple(sorted({crash.host for crash in crashes}))


def _split_crashes(crashes: Sequence[Crash], limit: int) -> list[list[Crash]]:
    """Split the crashes into consecutive batches that each hit at most `limit` hosts."""
    batches: list[list[Crash]] = [[]]
    for crash in crashes:
        if len(_list_hosts([*batches[-1], crash])) > limit:
            batches.append([])
        batches[-1].append(crash)
    return batches


def _add_evidence(result: Finding, line: str) -> Finding:
    if not isinstance(result, Verdict) or result.evidence is None:
        return result
    lines = result.evidence.lines
    return replace(result, evidence=replace(result.evidence, lines=(*lines[:1], line, *lines[1:])))
