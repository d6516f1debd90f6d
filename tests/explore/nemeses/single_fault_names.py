"""List the single faults of a search."""

from killpoint.explore.generate import survey_single_faults


def list_single_faults(scenario, seed, *, mutant=None, budget=None):
    """Return the names of all single faults, in order."""
    return survey_single_faults(scenario, seed, float("inf"), mutant=mutant, budget=budget)[0]
