"""The values of `Schedule.budget`.  This module imports nothing, so that the command line can list them quickly."""

__all__ = ["BUDGETS", "QUORUM_SAFE", "UNLIMITED"]

QUORUM_SAFE, UNLIMITED = BUDGETS = ("quorum-safe", "unlimited")
