"""A plain class's verdict is that of a new instance, whether or not the class can be copied."""

import copy
import enum
import functools
import io
import itertools
import math
import queue
import sqlite3
import threading
from collections import UserDict, defaultdict, namedtuple
from contextlib import suppress
from dataclasses import dataclass
from types import ModuleType, SimpleNamespace

import pytest
from test_plain_classes import LOST, Taken, judge, record

import killpoint
from killpoint import any_of, any_value
from killpoint.properties import Complete, History, Invoke, Linearizable, SpecificationError, verdict_of
from killpoint.properties.models.plain import choices


def overlap(first, second, *later):
    """Return the history of two overlapping calls, and then of calls in sequence."""
    events = list(record(first, second, *later))
    done, begun = events[1:3]
    events[1] = Invoke(1, 0, begun.process, begun.operation, begun.function, begun.argument)
    events[2] = Complete(2, 0, done.process, done.operation, done.outcome, done.result)
    return History(events)


def judge_both(model, history):
    verdict = Linearizable(model).judge(history.operations)
    assert verdict_of(Linearizable(model), history).status is verdict.status
    return verdict.status


class Line:
    def __init__(self):
        self.names = []

    def join(self, name):
        self.names.append(name)

    def serve(self):
        return self.names.pop(0) if self.names else None


class LockedLine(Line):
    def __init__(self):
        super().__init__()
        self.changed = threading.Condition()


class BoundLine(Line):
    def __init__(self):
        super().__init__()
        self.add = self.names.append

    def join(self, name):
        self.add(name)


class LateLine(Line):
    def join(self, name):
        self.names.append(name)
        self.waiting = (each for each in self.names)


class CachedLine(Line):
    def __init__(self):
        super().__init__()
        self.first = functools.cache(lambda: self.names[0] if self.names else None)

    def serve(self):
        self.first.cache_clear()
        name = self.first()
        del self.names[:1]
        return name


class QueuedLine:
    def __init__(self):
        self.names = queue.SimpleQueue()

    def join(self, name):
        self.names.put(name)

    def serve(self):
        return None if self.names.empty() else self.names.get()


class StoredLine:
    def __init__(self):
        self.db = sqlite3.connect(":memory:")
        self.db.execute("CREATE TABLE line (name)")

    def __del__(self):
        self.db.close()

    def join(self, name):
        self.db.execute("INSERT INTO line VALUES (?)", (name,))

    def serve(self):
        rows = self.db.execute("SELECT rowid, name FROM line LIMIT 1").fetchall()
        self.db.executemany("DELETE FROM line WHERE rowid = ?", [row[:1] for row in rows])
        return rows[0][1] if rows else None


class NumberedLine(Line):
    numbers = itertools.count()

    def __init__(self):
        super().__init__()
        self.number, self.nobody = next(self.numbers), object()


@pytest.mark.parametrize("model", [LockedLine, BoundLine, LateLine, CachedLine, QueuedLine, StoredLine, NumberedLine])
def test_a_class_need_not_be_copyable(model):
    def check(*served):
        return judge_both(model, overlap(("join", "a", None), ("join", "b", None), *[("serve", None, name) for name in served]))

    assert [check("a", "b", None), check("b", "a"), check("a", "a"), check("b", None)] == ["valid", "valid", "invalid", "invalid"]


@pytest.mark.parametrize("make", [lambda self: lambda: len(self.numbers), lambda self: itertools.count().__next__])
def test_the_factory_of_a_defaultdict_may_have_state(make):
    class Numbers:
        def __init__(self):
            self.numbers = defaultdict(make(self))

        def of(self, name):
            return self.numbers[name]

    assert [judge(Numbers, ("of", "a", 0), ("of", "b", second)).status for second in (1, 0)] == ["valid", "invalid"]


class Tally:
    def __init__(self):
        self.total = 0
        self.totals = defaultdict(lambda: self.total)

    def put(self, total):
        self.total = total

    def read(self, name):
        return self.totals[name]


@pytest.mark.parametrize(("answer", "status"), [(20, "valid"), (0, "invalid")])
def test_a_wrong_copy_decides_nothing_after_the_first_runs(answer, status):
    early = [("read", name, 0) for name in range(10)]
    assert judge(Tally, *early, ("put", 20, None), ("read", "late", answer)).status == status


def test_a_wrong_copy_is_noticed_in_an_order_that_is_not_reported():
    assert judge_both(Tally, overlap(("put", 1, None), ("put", 2, None), ("read", "a", 1))) == "valid"


class Addressed:
    def __init__(self):
        self.owner, self.totals = SimpleNamespace(), {}

    def put(self, total):
        if total:
            self.totals[id(self.owner)] = total

    def read(self, name):
        return self.totals.get(id(self.owner), 0)


@pytest.mark.medium
@pytest.mark.parametrize("model", [Tally, Addressed])
@pytest.mark.parametrize(("answer", "status"), [(1, "valid"), (9, "invalid")])
def test_a_wrong_copy_is_noticed_after_many_calls(model, answer, status):
    early = [("put", 0, None) if number % 2 else ("read", number, 0) for number in range(203)]
    events = list(record(*early, ("put", 1, None), ("put", 2, None), ("read", "late", answer)))
    done, begun = events[-5:-3]
    events[-5] = Invoke(done.index, done.time, begun.process, begun.operation, begun.function, begun.argument)
    events[-4] = Complete(begun.index, begun.time, done.process, done.operation, done.outcome)
    assert Linearizable(model).judge(History(events).operations).status == status


@pytest.mark.parametrize("make_guard", [object, threading.Condition])
def test_a_model_may_overwrite_a_buffer(make_guard):
    class Disk:
        def __init__(self):
            self.file, self.guard = io.BytesIO(), make_guard()

        def write(self, place, byte):
            self.file.seek(place)
            self.file.write(bytes([byte]))

        def read(self, place):
            self.file.seek(place)
            return self.file.read(1)

    writes = [("write", (2, 1), None), ("write", (0, 1), None), ("write", (1, 2), None)]
    assert [judge(Disk, *writes, ("read", 0, byte)).status for byte in (b"\1", b"\2")] == ["valid", "invalid"]


@pytest.mark.smoke
def test_a_state_may_be_too_deep_to_copy():
    class Undo:
        newest = None

        def save(self, value):
            before, self.newest = self.newest, SimpleNamespace(value=value, before=self.newest)
            return before and before.value

    saves = [("save", value, value - 1 or None) for value in range(1, 260)]
    check = Linearizable(Undo).judge
    assert [check(record(*saves, ("save", 0, last)).operations).status for last in (259, 7)] == ["valid", "invalid"]


def test_replays_spend_the_budget_and_the_verdict_says_so():
    joins = [("join", number, LOST) for number in range(8)]
    verdict = Linearizable(QueuedLine, budget=3000).judge(record(*joins, ("serve", None, "nobody")).operations)
    assert verdict.status == "unknown"
    assert "QueuedLine cannot be copied" in verdict.reason
    assert "FifoQueue" in verdict.reason


def test_a_refusal_leaves_no_default_behind():
    def nest():
        return defaultdict(nest)

    class Grants:
        def __init__(self):
            self.roles = nest()

        def revoke(self, user):
            if not self.roles[user]:
                raise Taken

        def count(self):
            return len(self.roles)

    assert [judge(Grants, ("revoke", "a", Taken), ("count", None, count)).status for count in (0, 1)] == ["valid", "invalid"]


def test_a_replay_picks_the_same_object_of_a_set():
    class Job:
        def __init__(self, number):
            self.number = number

    class Jobs:
        def __init__(self):
            self.ready = {Job(number) for number in range(5)}

        def claim(self):
            self.ready.remove(job := any_of(self.ready))
            return job.number

    def check(*numbers):
        return judge(Jobs, *[("claim", None, number) for number in numbers]).status

    assert (check(3, 0, 4, 1), check(3, 0, 3)) == ("valid", "invalid")


@pytest.mark.parametrize(("second", "status"), [(2, "valid"), (1, "invalid")])
def test_unlike_counts_across_the_keys_of_per(second, status):
    class Cloakroom:
        def __init__(self):
            self.tokens = {}

        def leave(self, guest):
            self.tokens[guest] = any_value(unlike=self.tokens.values())
            return self.tokens[guest]

    assert judge(Cloakroom, ("leave", "a", 1), ("leave", "b", second), per="guest").status == status


def define_store(where):
    rows, start = {}, {"rows": {}}

    class Table:
        items = {}  # noqa: RUF012

    table = Table()
    table.own = {}

    class Store:
        items = {}  # noqa: RUF012

        def __init__(self, given={}):  # noqa: B006
            self.rows = {"closure": rows, "class": self.items, "other class": Table.items, "default": given}.get(where)
            if self.rows is None:
                self.rows = table.own if where == "object" else start["rows"]

        def put(self, key):
            self.rows[key] = True

        def has(self, key):
            return key in self.rows

    return Store


@pytest.mark.parametrize("where", ["closure", "class", "other class", "default", "object", "nested"])
@pytest.mark.parametrize("check", [lambda prop, history: prop.judge(history.operations), verdict_of])
def test_state_that_instances_share_refutes_no_history(where, check):
    put, hit, miss = ("put", 1, None), ("has", 1, True), ("has", 1, False)
    for history in (record(miss, put, miss), overlap(put, hit, miss)):
        with pytest.raises(Exception, match=r"Store\.has\(key=1\).* on two new instances.* has state outside its instances"):
            check(Linearizable(define_store(where)), history)
    assert check(Linearizable(define_store(where)), record(put, hit)).status == "valid"


def test_shared_state_from_an_earlier_check_causes_no_violation():
    store = define_store("class")
    assert judge(store, ("put", 1, None)).status == "valid"
    with pytest.raises(SpecificationError, match="has state outside its instances"):
        judge(store, ("has", 1, False))


def test_a_cache_that_instances_share_is_no_fault():
    class Right(enum.Flag):
        READ = 1
        WRITE = 2

    @dataclass
    class Grant:
        rights: Right

    squares = {}

    class Rights:
        def __init__(self):
            self.grant, self.answer = Grant(Right.READ), namedtuple("Answer", "square")  # noqa: PYI024

        def add(self, bit):
            self.grant = copy.copy(self.grant)
            self.grant.rights |= Right(bit)
            return self.answer(squares.setdefault(self.grant.rights, self.grant.rights.value**2))

    assert [judge(Rights, ("add", 2, (answer,))).status for answer in (9, 4)] == ["valid", "invalid"]


def answer_with(result):
    return type("Constant", (), {"get": lambda self: result})


def test_a_numpy_result_is_compared_or_refused():
    numpy = pytest.importorskip("numpy")
    assert [judge(answer_with(numpy.arange(2)), ("get", None, (0, last))).status for last in (1, 2)] == ["valid", "invalid"]
    with pytest.raises(SpecificationError, match="cannot be compared"):
        judge(answer_with([numpy.arange(2)]), ("get", None, ((0, 1),)))


@pytest.mark.parametrize("package", ["attrs", "pydantic"])
def test_an_object_of_attrs_or_pydantic_matches_its_dict(package):
    module = pytest.importorskip(package)
    kind = module.make_class("Seat", ["row"]) if package == "attrs" else module.create_model("Seat", row=(int, ...))
    assert [judge(answer_with([kind(row=1)]), ("get", None, ((("row", row),),))).status for row in (1, 2)] == ["valid", "invalid"]


def test_a_table_that_other_code_changes_between_checks_is_no_fault():
    prices = {"seat": {"cents": 5}}

    class Prices:
        def quote(self):
            return prices["seat"]["cents"]

    for cents in (5, 5, 6):
        prices["seat"]["cents"] = cents
        assert judge(Prices, ("quote", None, cents)).status == "valid"


def test_a_table_that_an_earlier_check_has_only_read_is_still_watched():
    stock = {"hall": {"seats": 9}}

    class Hall:
        def count(self):
            return stock["hall"]["seats"]

        def book(self):
            stock["hall"]["seats"] -= 1

    assert judge(Hall, ("count", None, 9)).status == "valid"
    with pytest.raises(SpecificationError, match="has state outside its instances"):
        judge(Hall, ("book", None, None), ("count", None, 8))


def test_a_set_of_numbers_is_sorted_without_a_wrapper_for_each(monkeypatch):
    class Lottery:
        def draw(self):
            return any_of({1, 2, 3})

    formatted = []
    monkeypatch.setattr(choices, "render", lambda value, **_: formatted.append(value) or repr(value))
    assert judge(Lottery, ("draw", None, 3)).status == "valid"
    assert set(formatted) == {1, 2, 3}


def test_a_model_gets_a_recorded_enum_member():
    class Size(enum.Enum):
        SMALL = 1

    class Menu:
        def order(self, size):
            return size.name

    log = killpoint.Recorder()
    with log.call("c1", "order", Size.SMALL) as attempt:
        attempt.result = "SMALL"
    assert killpoint.check(log, Menu).status == "valid"


LATEST = None


def share_a_global():
    class Register:
        def put(self, value):
            global LATEST  # noqa: PLW0603
            LATEST = value

        def get(self):
            return LATEST

    return Register


def share_a_free_variable():
    latest = None

    class Register:
        def put(self, value):
            nonlocal latest
            latest = value

        def get(self):
            return latest

    return Register


def share_a_class_attribute():
    class Register:
        latest = None

        def put(self, value):
            type(self).latest = value

        def get(self):
            return self.latest

    return Register


def share_a_module_attribute():
    state = ModuleType("state")
    state.latest = None

    class Register:
        def put(self, value):
            state.latest = value

        def get(self):
            return state.latest

    return Register


def share_an_object():
    class State:
        pass

    latest = State()
    latest.value = None

    class Register:
        def put(self, value):
            latest.value = value

        def get(self):
            return latest.value

    return Register


def share_an_inherited_attribute():
    class Register(share_a_class_attribute()):
        def put(self, value):
            setattr(Register, "latest", value)  # noqa: B010

    return Register


def share_a_global_that_is_reset():
    class Register(share_a_global()):
        def __init__(self):
            self.put(None)

    return Register


SHARING = [share_a_global, share_a_free_variable, share_a_class_attribute, share_a_module_attribute]
SHARING += [share_an_object, share_an_inherited_attribute, share_a_global_that_is_reset]


@pytest.mark.parametrize("make_model", SHARING)
@pytest.mark.parametrize(
    "calls",
    [
        [("get", None, None), ("put", 1, None)],
        [("get", None, 1), ("put", 1, None)],
        [("put", 1, None), ("get", None, None), ("put", 2, None)],
        [("get", None, 1), ("put", 1, None), ("put", None, None)],
    ],
)
def test_an_assigned_shared_variable_causes_no_violation(make_model, calls, monkeypatch):
    monkeypatch.setitem(globals(), "LATEST", None)
    with suppress(SpecificationError):
        assert Linearizable(make_model()).judge(overlap(*calls).operations).status == "valid"


@dataclass(slots=True)
class Slotted:
    value: object = None


@pytest.mark.parametrize(
    ("make_holder", "find_owner"),
    [
        (lambda: SimpleNamespace(value=None), lambda holder: holder),
        (Slotted, lambda holder: holder),
        (lambda: Slotted(Slotted()), lambda holder: holder.value),
        (lambda: (Slotted(), 1), lambda holder: holder[0]),
        (lambda: UserDict(cell=Slotted()), lambda holder: holder["cell"]),
    ],
)
def test_shared_state_in_any_plain_holder_does_not_explain_a_later_read(make_holder, find_owner):
    holder = make_holder()

    class Register:
        def __init__(self, *, given=holder):
            self.owner = find_owner(given)

        def put(self, value):
            self.owner.value = value

        def get(self):
            return self.owner.value

    assert judge(Register, ("put", 1, None)).status == "valid"
    with pytest.raises(SpecificationError, match="has state outside its instances"):
        judge(Register, ("get", None, 1))


def define_setup(kind):
    class Settings:
        pass

    @functools.cache
    def load():
        Settings.limit = 10

    class Limited:
        def __init__(self):
            self.value = 0
            if kind == "in __init__":
                load()
                self.limit = Settings.limit

        def put(self, value):
            load()
            self.value = min(value, Settings.limit)

        def get(self):
            return self.value

    return Limited


@pytest.mark.parametrize("kind", ["in __init__", "in a method"])
def test_setup_that_runs_once_is_no_fault(kind):
    model = define_setup(kind)
    assert [judge(model, ("put", 11, None), ("get", None, value)).status for value in (10, 11, 10)] == ["valid", "invalid", "valid"]


def test_shared_state_is_no_setup_although_a_read_crashes_without_it():
    rows = {}

    class Store:
        def put(self, key):
            rows[key] = True

        def get(self, key):
            return rows[key]

    assert judge(Store, ("put", 1, None)).status == "valid"
    with pytest.raises(SpecificationError, match="raises KeyError and returns True"):
        judge(Store, ("get", 1, True))


class Counted:
    made = 0

    def __init__(self):
        Counted.made += 1
        self.values = []

    def add(self, value):
        self.values.append(value)

    def mean(self):
        return [sum(self.values) / len(self.values) if self.values else math.inf - math.inf]


def test_nan_is_the_same_answer_on_two_instances():
    assert [judge(Counted, ("add", 2, None), ("mean", None, (mean,))).status for mean in (2.0, 3.0)] == ["valid", "invalid"]


def test_a_shared_counter_costs_no_instance_for_each_call():
    before = Counted.made
    assert judge(Counted, *[("add", 2, None)] * 300).status == "valid"
    assert Counted.made - before < 100


def test_a_descriptor_is_not_read_on_its_class():
    class Stored:
        def __get__(self, instance, owner):
            return vars(instance)["stored"]

        def __set__(self, instance, value):
            vars(instance)["stored"] = value

    class Register:
        value = Stored()

        def __init__(self):
            self.value = 0

        def get(self):
            return self.value

    assert judge(Register, ("get", None, 0)).status == "valid"


def test_a_shared_variable_that_only_caches_or_counts_is_no_fault():
    table, calls = None, 0

    class Squares:
        def square(self, number):
            nonlocal table, calls
            calls += 1
            table = table or [each * each for each in range(9)]
            return table[number]

    assert [judge(Squares, ("square", 3, result)).status for result in (9, 8, 9)] == ["valid", "invalid", "valid"]


def test_a_pydantic_result_has_its_extra_and_computed_fields():
    pydantic = pytest.importorskip("pydantic")

    class Seat(pydantic.BaseModel, extra="allow"):
        row: int

        @pydantic.computed_field
        def price(self) -> int:
            return 5

    whole = {"row": 1, "note": "aisle", "price": 5}
    model = answer_with(Seat(row=1, note="aisle"))
    assert judge(model, ("get", None, tuple(whole.items()))).status == "valid"
    for lost in whole:
        assert judge(model, ("get", None, tuple(pair for pair in whole.items() if pair[0] != lost))).status == "invalid"
