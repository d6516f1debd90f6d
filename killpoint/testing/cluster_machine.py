"""`ClusterMachine`: a Hypothesis state machine whose rules are the methods of a `Cluster`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from inspect import isfunction
from random import Random
from typing import Any, ClassVar

from hypothesis import currently_in_test_context
from hypothesis import strategies as st
from hypothesis.stateful import initialize, precondition, rule
from msgspec.structs import replace

from ..explore.generate import calibrate
from ..explore.inspection.cost import is_expensive
from ..explore.nemeses.base import BACKGROUND, Nemesis
from ..explore.nemeses.calls import drop_placeholders
from ..explore.nemeses.context import Context, allows_extra_faults, fault_mix, find_contract
from ..explore.nemeses.default import find_share
from ..explore.nemeses.director.nemesis import hand_overs, play_phases
from ..explore.nemeses.director.tuning import EXPENSIVE_PHASES
from ..explore.nemeses.keys import KeyDrawer
from ..explore.nemeses.lasting_fault import lasting_fault
from ..explore.nemeses.long_runs.nemesis import long_runs, play_long_run
from ..explore.nemeses.rehearsed.nemesis import REHEARSED, play_rounds
from ..explore.nemeses.selection import is_built_in, select
from ..explore.support.options import current
from ..properties.history import Value
from ..report.campaigns.stats import Tally
from ..sim import faults
from ..sim.fault import ANY, Fault, FaultMix, draw_from_mix
from ..sim.faults.message_noise import restrict_noise
from ..sim.recovery import list_promises
from ..sim.scenario import Failed, OperationSpec, Scenario, ScenarioError, Unique, Unknown, any_key
from ..sim.scenario.keys import is_pool
from ..sim.scenario.placeholders import find_layout
from ..sim.schedule import BUDGETS, QUORUM_SAFE, Action, Boundary, Inject, Load, Noise, Schedule
from .base_machine import BaseMachine
from .cluster import Cluster
from .cluster_strategies import (
    NUMBERS,
    SEEDS,
    FaultDrawer,
    Injection,
    Opening,
    draw_noisy_header,
    keys,
    measure,
    nested_keys,
    openings,
    schedule_parts,
    skip_repeated_simplest,
)
from .following import Follower, draw_followed, restrict_scenario
from .hypothesis_adapter import is_rule_or_invariant, list_rule_signatures, prefer_rules, run_invariants
from .schedule_strategy import uniform_integers
from .stateful import RunPlan

__all__ = ["ClusterMachine"]

__tracebackhide__ = True  # pytest shows the user's frames only

NOISE = Noise(latency=2.0, loss=0.02, duplicate=0.05, reorder=0.1, tasks=0.1, disk=2.0, tcp=0.2)
"""The noise of a run that starts with `noisy=True`."""

DURATIONS = (1.0, 0.1, 0.01, 0.001, 0.3, 3.0)
"""The seconds that `advance` draws.  Hypothesis shrinks towards the first."""

_ENOUGH_PHASES = 16
"""After this many phases, Hypothesis no longer picks `hand_over` in a run.  Apps and servers get fewer."""
PHASES = st.integers(1, _ENOUGH_PHASES)
"""The phases of one call of the rule `hand_over`."""

_LASTING_PLANS = 4
"""The runs that end with a lasting fault repeat this many first plans of a search, because the rules before a plan can spoil it."""

_NEMESIS_STEPS = 15
"""The steps of a run in which a nemesis plays.  The nemesis adds about as much work as the other runs' further steps."""
_LONG_SHARE, _HAND_OVER_SHARE = 0.5, 0.25
"""The share of those steps that is reserved for `run_long` and for `hand_over`, until they have played enough."""
_OWN_SHARE = 1 / 3
"""The share of the other steps that is reserved for the user's rules."""
_SWARM_ONE_IN = 3
"""One run in this many reserves none for them.  Some bugs show only while a rule stays disabled."""

_FIRST_FREE, _FREE_ONE_IN = 6, 16
"""The free runs of a machine without rules of its own.  A free run follows no schedule, and Hypothesis picks all its steps."""
_BETWEEN_SHARE = 0.5
"""The share of the steps that the user's rules get between the parts of a schedule."""

_DIRECTOR_WEIGHT = 4
"""How often the director plays the rule `hand_over`, relative to each other nemesis.  Its bugs need the most tries."""

_RESERVED = ("self", "wait", "target", "targets")
"""An operation's argument with one of these names gets a trailing underscore in its rule."""

_GENERATED = "killpoint_generated"

_RULES_OF_KIND = {
    "kill": ("kill", "kill_at", "restart"),
    "power-loss": ("power_loss", "restart"),
    "pause": ("pause", "resume"),
    "partition": ("partition", "heal"),
    "compromise-key": ("compromise_key", "notice_theft"),
}
"""The rules that begin and end each kind of fault.  The rule `inject` serves all other kinds."""


class ClusterMachine(BaseMachine):
    """A `RuleBasedStateMachine` over a simulated cluster.  Subclass it, set `scenario`, and add your own rules and invariants::

        class StoreMachine(ClusterMachine):
            scenario = Store

            @invariant()
            def at_most_one_primary(self):
                assert len(self.cluster.find(role="primary")) <= 1

        TestStore = StoreMachine.TestCase

    The subclass gets a rule `call_NAME` for each operation, `advance`, and those of the methods below whose faults are in the scenario's
    mix.  Override a method to replace its rule, or set it to None to remove the rule.  Unlike the methods of `Cluster`, a fault that does
    not apply does nothing here, so that Hypothesis can delete any rule while it shrinks.  These methods obey the limits of the mix: a
    fault ends after `longest` at the latest, and does nothing to a host that the mix spares.

    Every second run follows the next schedule of `explore`, with your rules between or after its actions, and your invariants after
    each.  Without rules of your own, 15 runs in 16 do.  In the other runs, Hypothesis picks among all rules.

    `follow_schedule`, `inject_at`, `hand_over` and `run_long` leave out the faults and calls of a rule that is overridden or removed.
    Without the standard `inject_background`, the machine injects only the kinds of fault in the mix.
    """

    _kp_opening_rule = "start"
    _kp_steps_format = 2
    _kp_followed_scenario: ClassVar[type[Scenario]]
    """The scenario without the faults and calls whose rules the user has overridden or removed."""

    def __init_subclass__(cls) -> None:
        """Add the rules that fit the scenario."""
        super().__init_subclass__()
        if getattr(cls, "nemesis", None) is not None:
            raise ScenarioError(f"{cls.__name__}.nemesis has no effect, because Hypothesis draws the steps; subclass machine(...) instead")
        _prefer_mixin(cls, "follow_schedule")
        if hasattr(cls, "scenario"):
            _install_rules(cls)
            cls._kp_followed_scenario = _restrict_to_standard_rules(cls)

    def __init__(self) -> None:
        if self._kp_machine_run is not None and self._kp_plans_runs():
            skip_repeated_simplest(self._kp_machine_run)  # this early, it costs no cluster and calls no `teardown`
        super().__init__()
        self._kp_stolen: list[str] = []
        self._kp_background_end = 0.0
        self._kp_phases = 0
        self._kp_number = 0
        names = [each.function.__name__ for each in self.rules]
        own = [name for name in names if not _is_generated(getattr(type(self), name, None))]
        long, directed, following = ([] if name in own else [name] for name in ("run_long", "hand_over", "follow_schedule"))
        prefer_rules(self, [long, directed, own, following], self._kp_find_shares)
        drawn_rules = (self.inject_at, self.hand_over, self.inject_background)
        if currently_in_test_context() and any(map(_is_generated, drawn_rules)):
            measure(self.scenario)

    def _kp_find_shares(self) -> tuple[float, float, float, float]:
        """Return the shares of the next step for `run_long`, for `hand_over`, for the user's rules and for `follow_schedule`."""
        if self._kp_follower is not None:
            if not self._kp_follower.remaining:
                return 0.0, 0.0, 1.0, 0.0
            return 0.0, 0.0, _BETWEEN_SHARE if self._kp_follower.interleaves else 0.0, 1.0
        long = _LONG_SHARE if _is_long(self.scenario, self._kp_number) else 0.0
        directed = _HAND_OVER_SHARE if _hands_over(self._kp_number) else 0.0
        own = _OWN_SHARE if (self._kp_number + 1) % _SWARM_ONE_IN else 0.0
        return long, directed, own, 0.0

    @classmethod
    def _kp_plans_runs(cls) -> bool:
        return _is_generated(cls.start)

    @classmethod
    def _kp_plan_run(cls, earlier: int) -> RunPlan:
        has_own_rules = _has_user_rules(cls)
        free = range(2, earlier + 1, 2) if has_own_rules else range(_FIRST_FREE, earlier + 1, _FREE_ONE_IN)
        if earlier in free or not _is_generated(cls.follow_schedule):
            return RunPlan(earlier, steps=cls._kp_limit_steps(earlier))
        number = earlier - len(free) - 1  # run 0 is free too
        if has_own_rules or not _may_follow(cls, number):
            return RunPlan(number, follows=True, steps=_NEMESIS_STEPS)
        return RunPlan(number, follows=True, steps=0 if _is_plain(cls) else 2)  # `start` and `follow_schedule`

    @classmethod
    def _kp_find_drawn_scenario(cls) -> type[Scenario]:
        return cls._kp_followed_scenario

    def _kp_has_long_steps(self) -> bool:
        return self._kp_follower is not None or super()._kp_has_long_steps()

    @classmethod
    def _kp_limit_steps(cls, number: int) -> int | None:
        """Return the steps of a free run, if it should have fewer than Hypothesis's default."""
        if _hands_over(number) and _is_generated(cls.hand_over):
            return _NEMESIS_STEPS
        if _is_long(cls.scenario, number % NUMBERS) and _is_generated(cls.run_long):
            return _NEMESIS_STEPS
        return None if _plan_header(cls, number) is None else _NEMESIS_STEPS

    @cached_property
    def _kp_key_drawer(self) -> KeyDrawer:
        """The source of this run's `any_key` arguments.  The run's seed decides between contended and fresh keys."""
        return KeyDrawer(self.scenario.mutant(self.mutant).operations(), Random(self.cluster.schedule.seed))

    @classmethod
    def expected(cls) -> Tally:
        """Return an empty tally of everything that the test should exercise.

        Raises:
            ScenarioError: `--killpoint-nemesis` was given.
        """
        if current().nemesis is not None:
            raise ScenarioError(f"--killpoint-nemesis cannot apply to {cls.__name__}, whose steps Hypothesis draws; deselect this test")
        tally = super().expected()
        tally.nemeses.clear()
        for name, spec in cls.scenario.mutant(cls.mutant).operations().items():
            if getattr(cls, f"call_{name}", True) is None and not spec.final:
                tally.operations.pop(name, None)
        return tally

    def start(
        self,
        budget: str = QUORUM_SAFE,
        noisy: bool = False,
        settings: Mapping[str, Value] | None = None,
        variant: int = 0,
        noise_variant: int | None = None,
        schedule: tuple[int, int] | None = None,
    ) -> None:
        """Start the cluster.  Hypothesis calls this once, before the other rules.

        Args:
            budget: `"quorum-safe"` or `"unlimited"`, as for `Cluster`.
            noisy: Add random delays, and lose, duplicate and reorder some messages, as far as `message_noise` allows.
            settings: Values for the scenario's `settings`.
            variant: The seed for the random choices of hosts and of the noise.  Its last four digits are the run's number in a search.
            noise_variant: Draw the kinds and amounts of noise as `explore` does, including late timers and preemptions of threads.
            schedule: The seed and the number of a schedule of `explore`.  The run takes its budget, noise, settings and random choices
                from that schedule, and `follow_schedule` applies its actions.

        Raises:
            ScenarioError: two arguments contradict each other, or there is no such budget.
        """
        if schedule is not None:
            if (budget, noisy, settings, noise_variant) != (QUORUM_SAFE, False, None, None):
                raise ScenarioError("start() takes the budget, the noise and the settings from `schedule`; leave them out")
            self._kp_start_following(*schedule, interleaves=variant // NUMBERS % 2 == 1)
            return
        if noisy and noise_variant is not None:
            raise ScenarioError("start() takes `noisy` for fixed noise or `noise_variant` for drawn noise; leave out one of them")
        self._kp_number = variant % NUMBERS
        if _is_long(self.scenario, self._kp_number) and _is_generated(self.run_long):
            calibration = calibrate(self.scenario)
            _ = calibration.election_seconds, calibration.usual_work  # they run the scenario, so take them before the cluster starts
        if noise_variant is None:
            noise = restrict_noise(NOISE, self.scenario.mutant(self.mutant).message_noise) if noisy else None
            cluster = Cluster(self.scenario, seed=variant, mutant=self.mutant, settings=settings, noise=noise, budget=budget)
        elif budget not in BUDGETS:
            raise ScenarioError(f"budget {budget!r} is neither quorum-safe nor unlimited")
        else:
            header = draw_noisy_header(self.scenario, self.mutant, noise_variant)
            cluster = Cluster.from_schedule(self.scenario, header.replace(seed=variant, settings=dict(settings or {}), budget=budget))
        self._kp_open(cluster)

    def _kp_start_following(self, seed: int, number: int, *, interleaves: bool) -> None:
        drawn = draw_followed(self._kp_followed_scenario, self.mutant, self.budget, seed, number)  # type: ignore[arg-type]  # hashable
        self._kp_nemeses = drawn.nemeses
        self._kp_open(Cluster.from_schedule(self.scenario, drawn.schedule.replace(actions=())))
        contract = find_contract(self.scenario, self.mutant)
        self._kp_follower = Follower(self.cluster, drawn, interleaves=interleaves and _has_user_rules(type(self)), contract=contract)

    def follow_schedule(self, actions: Sequence[Action]) -> None:
        """Apply actions of the schedule that `start` has named, and check the invariants after each.

        Overriding or removing `start`, `inject_at`, `inject_chain` or `hand_over` also removes this rule.  A fault is weakened or left out
        if, together with those of other rules, it would exceed the limits of the mix.

        Args:
            actions: Their times count from the start of the run.  Time that other rules have taken delays them.

        Raises:
            ScenarioError: `start` was called without `schedule`.
        """
        if self._kp_follower is None:
            raise ScenarioError("follow_schedule() needs start(schedule=...); use inject_chain() for actions of your own")
        for action in actions:
            self._kp_follower.apply(action)
            run_invariants(self)

    def advance(self, seconds: float) -> None:
        """Let virtual time pass.

        Args:
            seconds: The duration in virtual seconds.
        """
        self.cluster.advance(seconds)

    def kill(self, host: str) -> None:
        """Kill a host.  It stays down until `restart`.

        Args:
            host: A host's name or a role.
        """
        self._kp_inject_within_limits(faults.Kill(target=host))

    def kill_at(self, host: str, point: str) -> None:
        """Kill a host when it next reaches an injection point, and restart it 10 ms later.

        Args:
            host: A host's name, a role, or `"any"` for the first host that reaches the point.
            point: The name of a kill point, or an event such as `"send"` or `"disk:fsync"`.
        """
        self._kp_inject_within_limits(faults.Kill(target=host, duration=0.01), Boundary(host, point))

    def power_loss(self, host: str, keep: str = "none") -> None:
        """Cut a host's power.  It stays down until `restart`.

        Args:
            host: A host's name or a role.
            keep: The unsynced changes that survive, as for `faults.PowerLoss`.
        """
        self._kp_inject_within_limits(faults.PowerLoss(target=host, keep=keep))

    def restart(self, host: str) -> None:
        """Restart a host that is down.

        Args:
            host: The host's name.
        """
        self.cluster.inject(faults.Restart(target=host))

    def pause(self, host: str) -> None:
        """Pause a host until `resume`.

        Args:
            host: A host's name or a role.
        """
        self._kp_inject_within_limits(faults.Pause(target=host))

    def resume(self, host: str) -> None:
        """Resume a paused host.

        Args:
            host: The host's name.
        """
        self.cluster.inject(faults.Resume(target=host))

    def partition(self, host: str, shape: str = "isolate") -> None:
        """Cut a host off from the rest of the system until `heal`.

        Args:
            host: A host's name or a role.
            shape: Selects the links to cut, as for `Cluster.partition`.
        """
        self._kp_inject_within_limits(faults.Partition(target=host, shape=shape))

    def heal(self) -> None:
        """End all partitions."""
        self.cluster.heal()

    def compromise_key(self, key: str) -> None:
        """Simulate the theft of a key.  The theft goes unnoticed until `notice_theft`.

        Args:
            key: One of the names in the scenario's `keys`.
        """
        self._kp_inject_within_limits(faults.CompromiseKey(issuer=key))
        if key not in self._kp_stolen:
            self._kp_stolen.append(key)

    def notice_theft(self, key: str) -> None:
        """Let the system discover that a key was stolen, so that the scenario can revoke it.

        Args:
            key: The name that was passed to `compromise_key`.
        """
        self.cluster.inject(faults.NoticeTheft(issuer=key))
        self._kp_stolen = [other for other in self._kp_stolen if other != key]

    def inject(self, fault: Fault) -> None:
        """Inject a fault whose kind has no rule of its own.  It ends after its duration.

        Args:
            fault: The fault.  Hypothesis draws it from the scenario's `faults`.
        """
        self._kp_inject_within_limits(fault)

    def inject_at(self, step: Injection) -> None:
        """Inject a fault at an injection point.  It ends after its duration.

        Args:
            step: The fault, and its `Boundary` or None for now.  Hypothesis draws them from the nemeses.
        """
        self._kp_inject_within_limits(*step)

    def hand_over(self, phases: int, variant: int, nemesis: str = "hand-overs") -> None:
        """Let impaired hosts return, and then let the director pass the work from one bare majority to the next.

        Args:
            phases: The number of majorities.
            variant: The seed for the director's choices.
            nemesis: `"recovery-faults"` or `"late-writes"` plays in place of the director, with one round for four phases.

        Raises:
            ScenarioError: No standard rule is left for a fault, or none for an operation, or the nemesis does not apply.
        """
        drawer, operations = _create_drawer(type(self)), _list_standard_operations(type(self))
        if not drawer.kinds or not operations:
            raise ScenarioError(f"hand_over needs a fault and an operation whose rules {type(self).__name__} has not replaced or removed")
        ctx = drawer.make_context(variant)
        play = _find_player(ctx, nemesis)
        self._kp_prepare_nemesis(nemesis, ctx)
        self._kp_phases += phases
        self.cluster._kp_play(lambda session: play(ctx, session, operations, phases))

    def run_long(self, variant: int) -> None:
        """Let impaired hosts return, and then age the system and inject outages of up to ten minutes.

        Few runs take this rule.  Overriding or removing `hand_over` also removes it.  Without the standard rule, `follow_schedule` leaves
        out the long runs of `explore`, and its single faults with a load or a long outage.

        Args:
            variant: The seed for the choices of loads and faults.
        """
        operations = _list_standard_operations(type(self))
        ctx = _create_drawer(type(self)).make_context(variant)
        self._kp_prepare_nemesis(long_runs.name, ctx)
        self.cluster._kp_play(lambda session: play_long_run(ctx, session, operations))

    def _kp_has_actions_left(self) -> bool:
        return self._kp_follower is not None and bool(self._kp_follower.remaining)

    def _kp_may_run_long(self) -> bool:
        return _is_long(self.scenario, self._kp_number) and long_runs.name not in self._kp_nemeses

    def _kp_may_hand_over(self) -> bool:
        if self._kp_plans_runs() and not _hands_over(self._kp_number):  # a user's `start` may give every run the same number
            return False
        return self._kp_phases < self._kp_enough_phases

    @cached_property
    def _kp_enough_phases(self) -> int:
        return EXPENSIVE_PHASES if is_expensive(self.scenario) else _ENOUGH_PHASES

    def _kp_prepare_nemesis(self, nemesis: str, ctx: Context) -> None:
        """Let impaired hosts return, and let the context continue the calls of this run."""
        self._kp_undo_faults()
        ctx.calls.continue_after(self.cluster._kp_unique, self._kp_key_drawer)
        ctx.calls.collect_examples()
        self._kp_note_nemeses([nemesis])

    def inject_chain(self, chain: Sequence[Action]) -> None:
        """Queue faults that follow the events of the run, and make the calls that cause such events.

        Faults that are still waiting after the last call strike during the next rules, or else before the recovery phase.  This
        method is for your own rules.  Overriding or removing it also removes the rule `hand_over`.

        Args:
            chain: Actions whose times count from now.  A busy client's call is skipped.
        """
        cluster, start = self.cluster, self.cluster.now
        for action in chain:
            cluster.advance(max(start + action.at - cluster.now, 0.0))
            if isinstance(action, Inject):
                self._kp_inject_within_limits(action.fault, action.boundary)
            elif isinstance(action, Load):
                cluster._kp_apply(Load.repeat(cluster.now, action.pattern, action.count, action.gap, fresh_keys=action.fresh_keys))
            elif cluster._kp_session.is_idle(action.client):
                cluster._kp_start(action.operation, action.client, dict(action.arguments))

    def inject_background(self, background: Mapping[str, Fault]) -> None:
        """Inject faults that last through the next rules, such as late messages and a slow disk.  Each ends after its duration.

        Args:
            background: The faults, by the name of the background nemesis that has drawn each.
        """
        self._kp_note_nemeses(background)
        for fault in background.values():
            self._kp_background_end = max(self._kp_background_end, self.cluster.now + fault.duration)
            self._kp_inject_within_limits(fault)

    def _kp_undo_faults(self) -> None:
        for undo, hosts in ((self.restart, self.cluster.down), (self.resume, self.cluster.paused)):
            if _is_generated(undo):
                for host in hosts:
                    undo(host)
        if self.cluster.cuts and _is_generated(self.heal):
            self.heal()

    def _kp_complete_example(self) -> None:
        """End some runs with a lasting fault, if the scenario declares `Available`."""
        cluster = self.cluster
        if self._kp_follower is not None:
            return
        if cluster._kp_closed or cluster.schedule.budget != QUORUM_SAFE:
            return
        ctx = _make_lasting_context(type(self), cluster.schedule.seed)
        if ctx is None:
            return
        ctx.calls.continue_after(cluster._kp_unique, self._kp_key_drawer)
        actions = lasting_fault(ctx)
        if actions is not None:
            self._kp_end_with(drop_placeholders(actions))

    def _kp_end_with(self, actions: Sequence[Action]) -> None:
        cluster = self.cluster
        self._kp_undo_faults()
        self._kp_note_nemeses([lasting_fault.name])
        start = cluster.now
        for action in actions:
            cluster.advance(max(start + action.at - cluster.now, 0.0))
            if isinstance(action, Inject):
                self._kp_inject_within_limits(action.fault)
            else:
                cluster._kp_apply(replace(action, at=cluster.now))
        # Earlier rules may have used up the budget.  Only a mix without any fault that can last is an unmet need.
        if cluster._kp_session._owes_service() or not any(isinstance(action, Inject) for action in actions):
            cluster.keep_faults()

    def _kp_inject_within_limits(self, fault: Fault, boundary: Boundary | None = None) -> None:
        contract = find_contract(self.scenario, self.mutant)
        action = Inject(self.cluster.now, fault, boundary)
        if not contract.allows_target(action):  # moving the fault would make the printed rule name the wrong host
            self.cluster._kp_validate(action)  # a misspelt name is still an error
            return
        fitted = contract.fit(action, self.cluster._kp_session.schedule.actions)
        if fitted is not None:
            self.cluster.inject(fitted.fault, fitted.boundary)

    def _kp_note_nemeses(self, names: Iterable[str]) -> None:
        self._kp_nemeses = tuple(dict.fromkeys([*self._kp_nemeses, *names]))


def _hands_over(number: int) -> bool:
    return number % 2 == 1


def _is_long(scenario: type[Scenario], number: int) -> bool:
    return find_share(long_runs.name).count_earlier(scenario, number) is not None


def _make_lasting_context(cls: type[ClusterMachine], variant: int) -> Context | None:
    """Return the context that draws the lasting fault of a run, or None if the run ends without one."""
    scenario = cls.scenario.mutant(cls.mutant)
    earlier = find_share(lasting_fault.name).count_earlier(cls.scenario, variant % NUMBERS)
    if earlier is None or not list_promises(scenario):
        return None
    drawer = _create_drawer(cls)
    if not drawer.kinds or not _has_all_calls(cls):  # the check would bypass the user's rules
        return None
    ctx = drawer.make_context(variant)
    ctx.earlier = earlier % _LASTING_PLANS
    return ctx


def _plan_header(cls: type[ClusterMachine], variant: int) -> Schedule | None:
    """Return the header that the lasting fault of a run needs, or None if Hypothesis is free to draw one."""
    ctx = _make_lasting_context(cls, variant)
    if ctx is None or cls.budget not in (None, QUORUM_SAFE) or lasting_fault(ctx) is None:
        return None
    return ctx.header


def _start_rule(cls: type[ClusterMachine]) -> Callable[..., Any]:
    def plan_arguments(opening: Opening) -> dict[str, object]:
        if opening.schedule is not None:
            return {"budget": QUORUM_SAFE, "noise_variant": None, "settings": None}
        header = _plan_header(cls, opening.variant)
        if header is None:
            return {}
        return {"budget": header.budget, "noise_variant": None, "settings": dict(header.settings)}

    opening = openings(partial(_may_follow, cls))
    plans = st.shared(opening.map(plan_arguments))

    def unless_planned(name: str, free: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
        return plans.flatmap(lambda planned: st.just(planned[name]) if planned else free)

    budgets = st.sampled_from([cls.budget] if cls.budget else BUDGETS)
    settings = st.fixed_dictionaries({name: st.sampled_from(list(values)) for name, values in cls.scenario.settings.items()})
    noise_variants = st.booleans().flatmap(lambda noisy: uniform_integers() if noisy else st.none())
    return initialize(
        budget=unless_planned("budget", budgets),
        noise_variant=unless_planned("noise_variant", noise_variants),
        settings=unless_planned("settings", settings),
        schedule=opening.map(lambda drawn: drawn.schedule),
        variant=opening.map(lambda drawn: drawn.variant),
    )(ClusterMachine.start)


def _may_follow(cls: type[ClusterMachine], number: int) -> bool:
    if _is_long(cls.scenario, number) and not _is_generated(cls.run_long):
        return False
    is_lasting = find_share(lasting_fault.name).count_earlier(cls.scenario, number) is not None
    if is_lasting and list_promises(cls.scenario.mutant(cls.mutant)) and not _has_all_calls(cls):  # `Available` calls every operation
        return False
    return _is_generated(cls.follow_schedule)


def _has_all_calls(cls: type[ClusterMachine]) -> bool:
    """Return True if the user has left the rule of every drawn operation alone."""
    drawn = [name for name, spec in cls.scenario.mutant(cls.mutant).operations().items() if spec.weight > 0]
    return drawn == list(_list_standard_operations(cls))


def _has_user_rules(cls: type[ClusterMachine]) -> bool:
    return not all(_is_generated(getattr(cls, name, None)) for name, _ in list_rule_signatures(cls))


def _is_plain(cls: type[ClusterMachine]) -> bool:
    """Return True if no code of the user's would run beside a schedule, and no rule is removed."""
    names = [name for base in cls.__mro__ if base not in ClusterMachine.__mro__ for name in vars(base)]
    for name in names:
        member = getattr(cls, name, None)
        is_override = isfunction(getattr(ClusterMachine, name, None))
        if (is_override or is_rule_or_invariant(member)) and not _is_standard(cls, name):
            return False
    return cls._kp_followed_scenario is cls.scenario


def _restrict_to_standard_rules(cls: type[ClusterMachine]) -> type[Scenario]:
    kinds, operations = _create_drawer(cls).kinds, _list_standard_operations(cls)
    has_all_kinds = kinds == list(fault_mix(cls.scenario, cls.mutant))
    runs_long = _is_standard(cls, "run_long")
    if has_all_kinds and _has_all_calls(cls) and _is_standard(cls, "inject_background"):
        has_single_faults = cls.scenario.mutant(cls.mutant).nemesis is None
        if runs_long or not has_single_faults:
            return cls.scenario
    extra_faults = hand_overs.name in _list_adding_nemeses(cls)
    return restrict_scenario(cls.scenario, cls.mutant, kinds, operations, extra_faults=extra_faults, runs_long=runs_long)


def _is_generated(member: object) -> bool:
    return getattr(member, _GENERATED, False)


def _is_standard(cls: type[ClusterMachine], name: str) -> bool:
    """Return True if the user has neither overridden nor removed a standard rule."""
    if not hasattr(cls, name):  # a rule `call_NAME` that is not installed yet
        return True
    member = getattr(cls, name)
    return _is_generated(member) or (member is not None and member is vars(ClusterMachine).get(name))


def _prefer_mixin(cls: type[ClusterMachine], name: str) -> None:
    """Let a mixin that comes after `ClusterMachine` among the bases keep a member whose name was free in an earlier release."""
    later = cls.__mro__[cls.__mro__.index(ClusterMachine) + 1 :]
    members = [vars(base)[name] for base in later if name in vars(base)]
    if members and _is_standard(cls, name):
        setattr(cls, name, members[0])


def _install_rules(cls: type[ClusterMachine]) -> None:
    """Turn the methods that fit the scenario into rules, leaving alone those that the user has overridden."""
    rules = _standard_rules(cls)
    inherited = [name for name in dir(cls) if _is_generated(getattr(cls, name, None))]
    for name in dict.fromkeys([*inherited, *rules]):
        plain = vars(ClusterMachine).get(name)
        if name in inherited or not hasattr(cls, name) or (plain is not None and getattr(cls, name) is plain):
            if name in rules:
                setattr(rules[name], _GENERATED, True)
            setattr(cls, name, rules.get(name, plain))


def _standard_rules(cls: type[ClusterMachine]) -> dict[str, Callable[..., Any]]:
    scenario, base = cls.scenario, ClusterMachine
    mix = fault_mix(scenario, cls.mutant)
    kinds = set(mix.names())
    rules = [
        _start_rule(cls),
        rule(seconds=st.sampled_from(DURATIONS))(base.advance),
        *(_call_rule(spec) for spec in scenario.mutant(cls.mutant).operations().values() if spec.weight > 0),
    ]
    if "kill" in kinds:
        points = st.deferred(
            lambda: st.sampled_from(list(dict.fromkeys(["send", *sorted(each.event for each in calibrate(scenario).points)])))
        )
        hosts = _targets(cls, faults.Kill)
        rules += [rule(host=hosts)(base.kill), rule(host=st.just(ANY) | hosts, point=points)(base.kill_at)]
    if "power-loss" in kinds:
        hosts = _targets(cls, faults.PowerLoss)
        rules.append(rule(host=hosts, keep=st.sampled_from(["none", "zeros", "prefix:1", "prefix:3", "subset:1"]))(base.power_loss))
    if not kinds.isdisjoint(("kill", "power-loss")):
        rules.append(_undo_rule(base.restart, "host", lambda state: state.cluster.down))
    if "pause" in kinds:
        rules += [rule(host=_targets(cls, faults.Pause))(base.pause), _undo_rule(base.resume, "host", lambda state: state.cluster.paused)]
    if "partition" in kinds:
        rules.append(rule(host=_targets(cls, faults.Partition), shape=st.sampled_from(_shapes(mix, cls)))(base.partition))
        rules.append(precondition(lambda state: bool(state.cluster.cuts))(rule()(base.heal)))
    if "compromise-key" in kinds:
        rules.append(rule(key=st.sampled_from(list(scenario.keys)))(base.compromise_key))
        rules.append(_undo_rule(base.notice_theft, "key", lambda state: state._kp_stolen))
    others = [kind for kind in mix if not _has_own_rules(cls, kind[0])]
    if others:
        choices = st.tuples(st.sampled_from(others), st.integers(0, 2**16))
        rules.append(rule(fault=choices.map(lambda choice: draw_from_mix(choice[0], Random(choice[1]), scenario.cast())))(base.inject))
    rules += _nemesis_rules(cls)
    if _list_standard_operations(cls) and _is_standard(cls, "hand_over") and _is_standard(cls, "inject_chain"):
        rules.append(precondition(base._kp_may_run_long)(rule(variant=SEEDS)(base.run_long)))
    return {each.__name__: each for each in rules}


def _targets(cls: type[ClusterMachine], kind: Callable[..., Fault]) -> st.SearchStrategy[str]:
    """Return a strategy for the hosts and roles that the mix lets a kind of fault hit."""
    scenario = cls.scenario
    contract = find_contract(scenario, cls.mutant)
    names = [*scenario.hosts, *scenario.roles]
    allowed = [name for name in names if contract.allows_target(Inject(0.0, kind(target=name)))]
    return st.sampled_from(allowed or [*scenario.outsiders] or names)


def _has_own_rules(cls: type[ClusterMachine], kind: str) -> bool:
    """Return False if the rule `inject` draws this kind of fault."""
    if kind == "partition":  # its rule cuts only links within the system
        return len(cls.scenario.hosts) > 1 and not cls.scenario.outsiders
    return kind in _RULES_OF_KIND


def _list_standard_operations(cls: type[ClusterMachine]) -> dict[str, OperationSpec]:
    operations = cls.scenario.mutant(cls.mutant).operations()
    return {name: spec for name, spec in operations.items() if spec.weight > 0 and _is_standard(cls, f"call_{name}")}


def _list_adding_nemeses(cls: type[ClusterMachine]) -> dict[str, Nemesis]:
    """Return the scenario's nemeses by name, or none if the machine may inject only the kinds in the mix."""
    if not _is_standard(cls, "inject_background") or not allows_extra_faults(cls.scenario, cls.mutant):
        return {}
    return select(cls.scenario.mutant(cls.mutant)).named()


def _create_drawer(cls: type[ClusterMachine]) -> FaultDrawer:
    """Return a drawer for the kinds of fault whose rules the user has left alone."""
    kinds = []
    for kind in fault_mix(cls.scenario, cls.mutant):
        names = list(_RULES_OF_KIND.get(kind[0], ()))
        if not _has_own_rules(cls, kind[0]):
            names.append("inject")
        if all(_is_standard(cls, name) for name in names):
            kinds.append(kind)
    return FaultDrawer(cls.scenario, cls.mutant, kinds, holds_messages=hand_overs.name in _list_adding_nemeses(cls))


def _list_rehearsed(ctx: Context) -> list[str]:
    return [name for name, player in REHEARSED.items() if player.applies(ctx)]


def _find_player(ctx: Context, nemesis: str) -> Callable[..., None]:
    """Return the function with which a nemesis continues a run.  Raise ScenarioError if it has none, or does not apply."""
    if nemesis == hand_overs.name:
        return play_phases
    names = _list_rehearsed(ctx)
    if nemesis not in names:
        raise ScenarioError(f"hand_over cannot play {nemesis!r} with this machine's faults; use {' or '.join([hand_overs.name, *names])}")
    return partial(play_rounds, nemesis)


def _nemesis_rules(cls: type[ClusterMachine]) -> list[Callable[..., Any]]:
    """Return the rules whose faults the nemeses draw."""
    drawer = _create_drawer(cls)
    if not drawer.kinds:
        return []
    backgrounds = [each for name, each in _list_adding_nemeses(cls).items() if each.part == BACKGROUND and is_built_in(name)]
    rules = [rule(step=drawer.injections())(ClusterMachine.inject_at)]
    if backgrounds:
        # Overlapping duplicates would multiply, and flood a protocol that answers every message.
        after_the_last = precondition(lambda state: state.cluster.now >= state._kp_background_end)
        rules.append(after_the_last(rule(background=drawer.backgrounds(backgrounds))(ClusterMachine.inject_background)))
    if _list_standard_operations(cls) and _is_standard(cls, "inject_chain"):
        players = st.deferred(lambda: st.sampled_from([hand_overs.name] * _DIRECTOR_WEIGHT + _list_rehearsed(drawer.make_context(0))))
        hand_over = rule(phases=PHASES, variant=SEEDS, nemesis=players)(ClusterMachine.hand_over)
        rules.append(precondition(ClusterMachine._kp_may_hand_over)(hand_over))
        if all(_is_standard(cls, name) for name in ("start", "inject_at", "hand_over")):
            rules.append(precondition(ClusterMachine._kp_has_actions_left)(rule(actions=schedule_parts())(ClusterMachine.follow_schedule)))
    return rules


def _shapes(mix: FaultMix, cls: type[ClusterMachine]) -> list[str]:
    """Return the shapes of partition that the mix draws, the plainest first.  The system may not promise to survive others."""
    samples = [draw_from_mix(kind, Random(number), cls.scenario.cast()) for kind in mix if kind[0] == "partition" for number in range(50)]
    shapes = [getattr(sample, "shape", "isolate") for sample in samples]
    return sorted(dict.fromkeys(shapes), key=lambda shape: (shape != "isolate", shape))


def _undo_rule(method: Callable[..., None], argument: str, affected: Callable[[ClusterMachine], Sequence[str]]) -> Callable[..., Any]:
    """Return a rule that ends a fault.  It is enabled while the fault affects any host or key, and picks among those."""
    choices = st.runner().flatmap(lambda state: st.sampled_from(affected(state)))
    return precondition(lambda state: bool(affected(state)))(rule(**{argument: choices})(method))  # type: ignore[call-overload, no-any-return]


def _call_rule(spec: OperationSpec) -> Callable[..., Any]:
    """Return the rule `call_NAME`.  Without `wait` the operation overlaps the following rules."""
    names = {
        f"{name}_" if name in _RESERVED else name: name
        for name, description in spec.arguments.items()
        if not isinstance(description, Unique)
    }

    def call(self: ClusterMachine, *, wait: bool = True, **arguments: Value) -> None:
        pending = self.cluster._kp_start(spec.name, None, {names.get(name, name): value for name, value in arguments.items()})
        if wait:
            with suppress(Failed, Unknown):  # the history has the outcome, and the properties check it
                pending.wait()

    call.__name__ = call.__qualname__ = f"call_{spec.name}"
    strategies = {name: _as_strategy(spec, original) for name, original in names.items()}
    return rule(**strategies, wait=st.sampled_from([True, False]))(call)  # type: ignore[call-overload, no-any-return]


def _as_strategy(spec: OperationSpec, name: str) -> st.SearchStrategy[Any]:
    description = spec.arguments[name]
    if description is any_key:
        return st.runner().flatmap(lambda state: keys(state._kp_key_drawer, spec, name))
    templates = _draw_from(description)
    if is_pool(description) and not find_layout(description).templates:
        return templates
    return nested_keys(templates, lambda state: state._kp_key_drawer)


def _draw_from(description: object) -> st.SearchStrategy[Any]:
    if isinstance(description, st.SearchStrategy):
        return description
    if isinstance(description, Sequence) and not isinstance(description, str):
        return st.sampled_from(description)
    raise ScenarioError(f"cannot draw an argument from {description!r}: use a Hypothesis strategy, a list of values, or `unique`")
