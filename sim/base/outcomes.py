"""The exceptions with which a client operation reports its outcome."""

__all__ = ["Failed", "Unknown"]


class Failed(Exception):  # noqa: N818  # named after the outcome
    """Raise this in an operation that certainly had no effect.  Its outcome is `fail`."""


class Unknown(Exception):  # noqa: N818
    """Raise this in an operation that may or may not have had an effect.  Its outcome is `info`."""
