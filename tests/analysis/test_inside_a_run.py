"""Look inside a run: changes, nested objects, source lines, and the results of a search."""

import linecache
import sqlite3
import subprocess
import sys
from contextlib import closing
from typing import ClassVar

import msgspec
import pytest

from killpoint import Cluster, Run, Scenario, faults, load, operation, planted


class Log:
    def __init__(self, node):
        self.node = node
        self.records = []

    def add(self, word):
        self.records.append({"word": word})


class Node:
    def __init__(self):
        self.log = Log(self)


def answer(message, word):
    message.reply(word)


async def store(host):
    node = Node()
    host.observe(role="leader")
    while True:
        message = await host.receive()
        node.log.add(message.body)
        with open("draft", "w") as file:  # noqa: ASYNC230, PTH123
            file.write(message.body)
        answer(message, "stored")


async def greet(host):
    answer(await host.receive(), "hello")


async def refuse(host):
    answer(await host.receive(), "no")


class Store(Scenario):
    hosts: ClassVar = {"n1": store}
    roles = ("leader",)

    @operation()
    async def put(self, client):
        return await client.request("n1", "<script>", timeout=1.0)


class Greets(Store):
    hosts: ClassVar = {"n1": greet}
    roles = ()
    mutants = planted(__name__, "Refuses")


class Refuses(Greets):
    hosts: ClassVar = {"n1": refuse}


def put_once(scenario=Store, fault=None):
    with Cluster(scenario) as cluster:
        cluster.call("put")
        if fault is not None:
            cluster.inject(fault)
        return cluster.finish()


@pytest.mark.parametrize("name", ["records", "self.records", "Log.records"])
def test_a_passing_run_lists_changes_with_their_lines(name):
    created, added = put_once().changes_of(name)
    assert (created["value"], added["value"]) == ("[]", "[{'word': '<script>'}]")
    assert added["source"].endswith(" add")
    assert added["callers"].endswith(" store")


def test_the_changes_of_a_file_have_the_written_data():
    run = put_once()
    (written,) = [row for row in run.changes_of("draft") if row["value"]]
    assert written["value"] == b"<script>"
    assert written["source"].endswith(" store")
    assert not run.changes_of("draft", host="c1")


@pytest.mark.parametrize("kind", [faults.Kill, faults.PowerLoss])
def test_a_death_is_among_the_changes_and_the_failovers(kind):
    run = put_once(fault=kind(target="n1", duration=0.25))
    assert [row["name"] for row in run.changes_of("records")] == ["Log.records", "Log.records", None, "Log.records"]
    (failover,) = run.failovers
    assert failover["seconds"] == pytest.approx(0.25, abs=0.01)


def test_unknown_names_are_answered_with_the_nearest():
    run = put_once()
    with pytest.raises(LookupError, match="nearest names are 'records'"):
        run.changes_of("recods")
    with pytest.raises(KeyError, match="there is no host 'n9'"):
        run.changes_of("records", host="n9")


def test_nothing_is_taken_from_a_run_that_differs():
    run = Run(msgspec.structs.replace(put_once().record, digest="0"), Store)
    with pytest.raises(RuntimeError, match="did not repeat"):
        run.changes_of("records")
    with pytest.warns(RuntimeWarning, match="did not repeat"):
        assert not any(event.source for event in run.trace)


def test_nested_objects_open_despite_a_cycle():
    (task,) = put_once().at(9).hosts["n1"].tasks
    assert task.frames[0].variables["node.log.records[0]['word']"] == "'<script>'"
    assert ".records" in task._repr_html_()
    assert "<script>" not in task._repr_html_()
    with pytest.raises(KeyError, match=r"nearest names are node\.log\.records"):
        task.frames[0].variables["node.log.recods"]


def test_events_have_source_lines():
    trace = put_once().trace
    events = {event.kind: event for event in trace if event.host == "n1"}
    assert [frame.function for frame in events["send"].stack] == ["answer", "store"]
    source = events["send"].source
    assert linecache.getline(source.file, source.line).strip() == "message.reply(word)"
    assert str(source) in str(trace)
    assert events["deliver"].source is None


def test_diff_names_the_callers_of_a_shared_function():
    run = put_once(Greets)
    a, b = str(run.diff(run.with_mutant("refuses"))).split("The stacks part at:\n")[1].splitlines()[:2]
    assert "in greet:" in a
    assert "in refuse:" in b


def test_load_refuses_another_database(tmp_path):
    with closing(sqlite3.connect(tmp_path / "other.db")) as database:
        database.execute("CREATE TABLE other (value)")
    with pytest.raises(ValueError, match="holds no results"):
        load(tmp_path / "other.db")


@pytest.mark.slow
def test_load_opens_the_results_of_a_search(tmp_path):
    words = "explore civictrust --mutant no-request-dedup --seed 1 --examples 20 --jobs 1 --results results.db"
    subprocess.run([sys.executable, "-m", "killpoint", *words.split()], cwd=tmp_path, capture_output=True, check=False)
    results = load(tmp_path / "results.db")
    assert results.schedules == 20
    run = results.run(0)
    assert run.identical
    assert run.failure.reason == results.failures[0]["reason"]
    with pytest.raises(IndexError, match="no row 20"):
        results.run(20)
