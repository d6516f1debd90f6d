"""Histories of five keyed registers and 10 clients, for the checkers of weaker consistency models.

One history is linearizable.  In the other, each client reads from a lagging copy of one log, which is only sequentially consistent.
"""

import random
from collections.abc import Iterator
from functools import partial
from typing import Any

from benchmarks.histories.cases.case import Case, judge
from killpoint.properties.consistency import (
    GUARANTEES,
    BoundedStaleness,
    KAtomic,
    Regular,
    Safe,
    SequentiallyConsistent,
    SessionGuarantee,
)
from killpoint.properties.history import Operation, Outcome
from killpoint.properties.models.independent import Independent
from killpoint.properties.models.registers import Register

REGISTERS = Independent(Register())
STEPS = 300_000

MODELS: dict[str, Any] = {
    "sequential": SequentiallyConsistent(REGISTERS, budget=STEPS),
    "regular": Regular(REGISTERS),
    "strong-regular": Regular(REGISTERS, strong=True),
    "safe": Safe(REGISTERS),
    "k-atomic=2": KAtomic(REGISTERS, 2, budget=STEPS),
    "staleness=0.5": BoundedStaleness(REGISTERS, 0.5),
    **{guarantee: SessionGuarantee(guarantee, REGISTERS) for guarantee in GUARANTEES},
}


def generate_history(size: int, clients: int, keys: int, lag: int, seed: int = 1) -> list[Operation]:
    """Generate a history in which a read may miss the last `lag` writes, but never anything that its client has already seen."""
    source = random.Random(seed)
    log: list[tuple[int, int]] = []
    applied = {f"c{number}": 0 for number in range(clients)}
    idle = [*applied]
    flying: list[dict[str, Any]] = []
    done = []
    started = clock = 0
    while started < size or flying:
        clock += 1
        if started < size and idle and source.random() < 0.6:
            client = idle.pop(source.randrange(len(idle)))
            call = {"id": started, "client": client, "key": source.randrange(keys), "writes": source.random() < 0.5, "called": clock}
            flying.append(call)
            started += 1
            continue
        if not flying:
            continue
        call = source.choice(flying)
        client, key = call["client"], call["key"]
        if "value" not in call:
            if call["writes"]:
                log.append((key, call["id"]))
                applied[client] = len(log)
                call["value"] = call["id"]
            else:
                applied[client] = max(applied[client], len(log) - source.randrange(lag + 1))
                seen = map(log.__getitem__, range(applied[client] - 1, -1, -1))
                call["value"] = next((value for at, value in seen if at == key), None)
            continue
        flying.remove(call)
        idle.append(client)
        function, asked = ("write", call["value"]) if call["writes"] else ("read", None)
        told = None if call["writes"] else (key, call["value"])
        times = call["called"], clock, call["called"] / 100, clock / 100
        done.append(Operation(call["id"], client, function, (key, asked), Outcome.OK, told, None, *times))
    return sorted(done, key=lambda one: one.invoked)


def _list_cases() -> Iterator[tuple[str, Case]]:
    for name, model in MODELS.items():
        for kind, lag, valid in (("linearizable", 0, True), ("lagging replicas", 20, None)):
            yield (
                f"consistency/{name}, {kind}",
                Case(partial(generate_history, clients=10, keys=5, lag=lag), partial(judge, model), 10_000, valid),
            )


CASES = dict(_list_cases())
