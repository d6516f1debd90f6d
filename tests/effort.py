"""Scale the random tests: few cases by default, so that the suite is quick, and many with `NIGHTLY=1` in the environment."""

import os


def effort(usual: int, nightly: int) -> int:
    """Return the number of histories, schedules or inputs that a test should try."""
    return nightly if os.environ.get("NIGHTLY") else usual
