"""A model of your own, as docs/how-to/write-checks.md explains it."""

from killpoint.properties import Call, Refusal, Specification, State, UnknownFunctionError


class Queue(Specification):
    """`put(job)`; `take(ticket) -> job`, the oldest one, or None if there is none."""

    initial: State = ()

    def step(self, state: State, call: Call) -> State | Refusal:
        if call.function == "put":
            return (*state, call.argument)
        if call.function != "take":
            raise UnknownFunctionError(self.name, call.function, "put", "take")
        oldest = state[0] if state else None
        if call.known and call.result != oldest:
            return Refusal("the oldest job is {}, not {}", oldest, call.result)
        return state[1:]
