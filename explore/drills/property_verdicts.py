"""What the properties of a scenario say of a run that is over.

A drill looks at the whole run, so its properties are asked afterwards, and one that fails leaves the others their say.  Linearizability is
decided by one search over all that is known in the end, which takes milliseconds where following every event of a burst takes seconds.
"""

from __future__ import annotations

from dataclasses import replace

from ...properties.invariants.safety import NoCrash
from ...properties.linearizability.checker import Linearizable
from ...properties.verdict import Property, Verdict
from ...sim.monitoring import PropertyError, judged
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.user_errors import told

__all__ = ["verdicts_of"]

BUDGET = 100_000
"""Steps of a search for an order, of which a run without a violation takes a thousand; others are told by other properties, too."""


def verdicts_of(scenario: type[Scenario], record: Record) -> tuple[Verdict, ...]:
    """The verdicts of all properties of a scenario, after those that the record has.

    Raises:
        PropertyError: one failed to judge the run.
    """
    properties: list[Property] = [NoCrash(), *scenario.properties]
    if record.schedule.budget == "quorum-safe":
        properties += scenario.liveness
    return (*record.verdicts, *(_verdict(prop, record) for prop in properties))


def _verdict(prop: Property, record: Record) -> Verdict:
    if type(prop) is not Linearizable:
        return judged(prop, tuple(record.history))
    functions = prop.functions
    operations = [one for one in record.history.operations if functions is None or one.function in functions]
    try:
        budget = BUDGET if prop.budget is None else min(prop.budget, BUDGET)
        return replace(prop, budget=budget).judge(operations)
    except Exception as error:
        raise PropertyError(f"the property {prop.name} failed to judge the run: {told(error)}") from error
