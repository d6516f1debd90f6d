"""Classes are found without an import, and a value that cannot return from a file is an error."""

import json
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from uuid import UUID
from zoneinfo import ZoneInfo, available_timezones

import pytest
from drawn_values import ATOMS, Debit, Level, Phase, Reflector, Side, dissect

from killpoint import Scenario, faults, operation
from killpoint.explore.storage.schedule_files import SaveAttempt
from killpoint.properties.history import History, Invoke
from killpoint.properties.readers import encode_history, read_history, write_history
from killpoint.properties.values import Decoder, RestoreError, from_json, to_json
from killpoint.properties.writers import export
from killpoint.sim import codec
from killpoint.sim.schedule import Call, Inject, Load, Schedule, Trigger


def schedule_of(*items):
    return Schedule("Reflector", seed=1, actions=tuple(Call(0.1, "c1", "bounce", {"item": item}) for item in items))


def read_back(schedule, scenario=None):
    return codec.decode(codec.encode(schedule).encode(), "file", scenario).schedule


def replace_class(value):
    text = json.dumps(to_json(value)).replace("_values:", "_absent:")
    return Decoder(stand_ins=True).decode(json.loads(text))


def test_loads_triggers_settings_and_custom_faults_keep_their_values(monkeypatch):
    monkeypatch.setattr(faults.Fault, "registry", dict(faults.Fault.registry))

    class Forge(faults.Fault, frozen=True):
        body: object = None

    value = Debit(b"\x00", Phase.ONE)
    call = Call(0.0, "c1", "bounce", {"item": value})
    actions = Load.repeat(0.1, [call, call], 4, 0.1), Inject(0.2, Forge(body=value), Trigger("n1", "send", calls=(call,)))
    schedule = Schedule("Reflector", seed=1, actions=actions, settings={"mode": value})
    assert read_back(schedule) == schedule


@pytest.mark.parametrize(("annotation", "value"), [(float, 1), (str, None), (bytes, "YQ=="), (Sequence[int], (1,)), (str | bytes, "a")])
def test_an_annotation_does_not_change_an_argument(annotation, value):
    class Annotated(Reflector):
        @operation(item=[value])
        async def bounce(self, client, item: annotation): ...

    assert dissect(read_back(schedule_of(value), Annotated).actions[0].arguments["item"]) == dissect(value)


def test_only_files_with_new_types_have_the_new_formats():
    for value, history_version in [((1, "a", float("inf")), 1), (b"a", 1), (UUID(int=1), 2)]:
        assert b'"version":%d' % history_version in encode_history([Invoke(0, 0, "c1", 0, "write", value)])


def define_scenario():
    @dataclass(frozen=True, slots=True)
    class Ticket:
        number: int

    class Gate(Scenario):
        hosts = Reflector.hosts

        @operation(item=[0])
        async def bounce(self, _client, item):
            return item == Ticket(1)

    return Gate, Ticket(1)


def test_a_replay_gets_the_class_of_its_own_scenario():
    twins = [define_scenario() for _ in range(3)]
    for scenario, ticket in twins:
        assert read_back(schedule_of(twins[0][1]), scenario) == schedule_of(ticket)
    with pytest.raises(RestoreError, match=r"Ticket.*loaded classes have this name"):
        from_json(to_json(ticket))


@dataclass(frozen=True)
class Digest:
    text: str
    note: str = field(default="", compare=False, repr=False)

    def __post_init__(self):
        object.__setattr__(self, "size", len(self.text))
        object.__setattr__(self, "text", f"<{self.text}>")

    @cached_property
    def letters(self):
        return list(self.text)


def test_a_record_is_not_initialized_twice_and_a_new_field_takes_its_default():
    digest = Digest("a")
    assert digest.letters
    data = to_json(digest)
    del data["fields"]["note"]
    assert vars(from_json(data)) == {"text": "<a>", "note": "", "size": 1}


def test_a_time_keeps_its_zone():
    if "Europe/Oslo" not in available_timezones():
        pytest.skip("needs the time zone database")
    moment = datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Oslo"))
    assert repr(from_json(to_json(moment))) == repr(moment)


def test_stand_ins_compare_and_print_like_their_originals():
    values = (*ATOMS, Digest("a", "x"), Digest("a", "y"), Digest("b"))
    copies = replace_class(values)
    assert [[one == other for other in copies] for one in copies] == [[one == other for other in values] for one in values]
    assert repr(copies[-2]) == "Digest(text='<a>')"
    assert set(replace_class((Level.LOW, Side.BUY))) == {1, "a"}


def test_a_class_with_its_own_equality_has_no_stand_in():
    @dataclass(frozen=True)
    class Name:  # noqa: PLW1641
        text: str

        def __eq__(self, other):
            return self.text.lower() == other.text.lower()

    with pytest.raises(RestoreError, match="defines __eq__"):
        replace_class(Name("a"))


@pytest.mark.parametrize(
    ("data", "words"),
    [
        ({"$record": "this:Zen", "fields": {}}, "this:Zen.*is loaded"),
        ({"$record": "builtins:list", "fields": {}}, "builtins:list.*is loaded"),
        ({"$record": "drawn_values:Debit", "fields": {"left": 1}}, "lacks its field 'right'"),
        ({"$record": "drawn_values:Debit", "fields": {"up": 1}}, "has no field 'up'"),
        ({"$record": "drawn_values:Debit", "fields": 1}, "must be a JSON object"),
        ({"$enum": "drawn_values:Phase", "name": "TWO", "value": 1}, "has no member 'TWO'"),
        ({"$uuid": "x"}, "uuid 'x' cannot be restored"),
        ({"left": 1}, "cannot be an object"),
    ],
)
def test_a_value_that_cannot_be_restored_is_named_with_its_line(data, words, tmp_path):
    path = tmp_path / "bad.json"
    path.write_text(codec.encode(schedule_of(b"")).replace('{"$bytes": ""}', json.dumps(data)))
    assert codec.header(path).scenario == "Reflector"
    with pytest.raises(codec.ScheduleError, match=rf"line \d+: action 0: .*{words}"):
        codec.read(path, Reflector)
    assert "this" not in sys.modules


@dataclass(frozen=True, eq=False)
class Handle:
    number: int


@pytest.mark.parametrize("words", ["Handle has eq=False", "two classes are named"])
def test_a_value_that_cannot_be_stored_is_reported_and_never_replayed(words, tmp_path):
    schedule = schedule_of(Handle(1)) if "Handle" in words else schedule_of(define_scenario()[1], define_scenario()[1])
    with SaveAttempt(tmp_path) as attempt:
        codec.write(tmp_path / "run.json", schedule)
    assert f"the argument item of bounce cannot be stored: {words}" in attempt.problem
    assert not list(tmp_path.iterdir())
    with pytest.raises(codec.ScheduleError, match=r"Handle|Ticket"):
        read_back(schedule)


def test_a_history_keeps_the_identity_of_records_without_equality(tmp_path):
    handle = Handle(1)
    write_history([Invoke(0, 0, "c1", 0, "write", (handle, handle, Handle(1)))], tmp_path / "history.jsonl")
    first, same, other = read_history(tmp_path / "history.jsonl").operations[0].argument
    assert first == same != other


def test_an_export_names_the_types_that_it_loses():
    history = History([Invoke(0, 0, "1", 0, "write", Debit(UUID(int=1), 2))])
    assert any(note.startswith("values of Debit, UUID lose their type") for note in export(history, "edn").notes)
