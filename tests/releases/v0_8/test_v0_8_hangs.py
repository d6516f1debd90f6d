"""`NoHang` fails a system that a fault stops for good, and excuses a call that also fails without faults."""
# ruff: noqa: RUF012

import socket
import socketserver

import pytest
import trio

from killpoint import Scenario, Unknown, faults, operation
from killpoint.cli import main


async def export_under_a_lock(host):
    while True:
        message = await host.receive()
        lock = f"{message.body}.lock"
        if message.body == "deleted":
            message.reply("status 404")
        elif await host.disk.exists(lock):
            message.reply("status 423")
        else:
            await host.disk.write(lock, b"1")
            await trio.sleep(0.05)
            await host.disk.remove(lock)
            message.reply("done")


async def remove_locks_first(host):
    for name in await host.disk.list():
        await host.disk.remove(name)
    await export_under_a_lock(host)


async def limit_the_rate(host):
    served = -1.0
    while True:
        message = await host.receive()
        if trio.current_time() - served < 0.5:
            message.reply("status 429")
        else:
            served = trio.current_time()
            message.reply("done")


async def export(client, tenant):
    reply = await client.request("web", tenant, timeout=1.0)
    if reply != "done":
        raise Unknown(reply)


class Tenants(Scenario):
    hosts = {"web": remove_locks_first}
    faults = faults.kills()

    @operation(tenant=["ash", "birch"])
    async def export(self, client, tenant):
        await export(client, tenant)


class StaleLock(Tenants):
    hosts = {"web": export_under_a_lock}


class RateLimit(Tenants):
    hosts = {"web": limit_the_rate}


class DeletedTenant(Tenants):
    @operation(tenant=["ash", "birch", "deleted"])
    async def export(self, client, tenant):
        await export(client, tenant)


class StaleLockBesideAnExcuse(DeletedTenant):
    hosts = {"web": export_under_a_lock}


class Echo(socketserver.StreamRequestHandler):
    def handle(self):
        try:
            for line in self.rfile:
                self.wfile.write(line)
        except OSError:
            return


class EchoServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = True


def echo(_host):
    EchoServer(("", 7000), Echo).serve_forever(60)


class Reconnects(Scenario):
    hosts = {"echo": echo}
    faults = faults.kills()
    clients_under_test = True
    drops_broken_links = True

    @operation()
    def ping(self, client):
        try:
            if "link" not in client.memory:
                client.memory["link"] = socket.create_connection(("echo", 7000), timeout=0.5)
            client.memory["link"].sendall(b"\n")
            if not client.memory["link"].recv(1):
                raise ConnectionResetError
        except OSError as error:
            if self.drops_broken_links and "link" in client.memory:
                client.memory.pop("link").close()
            raise Unknown("no connection") from error


class NeverReconnects(Reconnects):
    drops_broken_links = False


class GivesUp(Scenario):
    hosts = {"web": remove_locks_first}
    faults = faults.kills()
    patience = 1.0

    @operation(timeout=30, must_end=True)
    async def export(self, client):
        await client.request("web", "ash", timeout=self.patience)


class WaitsTooLong(GivesUp):
    patience = 3600.0


@pytest.fixture
def explore(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    return lambda name, examples: main(["explore", f"{__file__}:{name}", f"--examples={examples}", "--seed=1", "--jobs=1"])


@pytest.mark.parametrize("name", ["Tenants", "RateLimit", "DeletedTenant", "Reconnects", "GivesUp"])
def test_a_system_that_recovers_passes(explore, name):
    assert explore(name, 10) == 0


@pytest.mark.parametrize("name", ["StaleLock", "StaleLockBesideAnExcuse", "NeverReconnects", "WaitsTooLong"])
def test_a_lasting_stall_fails(explore, capsys, name):
    assert explore(name, 100) == 1
    assert "NoHang fails" in capsys.readouterr().out
