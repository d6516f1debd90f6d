"""Let Hypothesis register its own random generator although objects are frozen.

Hypothesis does that in each thread's first test, and warns if the garbage collector sees no owner of the generator.  A search freezes the
existing objects, and the owner is among them.  Under `-W error` the false warning would fail the test.
"""

import sys
import warnings

__all__ = ["register_generator"]


def register_generator() -> None:
    """Register the calling thread's generator without a warning.  Do nothing if Hypothesis is not imported, or has renamed its function."""
    seed_generators = getattr(sys.modules.get("hypothesis.internal.entropy"), "deterministic_PRNG", None)
    if seed_generators is None:
        return
    with warnings.catch_warnings(action="ignore"), seed_generators():
        pass
