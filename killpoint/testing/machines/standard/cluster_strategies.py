"""The strategies through which `ClusterMachine` draws faults, noise and keys with the generator's own code."""

from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from random import Random
from typing import Any, NamedTuple

from hypothesis import reject
from hypothesis import strategies as st

from ....explore.generate import calibrate, draw_schedule
from ....explore.inspection.arguments import draw_argument
from ....explore.nemeses.base import Nemesis
from ....explore.nemeses.context import Context
from ....explore.nemeses.keys import KeyDrawer
from ....explore.nemeses.kinds import Kind, aim
from ....explore.nemeses.poisson import poisson
from ....properties.history import Value
from ....sim.fault import ANY, Fault, draw_from_mix
from ....sim.scenario import OperationSpec, Scenario
from ....sim.scenario.keys import list_read_back
from ....sim.scenario.placeholders import fill_keys
from ....sim.schedule import BUDGETS, READ_BACK, Action, Boundary, Inject, Schedule
from ...hypothesis_adapter.examples import draw_now
from ...hypothesis_adapter.strategies import ForcedInteger, WeightedStrategy
from ...schedule_strategy import KEEP
from ..runs.link import Link

__all__ = [
    "GUIDED",
    "NUMBERS",
    "QUIET",
    "FaultDrawer",
    "Injection",
    "Opening",
    "begin_example",
    "draw_noisy_header",
    "is_interleaved",
    "keys",
    "measure",
    "nested_keys",
    "openings",
    "schedule_parts",
]

type Injection = tuple[Fault, Boundary | None]
"""A fault and the event that it waits for."""

SEEDS = st.integers(0, 2**16)
NUMBERS = 10_000
"""The remainder of a variant by this is the number of its run.  Saved failures depend on the value."""
QUIET, GUIDED = NUMBERS - 1, NUMBERS - 2
"""The numbers without noise that prefer the rules without faults.  Each step of a `GUIDED` run also has a direction (`directions.py`)."""
_SEED_END = 2**63
"""A schedule's seed is a signed integer of 64 bits."""
_DIGITS = st.shared(st.binary(min_size=4, max_size=4).map(int.from_bytes))
AFTER_READ_BACK = 0.1
"""The share of single faults that wait for the read-back, if the scenario has one."""
_FAILOVERS = 3.0
"""The length of such a fault, in failover times."""
_GUESSED_FAILOVER = 0.5
"""The seconds that stand for the failover time in a system without a leader."""
BACKGROUND_SHARE = 0.5
"""The probability that a background nemesis takes part in one call of the rule `inject_background`."""


def measure(scenario: type[Scenario]) -> None:
    """Take the measurements that drawing a fault needs.  They run the scenario, so take them before a cluster starts."""
    calibration = calibrate(scenario)
    _ = calibration.points, calibration.election_seconds, calibration.jobs


def draw_noisy_header(scenario: type[Scenario], mutant: str | None, seed: int) -> Schedule:
    """Return a schedule without actions that has the noise and the planned preemptions of a generated one."""
    drawn = draw_schedule(calibrate(scenario), seed, 0, mutant=mutant).schedule
    return drawn.replace(actions=(), calm_at=0.0, until_return=False, keeps_fault=False, servers=())


class Opening(NamedTuple):
    """The `variant` and the `schedule` with which a run starts, and the `budget` of an aimed fault.  See `ClusterMachine.start`."""

    variant: int
    schedule: tuple[int, int] | None
    budget: str | None = None


def openings(may_follow: Callable[[], bool]) -> st.SearchStrategy[Opening]:
    """Return a strategy whose draws in one run give the same value."""

    def build(draw: Callable[..., Any], _draw_boolean: Callable[[float], bool]) -> Opening:
        search = draw(st.runner())._kp_machine_run
        digits = draw(_DIGITS)
        planned: tuple[int | None, ...] = (None, None, None)
        if search is not None and search.plan is not None:
            planned = (int(search.plan.follows), search.seed % _SEED_END, search.plan.number)
        follows, seed, number = [draw(ForcedInteger(end, value)) for end, value in zip((2, _SEED_END, _SEED_END), planned, strict=True)]
        if follows and may_follow():
            return Opening(digits * NUMBERS, (seed, number))
        if number % NUMBERS != GUIDED:
            return Opening(digits * NUMBERS + number % NUMBERS, None)
        planned = (None, None)
        if search is not None and search.guide is not None:
            planned = search.guide.digits, BUDGETS.index(search.guide.budget)
        digits, budget = [draw(ForcedInteger(end, value)) for end, value in zip((2**32, len(BUDGETS)), planned, strict=True)]
        return Opening(digits * NUMBERS + GUIDED, None, BUDGETS[budget])

    return st.shared(_Built(build))


def schedule_parts() -> st.SearchStrategy[list[Action]]:
    """Return a strategy for the next actions of the schedule that a run follows.  Shrinking deletes some of them."""
    return _Built(lambda draw, draw_boolean: draw(st.runner())._kp_follower.take_part(partial(draw_boolean, KEEP)))


def begin_example(search: Link) -> None:
    """Make the first draw of an example, and reject the example if it does not suit its plan."""
    digits = draw_now(_DIGITS)  # in every example, so that saved steps have their choices in the same order
    if search.plan is not None and search.plan.is_alone and is_interleaved(digits * NUMBERS):
        reject()
    search.begin_example(digits)


def is_interleaved(variant: int) -> bool:
    """Return True if the user's rules come between the parts of a followed schedule, and not only after it."""
    return variant // NUMBERS % 2 == 1


def keys(drawer: KeyDrawer, spec: OperationSpec, name: str) -> st.SearchStrategy[Value]:
    """Return a strategy for the `any_key` argument `name` of the next call."""
    return _Built(lambda draw, _: drawer.draw(spec, name, Random(draw(st.integers(0, 255))), None))


def nested_keys(templates: st.SearchStrategy[Value], find_drawer: Callable[[Any], KeyDrawer]) -> st.SearchStrategy[Value]:
    """Return a strategy that fills in the keys of templates.  The cluster fills in `unique`, so a printed rule can be repeated."""

    def build(draw: Callable[..., Any], _draw_boolean: Callable[[float], bool]) -> Value:
        def choose(choices: Sequence[Value]) -> Value:
            return find_drawer(draw(st.runner())).draw_nested(Random(draw(st.integers(0, 255))), choices)

        return fill_keys(draw(templates), choose)

    return _Built(build)


class _Built(WeightedStrategy[Any]):
    """A strategy whose values come from a function with the arguments of `build`."""

    def __init__(self, function: Callable[[Callable[..., Any], Callable[[float], bool]], Any]) -> None:
        super().__init__()
        self._function = function

    def build(self, draw: Callable[..., Any], draw_boolean: Callable[[float], bool]) -> Any:
        return self._function(draw, draw_boolean)


def _draw_after_read_back(ctx: Context) -> Inject | None:
    """Draw a fault that replaces the leader after the keys have been read back, so that they are read again from another host."""
    kinds = ctx.with_tag("crash", "halt")
    if not kinds or not list_read_back(ctx.scenario.mutant(ctx.header.mutant).operations()):
        return None
    random = ctx.stream("read again")
    duration = max(round(_FAILOVERS * (ctx.failover_seconds or _GUESSED_FAILOVER), 1), 0.1)
    target = random.choice(ctx.hosts) if ctx.failover is None else ctx.leader
    fault = aim(draw_from_mix(random.choice(kinds), random, ctx.cast), target, duration, ctx.place.can_retarget)
    return Inject(0.0, fault, Boundary(ANY, READ_BACK))


class FaultDrawer:
    """Draws faults of these `kinds` from the nemeses.  If `holds_messages`, the director may use `Hold` for a partition."""

    def __init__(self, scenario: type[Scenario], mutant: str | None, kinds: Sequence[Kind], *, holds_messages: bool) -> None:
        self._holds_messages = holds_messages
        self._scenario = scenario
        self._mutant = mutant
        self.kinds = list(kinds)

    def injections(self) -> st.SearchStrategy[Injection]:
        """Return a strategy for one fault, which usually waits for an injection point."""
        return _Built(self._draw_injection)

    def backgrounds(self, nemeses: Sequence[Nemesis]) -> st.SearchStrategy[dict[str, Fault]]:
        """Return a strategy for the faults of some of these built-in background nemeses, by the name of each."""
        return _Built(partial(self._draw_background, nemeses))

    def _draw_background(
        self, nemeses: Sequence[Nemesis], draw: Callable[..., Any], draw_boolean: Callable[[float], bool]
    ) -> dict[str, Fault]:
        ctx = self.make_context(draw(SEEDS))
        background = {}
        for nemesis in nemeses:
            for action in nemesis(ctx) or ():
                assert isinstance(action, Inject)
                if draw_boolean(BACKGROUND_SHARE):
                    background[nemesis.name] = (ctx.contract.fit(action) or action).fault
        return background

    def _draw_injection(self, draw: Callable[..., Any], draw_boolean: Callable[[float], bool]) -> Injection:
        ctx = self.make_context(draw(SEEDS))
        ctx.swarm.faults = self.kinds
        ctx.swarm.span = inf  # so that a fault is sure to come
        action = next(each for each in poisson(ctx) or () if isinstance(each, Inject))
        if draw_boolean(AFTER_READ_BACK):
            action = _draw_after_read_back(ctx) or action
        action = ctx.contract.fit(action) or action
        return action.fault, action.boundary

    def make_context(self, seed: int) -> Context:
        """Return a context whose header is dropped.  The cluster's own budget decides whether a fault strikes."""
        ctx = Context(
            calibrate(self._scenario),
            Random(seed),
            seed=seed,
            mutant=self._mutant,
            budget=None,
            where=None,
            selects=lambda _key, _count: False,
            arguments=draw_argument,
        )
        ctx.kinds = self.kinds
        ctx.adds_faults = self._holds_messages
        return ctx
