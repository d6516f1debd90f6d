"""Find the distinct injection points of a run without faults, and the faults to try at each.

Two hits look alike if they agree in the host's role and phase, the event, the kind of message, and the shape of the unsynced changes.
So the record that spans two sectors and the hundredth write that compacts a log are points of their own, although no rule names them.
Hits that look alike are the same point only if they also agree in the call stack and the operation.  The points that look new come first.
At each point, the crash sweep's `CrashChooser` lists the kill and the disk states.
"""

from collections import Counter
from collections.abc import Hashable
from dataclasses import dataclass
from random import Random

from ....sim.disk.digest import Contents
from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import Kill, LookupFailure, Pause, PowerLoss
from ....sim.machine import Machine
from ....sim.schedule import LOOKUP, UNLIMITED
from ...crash_points.chooser import CrashChooser, DiskShape, measure_shape
from ...crash_points.points import Point
from ...inspection.cost import is_replicated, list_apps
from ..rehearsed.rehearsal import CLIENT, Site
from .call_sites import find_call_site
from .cases import OUTAGE_SECONDS, Case, Rank, choose_plainest, group_by_kind, interleave
from .commits import Commits
from .player import Player

__all__ = ["Points", "merge_repeats"]

_STATES = 8
"""A point with more disk states than this gets the sweep's sample of them."""
_MOST_MESSAGES = 40
"""The kinds of message that are distinguished for one host.  Encrypted messages would otherwise all be points."""
_MOST_AT_START = 1000
"""The disk operations that can belong to a first start.  Some apps never send the message that ends it."""
_PASSES, _PROCESS_PASSES = 2, 8
"""The hits of one call site within a call that are distinct points.  A process shows no stack, so its statements look like a loop."""
_SHARED_STATES = ("none", "zeros")
"""The values of `keep` that mean the same on every disk, for a power loss of all hosts."""


@dataclass
class _Distinct:
    cases: list[Case]
    group: str
    hits: int = 0


class Points:
    """Collects the cases at injection points while a `Player` makes its calls.

    Attributes:
        after_commits: A crash of each host that has just got a store's acknowledgement of a commit.  `list_cases` leaves these out.
        merged: The number of later hits of listed points.
    """

    def __init__(self, player: Player) -> None:
        self._player = player
        self._ctx = player.rehearsal.ctx
        self._log = player.run.world.event_log
        self._machines = player.run.world.machines
        self._choosers: dict[tuple[tuple[str, ...], bool, bool], CrashChooser] = {}
        self._disks: dict[str, Contents] = {}
        self._last: list[list[Case]] = []
        self._has_power_loss = any(type(fault) is PowerLoss for fault in player.rehearsal.faults)
        self._commits = Commits(player.rehearsal.servers)
        self._passes: Counter[Hashable] = Counter()
        self._call_sites: set[Hashable] = set()
        self.merged = 0
        self.after_commits: list[Case] = []
        self._points: dict[Hashable, _Distinct] = {}
        self._is_replicated = is_replicated(self._ctx.scenario)
        self._starting = set(list_apps(self._ctx.scenario))
        self._hit = -1
        self._identity: Hashable = None
        self._code: Hashable = None
        self._ordinals: Counter[tuple[str, str]] = Counter()
        self._previous: dict[str, str] = {}
        """For each host, its latest disk operation or kill point, or `CLIENT` if it has answered a client since."""
        self._messages: dict[str, set[Hashable]] = {}
        self._shapes: dict[str, tuple[object, DiskShape]] = {}

    def visit(self, site: Site) -> None:
        """Count a hit, and list its cases if it is a new point."""
        self._hit += 1
        follows_commit = self._commits.visit(site) and self._player.has_served and not self._is_replicated
        if site.host == CLIENT:
            return
        machine = self._machines[site.host]
        self._ordinals[site.host, site.event] += 1
        if site.event == LOOKUP:
            self._visit_lookup(site)
            return
        if site.event == "send" or machine.disk_operations > _MOST_AT_START:
            self._starting.discard(site.host)
        phase = str(machine.observed.get("phase", ""))
        point = Point(site.host, site.event, self._ordinals[site.host, site.event], self._player.run.world.now, phase)
        shape, previous = self._find_shape(machine), self._previous.get(site.host, "")
        key = self._identify(site, machine), shape, self._player.has_served, previous if shape.units else "", follows_commit
        call_site = self._identity = self._find_call_site(key, site, machine)
        if key not in self._points:
            self._add_point(key, point, self._choose_group(point, shape, previous))
            self._points[key].cases += self._list_outages(point)
        elif self._is_at_start(point):  # this code runs once, so a hit that looks like an earlier one is another statement
            self._add_point(point, point, "start")
            self._points[point].hits = _MOST_AT_START  # the points that look new come first
        elif call_site not in self._call_sites:
            self._add_point(point, point, "alike")
            self._points[point].cases += self._list_outages(point)
        else:
            self.merged += 1
        if follows_commit and call_site not in self._call_sites:
            self._take_crash(self._points.get(point) or self._points[key])
        self._call_sites.add(call_site)
        self._points[key].hits += 1
        if self._has_power_loss and self._player.has_served and previous in (CLIENT, "disk:rename"):
            self._visit_together(point, previous)
        if site.event != "send":
            self._previous[site.host] = site.event
        elif site.peer == CLIENT:
            self._previous[site.host] = CLIENT

    def _visit_lookup(self, site: Site) -> None:
        """List a failure of each distinct lookup."""
        key = self._identity = find_call_site(site), site.content, self._player.has_served
        self._code = None
        if key in self._points:
            self.merged += 1
        else:
            point = Point(site.host, site.event, self._ordinals[site.host, site.event], self._player.run.world.now, "")
            failures = [fault for fault in self._player.rehearsal.list_faults(site.host) if isinstance(fault, LookupFailure)]
            plainest = [choose_plainest(faults, self._ctx.cast, Random(self._hit)) for faults in group_by_kind(failures)]
            self._add(key, point, plainest, "other" if self._player.has_served else "start")
        self._points[key].hits += 1

    def _take_crash(self, point: _Distinct) -> None:
        """Move the first crash at a point to `after_commits`."""
        crashes = [case for case in point.cases if isinstance(case.fault, Kill | PowerLoss) and not case.is_long]
        for case in crashes[:1]:
            point.cases.remove(case)
            self.after_commits.append(case)

    def list_cases(self) -> tuple[list[Case], list[Case], list[Case]]:
        """Return the cases at the points that look new, those at the points that look alike, and the further kinds of fault at both.

        The groups take turns, and each has one case of each point, the rarest first, before a second one.
        """
        points = sorted(self._points.values(), key=lambda point: point.hits)
        groups = ("declared", "unsynced", "unacknowledged", "other", "together", "start")
        *rows, alike = (interleave([point.cases for point in points if point.group == group]) for group in (*groups, "alike"))
        return interleave(rows), alike, interleave(self._last)

    def count_sampled(self) -> int:
        """Return the number of points with more disk states than their cases cover."""
        return sum(each.coverage.sampled for (*_, is_extra), each in self._choosers.items() if not is_extra)

    def _find_call_site(self, key: Hashable, site: Site, machine: Machine) -> Hashable:
        """Count a pass, and return the identity of its point among those that look alike."""
        player = self._player
        stack = find_call_site(site).lines
        self._code = (machine.observed.get("role"), site.event, stack) if stack else None
        if self._is_replicated or machine.name in player.rehearsal.servers:  # most of their hits do not belong to the present call
            return key, stack
        if player.operation is None:
            within, operation = -1, ""
        else:
            within, operation = len(player.calls), player.operation.name
        self._passes[key, stack, within] += 1
        return key, stack, operation, min(self._passes[key, stack, within], _PASSES if machine.instance is None else _PROCESS_PASSES)

    def _choose_group(self, point: Point, shape: DiskShape, previous: str) -> str:
        if point.event in self._ctx.scenario.killpoints:  # the author suspects it, however often it is hit
            return "declared"
        if not self._player.has_served:
            return "start"
        if point.event == "send" and previous.startswith(("disk:fsync", "disk:rename")) and not self._is_replicated:
            return "unacknowledged"  # after a crash here, the peer repeats a request that has taken effect
        return "unsynced" if shape.units else "other"

    def _is_at_start(self, point: Point) -> bool:
        return point.host in self._starting and point.event.startswith("disk:") and not self._player.has_served

    def _identify(self, site: Site, machine: Machine) -> Hashable:
        role, phase = machine.observed.get("role"), machine.observed.get("phase")
        actor = role if role in self._ctx.cast.roles else site.host
        known = self._messages.setdefault(site.host, set())
        content = merge_repeats(site.content)
        if len(known) < _MOST_MESSAGES:
            known.add(content)
        if content not in known:
            content = None
        return actor, phase if phase in self._ctx.scenario.phases else "", site.event, site.peer == CLIENT, content

    def _find_shape(self, machine: Machine) -> DiskShape:
        if machine.name not in self._shapes or self._shapes[machine.name][0] != machine.disk.version:
            self._shapes[machine.name] = machine.disk.version, measure_shape(machine.disk)
        return self._shapes[machine.name][1]

    def _add_point(self, key: Hashable, point: Point, group: str) -> None:
        """List each kind at a point as if the mix had no other, so that adding a kind never removes a case.

        The crashes that leave new states come first, and at a send the other kinds too.  Replicas leave those to the director at first.
        """
        drawn = self._player.rehearsal.list_faults(point.host)
        samples = {fault.kind(): fault for fault in drawn if type(fault) in (Kill, PowerLoss)}
        random = Random(self._hit)  # the context's generator draws the calls, which each case must repeat
        kinds = group_by_kind(fault for fault in drawn if type(fault) not in (Kill, PowerLoss))
        others = [choose_plainest(faults, self._ctx.cast, random) for faults in kinds]
        is_alike = group == "alike"
        first = self._list_crashes(point, samples, is_alike=is_alike) if samples else []
        if not samples or (point.event == "send" and not self._is_replicated):
            first += others
        if len(samples) > 1:
            for kind, sample in samples.items():
                others += self._list_crashes(point, {kind: sample}, is_alike=is_alike, is_extra=True)
        self._add(key, point, first, group)
        last = self._make_cases(point, [fault for fault in others if fault not in first])
        self._last.append([case._replace(rank=Rank.LAST) for case in last])

    def _list_crashes(self, point: Point, samples: dict[str, Fault], *, is_alike: bool, is_extra: bool = False) -> list[Fault]:
        """Return the crashes of the sampled kinds that leave a new state."""
        machine, kinds = self._machines[point.host], tuple(sorted(samples))
        key = kinds, is_alike, is_extra  # a late case must not take a disk state away from an early one
        if key not in self._choosers:
            self._choosers[key] = CrashChooser(_STATES, 0, together=False, exhaustive=True, script=False, kinds=kinds, disks=self._disks)
        crashes = [crash.fault for crash in self._choosers[key].at(point, machine)[0]]
        if not machine.disk_operations and machine.role != "system":  # a sweep spares it, but it has memory to lose
            return [vary_fault(samples[kinds[0]], duration=AT_ONCE)]
        crashes.sort(key=lambda fault: getattr(fault, "keep", "all") in ("all", "none"))  # random faults seldom leave the other states
        # The mix may allow the host only by its role.
        return [fault if self._ctx.contract.allows(fault) else _retarget(fault, samples[fault.kind()]) for fault in crashes]

    def _list_outages(self, point: Point) -> list[Case]:
        """Return a long pause at a send of an app that serves calls.  The send may act on a lease that expires meanwhile."""
        player, rehearsal = self._player, self._player.rehearsal
        if point.event != "send" or self._is_replicated or point.host in rehearsal.servers:
            return []
        if not player.has_served or player.is_loading or rehearsal.duration <= OUTAGE_SECONDS:
            return []
        if not player.run.session.scenario._kp_has_long_cases:
            return []
        pause = Pause(target=point.host, duration=OUTAGE_SECONDS)
        is_declared = any(type(fault) is Pause for fault in rehearsal.list_faults(point.host))
        if not is_declared or not self._ctx.contract.allows(pause):
            return []
        return [Case(f"{_name(pause)} for {OUTAGE_SECONDS:g} s {_locate(point)}", pause, self._hit, is_long=True, work=self._log.work)]

    def _visit_together(self, point: Point, previous: str) -> None:
        """List a power loss of all hosts if their disks are in a new state.  One intact replica would repair the others."""
        ctx = self._ctx
        may_exceed = ctx.budget_is_free or ctx.header.budget == UNLIMITED
        if len(ctx.hosts) < 2 or not (may_exceed or ctx.scenario.survives() >= len(ctx.hosts)):
            return
        shapes = [self._find_shape(self._machines[host]) for host in ctx.hosts]
        key = self._identity = previous, *sorted((shape.files, shape.names > 0) for shape in shapes)
        self._code = None
        if key not in self._points:
            keeps = _SHARED_STATES if any(shape.units for shape in shapes) else _SHARED_STATES[:1]
            losses: list[Fault] = [PowerLoss(target="all", keep=keep, duration=AT_ONCE) for keep in keeps]
            self._add(key, point, losses, "together")
        self._points[key].hits += 1

    def _add(self, key: Hashable, point: Point, faults: list[Fault], group: str) -> None:
        self._points[key] = _Distinct(self._make_cases(point, faults), group)

    def _make_cases(self, point: Point, faults: list[Fault]) -> list[Case]:
        allowed = filter(self._ctx.contract.allows, faults)
        case = Case("", None, self._hit, self._player.is_loading, work=self._log.work, code=self._code)
        return [
            case._replace(name=f"{_name(fault)} {_locate(point)}", fault=fault, key=(self._identity, _name(fault))) for fault in allowed
        ]


def merge_repeats(content: Hashable) -> Hashable:
    """Return the content of a site without repeated parts.  A reply that lists more items is not another kind."""
    return tuple(dict.fromkeys(content)) if isinstance(content, tuple) else content


def _locate(point: Point) -> str:
    return f"at {point.event} {point.ordinal} of {point.host}"


def _retarget(fault: Fault, sample: Fault) -> Fault:
    return vary_fault(fault, target=sample._kp_list_targets()[0])


def _name(fault: Fault) -> str:
    name = " ".join([fault.kind(), *fault._kp_list_targets()])
    return f"{name} keeping {fault.keep}" if isinstance(fault, PowerLoss) else name
