"""A reading of the real clock from an import is a warning only if a run changes once that time has come."""

import time
from datetime import UTC, datetime
from functools import partial
from types import SimpleNamespace

import pytest

from killpoint import Scenario, operation
from killpoint.explore.campaign.clock_readings import find_clock_doubts
from killpoint.sim.base.doubts import Severity

pytestmark = pytest.mark.medium

LOADED_AT = time.time()


def declare(answer):
    async def serve(host):
        while True:
            (await host.receive()).reply(answer())

    class Service(Scenario):
        hosts = {"web": serve}  # noqa: RUF012

        @operation()
        async def ask(self, client):
            return await client.request("web", None, timeout=1)

    return Service


def fail_when_due():
    assert time.time() < LOADED_AT


@pytest.mark.parametrize(
    ("answer", "effect"),
    [
        (lambda: LOADED_AT, None),
        (lambda: print(LOADED_AT), None),
        (lambda: time.time() - LOADED_AT, None),
        (lambda: datetime.now(UTC).year, None),
        (lambda: time.time() > LOADED_AT, "other results"),
        (lambda: print("due") if time.time() > LOADED_AT else None, "other events"),
        (fail_when_due, "another verdict"),
    ],
)
def test_a_rerun_decides_the_severity(answer, effect):
    [doubt] = find_clock_doubts(declare(answer))
    assert "LOADED_AT" in doubt.message
    assert doubt.severity is (Severity.WARNING if effect else Severity.ADVICE)
    assert effect is None or effect in doubt.message


def test_a_later_start_ends_the_doubt():
    assert not find_clock_doubts(type("Later", (declare(fail_when_due),), {"wall_clock_start": datetime.now(UTC)}))


def test_a_reading_without_a_variable_is_found(monkeypatch):
    monkeypatch.delitem(globals(), "LOADED_AT")
    [doubt] = find_clock_doubts(declare(partial(lambda due: datetime.now(UTC) > due, datetime.now(UTC))))
    assert doubt.severity is Severity.WARNING
    assert not find_clock_doubts(declare(partial(str, datetime.now(UTC))))


@pytest.mark.parametrize(("attribute", "severities"), [("created", [Severity.ADVICE]), ("_created", [])])
def test_a_harmless_reading_in_a_private_attribute_gets_no_advice(monkeypatch, attribute, severities):
    monkeypatch.delitem(globals(), "LOADED_AT")
    monkeypatch.setitem(globals(), "METER", SimpleNamespace(**{attribute: time.time()}))
    assert [doubt.severity for doubt in find_clock_doubts(declare(int))] == severities


def test_a_reading_in_a_private_attribute_warns_if_it_changes_a_run(monkeypatch):
    meter = SimpleNamespace(_created=time.time())
    monkeypatch.delitem(globals(), "LOADED_AT")
    monkeypatch.setitem(globals(), "METER", meter)
    [doubt] = find_clock_doubts(declare(lambda: time.time() > meter._created))
    assert doubt.severity is Severity.WARNING
