"""`killpoint.sample`: run many schedules of a scenario and collect the results as data frames."""

import sys
import warnings
from contextlib import closing, suppress
from math import inf
from numbers import Integral, Real

from ..explore.calibration import RUNS
from ..explore.campaign.abandon import interruptible
from ..explore.campaign.coverage import make_empty_tally
from ..explore.campaign.search_state import SearchState
from ..explore.catalog import find_scenario, reference_to, with_faults
from ..explore.generate import check_nemesis
from ..explore.nemeses.base import NemesisLike
from ..report.formatting import clean
from ..sim.scenario import Scenario, ScenarioError
from ..sim.scenario.operations import require_sources
from ..sim.scenario.validation import first_scenario_problem
from ..sim.schedule import QUORUM_SAFE, UNLIMITED
from .execution import can_fork, execute
from .frames import require
from .load import Load
from .plan import Plan, Rows
from .progress import Progress
from .result import Sample

__all__ = ["sample"]

BUDGETS = (None, QUORUM_SAFE, UNLIMITED)


def sample(
    scenario: type[Scenario] | str,
    runs: int = 100,
    *,
    jobs: int = 1,
    seed: int = 0,
    mutant: str | None = None,
    budget: str | None = None,
    faults: str | None = None,
    nemesis: str | NemesisLike | None = None,
    load: float | None = None,
    clients: int | None = None,
    duration: float | None = None,
    progress: bool = True,
) -> Sample:
    """Run the first `runs` schedules of a seed, continue after violations, and return the results as pandas tables.

    The schedules match `killpoint explore --seed SEED`, and the tables do not depend on `jobs`.  If a rerun decides a schedule, with
    time to catch up or without faults, the tables show that rerun.  Ctrl-C, or an interrupt of the notebook's kernel, returns the runs
    that have finished.

    Args:
        scenario: A scenario class, or a name such as `civictrust` or `file.py:ClassName`.
        runs: The number of runs.
        jobs: The number of processes.  Above 1 they are forked, so a scenario from a notebook cell works.
            Outside Linux, one process is used, with a warning.
        seed: Selects the schedules.
        mutant: The name of a planted bug.
        budget: `quorum-safe` or `unlimited`.  By default each schedule draws its own.
        faults: Kinds of fault to use in place of the scenario's, separated by commas, or `all`.
        nemesis: A nemesis to use in place of the scenario's, or names separated by commas.
        load: Calls per virtual second.  Replaces the generated calls with evenly spaced ones, until 2 s after the last fault is due to end.
        clients: The number of clients that share the load.  The default is one for every 4 calls per second, and at least the scenario's.
        duration: The least number of virtual seconds for which the load lasts.
        progress: Whether to show a progress line.

    Raises:
        ValueError: an argument is out of range, the scenario is not well formed, or a named nemesis does not apply to it.
        UnknownScenarioError: no scenario has this name.
        AuthorError: a property or a fault of the scenario raised an exception.  A note names the run.
        WorkerError: a worker process died.
        ModuleNotFoundError: pandas is not installed.
    """
    require("pandas", "killpoint.sample")
    runs, jobs = _whole("runs", runs, least=1), _whole("jobs", jobs, least=1)
    if jobs > 1 and not can_fork():
        raise ValueError(f"jobs={jobs} needs fork(), which this platform does not have. Use jobs=1")
    if jobs > 1 and sys.platform != "linux":  # the system libraries of macOS can crash in a forked process
        warnings.warn(f"jobs={jobs} has no effect, because forking is safe only on Linux", RuntimeWarning, stacklevel=2)
        jobs = 1
    if budget not in BUDGETS:
        raise ValueError(f"budget must be 'quorum-safe' or 'unlimited', not {budget!r}")
    kind, reference = _resolve(scenario, mutant)
    kind = with_faults(kind, faults)
    seed, steady = _whole("seed", seed, least=0), _load(load, clients, duration)
    if isinstance(nemesis, str):
        check_nemesis(kind, nemesis, mutant=mutant)
    state = SearchState(kind, make_empty_tally(kind, mutant, nemesis), seed, keeps_runs=False)
    plan = Plan(kind, reference, seed, mutant, budget, nemesis, steady, state)
    results: list[Rows] = []
    meter = Progress(clean(kind.label()), runs, shown=progress)
    with closing(meter), suppress(KeyboardInterrupt), interruptible() as stop:
        plan.generate(min(runs - 1, RUNS))  # calibrate the generator once, before workers are forked
        with closing(execute(plan, runs, jobs, stop)) as finished:
            for rows in finished:
                results.append(rows)
                meter.advance(failed=rows.counts.has_failed)
    return Sample(plan, results, runs)


def _resolve(scenario: type[Scenario] | str, mutant: str | None) -> tuple[type[Scenario], str]:
    """Return the scenario's class, and the name by which a saved schedule refers to it."""
    kind = find_scenario(scenario) if isinstance(scenario, str) else scenario
    if not (isinstance(kind, type) and issubclass(kind, Scenario)):
        raise TypeError(f"sample takes a Scenario class or its name, not {kind!r}")
    if (problem := first_scenario_problem(kind.mutant(mutant))) is not None:
        raise ScenarioError(problem)
    require_sources(kind.mutant(mutant).operations())
    return kind, scenario if isinstance(scenario, str) else reference_to(kind)


def _load(rate: float | None, clients: int | None, duration: float | None) -> Load | None:
    if rate is None:
        if clients is not None or duration is not None:
            raise ValueError("`clients` and `duration` describe a steady load. Also pass `load`, in calls per virtual second")
        return None
    count = None if clients is None else _whole("clients", clients, least=1)
    return Load(_positive("load", rate), count, 0.0 if duration is None else _positive("duration", duration))


def _whole(name: str, value: object, *, least: int) -> int:
    if isinstance(value, bool) or not isinstance(value, Integral) or int(value) < least:
        raise ValueError(f"{name} must be a whole number of at least {least}, not {value!r}")
    return int(value)


def _positive(name: str, value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, Real) or not 0 < float(value) < inf:
        raise ValueError(f"{name} must be a finite number above 0, not {value!r}")
    return float(value)
