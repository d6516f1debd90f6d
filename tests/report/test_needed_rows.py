"""A timeline always has the cited events, the effects of faults and noise, and the attempts of the wrong call."""

import re
from contextlib import suppress

import pytest
import trio
from browser import asked, needs_browser

from killpoint import Scenario, operation, unique
from killpoint.explore.catalog import find_scenario
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Agreement, Linearizable, NoDuplicates, Register
from killpoint.report.diagrams.spacetime import spacetime_html
from killpoint.report.failures.story import MOST_NEEDED
from killpoint.report.failures.timeline import fit_timeline
from killpoint.sim.faults import CompromiseKey, Kill, Partition
from killpoint.sim.schedule import Call, Inject, MessageNoise, Noise, Schedule
from killpoint.sim.session import run

pytestmark = [pytest.mark.medium, pytest.mark.usefixtures("short_reports")]


async def replica(host):
    value = None
    while True:
        message = await host.receive()
        match message.body:
            case ("write", new):
                value = new
                for peer in host.peers:
                    host.send(peer, ("copy", new))
                message.reply("done")
            case ("copy", new):
                value = new
            case "read":
                message.reply(value)


class Copies(Scenario):
    hosts = dict.fromkeys(("n1", "n2", "n3"), replica)
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("n1", ("write", value), timeout=1)

    @operation()
    async def read(self, client):
        return await client.request("n2", "read", timeout=1)


async def office(host):
    serials = {}
    while True:
        message = await host.receive()
        message.reply(serials.setdefault(message.body[1], len(serials) + 1))


class Serials:
    count = 0

    def issue(self):
        self.count += 1
        return self.count


class Retries(Scenario):
    hosts = {"office": office}  # noqa: RUF012
    properties = (Linearizable(Serials),)

    @operation()
    async def issue(self, client):
        for attempt in "abcde":
            with trio.move_on_after(0.1):
                return await client.request("office", ("issue", f"id-{attempt}"), timeout=1)
        raise TimeoutError


async def voter(host):
    await trio.sleep(0.1 if host.name == "n1" else 2)
    host.observe(decided=("slot", host.name))
    for number in range(1000):
        host.observe(tick=number)
        await trio.sleep(0.01)


class Votes(Scenario):
    hosts = dict.fromkeys(("n1", "n2"), voter)
    run_for = 3.0
    properties = (Agreement("decided"),)


async def watcher(host):
    for _ in range(100):
        if host.name == "n1":
            host.send("n2", "beat")
            await trio.sleep(0.05)
        else:
            with trio.fail_after(0.3):
                await host.receive()


class Watchers(Scenario):
    hosts = dict.fromkeys(("n1", "n2"), watcher)
    run_for = 2.0


async def impatient(host):
    for number in range(40):
        with trio.fail_after(0.02):
            await host.request("office", ("issue", f"id-{number}"), timeout=1)


class Impatience(Scenario):
    hosts = {"office": office, "test": impatient}  # noqa: RUF012
    run_for = 2.0


WRITE, READ = Call(0.1, "c1", "write", {"value": 5}), Call(0.11, "c1", "read", {})
CUT = Inject(0.05, Partition(target="n2", duration=0.055))
LATE_COPY = MessageNoise("n1", "n2", 1, 0.101, 0, delay=0.5)


def explain(scenario, *actions, **fields):
    record = run(Schedule("needed", 1, actions, budget="unlimited", **fields), scenario, trace=True)
    assert record.failure is not None
    return explain_failure(record, scenario)


def always_shown(report):
    """Return the timeline of a report that has no room for other rows."""
    return " ".join(" ".join(fit_timeline(report.story, 0)).split())


def explain_revocation():
    return explain(find_scenario("civictrust"), Inject(0.1, CompromiseKey(issuer="registry")), mutant="revocation-off-by-one")


def explain_retries():
    return explain(
        Retries, Call(0.1, "c1", "issue", {}), Inject(0.1005, Partition(target="office", shape="outbound", clients=True, duration=0.15))
    )


def test_the_lost_copy_is_shown_and_not_the_one_that_arrived():
    text = always_shown(explain(Copies, CUT, WRITE, READ))
    assert "n1 > n2 ('copy', 5) lost (partitioned)" in text
    assert "n3" not in text


def test_a_copy_that_a_dead_host_misses_is_shown():
    text = always_shown(explain(Copies, Inject(0.05, Kill("n2", duration=0.055)), WRITE, READ))
    assert "n1 > n2 ('copy', 5) lost (host down)" in text


def test_a_delayed_copy_is_shown_although_it_has_not_arrived():
    assert "n1 > n2 ('copy', 5) in flight" in always_shown(explain(Copies, WRITE, READ, overrides=(LATE_COPY,)))


def test_a_failure_of_random_noise_shows_the_late_copy():
    calls = [
        Call(0.1 + 0.2 * turn + wait, "c1", *call)
        for turn in range(20)
        for wait, call in ((0, ("write", {"value": turn})), (0.005, ("read", {})))
    ]
    report = explain(Copies, *calls, noise=Noise(reorder=0.3))
    missed = [call for call in report.record.history.operations if call.function == "write"][-1].argument
    assert re.search(rf"n1 > n2(, n3)? \('copy', {missed}\) in flight", always_shown(report))


def test_a_crash_without_calls_shows_the_message_that_noise_has_delayed():
    report = explain(Impatience, noise=Noise(reorder=0.3))
    last = [event for event in report.record.trace if event.kind == "send" and event.host == "test"][-1]
    assert re.search(rf"{re.escape(str(last.detail['body']))}[^\[]*in flight", always_shown(report))


def test_a_fault_that_hits_only_heartbeats_shows_the_first():
    text = always_shown(explain(Watchers, Inject(0.52, Partition(target="n2", duration=1.0))))
    assert text.count("lost (partitioned)") == 1
    assert "0.550 s n1 > n2 'beat' lost (partitioned)" in text


def test_each_attempt_of_the_wrong_call_is_shown():
    text = always_shown(explain_retries())
    for serial, attempt in enumerate("abc", 1):
        assert f"('issue', 'id-{attempt}') -> {serial}" in text


async def silent_office(host):
    items = []
    while True:
        message = await host.receive()
        if message.body == "list":
            message.reply(items)
        else:
            items.append(message.body[1])


class Insists(Scenario):
    hosts = {"office": silent_office}  # noqa: RUF012
    tolerates = 1
    properties = (NoDuplicates("add"),)

    @operation(item=unique)
    async def add(self, client, item):
        for _ in range(2):
            with suppress(trio.TooSlowError):
                await client.request("office", ("add", item), timeout=0.1)
        return await client.request("office", "list", timeout=1)


def test_equal_attempts_have_their_own_rows_if_each_has_had_an_effect():
    text = always_shown(explain(Insists, Call(0.1, "c1", "add", {"item": 4711})))
    assert text.count("c1 > office ('add', 4711)") == 2


def test_a_request_that_a_killed_host_has_left_unanswered_names_the_kill():
    class Counts(Insists):
        properties = (Linearizable(Register()),)

        @operation()
        async def read(self, client):
            return await self.add(client, 4711)

    report = explain(Counts, Call(0.1, "c1", "read", {}), Inject(0.15, Kill("office", duration=0.01)))
    assert "('add', 4711) no answer before the kill at 0.150 s" in always_shown(report)


def test_a_cited_observation_is_shown_among_many_others():
    text = always_shown(explain(Votes))
    assert "0.100 s n1 reports decided=('slot', 'n1')" in text
    assert "tick" not in text


def test_the_rows_of_one_rule_are_limited():
    writes = [Call(0.1 + 0.01 * turn, "c1", "write", {"value": turn}) for turn in range(30)]
    drops = tuple(MessageNoise("n1", "n2", 1, write.at + 0.001, 0, drop=True) for write in writes)
    story = explain(Copies, *writes, Call(0.5, "c1", "read", {}), overrides=drops).story
    assert MOST_NEEDED <= sum(row.outcome == "lost" and not row.rank for row in story.rows) <= 2 * MOST_NEEDED


@pytest.mark.slow
@pytest.mark.smoke
def test_the_timeline_of_an_accepted_forgery_has_the_revocation():
    pytest.importorskip("cryptography")
    assert "reports revoked=('registry'," in always_shown(explain_revocation())


def draw(report):
    return spacetime_html(report.record, story=report.story)


_ALL = "const all = (selector) => [...document.querySelectorAll(selector)];"


@pytest.mark.slow
@pytest.mark.smoke
@needs_browser
@pytest.mark.parametrize(
    "make_report",
    [
        lambda: explain(Copies, CUT, WRITE, READ),
        lambda: explain(Copies, WRITE, READ, overrides=(LATE_COPY,)),
        lambda: explain(Copies, Inject(0.05, Kill("n2", duration=0.055)), WRITE, Call(3.0, "c1", "read", {}), calm_at=2.0),
        explain_retries,
    ],
    ids=["lost", "override", "recovery", "retries"],
)
def test_each_row_selects_its_own_event(make_report, tmp_path):
    report = make_report()
    script = """
        return { rows: all("[data-row]").map((row) => {
            row.firstChild.click();
            return [+text(".panel .when").match(/event (\\d+)/)[1], row.matches("[aria-current]")];
        }) };
    """
    trace = {event.index: event for event in report.record.trace}
    for row, (index, is_marked) in zip(report.story.rows, asked(draw(report), _ALL + script, tmp_path)["rows"], strict=True):
        event = trace[index]
        assert is_marked, row
        assert event.time == pytest.approx(row.time), row
        assert index in row.events if row.events else event.host == row.host, row


@pytest.mark.slow
@pytest.mark.smoke
@needs_browser
def test_the_search_the_selection_and_the_keyboard_follow_the_timeline(tmp_path):
    script = """
        const box = document.querySelector(".bar input"), current = () => text("[aria-current] > summary"), found = {};
        for (const word of ["wrong", "lost"]) {
            box.value = word;
            box.oninput();
            press("n");
            found[word] = current();
        }
        press("Escape");
        for (let turn = 0; turn < 50 && !text(".panel .when")?.startsWith("lost"); turn++) press("j");
        const loss = { row: current(), panel: text(".panel") };
        all("[data-row=fault]")[0].firstChild.click();
        const fault = text(".panel .hint"), line = all(".evidence [data-event]").at(-1);
        line.focus();
        document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter" }));
        const cited = current(), button = document.querySelector("[data-key='+']");
        button.focus();
        for (let turn = 0; turn < 6; turn++) button.click();
        const [selection, area] = [".over .on", ".scroll"].map((name) => document.querySelector(name).getBoundingClientRect());
        const seen = area.top < selection.top && selection.bottom < area.bottom;
        return { found, loss, fault, cited, seen, kept: document.activeElement === button };
    """
    found = asked(draw(explain(Copies, CUT, WRITE, READ)), _ALL + script, tmp_path)
    assert "read() -> None" in found["found"]["wrong"]
    assert "lost (partitioned)" in found["found"]["lost"]
    assert "lost (partitioned)" in found["loss"]["row"]
    assert "lost (partitioned)" in found["loss"]["panel"]
    assert "drop" not in found["loss"]["panel"]
    assert "and 1 lost or irregular message" in found["fault"]
    assert "read() -> None" in found["cited"]
    assert found["kept"]
    assert found["seen"]


@pytest.mark.slow
@needs_browser
def test_a_narrow_timeline_cuts_off_no_text(tmp_path):
    script = """
        document.querySelector(".story-rows").style.width = "380px";
        const cut = all("[data-row] > summary > span").filter((cell) => cell.scrollWidth > cell.clientWidth + 1);
        return { cut: cut.map((cell) => cell.textContent) };
    """
    assert asked(draw(explain_retries()), _ALL + script, tmp_path)["cut"] == []
