"""Sound tests pass strictly, and a fault that can do nothing does not."""
# ruff: noqa: ASYNC240, RUF012

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from killpoint import Scenario, faults, operation
from killpoint.cli import main
from killpoint.properties import UniqueIds


def count_with(prepare, inspect):
    async def serve(host):
        await prepare(host)
        for number in range(10**9):
            message = await host.receive()
            await inspect(host)
            message.reply(number)

    return serve


async def idle(_host):
    pass


async def write_file(host):
    await host.disk.write("cache", b"content")


async def read_disk(host):
    await host.disk.read("cache")


async def read_file(_host):
    Path("cache").read_bytes()


async def write_table(_host):
    with closing(sqlite3.connect("cache")) as database:
        database.execute("CREATE TABLE items (name)")


async def read_table(_host):
    try:
        with closing(sqlite3.connect("cache")) as database:
            database.execute("SELECT * FROM items").fetchall()
    except (sqlite3.Error, UnicodeError):
        pass


class Tickets(Scenario):
    hosts = {"desk": count_with(idle, idle)}
    tolerates = 1
    faults = faults.packets() | faults.pauses()
    properties = [UniqueIds()]

    @operation()
    async def generate(self, client):
        return await client.request("desk", None, timeout=1.0)


class Diskless(Tickets):
    faults = faults.slow_disks()


class ReadsDisk(Tickets):
    hosts = {"desk": count_with(write_file, read_disk)}
    faults = faults.bit_rot()


class ReadsFile(Tickets):
    hosts = {"desk": count_with(write_file, read_file)}
    faults = faults.truncated_files()


class ReadsTable(ReadsDisk):
    hosts = {"desk": count_with(write_table, read_table)}


@pytest.mark.parametrize(
    ("name", "examples", "code"), [("Tickets", 8, 0), ("Diskless", 3, 2), ("ReadsDisk", 2, 0), ("ReadsFile", 2, 0), ("ReadsTable", 2, 0)]
)
def test_a_short_strict_search(name, examples, code, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["explore", f"{__file__}:{name}", f"--examples={examples}", "--seed=1", "--jobs=1", "--strict"]) == code
