"""The story follows a value through statements, and shows the HTTP requests that were sent again."""

import http.client
import json
import socket
from base64 import b64encode
from contextlib import closing, suppress
from types import SimpleNamespace
from typing import ClassVar
from uuid import UUID

import pytest
from wire_traces import Wire, command, done

from killpoint import Call, Scenario, Schedule, operation, unique
from killpoint.explore.explain.items import Items
from killpoint.explore.explain.story import build_story
from killpoint.explore.explain.story.context import Context
from killpoint.explore.explain.story.timeline import choose_steps
from killpoint.explore.explain.table.events import Table
from killpoint.properties import NoDuplicates
from killpoint.report.wire import follow_value, list_entries
from killpoint.report.wire.exchanges import Exchange
from killpoint.sim.session import run


def follow(wire, value, supplied=0):
    exchanges = [entry.exchange for entry in list_entries(wire.events)]
    return [exchanges.index(each) for each in follow_value(exchanges, value, supplied)]


def test_a_value_is_followed_by_the_id_of_its_own_row_and_not_by_an_equal_id():
    statements = [
        ("INSERT INTO jobs (item) VALUES (9) RETURNING id", "INSERT 1: id=2"),
        ("INSERT INTO jobs (item) VALUES (2) RETURNING id", "INSERT 1: id=3"),
        ("DELETE FROM jobs WHERE jobs.id = 2", "DELETE 1"),
        ("DELETE FROM jobs WHERE id IN (1, 2)", "DELETE 2"),
        ("SELECT item FROM jobs LIMIT 2", "no rows"),
        ("DELETE FROM jobs WHERE id = 3", "DELETE 1"),
    ]
    exchanges = [Exchange(text.split()[0], text, keys=("jobs",), result=result) for text, result in statements]
    assert follow_value(exchanges, "2") == [exchanges[1], exchanges[5]]


def test_a_value_that_the_client_stores_as_an_id_is_followed_as_one():
    wire = Wire("postgres").connect("a")
    wire.ask("a", "INSERT INTO jobs (id) VALUES (2)", done("INSERT 0 1"))
    wire.ask("a", "DELETE FROM jobs WHERE id = 2", done("DELETE 1"))
    assert follow(wire, "2") == [0, 1]


def test_a_number_that_was_there_before_the_call_is_not_its_value():
    wire = Wire("redis")
    wire.ask("a", command("SET", "workers", "2"), b"+OK\r\n")
    supplied = len(wire.events)
    wire.ask("a", command("SET", "workers", "2"), b"+OK\r\n")
    wire.ask("a", command("SET", "job", "2"), b"+OK\r\n")
    assert follow(wire, "2", supplied) == [2]


def test_a_job_is_found_in_base64_and_followed_by_its_tag():
    wire = Wire("redis")
    for job in 2, 3:
        body, tag = b64encode(b"[[%d], {}]" % job).decode(), str(UUID(int=job))
        message = json.dumps({"sender": str(UUID(int=0)), "delivery_mode": 2, "body": body, "tag": tag})
        wire.ask("a", command("LPUSH", "queue", message), b":2\r\n")
        wire.ask("b", command("HDEL", "unacked", tag), b":1\r\n")
    assert follow(wire, "2") == [0, 1]


def test_the_last_write_of_a_lost_item_ranks_first():
    wire = Wire("redis")
    for verb in "SADD", "SREM", "SADD", "RPUSH", "SREM", "SISMEMBER":
        wire.ask("a", command(verb, "due", "job-1"), b":1\r\n")
    record = SimpleNamespace(trace=wire.events, failure=None, history=SimpleNamespace(operations=[]), strikes=(), logs=())
    record.schedule = Schedule("wire", 0, ())
    context = Context(record, wire.events, frozenset(), Items(("job-1",), lost=("job-1",)), Table())
    steps = choose_steps(context, None, is_complete=False)
    assert [row.text for row in steps if row.rank == 1] == ["SREM due job-1"]


def serve(_host):
    items = []
    with socket.create_server(("", 80)) as listener:
        while True:
            with listener.accept()[0] as peer:
                items.append(int(peer.recv(999).split()[1][1:]))
                if len(items) > 1:
                    peer.sendall(b"HTTP/1.0 200 OK\r\n\r\n%a" % items)


class Retries(Scenario):
    hosts: ClassVar = {"web": serve}
    properties = (NoDuplicates("add"),)

    @operation(item=unique)
    def add(self, _client, item):
        while True:
            with suppress(ConnectionError), closing(http.client.HTTPConnection("web")) as connection:
                connection.request("POST", f"/{item}")
                return tuple(json.load(connection.getresponse()))


@pytest.mark.medium
def test_both_attempts_of_a_request_are_in_the_story():
    record = run(Schedule("retries", 1, (Call(0.1, "c1", "add", {"item": 7}),)), Retries)
    assert [row.summarize() for row in build_story(record, Retries).rows if row.kind == "request"] == [
        "to web: POST /7 no answer yet",
        "to web: POST /7 (attempt 2) -> 200 OK  [7, 7]",
    ]
