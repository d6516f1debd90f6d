"""Hypothesis strategies for use with `@given`.

For example::

    @settings(deadline=None)
    @given(schedules(Store))
    def test_store(schedule):
        run = Cluster.from_schedule(Store, schedule).finish()
        assert all(row["outcome"] != "fail" for row in run.operations)
"""

from hypothesis import strategies as st

from .explore.catalog import reference_to
from .explore.generate import check_nemesis
from .explore.nemeses.base import NemesisLike
from .sim.scenario import Scenario, ScenarioError
from .sim.scenario.operations import require_sources
from .sim.scenario.validation import first_scenario_problem
from .sim.schedule import Schedule
from .testing.schedule_strategy import GeneratedSchedules

__all__ = ["schedules"]


def schedules(
    scenario: type[Scenario], *, mutant: str | None = None, budget: str | None = None, nemesis: str | NemesisLike | None = None
) -> st.SearchStrategy[Schedule]:
    """Return a strategy for the schedules that `killpoint explore` draws.

    Hypothesis draws the arguments of operations from their own strategies.  It shrinks a schedule by dropping actions and noise, and by
    simplifying those arguments.

    Args:
        scenario: The scenario class.
        mutant: The name of a planted bug.
        budget: `"quorum-safe"` or `"unlimited"`.  Each schedule draws one by default.
        nemesis: A nemesis, or names separated by commas, instead of the scenario's.

    Raises:
        ScenarioError: the scenario is malformed, or has no such mutant or nemesis.
    """
    problem = first_scenario_problem(scenario.mutant(mutant))
    if problem is not None:
        raise ScenarioError(problem)
    require_sources(scenario.mutant(mutant).operations())
    check_nemesis(scenario, nemesis if isinstance(nemesis, str) else None, mutant=mutant)
    reference = reference_to(scenario)
    return GeneratedSchedules(scenario, mutant, budget, nemesis, lambda generated: generated.schedule.replace(scenario=reference))
