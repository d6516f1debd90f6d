"""List the single faults that need no survey."""

from collections.abc import Collection, Hashable, Iterable, Sequence
from enum import Enum, auto
from itertools import accumulate, zip_longest
from math import inf
from random import Random
from typing import NamedTuple

from ....sim.fault import Cast, Fault, vary_fault
from ....sim.faults import (
    Cancellation,
    ConnectionDrop,
    ConnectionReset,
    GracefulStop,
    Kill,
    LookupFailure,
    Partition,
    Pause,
    PowerLoss,
    RollingRestart,
)
from ....sim.scenario import Scenario
from ....sim.schedule import Boundary
from ..context import fault_mix, find_contract
from ..rehearsed.rehearsal import Site, sample_entry
from .call_sites import CallSite

__all__ = [
    "OUTAGE_SECONDS",
    "Case",
    "Handshake",
    "Rank",
    "Request",
    "choose_plainest",
    "defer_repeats",
    "group_by_kind",
    "interleave",
    "list_deployments",
    "list_further_outages",
    "list_timed_cases",
    "spread_costly",
    "widen_partition",
]


OUTAGE_SECONDS = 120.0
"""The length of a long outage.  Most leases, sessions and heartbeat timeouts last a minute or less."""
_OUTAGES = (Pause, Partition, Kill, PowerLoss, GracefulStop)
"""The kinds for a long outage, the best first.  A host that keeps its memory returns with an expired lease."""


class Request(NamedTuple):
    """A send within the survey's call `number`.  `boundary` and `call_site_hits` count from the start of that call."""

    number: int
    operation: str
    site: Site
    boundary: Boundary
    call_site: CallSite
    call_site_hits: int


class Handshake(NamedTuple):
    """The moment at which `host` has connected to `peer` and made some `sends`.

    `cause` is the fault that makes it do so again, or None at the first start.
    """

    host: str
    peer: str
    sends: int
    has_connection: bool
    cause: Fault | None = None


class Rank(Enum):
    """The part of the list that a case joins.  `LAST` is for another kind of fault at a place that already has a case."""

    EARLY = auto()
    LATER = auto()
    LAST = auto()


class Case(NamedTuple):
    """One entry of the list.

    Attributes:
        name: Its text in a summary.
        fault: The fault, or None for the survey's calls alone.
        hit: The position of its injection point among all hits of the survey, or None for a fault between calls.
        is_long: Whether it has a long outage or a load, after which a system may need time to catch up.
        is_quorum_safe: Whether its run keeps to the fault budget even if that holds the fault back.
        is_early: Whether the fault comes with the first call, because the run has no time for calls before it.
        deployment: The deployment that runs under steady calls.  It is the fault itself, or it starts the job that the fault hits.
        work: The estimated `EventLog.work` of its run.  It is 0 in a list that was made without the survey.
        request: The call that the fault stalls, or in a long case hits repeatedly.
        variant: The number of places by which each setting is moved on from its drawn value.
        handshake: The handshake that the fault stalls.
        is_periodic: Whether its run waits for periodic threads.
        operation: The operation that runs while the fault holds such a thread.
        rank: Its part of the list.  The first cases of each host and of each point have an order of their own.
        key: The identity of a case at an injection point, which holds in a run with other calls too.
        code: The role, the event and the running lines at its injection point, or None if the lines are not known.
    """

    name: str
    fault: Fault | None
    hit: int | None = None
    is_long: bool = False
    is_quorum_safe: bool = False
    is_early: bool = False
    deployment: RollingRestart | None = None
    work: int = 0
    request: Request | None = None
    variant: int = 0
    handshake: Handshake | None = None
    is_periodic: bool = False
    operation: str = ""
    rank: Rank = Rank.LATER
    key: Hashable = None
    code: Hashable = None

    @property
    def is_surveyed(self) -> bool:
        """True if the survey has found the case."""
        return self.hit is not None or self.request is not None or self.handshake is not None or self.is_periodic


def list_timed_cases(scenario: type[Scenario], mutant: str | None, seed: int, jobs: Collection[str] = ()) -> list[Case]:
    """Return a deployment of each version, each kind of the mix on each of its targets, and then a long outage of each host.

    Neither the seed nor the jobs change their number.
    """
    cases = [Case(f"{fault.kind()} {fault.version}", fault, deployment=fault) for fault in list_deployments(scenario, mutant)]
    return cases + _start_jobs(_list_kinds_and_outages(scenario, mutant, seed), scenario, mutant, jobs)


def _start_jobs(cases: list[Case], scenario: type[Scenario], mutant: str | None, jobs: Collection[str]) -> list[Case]:
    """Give each case that targets a job the deployment that starts the job."""
    versions = scenario.mutant(mutant).versions
    starters = {job: fault for fault in list_deployments(scenario, mutant) for job in jobs if job in versions[fault.version]}
    return [case._replace(deployment=starters.get(getattr(case.fault, "target", ""))) for case in cases]


def list_deployments(scenario: type[Scenario], mutant: str | None) -> list[RollingRestart]:
    """Return a rolling restart to each version that the mix draws, if possible without a rollback."""
    samples = [fault for entry in fault_mix(scenario, mutant) for fault in sample_entry(entry, scenario.cast())]
    restarts = [fault for fault in samples if isinstance(fault, RollingRestart)]
    deployments = []
    for version in scenario.mutant(mutant).versions:
        drawn = [fault for fault in restarts if fault.version == version]
        if drawn:  # a long gap gives each mixture of versions many calls
            deployments.append(max(drawn, key=lambda fault: (not fault.duration, fault.gap)))
    return deployments


def list_further_outages(scenario: type[Scenario], mutant: str | None, jobs: Collection[str]) -> list[Case]:
    """Return the long outages that `list_timed_cases` leaves out.  A host's first crash differs most from those, and comes early."""
    rows = []
    for outages in _list_outages(scenario, mutant):
        crash = next((case for case in outages if isinstance(case.fault, Kill | PowerLoss | GracefulStop)), None)
        rows.append([case._replace(rank=Rank.EARLY) if case is crash else case for case in outages[1:]])
    return _start_jobs(interleave(rows), scenario, mutant, jobs)


def _sample_by_target(scenario: type[Scenario], mutant: str | None) -> dict[str, dict[str, list[Fault]]]:
    """Return faults of the mix by their kind, and then by their target."""
    cast = scenario.cast()
    samples: dict[str, dict[str, list[Fault]]] = {}
    for entry in fault_mix(scenario, mutant):
        for fault in sample_entry(entry, cast):
            target = str(getattr(fault, "target", getattr(fault, "issuer", "")))
            samples.setdefault(fault.kind(), {}).setdefault(target, []).append(fault)
    return samples


def _list_kinds_and_outages(scenario: type[Scenario], mutant: str | None, seed: int) -> list[Case]:
    cast, random = scenario.cast(), Random(seed)
    samples = _sample_by_target(scenario, mutant)
    rows = []
    for kind, targets in samples.items():
        ordered = sorted(targets, key=lambda target: (target not in cast.roles[:1], random.random()))
        if targets.keys() >= set(cast.hosts):  # the hosts stand for the other roles, some of which exist only after a fault
            ordered = [target for target in ordered if target in cast.hosts or target not in cast.roles[1:]]
        rows.append([Case(f"{kind} {target}".strip(), choose_plainest(targets[target], cast, random)) for target in ordered])
    cases = interleave(rows)  # a short search then has every kind
    owner = scenario.mutant(mutant)
    if cases and owner.liveness and not owner.survives() and not owner.survives_outages:  # or no run would check liveness
        cases.insert(1, cases[0]._replace(name=f"{cases[0].name} within the budget", is_quorum_safe=True))
    return cases + [outages[0] for outages in _list_outages(scenario, mutant) if outages]


def _list_outages(scenario: type[Scenario], mutant: str | None) -> list[list[Case]]:
    """Return for each host a long outage of each kind that the mix allows."""
    owner, cast = scenario.mutant(mutant), scenario.cast()
    if (owner.run_for or inf) <= OUTAGE_SECONDS or not owner._kp_has_long_cases:
        return []
    contract, samples = find_contract(scenario, mutant), _sample_by_target(scenario, mutant)
    rows = []
    for host in (*cast.hosts, *cast.outsiders):
        drawn = [samples.get(kind.kind(), {}).get(host) for kind in _OUTAGES]
        outages = [vary_fault(choose_plainest(faults, cast, Random(0)), duration=OUTAGE_SECONDS) for faults in drawn if faults]
        allowed = filter(contract.allows, outages)
        rows.append([Case(f"{outage.kind()} {host} for {OUTAGE_SECONDS:g} s", outage, is_long=True) for outage in allowed])
    return rows


def group_by_kind(faults: Iterable[Fault]) -> list[list[Fault]]:
    """Return the faults of each kind, in the order in which the kinds appear."""
    kinds: dict[str, list[Fault]] = {}
    for fault in faults:
        kinds.setdefault(fault.kind(), []).append(fault)
    return list(kinds.values())


def choose_plainest(faults: Sequence[Fault], cast: Cast, random: Random) -> Fault:
    """Return the plainest sample of one kind, such as a power loss that keeps nothing, or a partition that isolates its target."""

    def rank(fault: Fault) -> tuple[bool, ...]:
        if isinstance(fault, Partition):
            cuts_peers = fault.system and len(cast.hosts) > 1
            cuts_outsiders = fault.outsiders and bool(cast.outsiders)
            return fault.shape == "isolate", cuts_peers, cuts_outsiders, fault.clients != (cuts_peers or cuts_outsiders)
        if isinstance(fault, ConnectionDrop | ConnectionReset):
            return not fault.segment, not fault.connection
        if isinstance(fault, LookupFailure):
            return fault.clients, not fault.timeout
        if isinstance(fault, Cancellation):  # every operation has a first await
            return (fault.awaits == 1,)
        return (isinstance(fault, PowerLoss) and fault.keep == "none",)

    return max(random.sample(faults, len(faults)), key=rank)


def widen_partition(fault: Partition, samples: Iterable[Fault]) -> Partition:
    """Return the sample with the same target and shape that cuts the most groups off, for the same time."""
    cuts = [each for each in samples if isinstance(each, Partition) and each.kind() == fault.kind()]
    alike = [each for each in cuts if (each.target, each.shape) == (fault.target, fault.shape)]
    widest = max([fault, *alike], key=lambda each: (each.clients, len(each.groups())))
    return vary_fault(widest, duration=fault.duration)


def defer_repeats(cases: Sequence[Case], scenario: type[Scenario], *, kept: int) -> list[Case]:
    """Move the cases to the end that repeat an earlier one on another replica, or at the same lines.  The first `kept` stay."""
    seen: set[Hashable] = set()
    firsts: list[Case] = []
    repeats: list[Case] = []
    for place, case in enumerate(cases):
        subject = _find_subject(case, scenario)
        is_repeat = case.rank is Rank.LAST or (subject is not None and subject in seen)
        (repeats if is_repeat and place >= kept else firsts).append(case)
        seen.add(subject)
    return firsts + repeats


def _find_subject(case: Case, scenario: type[Scenario]) -> Hashable:
    """Return a value that is equal for cases that test the same code, or None for a case that has no equal."""
    if case.hit is not None:
        return case.code
    program = scenario.hosts.get(getattr(case.fault, "target", ""))
    if case.fault is None or program is None or case.request or case.handshake or case.is_periodic:
        return None
    return repr(program), case.fault.kind(), case.is_long  # the `repr` of an app omits the arguments in which replicas differ


def spread_costly(cases: Sequence[Case]) -> list[Case]:
    """Return the cases in an order in which the long ones never have had more work than the others, while those last."""
    ends: list[tuple[int, Case]] = []
    for is_long in (False, True):
        row = [case for case in cases if case.is_long == is_long]
        ends += zip(accumulate(case.work for case in row), row, strict=True)
    return [case for _, case in sorted(ends, key=lambda end: end[0])]


def interleave[T](rows: Iterable[Sequence[T]]) -> list[T]:
    """Return the first item of each row, then the second of each, and so on."""
    return [item for column in zip_longest(*rows) for item in column if item is not None]
