"""The single faults cover each call site, operation and setting, and include stalled calls and repeated faults."""

import pytest
import trio
from single_fault_names import list_single_faults

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.generate import generate_named, survey_single_faults
from killpoint.report.campaigns.single_faults import SingleFaultCounts
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


def make_operation(*requests):
    async def call(self, client, number):
        for request in requests:
            await client.request("a", (request, number), timeout=1.0)

    return operation(number=unique)(call)


def declare(serve, mix, **members):
    return type("Service", (Scenario,), {"hosts": {"a": serve}, "tolerates": 1, "faults": mix, **members})


def list_failing(scenario):
    """Yield the names of the cases that fail, and check that each case replays."""
    for number, name in enumerate(list_single_faults(scenario, 1)):
        drawn = generate_named(scenario, 1, number, nemesis="single-faults")
        assert run(drawn.schedule, scenario).digest == drawn.record.digest, name
        if drawn.record.failure:
            yield name


@pytest.mark.parametrize(("fragile", "mode"), [(0, "x"), (4, "y"), (8, "z")])
def test_a_kill_between_two_usual_writes_is_found_in_any_operation_and_setting(fragile, mode):
    async def serve(host):
        await host.disk.append("state", b"")
        assert not (await host.disk.read("state")).endswith(b"(")
        while True:
            message = await host.receive()
            is_split = (message.body[0], host.settings["mode"]) == (fragile, mode)
            for part in (b"(", b")") if is_split else (b"()",):
                await host.disk.append("state", part)
            message.reply(None)

    operations = {f"put{number}": make_operation(number) for number in range(9)}
    assert any(list_failing(declare(serve, faults.kills(), settings={"mode": list("xyz")}, _kp_has_long_cases=False, **operations)))


async def answer(host):
    while True:
        (await host.receive()).reply(None)


def test_a_finished_list_counts_its_omissions():
    scenario = declare(answer, faults.kills(), put=make_operation("put"), settings={"x": [1, 2], "y": [1, 2, 3]})
    names, omissions, _ = survey_single_faults(scenario, 1, 1000, mutant=None, budget=None)
    text = SingleFaultCounts(names, names=names, omissions=omissions).describe()
    assert " tried; left out: later hits" in text
    assert text.endswith("combinations of settings (3)")


@pytest.mark.parametrize("leaks", [True, False])
def test_a_repeated_fault_drains_a_leaking_pool(leaks):
    async def serve(host):
        free = 15
        while True:
            message = await host.receive()
            assert free
            try:
                await host.request("db", "query", timeout=0.5)
            except trio.TooSlowError:
                free -= leaks
            message.reply(None)

    scenario = declare(serve, faults.kills(), hosts={"a": serve, "db": answer}, put=make_operation("put"))
    assert list(list_failing(scenario)) == ["kill db repeatedly at send 1 of db in put"] * leaks


@pytest.mark.parametrize(
    ("is_fenced", "max_delay", "fails"), [(False, 60, True), (True, 60, False), (False, None, False), (False, 0.1, False)]
)
def test_a_stalled_client_commits_after_its_lease_has_passed_to_another(is_fenced, max_delay, fails):
    async def serve(host):
        holder, expiry, granted = None, 0.0, set()
        while True:
            message = await host.receive()
            request, number = message.body
            if request == "lock" and trio.current_time() >= expiry:
                holder, expiry = number, trio.current_time() + 2
                granted.add(number)
            elif request == "commit" and number in ({holder} if is_fenced else granted):
                assert number == holder
                expiry = 0.0
            message.reply(None)

    scenario = declare(serve, faults.delays().limit(max_delay=max_delay), put=make_operation("lock", "commit"))
    assert [name.partition(" of ")[0] for name in list_failing(scenario)] == ["delay a to stall send 2"] * fails


def test_a_repeated_value_of_a_setting_is_listed_once():
    names = list_single_faults(declare(answer, faults.kills(), put=make_operation("put"), settings={"x": [1, 1, 1, 2]}), 1)
    assert len(names) == len(set(names))


@pytest.mark.parametrize(("greets", "later"), [(False, "x" * 30), (True, "x" * 30), (False, "begun")])
def test_a_repeated_fault_follows_its_call_site_when_the_message_changes(greets, later):
    sent = {}

    async def serve(host):
        while True:
            message = await host.receive()
            result = "done" if host.incarnation < 4 else later[: host.incarnation + 1]
            sent[host.incarnation] = message.body[0]
            message.reply(result if message.body[0] == "commit" else "begun")

    async def put(self, client, number):
        for request in ["greet"] * (greets and number > 12) + ["begin", "commit"]:
            await client.request("a", (request, number), timeout=1.0)

    scenario = declare(serve, faults.kills(), put=operation(number=unique)(put))
    number = list_single_faults(scenario, 1).index("kill a repeatedly at send 2 of a in put")
    assert not generate_named(scenario, 1, number, nemesis="single-faults").single_fault.shortfall
    assert [sent[incarnation] for incarnation in range(1, 21)] == ["commit"] * 20


def test_a_repeated_fault_that_misses_most_rounds_is_not_counted_as_tried():
    async def serve(host):
        while True:
            message = await host.receive()
            if host.incarnation < 4:
                message.reply(None)
            else:
                message.reply(("degraded", 1))

    scenario = declare(serve, faults.kills(), put=make_operation("put"))
    number = list_single_faults(scenario, 1).index("kill a repeatedly at send 1 of a in put")
    drawn = generate_named(scenario, 1, number, nemesis="single-faults")
    assert drawn.single_fault.shortfall == "it was injected in only 3 of 20 rounds"


@pytest.mark.parametrize(
    ("mix", "listed"), [(faults.delays(max_delay=60), 2), (faults.delays(), 0), (faults.pauses() | faults.partitions(), 0)]
)
def test_each_stall_is_listed_or_counted_as_left_out(mix, listed):
    scenario = declare(answer, mix, put=make_operation("lock", "commit"))
    names, omissions, _ = survey_single_faults(scenario, 1, 1000, mutant=None, budget=None)
    assert sum(" to stall " in name for name in names) == listed
    assert omissions.get("stalls that the scenario does not allow", 0) == 2 - listed
