"""Turn a scenario and the parameters of a schedule into a world.

A **header** is a schedule without its actions.  Its defaults are filled in before the run, and the record keeps the completed header.  A
saved schedule therefore replays with the same values after the scenario's defaults have changed.

The world is a lower layer than scenarios and schedules.  It gets their options as one frozen `WorldConfig`, which is built here.
"""

from collections.abc import Iterable

from ...properties.history import Value
from ..base.decisions import PreemptionScope
from ..base.run_options import RunOptions
from ..engines.world_config import WorldConfig
from ..fault import Fault
from ..faults import PowerLoss
from ..fs.models import LEGACY, MODELS
from ..noise import NoiseSource
from ..processes.program import find_process_hosts
from ..recording.payload import copy_values
from ..scenario import Client, Scenario, ScenarioError
from ..scenario.hash_seed import require_hash_seed
from ..scenario.intent import check_start, read_jobs, read_start
from ..scenario.validation import first_scenario_problem
from ..schedule import QUORUM_SAFE, Schedule
from ..state.shared import SharedState
from ..workload.clients import Clients
from ..workload.duration import list_clients, list_returned
from ..workload.set_ups import bind_set_ups, find_start_time
from ..world import World
from .guessed_jobs import GuessedJobs

__all__ = ["build_config", "build_world", "complete_header", "find_changed_settings", "may_cut_power", "resolve_scenario"]


def resolve_scenario(scenario: type[Scenario], header: Schedule) -> type[Scenario]:
    """Return the class to run: the scenario with the header's mutant and its numbers of hosts and clients.

    Raises:
        ScenarioError: The scenario is malformed, or the header does not fit it.
    """
    kind = scenario.mutant(header.mutant).fitted(header.settings)
    problem = first_scenario_problem(kind) or next(check_start(header.wall_clock_start), None)
    if problem is not None:
        raise ScenarioError(problem)
    require_hash_seed(kind)
    if header.persistence not in (*MODELS, LEGACY):
        raise ScenarioError(f"persistence {header.persistence!r} is neither {' nor '.join(MODELS)}")
    return kind


def complete_header(header: Schedule, kind: type[Scenario], reload: tuple[str, ...]) -> Schedule:
    """Return the header with a name, a value for every setting, and the packages to reload."""
    defaults = {name: values[0] for name, values in kind.settings.items()}
    settings = copy_values(defaults | dict(header.settings))
    if header.wall_clock_start is None:
        header = header.replace(wall_clock_start=read_start(kind))
    if header.jobs is None:
        header = header.replace(jobs=read_jobs(kind))
    return header.replace(scenario=header.scenario or kind.label(), settings=settings, reload=reload)


def find_changed_settings(header: Schedule, kind: type[Scenario]) -> dict[str, Value]:
    """Return the header's settings that differ from the scenario's defaults."""
    return {name: value for name, value in header.settings.items() if name not in kind.settings or value != kind.settings[name][0]}


def may_cut_power(faults: Iterable[Fault]) -> bool:
    """Return True if one of the faults is a power loss, or a fault of the user's, which can do anything."""
    built_in = PowerLoss.__module__.rpartition(".")[0] + "."
    return any(isinstance(fault, PowerLoss) or not type(fault).__module__.startswith(built_in) for fault in faults)


def build_config(scenario: Scenario, header: Schedule, shared: SharedState | None, options: RunOptions) -> WorldConfig:
    """Collect the options of the world."""
    kind = type(scenario)
    hooks = kind._kp_private_hooks()
    scope = PreemptionScope(kind.preempt_packages, kind.preempt_exclude, hooks.brief_preemptions)
    return WorldConfig(
        seed=header.seed,
        settings=header.settings,
        uptime=header.uptime,
        persistence=header.persistence,
        fresh_threads=header.fresh_threads,
        presents_all_keys=header.presents_all_keys,
        repeatable=header.repeatable,
        shared_lead=header.shared_lead,
        wall_clock_start=header.wall_clock_start,
        reload=frozenset(header.reload),
        loop=kind.loop,
        repeatable_ids=tuple(kind.repeatable_ids),
        # A value of another type is a member of the user's own.
        shared_localhost=kind.shared_localhost,
        shared_tls_loads=kind.shared_tls_loads,
        has_process_hosts=bool(find_process_hosts(kind)),
        tolerated_errors=scenario.tolerated_errors,
        tolerated_refusals=kind.tolerated_refusals,
        threads_must_return=hooks.threads_must_return and scenario.tolerated_errors is Scenario.tolerated_errors,
        exact_timers=hooks.exact_timers,
        tolerates=kind._kp_count_tolerated(header.jobs) if header.budget == QUORUM_SAFE else None,
        trace=options.trace,
        start=find_start_time(kind),
        preemption=scope if kind.preemption else None,
        clients_share_host=kind._kp_clients_share_host,
        may_lose_power=options.may_lose_power,
        import_hook=hooks.find_import_hook() if shared is None else shared.execute,
    )


def build_world(scenario: Scenario, header: Schedule, clients: Clients, config: WorldConfig, *, keep_noise: bool) -> World:
    """Create the world and attach the clients to it.  It is not booted, so that monitors can start before its first event."""
    world = World(
        scenario.hosts,
        clients=dict.fromkeys(list_clients(type(scenario), header), clients.create_program()),
        outsiders=scenario.outsiders,
        spares={**scenario.spares, **bind_set_ups(scenario)},
        noise=NoiseSource(header.seed, header.noise, header.overrides, keep=keep_noise),
        scenario=scenario,
        client_type=Client,
        on_death=clients.record_death,
        config=config,
    )
    world.max_faulty = scenario._kp_limit_faulty()
    world.membership.expect_jobs(header.jobs, list_returned)
    if header.guesses_jobs and header.jobs is None:
        world.membership.guess = GuessedJobs()
    clients.attach(world)
    return world
