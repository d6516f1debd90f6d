"""Confirm the failure of a run on its history graph."""

from ...properties._support.gc_control import gc_frozen
from ...properties.graph_check import GraphCheck, check_on_graph
from ...report.formatting import clean
from ...sim.record import Record
from ...sim.scenario import Scenario

__all__ = ["confirm_on_graph", "graph_lines"]


def confirm_on_graph(record: Record, scenario: type[Scenario]) -> GraphCheck | None:
    """Look for the run's first violation in its history graph.  Return None if the run did not fail.

    `scenario` is the class without the mutant.
    """
    failure = record.failure
    if failure is None:
        return None
    instance = scenario.mutant(record.schedule.mutant).fitted(record.schedule.settings)()
    with gc_frozen():  # importing networkx would start a collection of everything else that was imported
        return check_on_graph(failure, [*instance.properties, *instance.liveness], record.history)


def graph_lines(check: GraphCheck | None) -> list[str]:
    """Return the line of a failure report that gives the result, or no line if the property has no graph check."""
    return [] if check is None or check.status == "unsupported" else [f"Graph:    {clean(check.message)}"]
