"""Released functions that Killpoint no longer uses still work under their old paths."""

import pytest
from killpoint.properties.collecting import advice
from killpoint.properties.readers.fields import refuse_unknown
from killpoint.sim.trio_parts import inline_threads

from killpoint.properties import Linearizable, Register
from killpoint.properties.readers import ReadError
from killpoint.properties.readers.jepsen import refuse_other_order
from killpoint.properties.specification import Call, SpecificationError


def test_inline_threads_runs_the_job_at_once():
    results = []
    inline_threads.start_thread_soon(lambda: 3, results.append)
    assert results[0].unwrap() == 3


def test_advice_explains_an_unknown_function():
    with pytest.raises(SpecificationError, match="functions=frozenset"), advice(Linearizable(Register())):
        Register().step(None, Call("swap", None))


def test_refuse_unknown_rejects_a_field_unless_it_is_ignored():
    records = [{"type": "ok", "lock": "a"}]
    refuse_unknown(records, lambda name: name == "type", ["lock"], "h.json", "key")
    with pytest.raises(ReadError, match="--ignore lock"):
        refuse_unknown(records, lambda name: name == "type", [], "h.json", "key")


def test_refuse_other_order_rejects_times_that_contradict_the_order():
    def records(*times):
        events = [(0, "invoke"), (0, "ok"), (1, "invoke"), (1, "ok")]
        return [{"process": process, "type": kind, "f": "read", "ts": time} for (process, kind), time in zip(events, times, strict=True)]

    refuse_other_order(records(1, 2, 3, 4), "h.json")
    with pytest.raises(ReadError, match="field ts"):
        refuse_other_order(records(30, 40, 10, 20), "h.json")
