"""No file holds a secret.  A failure's file names its source, or a variable that the replay asks for."""

import re
import warnings
from base64 import b64encode
from dataclasses import dataclass, field
from itertools import product
from pathlib import Path
from typing import NamedTuple

import msgspec
import pytest
from hypothesis import settings, target
from hypothesis import strategies as st
from hypothesis.database import DirectoryBasedExampleDatabase
from hypothesis.stateful import initialize

from killpoint import ClusterMachine, Failed, Run, Scenario, faults, load, operation, unique
from killpoint.explore.campaign.remote import Campaign, run_for_parent
from killpoint.explore.campaign.tasks import Task
from killpoint.explore.crashes.results import SweepTally, SweepViolation, save_sweep_state
from killpoint.explore.safeguards.jobs import _summarize
from killpoint.explore.safeguards.progress import Progress
from killpoint.explore.storage.secret_check import find_needed_secret, find_secret, mask_results, strip_secrets
from killpoint.explore.storage.withholding import withhold_secrets
from killpoint.properties._secrets import content, masking
from killpoint.properties._support.unmasked_files import check_folder
from killpoint.properties.graph import graph_of, write_graphml
from killpoint.properties.readers import write_history
from killpoint.properties.values import to_json
from killpoint.properties.writers import write_as
from killpoint.sim import codec
from killpoint.sim.fault import Fault, FaultOutcome
from killpoint.sim.processes.file_states import read_inputs
from killpoint.sim.processes.read_cache import Entry, ReadCache
from killpoint.sim.schedule import Call, Drawn, Inject, MachineSteps, Schedule, Step
from killpoint.sim.session import run

WORD = "inVented41Kq77zP"
TOKEN = "madeUp83Jw20xQ6t"


@dataclass(frozen=True, slots=True)
class Card:
    owner: object
    pin: object = field(default=None, repr=False)


class Login(NamedTuple):
    password: object


class Packet(msgspec.Struct, frozen=True):
    item: object


async def echo(host):
    while True:
        message = await host.receive()
        assert message.body != "stop", f"stopped by {WORD}"
        message.reply(1)


class Service(Scenario):
    hosts = {"db": echo}  # noqa: RUF012  # as users write it
    faults = faults.pauses()

    @operation(item=[0])
    async def send(self, client, item):
        return await client.request("db", item, timeout=1)


class Refusing(Service):
    @operation(item=[("user", WORD)])
    async def send(self, client, item):
        raise Failed(f"{client.name} cannot use {item}")


class Stopping(Service):
    @operation(item=[WORD])
    async def send(self, client, item):
        return await client.request("db", item and "stop", timeout=1)


class Drawing(Service):
    @operation(item=st.integers().map(lambda number: ("api_key", f"{TOKEN}{number}")))
    async def send(self, client, item):
        return await client.request("db", item and "stop", timeout=1)


class Sampling(Service):
    @operation(item=st.sampled_from([("api_key", TOKEN), Card("ash", TOKEN)]) | st.just(f"Bearer {TOKEN}"))
    async def send(self, client, item):
        return await client.request("db", 0, timeout=1)


class Configured(Service):
    settings = {"api_token": ["", TOKEN, TOKEN.encode(), Card("ash", TOKEN)]}  # noqa: RUF012  # as users write it


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("BROKER_URL", f"amqp://shop:{WORD}@queue/")
    monkeypatch.setenv(masking.VARIABLE, "0")
    monkeypatch.setattr(masking, "_secrets", masking._Secrets())


def list_leaks(secret=WORD):
    return [path for path in Path().rglob("*") if path.is_file() and secret.encode() in path.read_bytes()]


def test_a_secret_is_found_at_any_depth():
    wrappers = Card, Packet, lambda item: (1, item), lambda item: frozenset({item})
    secrets = WORD, b"\xff" + WORD.encode(), b64encode(f"me:{WORD}".encode()), Login("abc"), Card("ash", 1234), ("api_key", "k3y-of-mine")
    for outer, inner in product(wrappers, repeat=2):
        assert all(find_secret(outer(inner(secret))) for secret in secrets)
        assert not find_secret(outer(inner((Card("ash"), Login(None), bytes(64), 10**5000, ("key", "k1")))))


@pytest.mark.parametrize(("choice", "found"), [("0", ""), (repr(WORD), "a secret from $BROKER_URL")])
def test_a_step_needs_only_the_secrets_in_its_choices(choice, found):
    step = Step(0.0, "enter", (Drawn("word", repr(WORD), "literal", (choice,)), Drawn("password", "passwords_0", "bundle")))
    assert find_needed_secret(Schedule("", 1, machine=MachineSteps("", "", "", steps=(step,)))) == found


@pytest.mark.parametrize(("value", "is_kept"), [(Card("ash"), True), (Card("ash", 1234), False), (Packet(WORD.encode()), False)])
def test_a_stored_value_with_a_secret_gives_way_to_its_choices(value, is_kept):
    class Stored(Drawn, frozen=True):
        further: object = None

    drawn = Stored("item", "text", "choices", ("0",), further=to_json(value))
    schedule = Schedule("", 1, machine=MachineSteps("", "", "", steps=(Step(0.0, "enter", (drawn,)),)))
    assert strip_secrets(schedule).steps[0].values == (drawn if is_kept else Drawn("item", "text", "choices", ("0",)),)


def test_messages_that_differ_only_in_secrets_both_count():
    assert mask_results({"password=one1111": 1, "password=two2222": 2}) == {"password=***": 1, "password=****": 2}


@pytest.mark.parametrize("item", ["plain", WORD])
def test_safeguards_store_their_search_only_without_a_secret(item):
    record = run(Schedule("", 1, (Call(0.1, "c1", "send", {"item": item}),)), Service)
    progress = Progress.load(Path("progress"), "", "", may_discard=False)
    progress.runs, progress.is_searched = [_summarize(0, record, Service, None)], True
    progress.save(Path("progress"))
    assert Progress.load(Path("progress"), "", "", may_discard=False).is_searched == (item != WORD)
    assert list_leaks() == []


def test_the_state_of_a_sweep_is_masked():
    tally = SweepTally(violations=[SweepViolation("Check", "crash", f"lost {WORD}", (), 0)], undecided=WORD)
    save_sweep_state(Path("state.json"), {}, tally)
    assert "lost ***" in Path("state.json").read_text()
    assert list_leaks() == []
    assert tally.undecided == WORD


@pytest.mark.medium
@pytest.mark.parametrize("options", [(), ("--results=all.db", "--show-secrets")])
def test_a_search_without_a_failure_stores_no_secret(killpoint, options):
    ended = killpoint("explore", f"{__file__}:Refusing", "--examples=3", "--seed=1", "--jobs=1", *options)
    assert "not saved: its schedule holds a secret from $BROKER_URL" in ended.out
    assert list_leaks() == []


@pytest.mark.slow
def test_a_failure_replays_with_the_position_of_a_listed_secret(killpoint):
    ended = killpoint("explore", f"{__file__}:Stopping", "--seed=1", "--jobs=1")
    assert (ended.code, "holds a secret" in ended.out + ended.err, list_leaks()) == (1, False, [])
    assert load(next(Path(".killpoint").glob("*.json"))).comparison == "same failure"


@pytest.mark.slow
def test_a_failure_stores_a_label_for_a_secret_without_a_source(killpoint, monkeypatch):
    ended = killpoint("explore", f"{__file__}:Drawing", "--seed=1", "--jobs=1")
    assert (ended.code, list_leaks(TOKEN)) == (1, [])
    path = min(Path(".killpoint").glob("*.json"), key=lambda each: len(each.name))
    [variable] = re.findall(r"KILLPOINT_SECRET_\w+", path.read_text())
    monkeypatch.setenv(variable, f"{TOKEN}0")
    assert load(path).record.failure is not None


def save_calls(*items, scenario=Service):
    schedule = Schedule(f"{__file__}:Service", 1, tuple(Call(0.1, "c1", "send", {"item": item}) for item in items))
    codec.write(Path("saved"), withhold_secrets(schedule, scenario))
    return schedule


def test_each_secret_of_an_argument_gets_its_own_label_and_the_rest_is_kept(monkeypatch):
    schedule = save_calls(*({"api_key": TOKEN + end, "amount": amount} for end, amount in (("", 1), ("x", 2), ("", 3))))
    assert list_leaks(TOKEN) == []
    with pytest.raises(codec.ScheduleError, match="set the variable 'KILLPOINT_SECRET_API_KEY'"):
        codec.read(Path("saved"), Service)
    monkeypatch.setenv("KILLPOINT_SECRET_API_KEY", TOKEN)
    monkeypatch.setenv("KILLPOINT_SECRET_API_KEY_2", f"{TOKEN}x")
    assert codec.read(Path("saved"), Service).schedule.actions == schedule.actions


@pytest.mark.parametrize("item", [{"api_key": TOKEN.encode()}, Card("ash", TOKEN), Card(WORD, TOKEN), f"Bearer {TOKEN}"])
def test_no_form_of_an_argument_keeps_a_secret_without_a_source(item):
    save_calls(item)
    assert "KILLPOINT_SECRET_" in Path("saved").read_text()
    assert list_leaks(TOKEN) == list_leaks() == []


def test_a_unique_value_under_the_name_of_a_secret_still_replays():
    password = unique.text()

    class Registering(Service):
        @operation(item=[{"password": password}])
        async def send(self, client, item): ...

    item = {"password": password.make_value(123456)}
    assert find_secret(item)
    schedule = save_calls(item, scenario=Registering)
    assert codec.read(Path("saved"), Registering).schedule.actions == schedule.actions


@pytest.mark.medium
@pytest.mark.parametrize("item", [("api_key", TOKEN), Card("ash", TOKEN), f"Bearer {TOKEN}"], ids=["pair", "field", "header"])
def test_a_secret_that_a_strategy_lists_is_stored_as_its_position(item, capsys):
    schedule = Schedule(f"{__file__}:Sampling", 1, (Call(0.1, "c1", "send", {"item": item}),))
    Run(run(schedule, Sampling), Sampling).save("saved")
    assert (capsys.readouterr().err, list_leaks(TOKEN)) == ("", [])
    assert codec.read(Path("saved"), Sampling).schedule.actions == schedule.actions


def save_with(token, item=0):
    schedule = Schedule(f"{__file__}:Configured", 1, (Call(0.1, "c1", "send", {"item": item}),), settings={"api_token": token})
    Run(run(schedule, Configured), Configured).save("saved")
    return schedule


@pytest.mark.parametrize("position", [1, 2, 3])
def test_a_listed_setting_is_stored_as_its_position(position, capsys):
    schedule = save_with(Configured.settings["api_token"][position])
    assert codec.read(Path("saved"), Configured).schedule.settings == schedule.settings
    assert f'"api_token": {{"$from": {{"choice": {position}}}}}' in Path("saved").read_text()
    assert (capsys.readouterr().err, list_leaks(TOKEN)) == ("", [])
    with pytest.raises(codec.ScheduleError, match="only its position"):
        codec.read(Path("saved"), Service)


@pytest.mark.parametrize("wrap", [str, "Bearer {}".format, lambda word: ("user", word), lambda word: {"headers": [word, word]}])
def test_a_secret_from_the_environment_is_stored_as_its_variable(wrap, monkeypatch, capsys):
    word = 'Zq7"mK2\\vB9xT4wé'
    monkeypatch.setenv("MY_SECRET", word)
    schedule = save_with(wrap(word), item=wrap(word))
    read = codec.read(Path("saved"), Configured).schedule
    assert (read.settings, read.actions) == (schedule.settings, schedule.actions)
    assert (capsys.readouterr().err, list_leaks("vB9xT4w")) == ("", [])
    monkeypatch.delenv("MY_SECRET")
    assert codec.header(Path("saved")).seed == 1
    with pytest.raises(codec.ScheduleError, match="set the variable 'MY_SECRET'"):
        codec.read(Path("saved"), Configured)


def test_a_password_from_a_url_follows_that_variable(monkeypatch):
    save_with("", item=("user", WORD))
    assert list_leaks() == []
    monkeypatch.setenv("BROKER_URL", "amqp://shop:changed@queue/")
    assert codec.read(Path("saved"), Configured).schedule.actions[0].arguments == {"item": ("user", "changed")}


@pytest.mark.parametrize(("token", "text"), [(f"other-{TOKEN}", f"other-{TOKEN}"), (("api_key", TOKEN), f'["api_key", "{TOKEN}"]')])
def test_a_replay_asks_for_any_other_secret_setting(token, text, monkeypatch):
    schedule = save_with(token)
    assert list_leaks() == list_leaks(TOKEN) == []
    with pytest.raises(codec.ScheduleError, match="set the variable 'KILLPOINT_SECRET_API_TOKEN'"):
        codec.read(Path("saved"), Configured)
    monkeypatch.setenv("KILLPOINT_SECRET_API_TOKEN", text)
    assert codec.read(Path("saved"), Configured).schedule.settings == schedule.settings


@pytest.mark.slow
@pytest.mark.smoke
def test_the_calls_of_a_rule_replay_without_their_secrets():
    pin = "pin-58Xw-0031"

    class Paying(ClusterMachine):
        scenario = Service

        @initialize(word=st.just(WORD))
        def pay(self, word):
            self.cluster.call("send", item=Card(word, pin))
            raise AssertionError(f"charged {pin}")

    Paying.TestCase.settings = settings(database=DirectoryBasedExampleDatabase("examples"), derandomize=False)
    with pytest.raises(AssertionError):
        Paying.TestCase().runTest()
    assert list_leaks() == list_leaks(pin) == []
    assert load(next(Path(".killpoint").glob("*.json"))).identical


@pytest.mark.medium
def test_a_failure_that_no_file_can_hold_is_reported(killpoint, monkeypatch):
    def refuse(*_arguments, **_options):
        raise codec.ScheduleError("it does not read back")

    monkeypatch.setattr(codec, "encode", refuse)
    ended = killpoint("explore", f"{__file__}:Stopping", "--examples=3", "--seed=1", "--jobs=1")
    assert ended.code == 1, ended.err
    assert "stopped by ***" in ended.out
    assert "Unsaved:  it does not read back" in ended.out
    monkeypatch.setattr("gc.freeze", int)
    failed = run_for_parent(Campaign(scenario=f"{__file__}:Stopping", seed=1), [Task(0)]).answer.outcomes[0].failure
    assert "unsaved: it does not read back" in failed.reason


@pytest.mark.medium
@pytest.mark.parametrize("offset", [0, *(content._WINDOW - cut for cut in (0, 3, len(WORD))), 3 * content._WINDOW])
def test_a_secret_is_found_wherever_a_stream_is_cut(offset):
    assert content.find_content_secret([b" " * offset + WORD[:7].encode(), WORD[7:].encode()]) == "a secret from $BROKER_URL"
    assert content.find_content_secret([b" " * offset, b"plain"]) == ""


@pytest.mark.parametrize("item", ["plain", WORD, WORD.encode(), ("header", f"Bearer {WORD[::-1]}")])
@pytest.mark.parametrize(
    "write",
    [
        lambda record, path: write_history(record.history, path),
        lambda record, path: write_as(record.history, path, "jsonl"),
        lambda record, path: write_graphml(graph_of(record.history), path),
        lambda record, path: Run(record, Service).save(path),
    ],
    ids=["history", "export", "graph", "schedule"],
)
def test_a_requested_file_stays_exact_and_warns_of_its_secret(write, item, capsys):
    write(run(Schedule("", 1, (Call(0.1, "c1", "send", {"item": item}),)), Service), "saved")
    printed = capsys.readouterr().err
    has_source = "$from" in Path("saved").read_text()
    assert ("Warning: 'saved' holds a secret" in printed) == (item != "plain" and not has_source)
    assert WORD not in printed
    assert masking.MASK not in Path("saved").read_text()


def test_a_graph_warns_of_a_secret_that_xml_escapes(monkeypatch, capsys):
    monkeypatch.setenv("DB_PASSWORD", "Zq7&mK2<vB9xT4w")
    record = run(Schedule("", 1, (Call(0.1, "c1", "send", {"item": "Zq7&mK2<vB9xT4w"}),)), Service)
    write_graphml(graph_of(record.history), "saved")
    assert "holds a secret" in capsys.readouterr().err


def test_the_history_of_a_run_warns_of_a_hidden_field(capsys):
    record = run(Schedule("", 1, (Call(0.1, "c1", "send", {"item": Card("ash", "pin-58Xw-0031")}),)), Service)
    write_history(Run(record, Service).history, "saved")
    assert "holds a secret" in capsys.readouterr().err


def test_a_folder_is_checked_without_following_links(capsys):
    Path("run/db").mkdir(parents=True)
    Path("outside").write_text(WORD)
    Path("run/link").symlink_to("../outside")
    check_folder(Path("run"))
    assert capsys.readouterr().err == ""
    Path("run/db/rows").write_bytes(b"\xff\0" + WORD.encode())
    check_folder(Path("run"))
    assert "'run/db/rows' holds a secret from $BROKER_URL" in capsys.readouterr().err


@pytest.mark.parametrize("value", ["plain", WORD])
@pytest.mark.parametrize("place", ["data", "file", "input", "base64-0", "base64-1", "base64-2"])
def test_a_result_is_cached_only_without_a_secret(place, value, tmp_path, monkeypatch):
    monkeypatch.setenv("DB_PASSWORD", "output")  # a weak password that is also a name in the data
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    cache = ReadCache("key", str(tmp_path), has_processes=False)
    entries = {
        "data": Entry({"output": value}, {}, ()),
        "file": Entry(None, {"rows": b"\xff" + value.encode()}, ()),
        "input": Entry(None, {}, read_inputs([(str(tmp_path / value), False)])),
        **{f"base64-{shift}": Entry(None, {"rows": b64encode(b"u" * shift + value.encode() + b"\n")}, ()) for shift in range(3)},
    }
    cache.store(entries[place], began=0)
    assert (cache.load() is None) == (value == WORD)
    assert list_leaks() == []


@pytest.mark.medium
@pytest.mark.parametrize("is_secret", [False, True])
def test_hypothesis_stores_no_secret_of_a_passing_example(is_secret, monkeypatch):
    word = "q" * 20
    if is_secret:
        monkeypatch.setenv("MY_SECRET", word)

    class Entering(ClusterMachine):
        scenario = Service

        @initialize(word=st.text("q", min_size=20, max_size=20))
        def enter(self, word):
            assert self.cluster.call("send", item=0) == 1
            target(1.0)

    Entering.TestCase.settings = settings(database=DirectoryBasedExampleDatabase("examples"), derandomize=False, max_examples=3)
    with warnings.catch_warnings(action="ignore"):  # three schedules raise doubts
        Entering.TestCase().runTest()
    assert bool(list_leaks(word)) != is_secret


class Relogin(Fault, frozen=True):
    url: str = "amqp://queue/"

    def __post_init__(self):
        assert self.url.startswith("amqp://")

    def strike(self, world):
        return FaultOutcome("struck", ("db",))


@pytest.mark.medium
def test_a_custom_fault_is_stored_with_the_variable_of_its_secret(capsys, monkeypatch):
    actions = Inject(0.1, Relogin(f"amqp://other:{WORD}@queue/", duration=0.5)), Call(0.2, "c1", "send", {"item": 0})
    Run(run(Schedule(f"{__file__}:Service", 1, actions), Service), Service).save("saved")
    assert (capsys.readouterr().err, list_leaks()) == ("", [])
    assert load("saved").schedule.actions == actions
    monkeypatch.delenv("BROKER_URL")
    with pytest.raises(codec.ScheduleError, match="set the variable 'BROKER_URL'"):
        codec.read(Path("saved"), Service)


@pytest.mark.parametrize(
    ("strategy", "value", "is_kept"),
    [(st.text(), "q7Zr2mK9xw41", True), (st.text(), "sk_live_" + "a1B2" * 6, False), (st.text().map(str), "q7Zr2mK9xw41", False)],
)
def test_only_a_password_that_a_text_strategy_has_made_up_stays_in_the_file(strategy, value, is_kept):
    class Accounts(Service):
        @operation(password=strategy)
        async def sign_up(self, client, password):
            pass

    schedule = Schedule("accounts.py:Accounts", 1, (Call(0.1, "c1", "sign_up", {"password": value}),))
    assert (value in codec.encode(withhold_secrets(schedule, Accounts))) == is_kept
