"""The depths of the value stack, on which reading operands relies, are right for this version of Python."""

import asyncio.base_events
import dataclasses
import inspect
from types import CodeType

import pytest
import trio._core._run

from killpoint.explore.explain.races.instructions import watch_instructions
from killpoint.sim.cpython.bytecode import describe_code
from killpoint.sim.cpython.operands import read_slot


def walk_code(code):
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from walk_code(constant)


@pytest.mark.parametrize("module", [asyncio.base_events, dataclasses, trio._core._run])
def test_the_depths_of_real_code_are_consistent(module):
    for code in walk_code(compile(inspect.getsource(module), "module", "exec")):
        assert any(instruction.top for instruction in describe_code(code).values()), code.co_name


SOURCE = """
async def main(probe, manager, extra=1):
    def inner():
        return probe.a + extra
    async def generate():
        yield probe.b
        yield [probe.c for _ in range(2)]
    async with manager, manager:
        async for _ in generate():
            with manager:
                try:
                    try:
                        raise ExceptionGroup("", [ValueError(probe.d)])
                    except* ValueError:
                        print(1, *(probe.e,), end=str(probe.f))
                finally:
                    match [probe.g, inner()]:
                        case [first, *_] if first < probe.h < 3 or probe.i:
                            pass
    PADDING
    return await manager.__aenter__(), probe.j
"""


class Manager:
    def __enter__(self):
        pass

    def __exit__(self, *_):
        pass

    async def __aenter__(self):
        pass

    async def __aexit__(self, *_):
        pass


class Probe:
    def __getattr__(self, name):
        return 1


def test_the_operand_of_each_attribute_is_found():
    namespace, probe, seen = {}, Probe(), {}
    padding = "; ".join(f"probe.p{number}" for number in range(300))  # so that arguments need a prefix
    exec(compile(SOURCE.replace("PADDING", padding), "/program/main.py", "exec"), namespace)
    described = {code: describe_code(code) for code in walk_code(namespace["main"].__code__)}

    class Listener:
        enter = fail = staticmethod(lambda *_: None)

        def execute(self, frame, offset):
            instruction = described.get(frame.f_code, {}).get(offset)
            if instruction is not None and instruction.name == "LOAD_ATTR" and len(instruction.symbol) == 1:
                seen.setdefault(instruction.symbol, []).append(read_slot(frame, instruction.top - 1) is probe)

    with watch_instructions(Listener()), pytest.raises(StopIteration):
        namespace["main"](probe, Manager()).send(None)
    assert sorted(seen) == list("abcdefghij")
    assert all(map(all, seen.values()))
