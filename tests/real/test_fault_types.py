"""A type checker compares a fault's code with real runs only if the fault takes a `FaultWorld`."""

from annotationlib import Format, get_annotations

import killpoint.model.civictrust.drills.failures  # noqa: F401  # registers its kinds
from killpoint.faults import Fault


def test_every_bundled_fault_of_real_runs_takes_a_fault_world():
    kinds = [kind for kind in Fault.registry.values() if kind.for_real and kind.__module__.startswith("killpoint.")]
    assert kinds
    assert {get_annotations(kind.strike, format=Format.STRING)["world"] for kind in kinds} == {"FaultWorld[MachineT]"}
