"""A failure is told once, in one timeline whose steps are chosen by the data that went wrong."""

import importlib
import logging
import pickle
import queue
import re
import socket
import sys
import threading
import time
from contextlib import suppress
from textwrap import dedent

import pytest
import trio
from browser import asked, needs_browser

import killpoint
from killpoint import Scenario, faults, operation, unique
from killpoint.explore.crashes.script import load_script
from killpoint.explore.explain.failure import explain_failure
from killpoint.explore.explain.story import facts
from killpoint.properties import Agreement, Available, Converges, KeyValue, Linearizable, NoDuplicates
from killpoint.report.failures.eliding import elide
from killpoint.sim.faults import Restart, Split
from killpoint.sim.schedule import Boundary, Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = [pytest.mark.medium, pytest.mark.usefixtures("short_reports")]


def store(table, key, value):
    table[key] = value


def evict(table):
    del table[min(table)]


async def cache(host):
    table = {}
    while True:
        message = await host.receive()
        key, value = message.body
        if value is not None:
            store(table, key, value)
        if len(table) > 8:
            evict(table)
        message.reply(table.get(key))


class Table(Scenario):
    hosts = dict.fromkeys(["db"], cache)
    tolerates = 1
    properties = (Linearizable(KeyValue()),)

    @operation(key=[f"k{number}" for number in range(9)], value=unique)
    async def put(self, client, key, value):
        await client.request("db", (key, value), timeout=1)

    @operation(key=[f"k{number}" for number in range(9)])
    async def get(self, client, key):
        return await client.request("db", (key, None), timeout=1)


PUT, GET = Call(0.1, "c1", "put", {"key": "k0", "value": 7000}), Call(2.0, "c2", "get", {"key": "k0"})
EVICTION = PUT, *(Call(0.1 + number / 10, "c1", "put", {"key": f"k{number}", "value": 7000 + number}) for number in range(1, 9)), GET


def play(scenario, *actions):
    return killpoint.Run(run(Schedule("test", 1, actions, budget="unlimited"), scenario, trace=True), scenario)


def report(scenario, *actions):
    explained = explain_failure(play(scenario, *actions).record, scenario)
    assert not explained.warnings
    return "\n".join(explained.lines("Timeline"))


def with_host(program, **settings):
    return type("Planted", (Table,), {"hosts": {"db": program}, **settings})


def test_each_action_appears_once_in_the_order_of_time_and_the_wrong_answer_is_marked():
    text = report(Table, *EVICTION)
    assert len(text.splitlines()) <= 35
    assert [text.count(f"put('k{number}', 700{number}) ->") for number in range(9)] == [1] * 9
    times = [float(found) for found in re.findall(r"^ +([\d.]+) s ", text, re.MULTILINE)]
    assert times == sorted(times)
    assert re.findall(r"(\S+ -> \S+)  <- wrong", text) == ["get('k0') -> None"]


def test_the_write_that_removed_the_value_is_shown_with_its_function_although_its_call_is_no_evidence():
    assert re.search(r"0\.901 s +db  table loses \{'k0': 7000\}  \[test_failure_timeline.py:\d+ evict", report(Table, *EVICTION))


def test_a_step_names_its_call_if_calls_overlap():
    slow = Inject(0.05, faults.Pause("db", duration=0.3)), PUT, Call(0.2, "c3", "put", {"key": "k1", "value": 7001})
    assert "table['k0'] = 7000, for c1's put" in report(Table, *slow, Inject(1.0, faults.Kill("db", duration=0.1)), GET)


def test_a_swallowed_error_and_a_logged_error_of_the_call_are_shown():
    async def careless(host):
        while True:
            message = await host.receive()
            if message.body[1] is not None:
                with suppress(ValueError):
                    int("soon")
                print("ERROR: the value was not stored")
            message.reply(None)

    text = " ".join(report(with_host(careless), PUT, GET).split())
    assert "db catches ValueError: invalid literal" in text
    assert "db prints ERROR: the value was not stored" in text


def test_a_log_record_that_a_handler_prints_has_one_row():
    async def noisy(host):
        logger = logging.Logger("shelf")  # no other test sees its handler
        logger.parent = logging.root
        logger.addHandler(logging.StreamHandler(sys.stderr))
        while True:
            message = await host.receive()
            if message.body[1] is not None:
                try:
                    int("soon")
                except ValueError:
                    logger.exception("ERROR in the shelf")
                print("ERROR: nothing was stored")
            message.reply(None)

    rows = re.findall(r"db  ((?:logs|prints) [^[;]*\w)", report(with_host(noisy), PUT, GET))
    assert rows == ["logs error: shelf: ERROR in the shelf", "prints ERROR: nothing was stored"]


def test_a_long_schedule_keeps_its_fault_and_its_report_fits_40_lines():
    before = [Call(0.2 + number / 100, "c3", "get", {"key": "k1"}) for number in range(30)]
    after = [Call(1.2 + number / 100, "c3", "get", {"key": "k1"}) for number in range(30)]
    text = report(Table, PUT, *before, Inject(1.0, faults.Kill("db", duration=0.1)), *after, GET)
    assert len(text.splitlines()) <= 35
    for part in "put('k0', 7000) -> None", "kill db", "get('k0') -> None  <- wrong", "51 more actions":
        assert part in text


def test_the_setup_of_a_blamed_host_has_no_row():
    async def fickle(host):
        settings = {}
        store(settings, "colour", "mauve")
        while True:
            message = await host.receive()
            host.observe(choice=("k0", message.body[1]))
            message.reply(None)

    text = report(with_host(fickle, properties=(Agreement("choice"),)), PUT, Call(0.2, "c1", "put", {"key": "k0", "value": 7001}))
    assert "<- wrong" in text
    assert "mauve" not in text


def test_a_write_on_another_host_is_no_place_of_a_crash():
    class Gate:
        level = 1

        def lower(self):
            self.level = 0

        def divide(self):
            return 1 / self.level

    async def guard(host):
        gate = Gate()
        gate.lower()
        await host.receive()
        gate.divide()

    text = " ".join(report(with_host(guard, hosts=dict.fromkeys(["aside", "db"], guard)), GET).split())
    assert "on db: self.level = 0 reached a write of self.level" in text
    assert "aside" not in text


async def journal(host):
    value = None
    if await host.disk.exists("value") and (data := await host.disk.read("value")):
        value = int(data)
    while True:
        message = await host.receive()
        if message.body[1] is not None:
            value = message.body[1]
            await host.disk.write("value", str(value).encode())
        message.reply(value)


def test_the_cause_comes_before_the_timeline_which_names_the_dropped_change():
    text = report(with_host(journal), PUT, Inject(1.0, faults.PowerLoss("db", duration=0.1)), GET)
    assert re.search(r"Cause: .*Fix: .*Timeline:.*db  loses \w+ of value at \S*test_failure_timeline.py.*db  restarts", text, re.DOTALL)


def test_the_function_in_which_a_host_dies_is_named():
    killed = Inject(0.5, faults.Kill("db", duration=0.1), boundary=Boundary("db", "disk:fsync"))

    async def shelve(host):
        async def flush():
            await host.disk.fsync("value")

        while True:
            message = await host.receive()
            if message.body[1] is not None:
                await host.disk.write("value", b"1")
            if message.body[1] == 7001:
                await flush()
            message.reply(None)

    text = report(with_host(shelve), PUT, killed, Call(1.0, "c1", "put", {"key": "k1", "value": 7001}), GET)
    assert re.search(r"dies before fsync of value at\s+\S+\s+in\s+flush", text)


def test_a_write_that_was_not_synced_before_a_power_loss_is_shown_although_it_has_no_value_of_the_evidence():
    async def forgetful(host):
        await trio.sleep(0.5)
        await host.disk.write("epoch", b"second")
        await cache(host)

    actions = Call(0.6, "c1", "put", PUT.arguments), Inject(1.0, faults.PowerLoss("db", duration=0.1)), GET
    assert re.search(r"0\.50\d s +db  .*second.* epoch", report(with_host(forgetful), *actions))


@pytest.mark.parametrize(("program", "is_needed"), [(journal, True), (cache, False)])
def test_an_old_disk_is_mentioned_only_if_a_plain_restart_passes(program, is_needed):
    text = report(with_host(program), Inject(0.05, faults.DiskRollback("db", duration=1.0)), PUT, GET)
    assert ("The failure needs an old disk on db" in text) == is_needed


def test_a_later_fault_does_not_hide_that_the_failure_needs_an_old_disk():
    later = Inject(3.0, faults.PowerLoss("db", duration=0.1)), Call(4.0, "c2", "get", {"key": "k0"})
    assert "needs an old disk" in report(with_host(journal), Inject(0.05, faults.DiskRollback("db", duration=1.0)), PUT, GET, *later)


def test_a_twin_that_the_failure_does_not_need_is_not_mentioned():
    assert "needs" not in report(Table, Inject(0.05, faults.Twin("db", peers=("c3",), duration=5.0)), *EVICTION)


@pytest.mark.parametrize(("mix", "is_undeclared"), [(faults.pauses(), True), (faults.kills(), False), (faults.power_losses(), False)])
def test_a_needed_fault_outside_the_mix_is_named(mix, is_undeclared):
    text = report(with_host(cache, faults=mix), PUT, Inject(1.0, faults.Kill("db", duration=0.1)), GET)
    assert ("passes without the fault kill, which the scenario's `faults` does not declare" in text) == is_undeclared


def test_the_restart_of_a_script_is_not_an_undeclared_fault():
    restarted = Inject(1.0, faults.Kill("db")), Inject(1.1, Restart("db"))
    text = report(with_host(cache, faults=faults.kills()), PUT, *restarted, GET)
    assert "<- wrong" in text
    assert "does not declare" not in text


async def mirror(host):
    host.observe(value=None)
    while True:
        message = await host.receive()
        host.observe(value=message.body[1])
        if message.sender == "c1":
            for peer in host.peers:
                host.send(peer, message.body)
            message.reply(None)


class Mirrors(Table):
    hosts = dict.fromkeys(["db", "left", "right"], mirror)
    properties = (Converges("value"),)


SPLIT = Inject(0.05, Split(hosts=("db", "right"), duration=0.5))


@pytest.mark.parametrize(("mix", "is_undeclared"), [(faults.kills(), True), (faults.partitions(), False)])
def test_the_split_of_a_script_counts_as_a_partition(mix, is_undeclared):
    assert ("does not declare" in report(type("Planted", (Mirrors,), {"faults": mix}), SPLIT, PUT)) == is_undeclared


def test_the_last_host_to_report_is_not_blamed_for_a_divergence():
    text = report(Mirrors, SPLIT, PUT)
    assert "left against db, right" in text
    assert "<- wrong" not in text
    assert "Converges(value) does not hold  <- fails" in text


def step():
    pass


def make_busy(start, request):
    async def busy(host):
        for _ in range(start):
            step()
        while True:
            message = await host.receive()
            for _ in range(request):
                step()
            message.reply(None)

    return with_host(busy)


def test_the_limit_of_the_tracer_begins_after_the_start(monkeypatch):
    monkeypatch.setattr(facts, "_MOST_CALLS", 100)
    text = report(make_busy(300, 10), PUT, GET)
    assert "c2 > db  ('k0', None) -> None" in text
    assert "Tracing ended" not in text


@pytest.mark.parametrize(("start", "calls", "words"), [(0, 200, "had made 100 calls."), (500, 0, "had made 400 calls to start.")])
def test_a_report_says_when_the_tracer_has_reached_its_limit(monkeypatch, start, calls, words):
    monkeypatch.setattr(facts, "_MOST_CALLS", 100)
    explained = explain_failure(play(make_busy(start, calls), PUT, GET).record, make_busy(start, calls))
    for verbose in False, True:
        text = " ".join(" ".join(explained.lines("Timeline", verbose=verbose)).split())
        assert words in text
        assert not re.search("not ended|did not end|not returned", text)


def test_a_refused_put_is_not_the_producer_of_an_item():
    def bake(order):
        time.sleep(0.25)

    def bakery(host):
        def work():
            while True:
                bake(orders.get())

        orders = queue.Queue(1)
        threading.Thread(target=work, daemon=True).start()
        while True:
            message = host.receive()
            with suppress(queue.Full):
                orders.put_nowait(message.body[1])
            message.reply(None)

    orders = (0.1, 1), (0.15, 2), (0.2, 3), (1.0, 3)
    played = play(with_host(bakery, properties=()), *(Call(at, "c1", "put", {"key": "k0", "value": order}) for at, order in orders))
    assert ["bake(order=3)" in str(played.ask("trace", call)) for call in (3, 4)] == [False, True]


@pytest.fixture
def tally(tmp_path, monkeypatch):
    """Install a package that counts through a driver, which sends from a task of its own."""
    driver = """
        import asyncio

        async def send(client, body):
            return await client.request("db", body, timeout=1)

        async def execute_command(client, body):
            return await asyncio.create_task(send(client, body))
    """
    logic = """
        import smalldriver

        async def add_one(client):
            value = (await smalldriver.execute_command(client, ("n", None)) or 0) + 1
            await smalldriver.execute_command(client, ("n", value))
            return value
    """
    (folder := tmp_path / "site-packages").mkdir()
    (folder / "smalldriver.py").write_text(dedent(driver))
    (folder / "smalltally.py").write_text(dedent(logic))
    monkeypatch.syspath_prepend(folder)
    yield importlib.import_module("smalltally")
    del sys.modules["smalltally"], sys.modules["smalldriver"]


def test_the_function_of_an_installed_package_is_named_and_its_driver_is_not(tally):
    class Counting(Scenario):
        hosts = dict.fromkeys(["db"], cache)
        loop = "asyncio"
        properties = (NoDuplicates("add", across=True),)

        @operation()
        async def add(self, client):
            return (await tally.add_one(client),)

    text = report(Counting, Call(0.1, "c1", "add", {}), Call(0.1, "c2", "add", {}))
    assert "smalltally.py:5 add_one" in text
    assert "smalltally.py:6 add_one" in text
    assert "execute_command" not in text


def test_a_request_names_the_function_that_only_its_kind_calls_and_that_no_other_row_names():
    def decode(message):
        return message.body

    def is_allowed(value):
        return value < 0

    def write(table, key, value):
        if is_allowed(value):
            table[key] = value

    async def server(host):
        table = {}
        while True:
            message = await host.receive()
            key, value = decode(message)
            if value is not None:
                write(table, key, value)
            message.reply(table.get(key))

    text = " ".join(report(with_host(server), PUT, GET).split())
    assert re.search(r"\('k0', 7000\) -> None \[test_failure_timeline.py:\d+ is_allowed < \d+ write\]", text)


@pytest.fixture
def shelf(tmp_path, monkeypatch):
    """Install a package that keeps a value in a file, without a sync, and in a dictionary that never replaces one."""
    source = """
        import os

        def save(value):
            _write(str(value))

        def _write(text):
            _make_folder()
            with open("shelf/value", "w") as file:
                file.write(text)

        def _make_folder():
            os.makedirs("shelf", exist_ok=True)

        def load():
            if os.path.exists("shelf/value"):
                with open("shelf/value") as file:
                    return int(file.read() or 0)

        def remember(table, key, value):
            table.setdefault(key, value)
    """
    (folder := tmp_path / "site-packages").mkdir()
    (folder / "smallshelf.py").write_text(dedent(source))
    monkeypatch.syspath_prepend(folder)
    yield importlib.import_module("smallshelf")
    del sys.modules["smallshelf"]


def test_a_request_names_the_function_of_a_package_that_only_changes_memory(shelf):
    async def server(host):
        table = {"k0": None}
        while True:
            message = await host.receive()
            key, value = message.body
            if value is not None:
                shelf.remember(table, key, value)
            message.reply(table[key])

    assert re.search(r"\('k0', 7000\) -> None +\[smallshelf.py:\d+ remember", report(with_host(server), PUT, GET))


def test_a_write_its_cause_and_a_restart_name_the_functions_of_a_package_that_touch_the_file(shelf):
    def server(host):
        def recover():
            return shelf.load()

        value = recover()
        while True:
            message = host.receive()
            if message.body[1] is not None:
                shelf.save(value := message.body[1])
            message.reply(value)

    text = " ".join(report(with_host(server), PUT, Inject(1.0, faults.PowerLoss("db", duration=0.1)), GET).split())
    assert re.search(r"mkdir, create and write [^[]*\[smallshelf.py:\d+ _write < test_failure_timeline.py:\d+ server\]", text)
    assert re.search(r"Cause: no fsync [^:]* at smallshelf.py:\d+ in _\w+ \(called from", text)
    assert re.search(r"restarts \[smallshelf.py:\d+ load < test_failure_timeline.py:\d+ recover\]", text)


def test_a_text_is_cut_where_rows_agree_and_keeps_every_difference():
    texts = [f"UPDATE jobs SET note='{'x ' * 40}', state='{state}', body='{'y ' * 40}' WHERE id={job}" for state, job in ("a1", "b2")]
    first = elide(texts[0], texts, (), 70)
    assert len(first) <= 70
    for part in "UPDATE jobs", "state='a", "id=1":
        assert part in first


def test_a_text_keeps_the_values_of_the_evidence():
    assert "job-7" in elide(f"LPUSH queue {'x ' * 60}job-7{' y' * 60}", (), ["job-7"], 50)


def test_a_notebook_has_the_timeline_with_folded_rows_that_hold_their_trees():
    html = play(Table, *EVICTION).explain()._repr_html_()
    assert re.search(r'<details data-row="call"[^>]* data-wrong><summary>.*?</summary>.*?class="request-tree', html, re.DOTALL)
    assert not re.search(r"<details[^>]* open[^>]* data-row|<details data-row[^>]* open", html)


@pytest.mark.smoke
@pytest.mark.slow
@needs_browser
def test_the_page_opens_on_the_wrong_answer_and_no_scrolling_area_is_inside_another(tmp_path):
    reads = [Call(1.0 + number / 100, "c3", "get", {"key": "k8"}) for number in range(12)]
    script = """
        const [row, pane] = ["[data-wrong]", ".races"].map((name) => document.querySelector(name).getBoundingClientRect());
        for (const each of document.querySelectorAll("details")) each.open = true;
        const areas = [...document.querySelectorAll("*")].filter((each) => /auto|scroll/.test(getComputedStyle(each).overflowY));
        const nested = areas.filter((inner) => areas.some((outer) => outer !== inner && outer.contains(inner)));
        return { visible: pane.top < row.top && row.bottom <= pane.bottom, nested: nested.map((each) => each.className) };
    """
    page = play(Table, *EVICTION[:-1], *reads, GET).timeline().html()
    assert asked(page, script, tmp_path) == {"visible": True, "nested": []}


def test_a_write_that_a_kill_kept_from_its_sync_needs_a_sync_during_recovery():
    async def trusting(host):
        if not await host.disk.exists("log"):
            await host.disk.write("log", b"")
            await host.disk.fsync_directory()
        while True:
            message = await host.receive()
            if message.body[1] is not None and not await host.disk.read("log"):
                await host.disk.append("log", b"%d" % message.body[1])
                await host.disk.fsync("log")
            message.reply(int(await host.disk.read("log") or 0) or None)

    kill = Inject(0.05, faults.Kill("db", duration=0.1), Boundary("db", "disk:fsync"))
    again = Call(0.5, "c3", "put", PUT.arguments)
    text = " ".join(report(with_host(trusting), kill, PUT, again, Inject(1.0, faults.PowerLoss("db", duration=0.1)), GET).split())
    assert "Fix: during recovery, fsync log before relying on it." in text
    assert "right after" not in text
    assert "dies after" not in text, "the host was idle"


def test_a_sync_that_comes_after_the_reply_is_to_be_moved():
    async def hasty(host):
        await host.disk.append("log", b"")
        await host.disk.fsync_directory()
        while True:
            message = await host.receive()
            if message.body[1] is not None:
                await host.disk.append("log", b"%d" % message.body[1])
            message.reply(int(await host.disk.read("log") or 0) or None)
            await host.disk.fsync("log")

    loss = Inject(0.05, faults.PowerLoss("db", duration=0.1), Boundary("db", "disk:fsync"))
    text = " ".join(report(with_host(hasty), loss, PUT, GET).split())
    assert re.search(r"comes too late\. Fix: finish that fsync before the message to c1", text)


def test_two_leaders_of_one_term_are_shown_and_two_followers_are_not():
    async def rival(host):
        host.observe(role="follower", term=1)
        await trio.sleep(0.01 if host.name == "db" else 0.02)
        host.observe(role="leader", term=2)
        host.observe(role="follower", term=3)
        await cache(host)

    text = report(with_host(rival, hosts=dict.fromkeys(["db", "other"], rival)), PUT, Inject(1.0, faults.Kill("db", duration=0.1)), GET)
    assert re.search(r"0\.010 s +db  reports the role leader in term 2", text)
    assert "other  reports the role leader in term 2, as db did at 0.010 s" in text
    assert "term 3, as" not in text


def test_a_hang_that_only_a_probe_shows_ends_with_that_call_and_its_wait():
    async def stuck(host):
        while True:
            message = await host.receive()
            if host.incarnation > 1:
                await trio.Event().wait()
            message.reply(None)

    text = report(with_host(stuck, properties=(), recovery_time=5), PUT, Inject(1.0, faults.Kill("db", duration=0.1)))
    ending = " ".join(text.partition("db  restarts")[2].split())
    assert re.search(
        r"in the check for hangs has an unknown outcome: .* <- stalls .* c\d > db .* no answer .* waits at `(return )?await ", ending
    )


def test_a_host_that_crashes_in_the_check_for_hangs_has_a_row():
    async def fragile(host):
        while True:
            message = await host.receive()
            if host.incarnation > 1:
                raise KeyError("no table")
            message.reply(None)

    text = report(with_host(fragile, properties=(), recovery_time=5), PUT, Inject(1.0, faults.Kill("db", duration=0.1)))
    assert re.search(r"db crashes with KeyError in the check for hangs \[\S+ fragile\] .* <- stalls", " ".join(text.split()))


def test_many_wrapped_calls_give_way_so_that_a_report_fits_40_lines():
    class Refusing(Table):
        properties = (Linearizable(KeyValue(), functions=frozenset({"put", "get"})),)

        @operation()
        async def ask(self, client):
            raise killpoint.Failed("the pool is empty, and " * 5)

    asks = [Call(0.11 + number / 100, "c3", "ask") for number in range(15)]
    text = report(Refusing, *sorted([*EVICTION, *asks], key=lambda action: action.at))
    assert len(text.splitlines()) <= 35  # the commands follow
    assert text.count("ask() fails") + text.count(" put(") + int(re.search(r"(\d+) more actions", text)[1]) >= 24
    assert "ask() fails" in text
    assert "<- wrong" in text


def test_the_frames_of_a_crash_do_not_come_from_the_text_of_its_exception():
    async def quoting(_host):
        raise ValueError('a child printed:\n  File "other.py", line 3, in elsewhere')

    explained = explain_failure(play(with_host(quoting), PUT).record, with_host(quoting))
    assert [place.source.function for place in explained.story.places] == ["quoting"]
    assert not any("called at" in line for line in explained.record.failure.evidence.lines)


def test_the_check_of_a_script_has_a_row_in_plain_words(tmp_path):
    script = tmp_path / "forgetful.py"
    script.write_text("def main():\n    open('a', 'w').close()\n\n\ndef check():\n    return 'it is gone'\n")
    text = report(load_script(script), Inject(0.0, faults.Kill("forgetful", duration=0.1), Boundary("forgetful", "disk")))
    assert text.startswith("check fails: it is gone")
    assert "check() does not pass  <- fails" in text
    assert "check=" not in text


def test_a_generated_entry_of_a_dict_called_keys_is_masked_and_an_ordinary_one_is_not():
    async def gate(host):
        keys = {}
        while True:
            message = await host.receive()
            keys["hook"] = "824b23b5b54564519678f4d861a86e25"
            keys["k0"] = "plain"
            message.reply(None)

    played = play(with_host(gate), PUT, GET)
    text = "\n".join(row.text for row in played.explain(limit=None).story.rows) + str(played.ask("writes", "keys"))
    assert "keys['hook'] = '***" in text
    assert "keys['k0'] = 'plain'" in text
    assert "824b23b5" not in text


def test_a_stall_under_a_lasting_fault_shows_the_send_that_blocks():
    def reader(_host):
        with socket.create_server(("", 7000)) as listener, listener.accept()[0] as feed:
            while feed.recv(1 << 20):
                pass

    def writer(host):
        def publish():
            time.sleep(0.01)
            with socket.create_connection(("reader", 7000)) as feed:
                while not time.sleep(0.5):
                    with lock:
                        feed.sendall(bytes(200_000))

        lock = threading.Lock()
        threading.Thread(target=publish, daemon=True).start()
        while True:
            message = host.receive()
            with lock:
                message.reply(None)

    settings = {"properties": (), "liveness": (Available(within=5),), "clients_under_test": True, "faults": faults.pauses(hosts=["reader"])}
    scenario = with_host(writer, hosts={"db": writer, "reader": reader}, **settings)
    schedule = Schedule("test", 1, (PUT, Inject(0.2, faults.Pause("reader", duration=1000))), keeps_fault=True)
    lines = explain_failure(run(schedule, scenario), scenario).lines("Timeline")
    assert re.search(r"Waiting at \S+ +\S+publish on db: +feed.sendall", " ".join(lines))
    assert "waits at `" in lines[-1]


def test_a_stall_shows_the_wait_and_the_error_of_its_call_and_not_the_wait_of_an_idle_task():
    async def leaky(host):
        async def serve(message):
            try:
                with trio.fail_after(0.5):
                    await trio.sleep(host.incarnation - 1)  # after a restart, it always times out
            except trio.TooSlowError:
                return
            message.reply(None)

        async def tick():
            for _ in range(10_000):
                await trio.sleep(7)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(tick)
            while True:
                nursery.start_soon(serve, await host.receive())

    text = " ".join(report(with_host(leaky, properties=(), recovery_time=5), PUT, Inject(1.0, faults.Kill("db", duration=0.1))).split())
    assert re.search(r"<- stalls .* waits at `.* db catches TooSlowError", text)
    assert "sleep(7)" not in text.partition("Timeline")[2]
    assert not re.search(r"Waiting at \S+ \S*tick", text)


def test_a_normal_disconnect_and_the_warnings_of_a_start_have_no_row():
    async def noisy(host):
        logging.getLogger("old").warning("the option x has no effect")
        while True:
            message = await host.receive()
            message.reply(None)
            if host.incarnation > 1:
                try:
                    pickle.loads(b"")
                except EOFError:
                    continue

    text = report(with_host(noisy), PUT, Inject(1.0, faults.Kill("db", duration=0.1)), Call(1.5, "c1", "get", {"key": "k1"}), GET)
    assert "EOFError" not in text
    assert "no effect" not in text
