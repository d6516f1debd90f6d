"""A checker that another package adds to Killpoint."""

from dataclasses import dataclass

from killpoint.properties import Refusal, Specification


@dataclass(frozen=True)
class Highest(Specification):
    """An auction: `offer(n)`, and `best()`, which returns the highest offer."""

    initial: int = 0

    def step(self, state, call):
        if call.function == "offer":
            return max(state, call.argument)
        if call.known and call.result != state:
            return Refusal("the best is {}, not {}", state, call.result)
        return state
