"""Scale the random tests: few cases by default, so that the suite is quick, and many with `MORE_CASES=1` in the environment."""

import os


def effort(usual: int, more: int) -> int:
    """Return the number of histories, schedules or inputs that a test should try."""
    return more if os.environ.get("MORE_CASES") else usual
