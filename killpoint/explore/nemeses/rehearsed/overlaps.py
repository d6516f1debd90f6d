"""Put calls inside another call.

Many bugs live between two steps of one call.  A round holds one step of the list in `steps.py`, while other clients make one to three
calls on the same key.  It then releases the step, or crashes hosts just after the next acknowledgement.  It calls again at once, and reads.
For a step of `locks.py`, the round makes one write and then reads.  Few such delays expose many bugs (Emmi, Qadeer and Rakamarić 2011).

A **dense** run holds nothing.  All clients call back to back under uneven latency, which reaches the orders that need several holds.
"""

from collections import Counter
from collections.abc import Sequence
from random import Random

from ....sim.budget import affords
from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import Pause, Reorder
from ....sim.noise import LATENCY
from ....sim.record import HeldSteps
from ....sim.scenario import OperationSpec
from ....sim.schedule import Boundary
from ...calibration import log_uniform
from ..context import Context
from ..director.calls import Attempt, divide_operations
from .holds import INSTANT, MARGIN, draw_delay, fit_hold, hold_sync, is_held_at_site, prolong
from .locks import LockProbe, LockStep
from .rehearsal import CLIENT, Rehearsal, Site
from .steps import REST, Hit, Sample, Step, list_steps, sample_operations, warm_up

__all__ = ["add_overlap_noise", "can_overlap", "play_overlaps"]

_DENSE_ONE_IN = 5
"""One turn in this many is dense, if the scenario has faults."""
_STEPS_PER_ROUND, _CALLS_PER_ROUND = 2, 12
"""The held steps, and the calls of a dense run, that cost about as much as one round of another nemesis."""
_TIE_BREAK = 0.02
"""The latency noise of a run with held steps.  It only reorders simultaneous messages, so that each quorum can be the first."""
_SHORTEST_LONG, _LONGEST = 0.2, 120.0
"""The range of a long hold, in seconds.  It should pass leases and timeouts, which are not known."""
_IDLE_SITES = 2000
"""The most heartbeats and polls for which a long hold waits."""
_CRASH_AFTER_SYNC, _CRASH = 0.7, 0.2
"""The shares of the rounds that end with a crash."""
_MOST_IN_VAIN = 2
"""The rounds in a row without any success that end a run.  A stuck system would only waste the other steps."""


def can_overlap(ctx: Context) -> bool:
    """Return True if two clients can call at once."""
    return ctx.has_calls and len(ctx.clients) > 1


def _is_dense(ctx: Context) -> bool:
    return not ctx.kinds or ctx.earlier % _DENSE_ONE_IN == 1


def add_overlap_noise(ctx: Context) -> None:
    """Set the noise of a run, as far as `message_noise` allows it."""
    if _is_dense(ctx):
        ctx.set_noise(latency=round(log_uniform(ctx.random, 0.5, 5.0), 4), reorder=ctx.random.choice((0.1, 0.3)))
        ctx.set_noise(disk=round(log_uniform(ctx.random, 0.5, 10.0), 4))
    else:
        ctx.set_noise(latency=_TIE_BREAK, disk=0.0)


def play_overlaps(rehearsal: Rehearsal, rounds: int) -> None:
    """Hold the next steps of the list, or else make dense calls.  The context gets the names of the steps."""
    ctx, run = rehearsal.ctx, rehearsal.run
    if not rounds:
        return
    rehearsal.await_service()
    if _is_dense(ctx):
        _call_densely(rehearsal, rounds * _CALLS_PER_ROUND)
        return
    locks = LockProbe(rehearsal)
    with run.world.noise.observe_locks(locks):
        warm_up(rehearsal)
        idle = rehearsal.find_idle_sites()
        samples = sample_operations(rehearsal, idle)
    player = _Player(rehearsal, samples, idle)
    steps: list[Step | LockStep] = [step for step in list_steps(samples) if player.can_hold(step)]
    if ctx.adds_faults:
        steps += locks.list_steps(samples)
    if not steps:
        _call_densely(rehearsal, rounds * _CALLS_PER_ROUND)
        return
    steps.sort(key=lambda step: Random(f"{ctx.turn - ctx.earlier} {step.name}").random())  # the same order throughout a search
    count = rounds * _STEPS_PER_ROUND
    first = count * (ctx.earlier - (ctx.earlier + _DENSE_ONE_IN - 2) // _DENSE_ONE_IN)  # dense turns take no steps
    chosen = [steps[place % len(steps)] for place in range(first, first + count)]
    ctx.random.shuffle(chosen)  # a step that leaves the system stuck must not always hide the same others
    in_vain = 0
    for step in chosen:
        if run.is_over or in_vain == _MOST_IN_VAIN:
            break
        if player.play(step):
            ctx.held_rounds.append((step.name, player.strikes))
        in_vain = 0 if any(call.succeeded for call in player.calls) else in_vain + 1
    ctx.held_steps = HeldSteps(tuple(step.name for step in steps))


def _call_densely(rehearsal: Rehearsal, count: int) -> None:
    """Let each client call as soon as it is idle.  Most calls share their key with the previous one."""
    ctx, run, random = rehearsal.ctx, rehearsal.run, rehearsal.ctx.random
    if ctx.adds_faults and ctx.allows(Reorder) and random.random() < 0.5:
        seconds = round(min(log_uniform(random, 0.01, 0.2), ctx.scenario.calm / 3), 3)
        run.inject(Reorder(target="all", rate=0.3, seconds=seconds, duration=round(count * seconds / len(ctx.clients), 3)))
    weights = [spec.weight * random.choice((1, 3)) for spec in rehearsal.operations]
    calls: list[Attempt] = []
    for _ in range(count):
        run.wait(2 * rehearsal.timeout, lambda: any(map(run.session.is_idle, ctx.clients)))
        about = calls[-1] if calls and random.random() < 0.9 else None
        if run.is_over or (call := rehearsal.call(random.choices(rehearsal.operations, weights)[0], about)) is None:
            return
        calls.append(call)
    if random.random() < 0.5 and _await_acknowledgement(rehearsal, calls, rehearsal.timeout):
        _crash(rehearsal, ctx.hosts)
    for call in calls:
        rehearsal.finish(call)
    rehearsal.finish(rehearsal.read(calls[-1]))


def _await_acknowledgement(rehearsal: Rehearsal, calls: Sequence[Attempt], seconds: float) -> bool:
    """Wait until one of the open calls succeeds, and return True if one has."""
    pending = [call for call in calls if not call.has_ended()]
    rehearsal.run.wait(seconds, lambda: any(call.succeeded for call in pending) or all(call.has_ended() for call in pending))
    return any(call.succeeded for call in pending)


def _crash(rehearsal: Rehearsal, hosts: Sequence[str]) -> None:
    """Crash those hosts that the mix and the budget allow, and wait for their restart."""
    applied = rehearsal.run.session.applied
    for host in hosts:
        fault = rehearsal.choose_crash(host, "none")
        if fault is not None and affords(rehearsal.run.world, [host]):
            rehearsal.run.inject(fault)
    if rehearsal.run.session.applied > applied:
        rehearsal.run.wait(2 * AT_ONCE + (rehearsal.ctx.election_seconds or 0.0))


class _Player:
    """Plays the rounds of one run.  `calls` has the latest round's calls, and `strikes` the positions of its holds."""

    def __init__(self, rehearsal: Rehearsal, samples: Sequence[Sample], idle: set[Site]) -> None:
        self.calls: list[Attempt] = []
        self.strikes = range(0)
        self._rehearsal, self._idle = rehearsal, idle
        self._ctx, self._run, self._random = rehearsal.ctx, rehearsal.run, rehearsal.ctx.random
        self._writers, self._readers = divide_operations({spec.name: spec for spec in rehearsal.operations})
        self._preludes = {sample.spec.name: sample.prelude for sample in samples}
        usual = max((sample.seconds for sample in samples if sample.attempt.succeeded), default=0.0)
        self._window = round(4 * usual + 10 * LATENCY, 4)
        """The seconds for three calls in a row."""
        self._longest = min(_LONGEST if self._ctx.scenario._kp_has_long_cases else rehearsal.timeout, self._measure_patience())
        self._release: float | None = None
        """The time at which the held step continues, once it is held."""

    def _measure_patience(self) -> float:
        """Return the seconds that the run can afford to wait."""
        self._rehearsal.record()
        self._rehearsal.watch(_SHORTEST_LONG)
        return _SHORTEST_LONG * _IDLE_SITES / max(len(self._rehearsal.record()), 1) / 4

    def can_hold(self, step: Step) -> bool:
        """Return True if the scenario allows a fault that holds a step."""
        return all(self._choose_hold(hit, self._window) for hit in step.copies)

    def _choose_hold(self, hit: Hit, seconds: float) -> tuple[Fault, float] | None:
        """Return a fault that holds a hit, with the seconds to which the limits have cut it."""
        ctx, rehearsal, site = self._ctx, self._rehearsal, hit.site
        fault: Fault | None = None
        if site.event == "send":
            fault = draw_delay(rehearsal, site, seconds)
            pauses = [each for each in rehearsal.list_faults(site.host) if isinstance(each, Pause)]
            if fault is None and pauses and hit.offset > INSTANT:
                fault = vary_fault(pauses[0], duration=seconds)
        else:
            fault = hold_sync(rehearsal, site.host, seconds)
        fitted = fit_hold(ctx, fault)
        return None if fitted is None else (fitted, getattr(fitted, "seconds", fitted.duration))

    def play(self, step: Step | LockStep) -> bool:
        """Play one round.  Return True if the step was held while another call began."""
        if isinstance(step, LockStep):
            return self._write_before_lock(step)
        if self._try_round(step):
            return True
        self._rehearsal.watch(REST)
        return self._try_round(step)

    def _try_round(self, step: Step) -> bool:
        rehearsal, run, random, sample = self._rehearsal, self._run, self._random, step.sample
        self.calls = []
        client, *others = random.sample(self._ctx.clients, len(self._ctx.clients))
        if sample.prelude is not None:
            if not rehearsal.finish(self._call(sample.prelude, client)):
                return False
        elif random.random() < (0.8 if sample.spec in self._readers else 0.3):  # the key has a value
            rehearsal.finish(self._call(random.choice(self._writers), random.choice(others)))
        run.wait(3 * LATENCY)
        seconds = self._window
        if step.is_long:
            seconds += round(log_uniform(random, min(_SHORTEST_LONG, self._longest), self._longest), 3)
        struck = len(run.session.strikes)
        count = {"all": len(step.copies), "one": 1, "all but one": len(step.copies) - 1}[step.held]
        hits = random.sample(step.copies, count)
        timed = self._arm(sample, hits, seconds)
        first_site = len(rehearsal.sites)
        held = self._repeat(sample, client)
        began = run.world.now
        for offset, fault, length in sorted(timed, key=lambda each: each[0]):
            run.wait(max(began + offset - MARGIN - run.world.now, 0.0))
            run.inject(prolong(fault, MARGIN))
            self._release = run.world.now + MARGIN + length
        run.wait(self._window, lambda: self._release is not None)
        release = self._release
        if held is None or release is None or len(run.session.strikes) == struck:
            rehearsal.aim(None)
            rehearsal.finish(held)
            return False
        run.wait(1.5 * LATENCY)  # the other copies arrive
        rehearsal.aim(None)
        made = len(self.calls)
        self.strikes = range(struck, struck + count)
        is_held = len(run.session.strikes) >= struck + count and run.world.now < release
        has_passed = any(self._has_passed(hit, rehearsal.sites[first_site:]) for hit in hits)
        last = self._call_inside(sample.spec, others, release)
        is_tried = is_held and not has_passed and len(self.calls) > made
        self._finish(step, last, others, release)
        return is_tried

    def _has_passed(self, hit: Hit, sites: Sequence[Site]) -> bool:
        """Return True if a sync is among the sites of a call, although its hold should keep it from its site."""
        if is_held_at_site(self._rehearsal, hit.site):
            return False
        return sum(site[:3] == hit.site[:3] and site not in self._idle for site in sites) >= hit.ordinal

    def _write_before_lock(self, step: LockStep) -> bool:
        """Hold a thread before a lock, write once, and read after the release."""
        rehearsal, run, random, sample = self._rehearsal, self._run, self._random, step.sample
        self.calls = []
        client, *others = random.sample(self._ctx.clients, len(self._ctx.clients))
        rehearsal.finish(self._call(sample.prelude or random.choice(self._writers), client))
        struck = len(run.session.strikes)
        run.inject(vary_fault(step.fault, duration=self._window))
        if len(run.session.strikes) == struck or not run.session.strikes[struck].struck:
            return False
        self.strikes = range(struck, struck + 1)
        forced = run.world.noise.forced[-1]
        self._repeat(sample, client)
        run.wait(self._window, lambda: bool(forced.count_preemptions()))
        is_tried = bool(forced.count_preemptions()) and self._call(random.choice(self._writers), random.choice(others)) is not None
        run.wait(step.fault.seconds)
        for call in self.calls:
            rehearsal.finish(call)
        rehearsal.finish(self._call(random.choice(self._readers or self._writers), client))
        return is_tried

    def _repeat(self, sample: Sample, client: str) -> Attempt | None:
        """Start the operation of a sample, through the same hosts."""
        hosts = [value for value in sample.attempt.call.arguments.values() if isinstance(value, str) and value in self._ctx.hosts]
        return self._call(sample.spec, client, hosts)

    def _call(self, spec: OperationSpec, client: str, hosts: Sequence[str] = ()) -> Attempt | None:
        """Start a call on the round's key, or else the prelude that it would fail without."""
        prelude = self._preludes.get(spec.name)
        own = [call.call.operation for call in self.calls if call.succeeded and call.call.client == client]
        if prelude is not None and own[-1:] != [prelude.name]:
            spec = prelude
        call = None if self._run.is_over else self._rehearsal.call(spec, self.calls[-1] if self.calls else None, client, hosts)
        if call is not None:
            self.calls.append(call)
        return call

    def _arm(self, sample: Sample, hits: Sequence[Hit], seconds: float) -> list[tuple[float, Fault, float]]:
        """Arrange for these hits of the next call to be held.  Return the holds that the caller must inject, each after its offset.

        In a mix with limits, a fault that waits for a boundary would rule out all later ones.  So messages are held by time there.
        A sync needs its boundary in any case, because a hold by time would slow the write before it.
        """
        run, world = self._run, self._run.world
        self._release = None
        due: dict[tuple[str, str, str, int], list[tuple[Fault, float]]] = {}
        timed = []
        for hit in hits:
            if (hold := self._choose_hold(hit, seconds)) is None:
                continue
            fault, length = hold
            earlier = [each for each in sample.hits[: sample.hits.index(hit)] if each.site.host == hit.site.host]
            trigger = hit if is_held_at_site(self._rehearsal, hit.site) else next(reversed(earlier), None)
            if trigger is None or trigger.offset <= INSTANT / 2:  # in a replay, a fault that follows the call would come too late
                run.inject(prolong(fault, hit.offset))
                self._release = world.now + hit.offset + length
            elif self._ctx.contract.is_limited and hit.site.event == "send":
                timed.append((hit.offset, fault, length))
            else:
                lead = hit.offset - trigger.offset
                due.setdefault(trigger.key, []).append((prolong(fault, lead), lead + length))
        counts: Counter[tuple[str, str, str]] = Counter()

        def inject_if_due(site: Site, boundary: Boundary) -> bool:
            if site not in self._idle:
                counts[site[:3]] += 1
                for fault, length in due.pop((*site[:3], counts[site[:3]]), ()):
                    run.inject_here(fault, boundary)
                    self._release = world.now + length
            return not due

        self._rehearsal.aim(inject_if_due)
        return timed

    def _call_inside(self, held: OperationSpec, others: Sequence[str], release: float) -> OperationSpec:
        """Make calls in a row, which end shortly before the release.  Return the operation of the last."""
        run, random = self._run, self._random
        opposite = self._writers if held in self._readers else self._readers or self._writers
        specs = random.choice([opposite, opposite, [held], self._rehearsal.operations])
        if release - run.world.now > 2 * self._window:
            if random.random() < 0.3:
                self._call(random.choice(self._rehearsal.operations), others[0])
            run.wait(release - self._window - run.world.now)
            others = self._ctx.clients  # the held call may have timed out, and its client would try again
        for _ in range(3 if specs is self._readers else random.randint(1, 3)):
            spec = random.choice(specs)
            call = self._call(spec, random.choice(others))
            run.wait(max(release - run.world.now, 0.0), bool if call is None else call.has_ended)
            if call is None or not call.has_ended():
                break
        return spec

    def _finish(self, step: Step, last: OperationSpec, others: Sequence[str], release: float) -> None:
        """Release the step, perhaps crash, and then call and read."""
        rehearsal, run, random = self._rehearsal, self._run, self._random
        site = step.copies[0].site
        remaining = max(release - run.world.now, 0.0) + 1.5 * LATENCY
        if random.random() < (_CRASH if site.event == "send" else _CRASH_AFTER_SYNC):
            if not self.calls[-1].has_ended() or random.random() < 0.5:
                _await_acknowledgement(rehearsal, self.calls[-1:] if random.random() < 0.5 else self.calls, remaining + self._window)
            _crash(rehearsal, random.choice([self._ctx.hosts, [site.peer if site.host == CLIENT else site.host]]))
            rehearsal.finish(rehearsal.read(self.calls[-1]))  # before a write can hide a loss
        run.wait(max(release - run.world.now, 0.0) + 1.5 * LATENCY)
        if not self._readers or random.random() < 0.5:  # another write could hide a stale value
            third = [client for client in others if client != self.calls[-1].call.client]
            rehearsal.finish(self._call(random.choice([last, random.choice(rehearsal.operations)]), random.choice(third or others)))
        for call in self.calls:
            rehearsal.finish(call)
        if self._readers:
            rehearsal.finish(self._call(random.choice(self._readers), random.choice(self._ctx.clients)))
