"""A script cannot pass by skipping its fault, or because a probe has repaired the system."""

import json

import pytest

from killpoint import Boundary, Cluster, Inject, Scenario, Schedule, Unknown, faults, operation
from killpoint.sim import codec
from killpoint.sim.base.run_options import BRIEF
from killpoint.sim.session import execute, run


async def issuer(host, forgets_key=False):
    host.observe(role="primary")
    has_key = not (forgets_key and await host.disk.exists("installed"))
    await host.disk.write("installed", b"")
    while True:
        message = await host.receive()
        has_key |= message.body == "rotate"
        message.reply(has_key)


class Issuing(Scenario):
    hosts = dict.fromkeys(["ca"], issuer)
    tolerates = 1
    faults = faults.kills()
    waive = ("no-properties",)

    @operation()
    async def rotate(self, client):
        await client.request("ca", "rotate", timeout=1)

    @operation()
    async def issue(self, client):
        if not await client.request("ca", "issue", timeout=1):
            raise Unknown("no key")


async def forgetful_issuer(host):
    await issuer(host, forgets_key=True)


class Forgetting(Issuing):
    hosts = dict.fromkeys(["ca"], forgetful_issuer)


def restart(scenario):
    cluster = Cluster(scenario, check=False)
    cluster.call("issue")
    cluster.kill("ca")
    cluster.restart("ca")
    return cluster.finish().record


@pytest.mark.medium
def test_a_stall_that_the_probe_of_another_write_ends_fails_a_script_and_its_replay():
    assert restart(Issuing).failure is None
    record = restart(Forgetting)
    assert "so issue was probed alone" in str(record.failure)
    saved = codec.decode(codec.encode(record.schedule).encode(), "saved").schedule
    assert run(saved, Forgetting).failure == record.failure
    assert execute(saved, Forgetting, BRIEF).failure.signature == record.failure.signature  # as shrinking runs it


@pytest.mark.parametrize(("sought", "observed"), [({"role": "leader"}, "role='primary'"), ({"rank": 1}, "role")])
def test_a_find_that_never_matches_is_unknown(sought, observed):
    cluster = Cluster(Issuing)
    cluster.call("issue")
    assert cluster.find(role="primary") == ("ca",)
    assert cluster.find(**sought) == ()
    with pytest.raises(AssertionError, match=rf"unknown \[name-never-reported\].*never matched a host.\s+Hosts\s+observed: {observed}\."):
        cluster.finish()


@pytest.mark.parametrize(("role", "waive"), [("primary", ()), ("leader", ("name-never-reported:role",))])
def test_an_absence_passes_after_a_match_or_with_a_waiver(role, waive):
    with Cluster(type("Waiving", (Issuing,), {"waive": ("no-properties", *waive), "roles": ("leader",)})) as cluster:
        cluster.call("issue")
        cluster.find(role=role)
        cluster.kill("ca")
        assert cluster.find(role=role) == ()


async def logger(host):
    while True:
        message = await host.receive()
        with open("log", message.body) as file:  # noqa: ASYNC230, PTH123
            file.write(b"record")
        message.reply("done")


class Logging(Scenario):
    hosts = dict.fromkeys(["db"], logger)
    tolerates = 1
    faults = faults.kills()

    @operation(mode=["wb", "ab"])
    async def put(self, client, mode):
        await client.request("db", mode, timeout=1)


@pytest.mark.parametrize(
    ("point", "mode", "strikes"),
    [
        ("disk:write", "wb", True),
        ("disk:write", "ab", True),
        ("disk:write_at", "wb", True),
        ("disk:write_at", "ab", False),
        ("disk:append", "wb", False),
    ],
)
def test_an_append_is_a_write(point, mode, strikes):
    cluster = Cluster(Logging, check=False)
    cluster.kill("db", at=point)
    cluster.start("put", mode=mode)
    cluster.advance(0.5)
    assert cluster.down == ("db",) * strikes
    cluster.close()


@pytest.mark.parametrize(("version", "point"), [(8, "disk:write_at"), (9, "disk:write")])
def test_a_write_in_an_earlier_format_still_leaves_out_appends(version, point):
    text = codec.encode(Schedule("Logging", 0, (Inject(0.0, faults.Kill("db"), Boundary("db", "disk:write")),)))
    text = json.dumps({**json.loads(text), "format": f"killpoint.schedule/{version}"})
    assert codec.decode(text.encode(), "saved").schedule.actions[0].boundary.event == point
