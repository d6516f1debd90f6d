"""Drawing schedules: swarm testing over one scenario.

Each schedule first draws its own character: which kinds of fault it uses at all, how much noise of which sort, how fast clients call,
how long it lasts, how often faults wait for a boundary instead of a time, the scenario's settings.  Then it draws actions one by one,
each with the gap to the one before.  Switching whole kinds off at random (swarm testing, Groce et al. 2012) finds more than an even
mixture: some bugs need that a fault does *not* happen.

The same `Draft` serves `killpoint explore`, where every choice comes from a seed, and Hypothesis machines, where choices come from
Hypothesis.  A draft only ever appends, so it can be applied to a session while it is being drawn.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import islice, takewhile
from random import Random
from typing import NamedTuple, Protocol, TypeAlias
from weakref import WeakKeyDictionary

import msgspec

from ..properties.history import Value
from ..sim.aim import UNSYNCED
from ..sim.clock import UPTIME
from ..sim.fault import ANY, Fault
from ..sim.faults import CompromiseKey, Kill, Pause, PowerLoss
from ..sim.mix import AT_ONCE, FaultMix, drawn
from ..sim.noise import keyed_integer
from ..sim.scenario import OperationSpec, Scenario, ScenarioError, unique
from ..sim.schedule import Action, Boundary, Call, Inject, Noise, Schedule
from ..sim.validation import validated
from .bridges import bridging
from .bursts import bursting, crowded
from .census import RUNS, Crossing, Replacement, choose, log_uniform, replacement, watch
from .episodes import Episodes
from .limping import limping
from .plans import Intent, Plan
from .pool import argument_pool
from .quorums import bare_quorums, contention, lateness
from .races import HALTS, Races
from .relapses import Relapses, relapsing
from .rivals import DEPOSING, Rivals
from .sleepers import Sleepers
from .stragglers import stragglers
from .successions import CRASHES, Successions

__all__ = ["Draft", "Traits", "contended", "contends", "crossings", "fault_mix", "generate", "replacements"]

MAX_ACTIONS = 200

SLOW_NETWORK = 10.0
"""Noise of latency from this on comes close to time-outs."""

SLEEPING = 8
"""In one of so many schedules leaders stand still until they are replaced, where there are any."""

LIMPING = 2
"""In one of so many schedules the disk of one host is slow all the time."""

STRAGGLING = 6
"""In one of so many schedules some messages, or second copies of them, come long after their time."""

EPISODIC, EPISODIC_BLIND = 0.25, 0.5
"""The share of schedules that are made of episodes: of a scenario with kill points, where a siege has much to choose from, and without."""

SUCCESSIVE = 0.45
"""The share of the others in which leaders are replaced again and again, where there are any."""

SINGLE_SUCCESSION = 3
"""Of the schedules that would have no rounds, one in so many disturbs the leader once, where there is one."""

RELAPSING = 12
"""In one of so many schedules hosts lose power soon after a kill."""

RELAPSE_ROUNDS = 16
"""One of so many schedules consists of rounds of a write, a kill, a power loss and reads, where hosts can lose what they wrote."""

RIVALLING = 5
"""In one of so many schedules deposed leaders come back while clients write, where there are leaders."""

PARTIAL = 6
"""In one of so many schedules broadcasts reach only a bare majority, where the system has three hosts or more."""

CONTENDING = 0.7
"""The share of those that consist of contention alone, where there is no leader."""

BRIDGING = 10
"""In one of so many schedules the only host that two quorums share restarts, where there is no leader."""

BURSTING = 8
"""In one of so many schedules all clients call at once."""


Rounds: TypeAlias = Episodes | Races | Relapses | Sleepers | Successions
"""What draws several actions that belong together at a time."""


class Arguments(Protocol):
    """Where the arguments of operations come from."""

    def __call__(self, random: Random, description: object) -> Value:
        """One value as the description (a strategy or a sequence) says."""
        ...


def pooled(random: Random, description: object) -> Value:
    """Arguments without Hypothesis at the wheel: from a fixed pool of examples per strategy."""
    if isinstance(description, Sequence) and not isinstance(description, str):
        return random.choice(description)
    return random.choice(argument_pool(description))


class Traits(NamedTuple):
    """What some schedules are like, whatever else is drawn: the others stay as they are if the share of these changes."""

    sleepy: bool = False
    """Leaders stand still until they are replaced, where there are any."""
    limping: bool = False
    """The disk of one host is slow all the time."""
    straggling: bool = False
    """Some messages, or second copies of them, come long after their time."""
    relapses: bool = False
    """It consists of rounds of a write, a kill, a power loss and reads."""
    once: bool = False
    """If it would have no rounds, it has a single one of `Successions` instead."""
    partial: bool = False
    """Broadcasts reach only a bare majority."""
    rivals: bool = False
    """Deposed leaders come back while clients write, where there are leaders."""
    bridged: bool = False
    """The only host that two quorums share restarts, where there is no leader."""

    @classmethod
    def of(cls, seed: int, number: int) -> Traits:
        """Those of one schedule."""
        shares = {"sleep": SLEEPING, "limp": LIMPING, "straggle": STRAGGLING, "relapse rounds": RELAPSE_ROUNDS, "once": SINGLE_SUCCESSION}
        shares |= {"partial": PARTIAL, "rivals": RIVALLING, "bridge": BRIDGING}
        return cls(*(keyed_integer(seed, name, number) % one_in == 0 for name, one_in in shares.items()))


class Draft:
    """A schedule that is being drawn.

    `header` holds everything but the actions; `next` draws one more action, or None once the schedule's span is over.
    """

    def __init__(
        self,
        scenario: type[Scenario],
        random: Random,
        *,
        seed: int,
        mutant: str | None = None,
        budget: str | None = None,
        where: Sequence[Crossing] | None = None,
        traits: Traits = Traits(),  # noqa: B008  # immutable
    ) -> None:
        problem = validated(scenario)
        if problem is not None:
            raise ScenarioError(problem)
        self._scenario = scenario
        self._cast = scenario.cast()
        self._operations = [spec for spec in scenario.operations().values() if spec.weight > 0]
        if not self._operations:
            raise ScenarioError(f"{scenario.__name__} has no operations: mark at least one async method with @operation")
        self._time = 0.0
        self._unique = 0
        self._arguments: Arguments = pooled
        self.header = Schedule(
            scenario=scenario.label(),
            seed=seed,
            noise=self._noise(random),
            settings={name: random.choice(list(values)) if len(values) > 1 else values[0] for name, values in scenario.settings.items()},
            mutant=mutant,
            budget=budget or ("quorum-safe" if random.random() < 0.6 else "unlimited"),
            uptime=UPTIME,
        )
        kinds = self._kinds = list(fault_mix(scenario, mutant))
        self._faults = [kind for kind in kinds if random.random() < 0.6] or ([random.choice(kinds)] if kinds else [])
        self._call_gap = log_uniform(random, 0.02, 0.4)
        self._fault_gap = log_uniform(random, 0.04, 0.8)
        self._at_boundary = random.choice([0.0, 0.5, 0.9, 0.9])
        self._span = log_uniform(random, 1.0, 5.0)
        self._stolen: set[str] = set()
        self._patience = random.choice([0.3, 1.5, 1.5])
        self._tempo = random.choice([0.1, 0.5, 1.0])
        # As under a supervisor: messages to whoever died are still under way when it is back.
        self._restarts_at_once = random.choice([0.0, 0.0, 0.5, 1.0])
        self._weights = [spec.weight * random.choice([0.25, 1.0, 1.0, 3.0]) for spec in self._operations]
        # Systems need a moment to start; faults during start-up are drawn too, but not always.
        self._first = random.choice([0.0, 0.4, 0.4])
        self._role: str | None = None
        self._crossings: Sequence[Crossing] = crossings(scenario) if where is None else where
        # Which share of power losses strikes where there is something to lose.
        writes = any(crossing.sort == "disk" for crossing in self._crossings)
        self._at_unsynced = random.choice([0.0, 0.5, 1.0]) if writes else 0.0
        # What comes before all else.
        self._at_first: list[Action] = []
        # What is drawn together, and not yet given out.
        self._episode: list[Action] = []
        self._episodes: Rounds | None = None
        self._begun = self._over = False
        # What is left of a schedule that was planned as a whole, and the arguments that its calls have had, by subject.
        self._plan: Plan | None = None
        self._subjects: dict[int, dict[str, Value]] = {}
        adds_faults = bool(kinds) and not getattr(scenario, "chosen_faults", False)
        partial = traits.partial and adds_faults and len(self._cast.hosts) > 2
        late = lateness(scenario.calm, Random(keyed_integer(seed, "partial")))
        if (
            (partial and self._contend(random, late))
            or (traits.bridged and self._bridge(random, slow=adds_faults))
            or (traits.rivals and self._rival(random, free=budget is None))
            or (traits.relapses and self._relapse(random, free=budget is None))
            or (traits.sleepy and self._sleep(random, free=budget is None))
        ):
            pass
        elif random.random() < (EPISODIC if scenario.killpoints else EPISODIC_BLIND):
            known = replacements(scenario) if where is None else None
            took = log_uniform(random, 0.1, 2.0) if known is None else known.seconds
            self._fault_gap = took * random.choice([1.0, 3.0])
            self._span = max(log_uniform(random, 5.0, 20.0), 3 * took)
            self._episodes = Episodes(random, kinds, self._cast, took, self._placed, self._volley, self._may_strike_others)
        elif where is None and self._replace_or_race(random, free=budget is None, once=traits.once):
            pass
        elif self._crossings and random.random() < 0.8:
            self._besiege(random)
        if traits.limping and writes and adds_faults:
            apart = Random(keyed_integer(seed, "limp"))
            self._at_first = [limping(self._cast.hosts, self._first + self._span, apart)]
            if budget is None and apart.random() < 0.5:  # a slow host counts as impaired, so that others may be spared all the time
                self.header = self.header.replace(budget="unlimited")
        if traits.straggling and adds_faults:
            apart = Random(keyed_integer(seed, "straggle"))
            self._at_first.insert(0, stragglers(self._cast.hosts, self._first + self._span, scenario.calm, apart))
        if partial:
            self._at_first.insert(0, bare_quorums(late, self._first + self._span))

    def _contend(self, random: Random, late: float) -> bool:
        """If the scenario `contends`, plan `contention` with probability `CONTENDING`.  True if that was done."""
        scenario = self._scenario
        if not contends(scenario) or random.random() >= CONTENDING:
            return False
        self._follow(contention(self._first, scenario.client_names(), late, scenario.calm, random))
        return True

    def _bridge(self, random: Random, *, slow: bool) -> bool:
        """Have the only host that two quorums share restart; see `bridging`.  False if the scenario or its faults do not allow that."""
        apart = Random(self.header.seed)  # where this is not done, the schedule is what it would have been
        crashes = [drawn(kind, apart, self._cast) for kind in self._kinds if kind[0] in CRASHES]
        crashes = [crash for crash in crashes if self._may_strike_others(crash)]
        if not crashes or not _can_bridge(self._scenario, self.header.mutant):
            return False
        bridge, clients = random.choice(self._cast.hosts), self._scenario.client_names()
        self._follow(bridging(self._first, bridge, random.choice(crashes), clients, random, slow=slow))
        return True

    def _rival(self, random: Random, *, free: bool) -> bool:
        """Have deposed leaders come back; see `Rivals`.  False if there are no leaders, or nothing deposes them."""
        known = replacements(self._scenario)
        if known is None or not any(name in DEPOSING for name, _ in self._kinds):
            return False
        self._follow(Rivals(random, self._cast, known, self._scenario.client_names(), self._kinds, self._may_strike_others).plan())
        if free:  # the next falls while the one before is still away
            self.header = self.header.replace(budget="unlimited")
        return True

    def _follow(self, plan: Plan) -> None:
        self._plan, self._first, self._span = plan, 0.0, plan[-1].at
        if self.header.noise.latency >= SLOW_NETWORK:  # the plan's times are those of a network that is about as fast as usual
            self.header = self.header.replace(noise=msgspec.structs.replace(self.header.noise, latency=0.0))

    def _replace_or_race(self, random: Random, *, free: bool, once: bool) -> bool:
        """Draw successions, or races where there is no leader, with probability `SUCCESSIVE`; else a single succession if `once`.

        False if none of these was drawn.
        """
        if random.random() < SUCCESSIVE:
            return self._succeed(random, free=free) or self._race(random, free=free)
        return once and self._succeed(random, free=free, once=True)

    def _relapse(self, random: Random, *, free: bool) -> bool:
        """Have hosts lose power after a kill, in rounds; see `Relapses`.  False if they write nothing, or do not crash in both ways."""
        apart = Random(self.header.seed)  # where this is not done, the schedule is what it would have been
        crashes = {kind[0] for kind in self._kinds if kind[0] in CRASHES and self._may_strike_others(drawn(kind, apart, self._cast))}
        if not crashes.issuperset(CRASHES) or not _can_relapse(self._scenario, self.header.mutant):
            return False
        self._episodes, self._begun = Relapses(self._cast.hosts, self._volley), True
        self._fault_gap, self._span = 0.3, log_uniform(random, 4.0, 12.0)
        if free:
            self.header = self.header.replace(budget="unlimited")
        return True

    def _sleep(self, random: Random, *, free: bool) -> bool:
        """Have leaders stand still until they are replaced; see `Sleepers`.  False if there are none, or nothing does that to them."""
        known = replacements(self._scenario)
        halts = [kind for kind in self._kinds if kind[0] in HALTS]
        if known is None or not halts:
            return False
        self._episodes = rounds = Sleepers(
            random, self._cast, known.seconds, self._crossings, halts, self._volley, self._may_strike_others
        )
        self._fault_gap, self._begun = rounds.gap, True
        self._span = rounds.gap * random.randint(2, 5)
        self._time = known.seconds - rounds.gap  # a leader is there after about as long as it takes to replace one
        if free and random.random() < 0.5:
            self.header = self.header.replace(budget="unlimited")
        return True

    def _succeed(self, random: Random, *, free: bool, once: bool = False) -> bool:
        """Have leaders replaced again and again, or `once`; see `Successions`.  False if that cannot be done to the system."""
        known = replacements(self._scenario)
        if known is None or not any(name in CRASHES for name, _ in self._kinds):
            return False
        self._episodes = rounds = Successions(
            random, self._cast, known, self._crossings, self._kinds, self._volley, self._may_strike_others, once=once
        )
        self._fault_gap, self._span, self._begun = rounds.gap, rounds.gap * rounds.rounds, True
        if free:  # the next falls while the one before is still down
            self.header = self.header.replace(budget="unlimited")
        return True

    def _race(self, random: Random, *, free: bool) -> bool:
        """Have hosts overtake each other; see `Races`.  False if there is nobody to overtake, or a leader that orders everything."""
        ordered = replacements(self._scenario) is not None
        if ordered or len(self._cast.hosts) == 1 or not self._crossings or not any(name in HALTS for name, _ in self._kinds):
            return False
        clients = self._scenario.clients
        self._episodes = Races(random, self._cast, clients, self._crossings, self._kinds, self._volley, self._may_strike_others)
        self._fault_gap, self._begun = log_uniform(random, 0.1, 0.5), True
        self._span = log_uniform(random, 2.0, 10.0)
        if free and random.random() < 0.8:  # several stand still at once
            self.header = self.header.replace(budget="unlimited")
        if random.random() < 0.3:  # a second copy may come when its receiver has been crashed, and has forgotten the first
            self.header = self.header.replace(noise=msgspec.structs.replace(self.header.noise, duplicate=0.3))
        return True

    def _besiege(self, random: Random) -> None:
        """Strike at one part of the system, again and again, with one or two kinds of fault.

        Bugs of a protocol need several faults in a row at a few places, which faults scattered over all places hardly ever line up.
        """
        self._fault_gap = log_uniform(random, 0.04, 0.2)
        self._call_gap = log_uniform(random, 0.1, 2.0)
        self._patience = 1.5
        crashes = [kind for kind in self._kinds if kind[0] in ("kill", "power-loss")]
        if crashes and random.random() < 0.6:
            self._faults = random.sample(crashes, random.randint(1, len(crashes)))
            self._restarts_at_once = random.choice([0.0, 0.5, 1.0])
            self._narrow(random, 0.8, "sort", ["killpoint"])
        else:
            self._faults = random.sample(self._faults, min(random.choice([1, 2, 2]), len(self._faults)))
        if self._cast.roles and random.random() < 0.5:
            # Whoever holds the role is struck, wherever it is.
            self._role = self._narrow(random, 1.0, "role", [self._cast.roles[0], *self._cast.roles])
            self._forget("phase")
            self._at_boundary = 0.9
        else:
            self._narrow(random, 1.0, "phase", self._scenario.phases)
            if random.random() < 0.5:
                self._narrow(random, 1.0, "role", sorted({crossing.role for crossing in self._crossings}))
            else:
                self._forget("role")
            self._at_boundary = 0.5
        # Kill points whose names begin alike ("raft-...") belong to one part of the system.
        self._narrow(random, 0.8, "part", sorted({crossing.part for crossing in self._crossings}))
        if random.random() < 0.4:
            self._crossings = [choose(random, self._crossings) for _ in range(random.choice([1, 2, 3]))]

    def _narrow(self, random: Random, probability: float, field: str, values: Sequence[str]) -> str | None:
        """With some probability keep only the crossings that have one of the values there, if there are such; the value."""
        if not values or random.random() >= probability:
            return None
        value = random.choice(values)
        kept = [crossing for crossing in self._crossings if getattr(crossing, field) == value]
        self._crossings = kept or self._crossings
        return value

    def _forget(self, field: str) -> None:
        """Crossings that differ in this only are one."""
        plain = [msgspec.structs.replace(crossing, **{field: ""}) for crossing in self._crossings]
        self._crossings = list(dict.fromkeys(plain))

    @staticmethod
    def _noise(random: Random) -> Noise:
        def amount(least: float, most: float) -> float:
            return round(log_uniform(random, least, most), 4) if random.random() < 0.5 else 0.0

        if random.random() < 0.3:
            return Noise()
        return Noise(
            # Large latencies come close to time-outs, where messages of different elections meet.
            latency=amount(0.1, 5.0) if random.random() < 0.5 else round(log_uniform(random, SLOW_NETWORK, 60.0), 4),
            loss=amount(0.001, 0.1),
            duplicate=amount(0.001, 0.1),
            reorder=amount(0.001, 0.3),
            tasks=amount(0.01, 0.5),
            disk=amount(0.1, 10.0),
        )

    def next(self, random: Random, arguments: Arguments = pooled) -> Action | None:
        """One more action; None when the span is over."""
        if self._at_first:
            return self._at_first.pop()
        if self._plan is not None:
            step = self._plan.pop(0) if self._plan else None
            return self._intended(step, random, arguments) if isinstance(step, Intent) else step
        if self._episodes is not None:
            return self._next_of_episode(self._episodes, random, arguments)
        fault_rate = 1.0 / self._fault_gap if self._faults else 0.0
        call_rate = 1.0 / self._call_gap
        self._time += random.expovariate(fault_rate + call_rate)
        if self._time > self._span:
            return None
        at = round(self._first + self._time, 4)
        if random.random() * (fault_rate + call_rate) < fault_rate:
            return self._inject(at, random)
        (spec,) = random.choices(self._operations, self._weights)
        return self._call(at, spec, random, arguments)

    def _intended(self, intent: Intent, random: Random, arguments: Arguments) -> Call:
        spec = self._one_of(self._guess(random, changing=intent.changing), random)
        same = self._subjects.setdefault(intent.subject, {}) if random.random() < 0.85 else None
        return msgspec.structs.replace(self._call(intent.at, spec, random, arguments, same), client=intent.client)

    def _next_of_episode(self, episodes: Rounds, random: Random, arguments: Arguments) -> Action | None:
        if not self._episode:
            self._time += self._fault_gap if isinstance(episodes, Successions | Sleepers) else random.expovariate(1.0 / self._fault_gap)
            if self._time > self._span and (self._over or not isinstance(episodes, Successions)):
                return None
            self._arguments, at = arguments, round(self._first + self._time, 4)
            if self._time > self._span:
                # Whether all hosts follow the last leader only shows when there is something new to follow.
                self._over = True
                return self._volley(at, 0.01, random)[0]
            # Before anything happens there is something that can be lost.
            before = [] if self._begun else self._volley(at, 0.01, random)
            self._begun = True
            self._episode = before + episodes.next(before[-1].at if before else at, random)
            self._time = max(self._time, self._episode[-1].at - self._first)
        return self._episode.pop(0)

    def _placed(self, at: float, fault: Fault, random: Random) -> Inject:
        """A fault of an episode: at its time, or where a disk has something to lose, or at one of the next boundaries of its victim."""
        if not self._crossings:
            return Inject(at, fault)
        if isinstance(fault, PowerLoss) and random.random() < self._at_unsynced:
            return self._before_sync(at, fault, random)
        if isinstance(fault, Pause) and random.random() < 0.8:
            # A host that stands still between getting a message and acting on it: what it was told is old when it goes on.
            return Inject(at, fault, Boundary(self._whom(fault), "deliver"))
        chance = random.random()
        if chance < 0.5 or not isinstance(fault, Kill | PowerLoss):  # what lasts for a while need not begin at one instant
            return Inject(at, fault)
        if chance < 0.75:
            return self._at_a_crossing(at, fault, random)
        crossing = choose(random, self._crossings)
        return Inject(at, fault, Boundary(self._whom(fault), crossing.event, 1 + min(int(random.expovariate(0.5)), 40)))

    def _volley(self, first: float, gap: float, random: Random) -> list[Call]:
        """A call or two that change something, then some that look, by all clients in turn; mostly with the same arguments."""
        clients = random.sample(self._scenario.client_names(), self._scenario.clients)
        same: dict[str, Value] | None = {} if random.random() < 0.8 else None
        calls: list[Call] = []
        for _ in range(random.choice([1, 1, 2])):
            ones, others = self._guess(random, changing=True), self._guess(random, changing=False)
            specs = [self._one_of(ones, random) for _ in range(random.choice([1, 2]))]
            specs += [self._one_of(others, random)] * random.choice([1, 2, 4, 8])
            for spec in specs:
                call = self._call(round(first + len(calls) * gap, 4), spec, random, self._arguments, same)
                calls.append(msgspec.structs.replace(call, client=clients[len(calls) % len(clients)]))
        return calls

    def _guess(self, random: Random, *, changing: bool) -> Sequence[int]:
        """Mostly the operations that change something, or that only look; sometimes all, since it is a guess.

        An operation that takes a value of its own is taken to write it.
        """
        every = range(len(self._operations))
        places = [place for place in every if (unique in self._operations[place].arguments.values()) == changing]
        return places if places and random.random() < 0.85 else every

    def _one_of(self, places: Sequence[int], random: Random) -> OperationSpec:
        """One of these operations, by weight."""
        (place,) = random.choices(places, [self._weights[place] for place in places])
        return self._operations[place]

    def _call(self, at: float, spec: OperationSpec, random: Random, arguments: Arguments, same: dict[str, Value] | None = None) -> Call:
        """A call; what stands in `same` under the name of an argument is taken from there, and what is drawn is put there.

        The name of a host is not put there: calls about the same thing are to meet different hosts.
        """
        values: dict[str, Value] = {}
        for name, description in spec.arguments.items():
            if description is unique:
                self._unique += 1
                values[name] = self._unique
            elif same is not None and name in same:
                values[name] = same[name]
            else:
                values[name] = arguments(random, description)
                if same is not None and not self._names_a_host(values[name]):
                    same[name] = values[name]
        return Call(at, random.choice(self._scenario.client_names()), spec.name, values)

    def _names_a_host(self, value: Value) -> bool:
        return isinstance(value, str) and value in self._cast.hosts

    def _inject(self, at: float, random: Random) -> Inject:
        kind = random.choice(self._faults)
        fault = drawn(kind, random, self._cast)
        if isinstance(fault, CompromiseKey) and fault.issuer in self._stolen and len(self._faults) > 1:
            # A key is stolen once; the turn goes to another kind.
            fault = drawn(random.choice([other for other in self._faults if other[1] is not kind[1]]), random, self._cast)
        if isinstance(fault, CompromiseKey):
            self._stolen.add(fault.issuer)
        duration = max(round(fault.duration * self._tempo, 4), AT_ONCE)
        if isinstance(fault, Kill | PowerLoss) and random.random() < self._restarts_at_once:
            duration = AT_ONCE
        fault = msgspec.structs.replace(fault, duration=duration)
        if self._role is not None and self._may_strike_others(fault):
            fault = msgspec.structs.replace(fault, target=self._role)
        if isinstance(fault, PowerLoss) and random.random() < self._at_unsynced:
            return self._before_sync(at, fault, random)
        if not self._crossings or random.random() >= self._at_boundary:
            return Inject(at, fault)
        return self._at_a_crossing(at, fault, random)

    def _before_sync(self, at: float, fault: PowerLoss, random: Random) -> Inject:
        """A power loss where there is something to lose: of whoever has it, or of the host or role that it is aimed at."""
        host = self._whom(fault)
        if host != ANY and self._may_strike_others(fault) and random.random() < 0.5:
            host = ANY
            fault = msgspec.structs.replace(fault, target=ANY)
        return Inject(at, fault, Boundary(host, UNSYNCED, 1 + min(int(random.expovariate(0.3)), 40)))

    def _whom(self, fault: Fault) -> str:
        """At whose boundaries a fault may wait that is aimed at one host or role; else at `any`."""
        target = getattr(fault, "target", None)
        return target if target in (*self._cast.hosts, *self._cast.roles, *self._scenario.outsiders) else ANY

    def _may_strike_others(self, fault: Fault) -> bool:
        """Whether a fault may be aimed at another target than it was drawn for: not if that is a host outside of the system."""
        return getattr(fault, "target", None) not in (None, *self._scenario.outsiders)

    def _at_a_crossing(self, at: float, fault: Fault, random: Random) -> Inject:
        crossing = choose(random, self._crossings)
        host = crossing.role or ANY
        # Mostly whoever crosses is struck; sometimes somebody else is, at that moment.
        if self._may_strike_others(fault) and random.random() < 0.75:
            fault = msgspec.structs.replace(fault, target=host)
        phase = crossing.phase if random.random() < 0.8 else ""
        ordinal = 1 + min(int(random.expovariate(self._patience)), 40)
        return Inject(at, fault, Boundary(host, crossing.event, ordinal, phase))


_censuses: WeakKeyDictionary[type[Scenario], tuple[Crossing, ...]] = WeakKeyDictionary()


def crossings(scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> tuple[Crossing, ...]:
    """The census of a scenario, taken once: what the faults of a schedule may wait for.

    `stop` is asked before each of its runs; a census that was broken off is not kept.
    """
    found = _censuses.get(scenario)
    if found is None:
        schedules = (generate(scenario, 0, number, where=()) for number in range(RUNS))
        found = watch(scenario, takewhile(lambda _schedule: not stop(), schedules))
        if not stop():
            _censuses[scenario] = found
    return found


_replacements: WeakKeyDictionary[type[Scenario], Replacement | None] = WeakKeyDictionary()


def replacements(scenario: type[Scenario]) -> Replacement | None:
    """See `census.replacement`; measured once."""
    if scenario not in _replacements:
        _replacements[scenario] = replacement(scenario)
    return _replacements[scenario]


def generate(
    scenario: type[Scenario],
    seed: int,
    number: int,
    *,
    mutant: str | None = None,
    budget: str | None = None,
    where: Sequence[Crossing] | None = None,
) -> Schedule:
    """The `number`-th schedule of a seed: a pure function of its arguments and of the scenario.

    `where` is the census to use, by default the scenario's own.
    """
    random = Random(keyed_integer(seed, "schedule", scenario.label(), number))
    noise = keyed_integer(seed, "noise", number) >> 1
    traits = Traits() if where is not None else Traits.of(seed, number)
    schedule = _drawn(Draft(scenario, random, seed=noise, mutant=mutant, budget=budget, where=where, traits=traits), random)
    if where is not None:
        return schedule
    # Named apart from the schedule itself, so that all others stay as they are.
    if keyed_integer(seed, "relapse", number) % RELAPSING == 0 and not traits.relapses and _can_relapse(scenario, mutant):
        schedule = schedule.replace(
            actions=tuple(islice(relapsing(schedule.actions, scenario.cast().hosts, scenario.outsiders, random), MAX_ACTIONS))
        )
    if keyed_integer(seed, "burst", number) % BURSTING == 0 and scenario.clients > 1:
        actions = tuple(bursting(schedule.actions, scenario.client_names(), random))
        schedule = schedule.replace(actions=actions, noise=crowded(schedule.noise, random))
    return schedule


def contends(scenario: type[Scenario]) -> bool:
    """Whether several clients may contend for quorums: a majority leaves a host out, and no leader puts their requests in order."""
    return scenario.clients > 1 and len(scenario.hosts) > 2 and replacements(scenario) is None


def contended(scenario: type[Scenario], seed: int, *, mutant: str | None = None, bridged: bool = False) -> Schedule:
    """A schedule with partial broadcasts, which mostly consists of contention if the scenario `contends`.

    If `bridged`, it consists of `bridging` instead, where the scenario's faults allow that.
    """
    random = Random(keyed_integer(seed, "contended"))
    bridged = bridged and _can_bridge(scenario, mutant)
    return _drawn(Draft(scenario, random, seed=seed, mutant=mutant, traits=Traits(partial=not bridged, bridged=bridged)), random)


def _can_bridge(scenario: type[Scenario], mutant: str | None) -> bool:
    """Whether the scenario `contends`, and has partitions and crashes among its faults."""
    kinds = {name for name, _ in fault_mix(scenario, mutant)}
    return "partition" in kinds and not kinds.isdisjoint(CRASHES) and contends(scenario)


def _can_relapse(scenario: type[Scenario], mutant: str | None) -> bool:
    """Whether processes are killed, hosts lose power, and there is something to lose."""
    kinds = {name for name, _ in fault_mix(scenario, mutant)}
    return kinds.issuperset(CRASHES) and any(crossing.sort == "disk" for crossing in crossings(scenario))


def fault_mix(scenario: type[Scenario], mutant: str | None) -> FaultMix:
    """The kinds of fault that are drawn: a planted bug may need some that the system as it is does not promise to survive."""
    return scenario.faults if getattr(scenario, "chosen_faults", False) else scenario.mutant(mutant).faults


def _drawn(draft: Draft, random: Random) -> Schedule:
    actions: list[Action] = []
    while len(actions) < MAX_ACTIONS and (action := draft.next(random)) is not None:
        actions.append(action)
    return draft.header.replace(actions=tuple(actions))
