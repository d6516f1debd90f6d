"""A report follows each request across tasks, threads, queues, sockets and hosts."""

import asyncio
import importlib
import json
import queue
import re
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import dropwhile, islice, takewhile
from wsgiref.simple_server import make_server

import pytest
import trio

import killpoint
from killpoint import KeyTheft, Scenario, faults, operation, unique
from killpoint.cli import main
from killpoint.explore.explain.failure import explain_failure
from killpoint.explore.explain.table import budget
from killpoint.explore.explain.table.values import Values
from killpoint.explore.explain.trees.rows import STORY_STEPS
from killpoint.explore.explain.wrong_answer import find_wrong_answer
from killpoint.properties import KeyValue, Linearizable, Register, RevocationEnforced
from killpoint.report.answers.text import describe_step
from killpoint.report.failures.timeline_html import failure_html
from killpoint.sim import codec
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

WRITE_AND_READ = Call(0.1, "c1", "write", {"value": 7001}), Call(0.5, "c2", "read", {})


def play(scenario, *actions):
    return killpoint.Run(run(Schedule("test", 1, actions or WRITE_AND_READ), scenario, trace=True), scenario)


def explain(scenario, *actions):
    report = explain_failure(play(scenario, *actions).record, scenario)
    assert not report.warnings
    assert not report.story.notes  # the traced run was the identical run
    return report


def list_requests(story):
    return [row for row in story.requests if row.kind in ("call", "request")]


def list_steps(story, text):
    """Return the rows below the only call or request with a text."""
    [row] = [row for row in list_requests(story) if text in row.text and (row.kind == "request" or text == row.text)]
    later = dropwhile(lambda each: each is not row, story.requests)
    return list(takewhile(lambda each: each.depth > row.depth, islice(later, 1, None)))


def list_functions(story, text):
    return {row.source.function for row in list_steps(story, text) if row.kind == "function"}


def forget(value):
    return f"stored {value}"


def look_up():
    return None


def serve(body):
    return look_up() if body == "get" else forget(body)


class Box(Scenario):
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("db", value, timeout=1)

    @operation()
    async def read(self, client):
        return await client.request("db", "get", timeout=1)


def with_host(program, base=Box, **settings):
    return type("Planted", (base,), {"hosts": {"db": program}, **settings})


async def trio_task(host):
    async def handle(message):
        await trio.sleep(0.6 if message.body != "get" else 0.3)
        serve(message.body)

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            nursery.start_soon(handle, message)
            message.reply(None)


async def trio_channel(host):
    async def work(receiver):
        async for message in receiver:
            message.reply(serve(message.body))

    sender, receiver = trio.open_memory_channel(0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(work, receiver)
        while True:
            await sender.send(await host.receive())


async def asyncio_queue(host):
    async def work():
        while True:
            message = await jobs.get()
            message.reply(await asyncio.to_thread(serve, message.body))

    jobs = asyncio.Queue()
    async with asyncio.TaskGroup() as group:
        group.create_task(work())
        while True:
            await jobs.put(await host.receive())


def new_thread(host):
    while True:
        threading.Thread(target=lambda message: message.reply(serve(message.body)), args=(host.receive(),)).start()


def thread_queue(host):
    def work():
        while True:
            message = jobs.get()
            message.reply(serve(message.body))

    jobs = queue.Queue()
    threading.Thread(target=work, daemon=True).start()
    while True:
        jobs.put(host.receive())


def thread_pool(host):
    with ThreadPoolExecutor(1) as pool:
        while True:
            message = host.receive()
            message.reply(pool.submit(serve, message.body).result())


@pytest.mark.parametrize("program", [trio_channel, asyncio_queue, new_thread, thread_queue, thread_pool])
def test_work_that_is_handed_on_stays_with_its_request(program):
    story = explain(with_host(program, loop="asyncio" if program is asyncio_queue else "trio")).story
    assert list_functions(story, "7001") & {"forget", "look_up"} == {"forget"}
    assert list_functions(story, "get") & {"forget", "look_up"} == {"look_up"}


def test_a_task_keeps_its_request_while_its_creator_takes_another():
    rows = play(with_host(trio_task, properties=(), run_for=2.0)).ask("trace", "write")
    steps = [row["step"].strip() for row in rows]
    assert "forget(value=7001)" in steps
    assert "look_up()" not in steps


class Lines(Box):
    def ask(self, text):
        with socket.create_connection(("db", 9000), timeout=1) as link:
            link.sendall(text[:2].encode())
            link.sendall(f"{text[2:]}\n".encode())
            return json.loads(link.makefile().readline())

    @operation(value=unique)
    def write(self, client, value):
        self.ask(str(value))

    @operation()
    def read(self, client):
        return self.ask("get")


def answer_line(line):
    return json.dumps(serve(line.decode().strip())).encode() + b"\n"


def blocking_socket(_host):
    with socket.create_server(("", 9000)) as listener:
        while True:
            with listener.accept()[0] as link:
                link.sendall(answer_line(link.makefile("rb").readline()))


def asyncio_stream(_host):
    async def handle(reader, writer):
        await asyncio.sleep(0.05)  # the data is buffered before it is awaited
        writer.write(answer_line(await reader.readline()))

    async def listen():
        await (await asyncio.start_server(handle, "0.0.0.0", 9000)).serve_forever()

    asyncio.run(listen())


def asyncio_protocol(_host):
    class Waking(asyncio.Protocol):
        def connection_made(self, transport):
            self.data, self.line = b"", asyncio.get_running_loop().create_future()
            self.task = asyncio.create_task(self.handle(transport))

        def data_received(self, data):
            self.data += data
            if self.data.endswith(b"\n"):
                self.line.set_result(self.data)

        async def handle(self, transport):
            transport.write(answer_line(await self.line))

    async def listen():
        await (await asyncio.get_running_loop().create_server(Waking, "0.0.0.0", 9000)).serve_forever()

    asyncio.run(listen())


@pytest.mark.parametrize("program", [blocking_socket, asyncio_stream, asyncio_protocol])
def test_a_read_from_a_socket_belongs_to_its_write(program):
    story = explain(with_host(program, Lines)).story
    assert list_functions(story, "7001") & {"forget", "look_up"} == {"forget"}
    assert list_functions(story, "get") & {"forget", "look_up"} == {"look_up"}
    assert [row.outcome for row in story.requests if row.kind == "request"] == ['-> "stored 7001"', "-> null"]


def test_a_datagram_is_paired_with_its_answer():
    def listen(_host):
        with socket.socket(type=socket.SOCK_DGRAM) as port:
            port.bind(("", 9000))
            while True:
                data, sender = port.recvfrom(100)
                port.sendto(answer_line(data), sender)

    def ask(_self, text):
        with socket.socket(type=socket.SOCK_DGRAM) as port:
            port.sendto(text.encode(), ("db", 9000))
            return json.loads(port.recv(100))

    story = explain(with_host(listen, Lines, ask=ask)).story
    assert "forget" in list_functions(story, "7001")
    assert list_requests(story)[-1].outcome == "-> null"


def test_a_call_that_reads_the_answer_to_another_says_so():
    def listen(_host):
        with socket.create_server(("", 9000)) as listener, listener.accept()[0] as link:
            for line in link.makefile("rb"):
                time.sleep(0.2)
                link.sendall(answer_line(line))

    def ask(client, text, timeout):
        if "link" not in client.memory:
            client.memory["link"] = socket.create_connection(("db", 9000))
        link = client.memory["link"]
        link.settimeout(timeout)
        link.sendall(f"{text}\n".encode())
        return json.loads(link.recv(100))

    class Reusing(Box):
        hosts = {"db": listen}  # noqa: RUF012

        @operation(value=unique)
        def write(self, client, value):
            ask(client, value, 0.1)

        @operation()
        def read(self, client):
            return ask(client, "get", 1)

    story = explain(Reusing, WRITE_AND_READ[0], Call(0.5, "c1", "read", {})).story
    [read] = [row for row in list_steps(story, "read()") if row.kind == "read"]
    assert read.text == 'reads "stored 7001", the answer to 7001 of 0.102 s'


async def replica(host):
    while True:
        message = await host.receive()
        message.reply(forget(message.body))


async def coordinator(host):
    while True:
        message = await host.receive()
        for name in ("r1", "r2", "r3") if message.body != "get" else ():
            with trio.move_on_after(0.05):
                await host.request(name, message.body, timeout=1)
        message.reply(None)


class Replicated(Box):
    hosts = {"db": coordinator, **dict.fromkeys(("r1", "r2", "r3"), replica)}  # noqa: RUF012
    tolerates = 1


def test_a_tree_has_the_requests_of_a_request_with_their_losses():
    story = explain(Replicated, Inject(0.05, faults.Kill("r3", duration=2)), *WRITE_AND_READ).story
    rows = [(row.host, row.outcome) for row in story.requests if row.sender == "db"]
    assert rows == [("r1", "-> 'stored 7001'"), ("r2", "-> 'stored 7001'"), ("r3", "lost (host down)")]


def test_a_request_that_arrives_during_a_recovery_has_its_functions():
    story = explain(Replicated, WRITE_AND_READ[0], Inject(0.4, faults.Kill("db", duration=0.1005)), WRITE_AND_READ[1]).story
    [answer] = [step for step in list_steps(story, "'get'") if step.kind == "answer"]
    assert answer.text == "answers c2 None"


def test_a_background_change_that_a_request_reads_gets_a_row():
    def expire(table):
        table.clear()

    async def cache(host):
        table = {}
        while True:
            message = await host.receive()
            if message.body == "tick":
                expire(table)
            elif message.body != "get":
                table["value"] = message.body
            message.reply(table.get("value"))

    async def ticker(host):
        while True:
            await trio.sleep(0.06)
            await host.request("db", "tick", timeout=1)

    story = explain(type("Expiring", (Box,), {"hosts": {"db": cache, "clock": ticker}})).story
    assert "table loses {'value': 7001}" in [row.text for row in list_steps(story, "tick")]
    assert "expire" in list_functions(story, "tick")
    assert f"Left out: {story.other_requests} other requests." in failure_html(story)


def test_a_forgery_shows_the_revocation_on_the_accepting_host():
    async def gate(host):
        revoked = set()
        while True:
            message = await host.receive()
            verb, key = message.body
            if verb == "revoke" and host.name != "g1":
                revoked.add(key)
            message.reply(key not in revoked)

    class Gates(KeyTheft):
        hosts = dict.fromkeys(("g1", "g2"), gate)
        properties = (RevocationEnforced(),)

        async def steal(self, host, name):
            return "k1", None

        async def present(self, host, verifier, key, secret, claim):
            return await host.request(verifier, ("check", key), timeout=1)

        async def revoke(self, host, revoker, key):
            await host.request(revoker, ("revoke", key), timeout=1)

    report = explain(Gates, Inject(0.1, faults.CompromiseKey("key", duration=0.1)))
    rows = [(row.host, row.text, row.outcome) for row in list_requests(report.story)]
    assert ("g1", "('revoke', 'k1')", "-> True") in rows
    assert rows[-1] == ("g1", "('check', 'k1')", "-> True")
    assert find_wrong_answer(report.record).host == "g1"


async def journal(host):
    counts = {"requests": 0}
    while True:
        message = await host.receive()
        counts["requests"] += 1
        await host.disk.append("log", b"<b>")
        with suppress(ValueError):
            int("none")
        message.reply(log_in("hunter2-Xk29fjq81Lm", "<i>"))


def log_in(password, markup):
    return None


class Journal(Box):
    hosts = dict.fromkeys(["db"], journal)


def test_the_question_has_functions_changes_and_disk_operations_without_secrets():
    played = play(Journal)
    table = played.ask("trace")
    assert [row["kind"] for row in table if row["kind"] in ("call", "request")] == ["call", "request"] * 2
    for part in ("counts['requests'] 1 -> 2", "disk append log, 3 bytes", "markup='<i>'", "answers c2 None"):
        assert part in str(table)
    page = played.explain()._repr_html_()
    assert "markup=&#x27;&lt;i&gt;&#x27;" in page
    assert "Xk29fjq81Lm" not in str(table) + page + repr(played.explain().story.requests)


@pytest.mark.parametrize("subject", ["read", "c2", 2])
def test_the_question_takes_an_operation_a_client_or_an_id(subject):
    assert [row["step"] for row in play(Journal).ask("trace", subject, depth=1)] == ["read()"]


def test_the_question_names_the_nearest_operation():
    with pytest.raises(ValueError, match="no operation or client 'raed' made a call; the nearest names are 'read'"):
        play(Journal).ask("trace", "raed")


def test_the_command_prints_typed_rows(tmp_path, capsys):
    codec.write(tmp_path / "run.json", Schedule(f"{__file__}:Journal", 1, WRITE_AND_READ))
    assert main(["ask", str(tmp_path / "run.json"), "trace", "--host", "db", "--since", "0.4", "--json"]) == 0
    rows = json.loads(capsys.readouterr().out)["rows"]
    assert [(row["type"], row["sender"], row["text"]) for row in rows if row["kind"] == "request"] == [("trace", "c2", "'get'")]


def test_a_request_whose_steps_exceed_the_limit_says_so(monkeypatch):
    monkeypatch.setattr(budget, "WORK", 5)
    story = explain(Journal).story
    assert list_requests(story)[-1].outcome == "-> None"
    assert "some requests lack their functions" in story.request_notes[0]


def pooled_connection(host):
    def handle(message):
        connection = pool.get()
        result = serve(message.body)
        pool.put(connection)
        message.reply(result)

    pool = queue.LifoQueue()
    pool.put(object())
    while True:
        threading.Thread(target=handle, args=(host.receive(),)).start()


def test_a_connection_from_a_pool_does_not_bring_the_request_of_its_last_user():
    story = explain(with_host(pooled_connection)).story
    assert list_functions(story, "7001") & {"forget", "look_up"} == {"forget"}
    assert list_functions(story, "get") & {"forget", "look_up"} == {"look_up"}


def test_an_inbox_passes_on_an_older_cause_while_a_request_is_open():
    async def actor(host):
        async def tick():
            await trio.sleep(0.2)
            await sender.send(None)

        async def work():
            async for message in receiver:
                if message is None:
                    look_up()
                elif message.body == "get":
                    message.reply(None)
                else:
                    nursery.start_soon(answer_late, message)

        async def answer_late(message):
            await trio.sleep(0.2)
            message.reply(forget(message.body))

        sender, receiver = trio.open_memory_channel(5)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(work)
            nursery.start_soon(tick)
            while True:
                await sender.send(await host.receive())

    assert list_functions(explain(with_host(actor)).story, "7001") & {"forget", "look_up"} == {"forget"}


def test_a_call_that_ends_after_the_violation_is_not_said_to_hang():
    async def slow(host):
        async def handle(message):
            await trio.sleep(0.4 if message.body == 7002 else 0)
            message.reply(None)

        async with trio.open_nursery() as nursery:
            while True:
                nursery.start_soon(handle, await host.receive())

    story = explain(with_host(slow), WRITE_AND_READ[0], Call(0.4, "c1", "write", {"value": 7002}), WRITE_AND_READ[1]).story
    rows = [row for row in list_requests(story) if "7002" in row.text]
    assert [row.outcome for row in rows] == ["has not ended yet", "no answer yet"]
    assert "did not end" not in repr(rows)


def test_joined_rows_do_not_spread_the_requests_of_one_host_over_all():
    async def repeating(host):
        while True:
            message = await host.receive()
            for name in ("r1", "r1", "r1", "r2") if message.body != "get" else ():
                await host.request(name, message.body, timeout=1)
            message.reply(None)

    explained = play(type("Repeating", (Box,), {"hosts": {**Replicated.hosts, "db": repeating}})).explain()
    assert [(row.host, row.count) for row in explained.story.requests if row.sender == "db"] == [("r1", 3), ("r2", 1)]
    assert "(3 in all)" in explained._repr_html_()


def test_the_trees_of_a_story_are_the_answer_to_trace():
    played = play(Journal)
    assert [describe_step(row) for row in played.explain().story.requests] == [row["step"] for row in played.ask("trace")]


@pytest.fixture
def framework(tmp_path, monkeypatch):
    """Return an installed package whose `handle` makes 200 calls."""
    folder = tmp_path / "site-packages"
    folder.mkdir()
    source = "def double(number):\n    return 2 * number\ndef handle():\n    for number in range(200):\n        double(number)\n"
    (folder / "tinyframework.py").write_text(source)
    monkeypatch.syspath_prepend(folder)
    yield importlib.import_module("tinyframework")
    del sys.modules["tinyframework"]


def test_a_story_copies_only_the_values_of_a_package_that_it_shows(framework, monkeypatch):
    async def program(host):
        while True:
            message = await host.receive()
            framework.handle()
            message.reply(None)

    def take(self, value, name=""):
        if name == "number":
            copied.add(value)
        return real_take(self, value, name)

    copied, real_take = set(), Values.take
    monkeypatch.setattr(Values, "take", take)
    steps = list_steps(explain(with_host(program)).story, "7001")
    shown = [(row.text, row.outcome) for row in steps if row.text.startswith("double")]
    assert len(shown) > 50
    assert shown == [(f"double(number={number})", f"-> {2 * number}") for number in range(len(shown))]
    assert max(copied) < STORY_STEPS


def test_a_parameter_whose_name_is_a_known_secret_is_shown_once():
    def look(q8Zr2LmX0pVb7TnK):
        return q8Zr2LmX0pVb7TnK

    async def program(host):
        settings = {"api_token": "q8Zr2LmX0pVb7TnK"}
        while True:
            (await host.receive()).reply(look(None) and settings["api_token"])

    [row] = [row for row in list_steps(explain(with_host(program)).story, "7001") if "look(" in row.text]
    assert re.search(r"look\(\*{3}\w{4}=None\)", row.text), row.text


def test_a_request_keeps_the_requests_that_follow_its_first_steps():
    async def busy(host):
        while True:
            message = await host.receive()
            for number in range(100):
                forget(number)
            message.reply(await host.request("r1", "late", timeout=1) and None)

    rows = explain(type("Busy", (Box,), {"hosts": {"db": busy, "r1": replica}})).story.requests
    assert [row.text for row in rows if row.kind == "remark" or row.sender == "db"] == ["... more steps", "'late'"] * 2


def test_a_story_has_only_the_first_and_the_last_requests_of_a_long_tree():
    async def polling(host):
        while True:
            message = await host.receive()
            for number in range(100 if message.body == "get" else 0):
                await host.request("r1", number, timeout=1)
            message.reply(None)

    story = explain(type("Polling", (Box,), {"hosts": {"db": polling, "r1": replica}})).story
    polls = [int(row.text) for row in story.requests if row.sender == "db"]
    assert polls == [*range(59), *range(90, 100)]
    assert story.other_requests == 31


@pytest.mark.parametrize("question", [("calls", "log_in"), ("lines", "log_in"), ("writes", "log"), ("errors",)])
def test_every_question_gives_the_request_that_caused_a_row(tmp_path, capsys, question):
    codec.write(tmp_path / "run.json", Schedule(f"{__file__}:Journal", 1, WRITE_AND_READ))
    assert main(["ask", str(tmp_path / "run.json"), *question, "--json"]) == 0
    first = json.loads(capsys.readouterr().out)["rows"][0]
    assert first["cause"] == next(event.index for event in play(Journal).record.trace if event.kind == "send")


def test_a_refused_reply_is_not_the_answer():
    async def retrying(host):
        while True:
            message = await host.receive()
            with suppress(Exception):
                host.send("nobody", None)
            message.reply(None)

    rows = play(with_host(retrying)).ask("trace", "read")
    assert [row["step"].strip() for row in rows if row["kind"] in ("request", "answer")] == ["from c2: 'get'", "answers c2 None"]


def test_the_report_of_an_untraced_run_has_the_wrong_answer():
    report = explain_failure(run(Schedule("test", 1, WRITE_AND_READ), Journal), Journal)
    assert [row.text for row in report.story.rows if row.kind == "request" and not row.is_context] == ["'get'"]


def test_a_question_lets_a_host_import_a_submodule_called_stdout(tmp_path, monkeypatch):
    (tmp_path / "log_targets").mkdir()
    (tmp_path / "log_targets" / "stdout.py").write_text("LEVEL = 3")
    monkeypatch.syspath_prepend(tmp_path)

    def load_level(_host):
        try:
            return importlib.import_module("log_targets.stdout").LEVEL
        finally:
            sys.modules.pop("log_targets.stdout", None)
            sys.modules.pop("log_targets", None)

    played = play(
        type("Logging", (Scenario,), {"hosts": {"db": load_level}, "run_for": 0.1}), Inject(0.05, faults.Pause("db", duration=0.01))
    )
    assert "-> 3" in str(played.ask("trace", host="db"))
    assert not played.ask("errors")


def test_a_call_that_crashes_its_client_shows_the_exception():
    class Auditing(Journal):
        @operation()
        async def read(self, client):
            raise AssertionError(await client.request("db", "get", timeout=1))

    [read] = [row for row in explain(Auditing).story.requests if row.text == "read()"]
    assert read.outcome == "raised AssertionError(None)"


def test_the_evidence_has_a_call_with_two_arguments_once():
    class Table(Scenario):
        hosts = dict.fromkeys(["db"], journal)
        properties = (Linearizable(KeyValue()),)

        @operation(key=["k"], value=unique)
        async def put(self, client, key, value):
            await client.request("db", (key, value), timeout=1)

        @operation(key=["k"])
        async def get(self, client, key):
            return await client.request("db", key, timeout=1)

    lines = explain(Table, Call(0.1, "c1", "put", {"key": "k", "value": 1}), Call(0.5, "c2", "get", {"key": "k"})).lines(None)
    assert sum(line.startswith("    c1 put(") for line in lines) == 1


def test_a_secret_at_the_start_of_a_string_in_a_message_is_masked():
    async def issuing(host):
        while True:
            (await host.receive()).reply(("issued", f"token={'70GGfn39dK72iT'[::-1]}"))

    rows = repr(explain(with_host(issuing)).story.requests)
    assert "token=***" in rows
    assert "Kd93nfGG07" not in rows


def test_the_work_for_a_recovery_probe_is_no_part_of_the_last_unanswered_request():
    async def stuck(host):
        async def handle(message):
            await trio.sleep_forever()

        async with trio.open_nursery() as nursery:
            message = await host.receive()
            message.reply(None)
            while True:
                nursery.start_soon(handle, await host.receive())

    rows = play(with_host(stuck)).ask("trace", "read")
    assert [(row["time"], row["count"]) for row in rows if "handle(" in row["step"]] == [(pytest.approx(0.501), 1)]


def test_a_tree_has_the_functions_of_an_http_client_only_if_they_lead_to_a_request():
    def web(host):
        def answer(environ, respond):
            respond("200 OK", [])
            return [b"null"]

        make_server("", 80, answer).serve_forever()

    class Web(Scenario):
        hosts = dict.fromkeys(["db"], web)

        @operation()
        def read(self, client):
            return client.http.get("http://db/").json()

    rows = play(Web, Call(0.5, "c2", "read", {})).ask("trace", "read")
    above = list(takewhile(lambda row: row["kind"] != "request", rows))
    indents = [len(row["step"]) - len(row["step"].lstrip()) for row in above]
    assert indents == sorted(set(indents))  # each row is the only child of the one before it
    assert any("answer(" in row["step"] for row in rows)
