"""The error for a mistake in a scenario."""

from ...properties._secrets.masking import mask

__all__ = ["ScenarioError"]


class ScenarioError(ValueError):
    """A scenario is malformed, or a schedule does not fit it.  The message says what to change."""

    def __str__(self) -> str:
        return mask(super().__str__())
