"""Turn the methods of a `ClusterMachine` into the Hypothesis rules that fit its scenario."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import initialize, precondition, rule

from ....explore.generate import calibrate
from ....explore.nemeses.base import BACKGROUND
from ....explore.nemeses.context import fault_mix, find_contract
from ....explore.nemeses.director.nemesis import hand_overs
from ....explore.nemeses.selection import is_built_in
from ....properties.history import Value
from ....sim import faults
from ....sim.fault import ANY, Fault, FaultMix, draw_from_mix
from ....sim.scenario import Failed, OperationSpec, ScenarioError, Unique, Unknown, any_key
from ....sim.scenario.keys import is_pool
from ....sim.scenario.placeholders import find_layout
from ....sim.schedule import BUDGETS, QUORUM_SAFE, Inject
from ...schedule_strategy import uniform_integers
from ..runs.members import GENERATED, is_generated, keeps_rule
from .cluster_strategies import GUIDED, NUMBERS, QUIET, SEEDS, Opening, keys, nested_keys, openings, schedule_parts
from .overrides import create_drawer, has_own_rules, is_standard, list_adding_nemeses, list_standard_operations
from .standard_steps import ENOUGH_PHASES, StandardSteps
from .variants import list_rehearsed, plan_header

__all__ = [
    "install_rules",
]

__tracebackhide__ = True  # pytest shows the user's frames only

DURATIONS = (1.0, 0.1, 0.01, 0.001, 0.3, 3.0)
"""The seconds that `advance` draws.  The first is the simplest."""

PHASES = st.integers(1, ENOUGH_PHASES)
"""The phases of one call of the rule `hand_over`."""

_DIRECTOR_WEIGHT = 4
"""How often the director plays the rule `hand_over`, relative to each other nemesis.  Its bugs need the most tries."""

_RESERVED = ("self", "wait", "target", "targets")
"""An operation's argument with one of these names gets a trailing underscore in its rule."""


def install_rules(cls: type[StandardSteps]) -> None:
    """Turn the methods that fit the scenario into rules, leaving alone those that the user has overridden."""
    rules = _standard_rules(cls)
    inherited = [name for name in dir(cls) if is_generated(getattr(cls, name, None))]
    for name in dict.fromkeys([*inherited, *rules]):
        plain = vars(StandardSteps).get(name)
        if name in inherited or not hasattr(cls, name) or (plain is not None and getattr(cls, name) is plain):
            if name in rules:
                setattr(rules[name], GENERATED, True)
            setattr(cls, name, rules.get(name, plain))


def _start_rule(cls: type[StandardSteps]) -> Callable[..., Any]:
    def plan_arguments(opening: Opening) -> dict[str, object]:
        if opening.schedule is not None:
            return {"budget": QUORUM_SAFE, "noise_variant": None, "settings": None}
        if opening.variant % NUMBERS in (QUIET, GUIDED):
            return {"budget": cls.budget or opening.budget or QUORUM_SAFE, "noise_variant": None}
        header = plan_header(cls, opening.variant)
        if header is None:
            return {}
        return {"budget": header.budget, "noise_variant": None, "settings": dict(header.settings)}

    opening = openings(partial(keeps_rule, cls, "follow_schedule"))
    plans = st.shared(opening.map(plan_arguments))

    def unless_planned(name: str, free: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
        return plans.flatmap(lambda planned: st.just(planned[name]) if name in planned else free)

    budgets = st.sampled_from([cls.budget] if cls.budget else BUDGETS)
    settings = st.fixed_dictionaries({name: st.sampled_from(list(values)) for name, values in cls.scenario.settings.items()})
    noise_variants = st.booleans().flatmap(lambda noisy: uniform_integers() if noisy else st.none())
    return initialize(
        budget=unless_planned("budget", budgets),
        noise_variant=unless_planned("noise_variant", noise_variants),
        settings=unless_planned("settings", settings),
        schedule=opening.map(lambda drawn: drawn.schedule),
        variant=opening.map(lambda drawn: drawn.variant),
    )(StandardSteps.start)


def _standard_rules(cls: type[StandardSteps]) -> dict[str, Callable[..., Any]]:
    scenario, base = cls.scenario, StandardSteps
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
        after_the_last = precondition(lambda state: state.cluster.now > state._kp_last_theft)
        rules.append(after_the_last(rule(key=st.sampled_from(list(scenario.keys)))(base.compromise_key)))
        rules.append(_undo_rule(base.notice_theft, "key", lambda state: state._kp_stolen))
    others = [kind for kind in mix if not has_own_rules(cls, kind[0])]
    if others:
        choices = st.tuples(st.sampled_from(others), st.integers(0, 2**16))
        rules.append(rule(fault=choices.map(lambda choice: draw_from_mix(choice[0], Random(choice[1]), scenario.cast())))(base.inject))
    rules += _nemesis_rules(cls)
    if list_standard_operations(cls) and is_standard(cls, "hand_over") and is_standard(cls, "inject_chain"):
        rules.append(precondition(base._kp_may_run_long)(rule(variant=SEEDS)(base.run_long)))
    return {each.__name__: each for each in rules}


def _targets(cls: type[StandardSteps], kind: Callable[..., Fault]) -> st.SearchStrategy[str]:
    """Return a strategy for the hosts and roles that the mix lets a kind of fault hit."""
    scenario = cls.scenario
    contract = find_contract(scenario, cls.mutant)
    names = [*scenario.hosts, *scenario.roles]
    allowed = [name for name in names if contract.allows_target(Inject(0.0, kind(target=name)))]
    return st.sampled_from(allowed or [*scenario.outsiders] or names)


def _nemesis_rules(cls: type[StandardSteps]) -> list[Callable[..., Any]]:
    """Return the rules whose faults the nemeses draw."""
    base = StandardSteps
    drawer = create_drawer(cls)
    if not drawer.kinds:
        return []
    backgrounds = [each for name, each in list_adding_nemeses(cls).items() if each.part == BACKGROUND and is_built_in(name)]
    rules = [rule(step=drawer.injections())(base.inject_at)]
    if backgrounds:
        # Overlapping duplicates would multiply, and flood a protocol that answers every message.
        after_the_last = precondition(lambda state: state.cluster.now >= state._kp_background_end)
        rules.append(after_the_last(rule(background=drawer.backgrounds(backgrounds))(base.inject_background)))
    if list_standard_operations(cls) and is_standard(cls, "inject_chain"):
        players = st.deferred(lambda: st.sampled_from([hand_overs.name] * _DIRECTOR_WEIGHT + list_rehearsed(drawer.make_context(0))))
        hand_over = rule(phases=PHASES, variant=SEEDS, nemesis=players)(base.hand_over)
        rules.append(precondition(base._kp_may_hand_over)(hand_over))
        if all(is_standard(cls, name) for name in ("start", "inject_at", "hand_over")):
            rules.append(precondition(base._kp_has_actions_left)(rule(actions=schedule_parts())(base.follow_schedule)))
    return rules


def _shapes(mix: FaultMix, cls: type[StandardSteps]) -> list[str]:
    """Return the shapes of partition that the mix draws, the plainest first.  The system may not promise to survive others."""
    samples = [draw_from_mix(kind, Random(number), cls.scenario.cast()) for kind in mix if kind[0] == "partition" for number in range(50)]
    shapes = [getattr(sample, "shape", "isolate") for sample in samples]
    return sorted(dict.fromkeys(shapes), key=lambda shape: (shape != "isolate", shape))


def _undo_rule(method: Callable[..., None], argument: str, affected: Callable[[StandardSteps], Sequence[str]]) -> Callable[..., Any]:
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

    def call(self: StandardSteps, *, wait: bool = True, **arguments: Value) -> None:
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
