"""A schedule may ask for another number of hosts and clients than its scenario has, and then runs on them everywhere."""

import re
from pathlib import Path

import pytest

from killpoint import Client, Host, Scenario, operation, planted
from killpoint.real.run import run_for_real
from killpoint.sim import codec
from killpoint.sim.scenario import CLIENTS, HOSTS, ScenarioError
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run


async def node(host: Host) -> None:
    """Reply with the names of this host and its peers."""
    while True:
        (await host.receive()).reply((host.name, *host.peers))


async def guest(host: Host) -> None:
    """The program of a host that joins later."""
    await node(host)


class Row(Scenario):
    """A coordinator and numbered workers."""

    hosts = dict.fromkeys(("boss", "w01", "w02"), node)
    spares = dict.fromkeys(("w03",), guest)
    clients = 1
    calm = 0.2
    mutants = planted(__name__, "LazyRow")

    @operation()
    async def ask(self, client: Client) -> object:
        """Ask the last server for the names of all hosts."""
        return await client.request(client.servers[-1], "who", timeout=1.0)


class LazyRow(Row):
    """The same, under another name."""


def asked(**settings: int) -> Schedule:
    """Return a schedule with one call, by the last of ten clients."""
    settings = {"hosts": 5, "clients": 10, **settings}
    return Schedule("row", 1, (Call(0.5, "c10", "ask"),), settings={HOSTS: settings["hosts"], CLIENTS: settings["clients"]})


def test_added_hosts_continue_the_numbering_and_spares_follow() -> None:
    larger = Row.sized(5)
    assert [*larger.hosts] == ["boss", "w01", "w02", "w03", "w04"]
    assert set(larger.hosts.values()) == {node}
    assert larger.spares == {"w05": guest}
    assert [*Row.sized(2).hosts] == ["boss", "w01"]
    assert larger.client_names() == ("c1",)


def test_the_same_size_is_the_same_class() -> None:
    assert Row.sized() is Row.sized(3, 1) is Row
    assert Row.sized(5, 10) is Row.sized(5, 10)


def test_a_mutant_has_the_size_as_well() -> None:
    lazy = Row.sized(4).mutant("lazy-row")
    assert issubclass(lazy, LazyRow)
    assert [*lazy.hosts] == ["boss", "w01", "w02", "w03"]


def test_a_run_has_the_size_that_its_schedule_asks_for_and_keeps_it() -> None:
    record = run(asked(), Row)
    (operation,) = record.history.operations
    assert operation.result == ("w04", "boss", "w01", "w02", "w03")
    assert record.schedule.settings == {HOSTS: 5, CLIENTS: 10}
    assert run(record.schedule, Row).digest == run(record.schedule, Row.sized(5, 10)).digest == record.digest


def test_a_file_carries_the_size(tmp_path: Path) -> None:
    codec.write(tmp_path / "row.json", asked())
    larger = Row.fitted(codec.header(tmp_path / "row.json").settings)
    assert codec.read(tmp_path / "row.json", larger).schedule == asked()


@pytest.mark.smoke
@pytest.mark.real_time
def test_real_processes_find_the_same_cluster(tmp_path: Path) -> None:
    record = run_for_real(asked(), Row, tmp_path / "run", reference=f"{__file__}:Row")
    (operation,) = record.history.operations
    assert operation.result == ("w04", "boss", "w01", "w02", "w03")


@pytest.mark.parametrize("size", [0, -3, 2.5, "five", True, 10**9])
def test_an_invalid_size_is_refused(size: object) -> None:
    with pytest.raises(ScenarioError, match=re.escape(f"cluster.hosts is a whole number from 1 to 10,000, and not {size!r}")):
        Row.fitted({HOSTS: size})


def test_hosts_without_numbers_cannot_be_continued() -> None:
    named = type("Named", (Row,), {"hosts": {"left": node, "right": node}, "spares": {}})
    with pytest.raises(ScenarioError, match="'right' does not end in a number; override `sized`"):
        named.sized(3)
    taken = type("Taken", (Row,), {"hosts": {"c0": node}, "spares": {}})
    with pytest.raises(ScenarioError, match="'c1' is already in use"):
        taken.sized(2)
