"""Failures of the tests' small scenarios, for `shrinker.py`.  Most are the failures that a speculative pass was written for."""

from collections.abc import Callable, Iterable
from typing import Any

from benchmarks.search._systems import load_test_module
from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario
from killpoint.sim.faults import Kill, Pause, PowerLoss
from killpoint.sim.scenario import Scenario
from killpoint.sim.schedule import Action, Boundary, Call, DiskNoise, Inject, MessageNoise, Noise, Schedule
from killpoint.sim.session import run

WRITE, READ = Call(0.1, "c1", "write", {"value": 1}), Call(2.0, "c1", "read")

Case = Callable[[], tuple[type[Scenario], Schedule]]


def load(reference: str) -> Any:
    """Return the object `module:name` of the tests, or the bundled scenario of this name."""
    if ":" not in reference:
        return find_scenario(reference)
    module, name = reference.split(":")
    return getattr(load_test_module(module), name)


def written(reference: str, *actions: Action, seed: int = 1, **fields: Any) -> Case:
    """Return the case of a schedule with these actions."""
    return lambda: (load(reference), Schedule(reference, seed, actions, **fields))


def searched(reference: str, schedules: Callable[[type[Scenario]], Iterable[Schedule]]) -> Case:
    """Return the case of the first of `schedules` that fails."""

    def find() -> tuple[type[Scenario], Schedule]:
        scenario = load(reference)
        return scenario, next(schedule for schedule in schedules(scenario) if run(schedule, scenario).failure is not None)

    return find


def generated(reference: str, nemesis: str | None = None) -> Case:
    """Return the case of the first failing schedule of seed 0.  `nemesis` has the names of the nemeses that draw the schedules."""

    def find() -> tuple[type[Scenario], Schedule]:
        scenario = load(reference)
        record = search(scenario, seed=0, examples=2000, nemesis=nemesis)
        assert record is not None, f"no schedule of {reference} fails"
        return scenario, record.schedule

    return find


def kill(at: float, target: str, duration: float, point: str = "") -> Inject:
    """Return a kill at the time `at`, or at the target's next hit on `point` after it."""
    return Inject(at, Kill(target=target, duration=duration), Boundary(target, point) if point else None)


SENT = "raft-after-send"

CASES: dict[str, Case] = {
    "test-harmless-power-loss": written(
        "explore_scenarios:Forgetful", WRITE, Inject(0.2, PowerLoss(target="n1", keep="all", duration=0.1)), READ
    ),
    "test-delayed-recovery": written("test_shrunk:Expiring", WRITE, kill(2.5, "n1", 1.0, "disk:fsync")),
    "test-slow-disk": written(
        "test_shrunk:Early",
        *(WRITE, Call(0.11, "c2", "read"), kill(0.12, "n1", 0.1), Call(1.0, "c2", "read")),
        overrides=tuple(DiskNoise("n1", number, 0.013) for number in range(1, 6)),
    ),
    "test-short-window": written(
        "test_campaign_loop:Hasty",
        *(Call(0.0, "c1", "write", {"value": 1}), kill(0.0525, "n1", 0.1), READ),
        overrides=(MessageNoise("c1", "n1", 1, 0.0, 0, delay=0.05),),
    ),
    "test-brief-outages": written(
        "test_outages:Cache",
        *(WRITE, *(kill(round(0.29 + 0.14 * number, 2), "owner", 0.001) for number in range(7)), READ),
        seed=0,
        budget="unlimited",
    ),
    "test-failover": written(
        "test_restarts:Gateways",
        Inject(1.0, Pause(target="leader", duration=3.0), Boundary("leader", "passed-on")),
        *(
            Call(1.01, "c1", "write", {"value": 1}),
            Call(1.4, "c2", "read"),
            Call(1.45, "c2", "write", {"value": 2}),
            Call(2.0, "c3", "read"),
        ),
        noise=Noise(latency=0.5),
    ),
    "test-many-writes": written(
        "test_evolve:Buffered", *(Call(round(0.1 * value, 1), "c1", "write", {"value": value}) for value in range(1, 11)), READ
    ),
    "test-chain-of-kills": written(
        "civictrust",
        *(kill(0.0, "leader", 0.4, SENT), kill(0.32, "leader", 0.4), kill(0.6, "leader", 0.0005, SENT), kill(0.8, "leader", 0.4442)),
        *(kill(0.96, "leader", 0.0005, SENT), kill(1.0, "leader", 0.44, SENT), kill(1.56, "leader", 0.1)),
        kill(1.6, "leader", 0.0, "raft-after-commit"),
        seed=9,
        settings={"batch": 1, "election_timeout": 0.16},
        mutant="prior-term-commit",
        budget="unlimited",
    ),
    "test-larger-arguments": written(
        "shardex",
        *(Call(0.0, "c1", "add", {"document": 4, "count": 3}), Call(0.01, "c1", "add", {"document": 5, "count": 2})),
        *(Call(0.02, "c1", "add", {"document": 10, "count": 3}), Call(0.03, "c1", "add", {"document": 13, "count": 3})),
        *(Call(2.0, "c1", "remove", {"document": 10}), kill(2.1, "index", 0.1), Inject(8.0, Kill(target="index"))),
        seed=4,
        mutant="removals-forgotten",
    ),
    "test-data-race": searched("test_preemption:Racy", lambda _scenario: load("test_preemption:NOISY")),
    "test-replicated-register": generated("replicated_register:ReplicatedRegister"),
    "test-every-tenth-message": generated("test_resample:Counting"),
    "test-late-copy": generated("test_late_messages:BriefMemory"),
    "test-forgotten-promise": generated("test_bridge_restart:ForgetsPromises", "bridge-restart"),
    "test-partial-broadcast": generated("test_quorum_contention:AcceptDoesNotPromise", "quorum-contention,partial-broadcasts"),
    "test-stale-leader": generated("test_stale_leader:LongestLogWins", "hand-overs"),
}
