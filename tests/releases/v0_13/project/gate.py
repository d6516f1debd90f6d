"""A gate that forgets its revocations and tears its log.  `IS_FIXED` repairs both.  `save_all` wrote the files in `saved/`."""
# ruff: noqa: RUF012

import shutil
from pathlib import Path

from killpoint import Boundary, Cluster, Inject, KeyTheft, PropertyFailedError, Recorder, Scenario, faults, operation, unique
from killpoint.properties import Durable, RevocationEnforced

IS_FIXED = False


async def check_keys(host):
    revoked = set(await host.disk.list())
    while True:
        message = await host.receive()
        command, key = message.body
        if command == "revoke":
            revoked.add(key)
            if IS_FIXED:
                await host.disk.write(key, b"")
        message.reply(key not in revoked)


class Gate(KeyTheft):
    hosts = {"gate": check_keys}
    keys = ("a", "b", "c", "d")
    tolerates = 1
    faults = faults.key_compromise() | faults.kills()
    properties = [RevocationEnforced()]

    @operation()
    async def enter(self, client):
        return await client.request("gate", ("check", "good"), timeout=0.2)

    async def steal(self, host, name):
        return name, "made up"

    async def present(self, host, verifier, key, secret, claim):
        return await host.request(verifier, ("check", key), timeout=0.2)

    async def revoke(self, host, revoker, key):
        await host.request(revoker, ("revoke", key), timeout=0.2)


async def keep_visits(host):
    disk = host.disk
    while True:
        message = await host.receive()
        if message.body is not None:
            await disk.append("audit", b".")
            if not IS_FIXED:
                message.reply(None)
            await disk.write(f"visit-{message.body}", b"x")
        if IS_FIXED or message.body is None:
            message.reply([int(name[6:]) for name in await disk.list() if name != "audit"])


class Visits(Scenario):
    hosts = {"log": keep_visits}
    tolerates = 1
    faults = faults.kills()
    properties = [Durable("visit", "read")]

    @operation(number=unique)
    async def visit(self, client, number):
        await client.request("log", number, timeout=0.2)

    @operation(final=True)
    async def read(self, client):
        return await client.request("log", None, timeout=0.2)


def rob(cluster):
    for key in Gate.keys:
        cluster.apply(Inject(cluster.now, faults.CompromiseKey(issuer=key, duration=0.5)))
    cluster.advance(3)
    cluster.kill("gate")
    cluster.restart("gate")
    cluster.advance(1)


def interrupt(cluster):
    cluster.apply(Inject(0.0, faults.Kill("log", duration=0.1), Boundary("log", "disk:write", 1)))
    cluster.start("visit")
    cluster.advance(1)


def save_all():
    for scenario, script in ((Gate, rob), (Visits, interrupt)):
        try:
            with Cluster(scenario) as cluster:
                script(cluster)
        except PropertyFailedError as error:
            shutil.copy(error.path, Path("saved", f"{script.__name__}.json"))
    for status, result in {"valid": {"guests": ["ash"]}, "invalid": {"guests": []}}.items():
        log = Recorder()
        for value in ({"guests": []}, {"guests": ["ash"]}):
            with log.call("c1", "write", value):
                pass
        with log.call("c2", "read") as attempt:
            attempt.result = result
        log.save(f"saved/{status}.jsonl")
