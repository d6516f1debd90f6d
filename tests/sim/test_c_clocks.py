"""A host's C code reads the host's wall clock."""

import ctypes
import time
from datetime import UTC, datetime, timedelta

import pytest

from killpoint import Scenario, Schedule
from killpoint.sim.interpose.c_code import elf
from killpoint.sim.interpose.c_code.c_clocks import find_clock_hook
from killpoint.sim.interpose.c_code.gates import make_gate
from killpoint.sim.session import run

pytestmark = pytest.mark.skipif(not elf.SUPPORTED, reason="the hooks need Linux")

Function = ctypes.CFUNCTYPE(ctypes.c_ssize_t, ctypes.c_ssize_t, ctypes.c_ssize_t)


def call_in_host(function):
    results = []
    scenario = type("Clocks", (Scenario,), {"hosts": {"a": lambda _host: results.append(function())}})
    assert run(Schedule("Clocks", 0), scenario).failure is None
    return results[-1]


def test_a_compiled_validator_agrees_with_python_about_the_date():
    core = pytest.importorskip("pydantic_core")
    future = core.SchemaValidator(core.core_schema.datetime_schema(now_op="future"))

    def validate():
        return [future.isinstance_python(datetime.now(UTC) + timedelta(seconds=seconds)) for seconds in (5, -5)]

    assert call_in_host(validate) == validate() == [True, False]


@pytest.mark.parametrize(("name", "unit"), [("clock_gettime", 1e-9), ("gettimeofday", 1e-6), ("time", 0)])
def test_each_function_gives_the_time_of_its_caller(name, unit):
    hook, output = Function(find_clock_hook("library", name)), (ctypes.c_int64 * 2)()

    def measure_error():
        hook(*((time.CLOCK_REALTIME, ctypes.addressof(output)) if name == "clock_gettime" else (ctypes.addressof(output), 0)))
        return abs(time.time() - output[0] - output[1] * unit)

    assert call_in_host(lambda: time.sleep(0.25) or measure_error()) == pytest.approx(0 if unit else 0.25, abs=0.01)
    assert measure_error() < 60


def address_of(function):
    return ctypes.cast(function, ctypes.c_void_p).value


def test_a_gate_enters_its_hook_only_for_a_wall_clock_in_a_thread_of_python():
    libc, hook = ctypes.CDLL(None), Function(lambda first, second: 100 + first + second)
    gate = make_gate(address_of(libc.labs), address_of(hook), takes_clock=True)
    assert [Function(gate)(clock, 10) for clock in (0, 1, 5, 6)] == [110, 1, 115, 6]
    thread, result = ctypes.c_ulong(), ctypes.c_ssize_t()
    assert libc.pthread_create(ctypes.byref(thread), None, ctypes.c_void_p(gate), ctypes.c_void_p(5)) == 0
    assert libc.pthread_join(thread, ctypes.byref(result)) == 0
    assert result.value == 5
