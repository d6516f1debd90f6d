"""Errors that both the schedule generator and plain scripts raise."""

from ...sim.scenario import ScenarioError

__all__ = ["NemesisRefusedError"]


class NemesisRefusedError(ScenarioError):
    """A chosen nemesis does not apply to the scenario.  `detail` gives the cause or the remedy."""

    def __init__(self, problem: str, detail: str) -> None:
        super().__init__(problem, detail)
        self.problem = problem
        self.detail = detail

    def __str__(self) -> str:
        return f"{self.problem}: {self.detail}"
