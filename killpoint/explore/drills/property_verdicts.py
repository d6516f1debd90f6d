"""Check the properties of a scenario on a finished run.

A drill needs the whole run, so its properties are checked afterwards, and one violation does not stop the other checks.  Linearizability is
checked by a single search over the final history.  That takes milliseconds, whereas checking a burst event by event takes seconds.
"""

from dataclasses import replace

from ...properties.linearizability.checker import Linearizable
from ...properties.verdict import Property, Verdict, select_for
from ...sim.base.user_errors import describe_user_error
from ...sim.record import Record
from ...sim.recording import PropertyError, check_events
from ...sim.scenario import Scenario
from ...sim.session import choose_properties

__all__ = ["verdicts_of"]

BUDGET = 100_000
"""Maximum steps of the linearizability search.  A correct run needs about a thousand."""


def verdicts_of(scenario: type[Scenario], record: Record) -> tuple[Verdict, ...]:
    """Return the verdicts that the record already has, followed by the verdicts of the scenario's properties.

    Raises:
        PropertyError: A property raised an exception.
    """
    properties = choose_properties(scenario, record.schedule.budget)
    return (*record.verdicts, *(_check_property(prop, record) for prop in properties))


def _check_property(prop: Property, record: Record) -> Verdict:
    if type(prop) is not Linearizable:
        return check_events(prop, tuple(record.history))
    functions = prop.functions
    operations = [one for one in select_for(prop, record.history.operations) if functions is None or one.function in functions]
    try:
        budget = BUDGET if prop.budget is None else min(prop.budget, BUDGET)
        return replace(prop, budget=budget).judge(operations)
    except Exception as error:
        raise PropertyError(f"the property {prop.name} failed to check the run: {describe_user_error(error)}") from error
