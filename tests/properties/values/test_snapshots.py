"""A snapshot reads like its original, and gives each receiver an equal object of its own, also after a way through a file."""

import copy
import dataclasses
import json
import pickle
import sys
from collections import ChainMap, Counter, OrderedDict, UserDict, UserList, UserString, defaultdict, deque
from collections.abc import Mapping
from datetime import date
from enum import Enum
from random import Random
from typing import Any, NamedTuple

import msgspec
import pytest

from killpoint import Recorder, check
from killpoint.properties._support.differences import describe_difference
from killpoint.properties.history import Complete, History, Invoke, Observe
from killpoint.properties.readers import read_history
from killpoint.properties.rendering import render
from killpoint.properties.values import CopyError, Decoder, RestoreError, StoreError, from_json, restore, take_snapshot, to_json
from killpoint.properties.writers import write_as
from killpoint.report.value_secrets import list_parts
from killpoint.sim.recording.payload import capture

attrs = pytest.importorskip("attrs")
pydantic = pytest.importorskip("pydantic")


class Colour(Enum):
    RED = 1


class Pair(NamedTuple):
    left: object
    right: object


@dataclasses.dataclass
class Cart:
    left: object
    right: object = None

    @property
    def size(self):
        return len(self.left)


@dataclasses.dataclass(frozen=True)
class Order:
    left: object
    right: object


@dataclasses.dataclass(slots=True)
class Slotted:
    left: object
    right: object


class Struct(msgspec.Struct):
    left: object
    right: object


class FrozenStruct(msgspec.Struct, frozen=True):
    left: object
    right: object


@attrs.define
class Defined:
    left: object
    right: object


@attrs.frozen
class Fixed:
    left: object
    right: object


class Model(pydantic.BaseModel):
    left: Any
    right: Any = None


class Log(list):
    pass


ATOMS = [None, True, 0, -1, 2**70, 1.5, "", "$dict", "é\ud800", b"a", Colour.RED, date(2030, 1, 2), (1, "a"), frozenset({1, "a"})]
RECORDS = [Pair, Cart, Order, Slotted, Struct, FrozenStruct, Defined, Fixed, Model]
LEAVES = [
    lambda random: random.choice(ATOMS),
    lambda random: set(random.sample(ATOMS, 3)),
    lambda random: bytearray(random.randbytes(2)),
    lambda random: Counter(random.choices("ab", k=3)),
    lambda _: UserString("text"),
    lambda _: {Fixed(1, 2), Order(1, 2)},
]
SEQUENCES = [list, tuple, deque, lambda items: deque(items, 5), UserList, Log]
MAPPINGS = [dict, dict, OrderedDict, lambda pairs: defaultdict(list, pairs), lambda pairs: ChainMap({}, dict(pairs)), UserDict]


def draw(random, depth):
    if not depth:
        return random.choice(LEAVES)(random)
    items = [draw(random, random.randrange(depth)) for _ in range(2)]
    shape = random.randrange(3)
    if shape == 0:
        return random.choice(RECORDS)(left=items[0], right=items[1])
    if shape == 1:
        return random.choice(SEQUENCES)(items[: random.randrange(3)])
    return random.choice(MAPPINGS)(list(zip(random.sample(random.choice([ATOMS, "zab"]), 2), items, strict=True)))


def list_children(value):
    if type(value) in RECORDS:
        return [value.left, value.right]
    if isinstance(value, Mapping):
        return [part for pair in value.items() for part in pair]
    return list(value) if isinstance(value, list | tuple | deque | UserList) else None


def dissect(value):
    """Return a tree that equals that of another value only if all types, orders and options agree."""
    children = list_children(value)
    options = getattr(value, "maxlen", None), getattr(value, "default_factory", None), len(getattr(value, "maps", ()))
    return type(value), options, copy.deepcopy(value) if children is None else list(map(dissect, children))


def spoil(value):
    """Change each mutable part."""
    for child in list_children(value) or ():
        spoil(child)
    if type(value) in (Cart, Slotted, Struct, Defined, Model):
        value.left = "spoiled"
    elif isinstance(value, Mapping):
        value["spoiled"] = 1
    elif isinstance(value, set):
        value.add("spoiled")
    elif hasattr(value, "append"):
        value.append(1)


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(3))
def test_a_drawn_value_keeps_its_type_and_is_isolated_from_its_copies(seed):
    random = Random(seed)
    for _ in range(120):
        value = draw(random, random.randrange(5))
        expected, twin = dissect(value), copy.deepcopy(value)
        snapshot = take_snapshot(value)
        spoil(value)
        spoil(restore(snapshot))
        assert dissect(restore(snapshot)) == expected
        assert snapshot == twin
        assert twin == snapshot
        assert not snapshot != twin  # noqa: SIM202
        data = json.loads(json.dumps(to_json(snapshot)))
        for other in (take_snapshot(twin), Decoder().decode(data), pickle.loads(pickle.dumps(snapshot)), copy.deepcopy(snapshot)):
            assert other == snapshot
            assert hash(other) == hash(snapshot)
            assert dissect(restore(other)) == expected
        assert render(snapshot) == render(twin)


@pytest.mark.medium
def test_drawn_values_return_from_a_history_and_keep_their_equality_without_their_classes(tmp_path):
    random, log = Random(0), Recorder()
    values = [draw(random, random.randrange(4)) for _ in range(60)] * 2
    for value in values:
        with log.call("c1", "write", value):
            pass
    log.save(tmp_path / "own.jsonl")
    text = (tmp_path / "own.jsonl").read_text()
    assert '"version":4' in text
    assert [dissect(restore(each.argument)) for each in read_history(tmp_path / "own.jsonl").operations] == list(map(dissect, values))
    (tmp_path / "other.jsonl").write_text(text.replace(f"{__name__}:", "absent:Missing"))
    found = [each.argument for each in read_history(tmp_path / "other.jsonl").operations]
    assert found[:60] == found[60:]
    assert len(set(found)) == len(set(map(take_snapshot, values)))


def test_a_snapshot_reads_like_its_original():
    snapshot = take_snapshot({1: "ann", "rows": [3, 4, 5], "cart": Cart([1, 2]), "counts": Counter("aab"), "lists": defaultdict(list)})
    assert isinstance(snapshot, Mapping)
    assert list(snapshot)[:2] == [1, "rows"]
    assert snapshot[1] == "ann"
    assert snapshot["rows"][1:] == [4, 5]
    assert snapshot["rows"] + [6] == [3] + snapshot["rows"][1:] + [6]  # noqa: RUF005
    assert snapshot["rows"] < [4]
    assert snapshot["cart"].size == 2
    assert dataclasses.asdict(snapshot["cart"]) == {"left": [1, 2], "right": None}
    assert (snapshot["counts"]["z"], snapshot["counts"].most_common(1), snapshot["lists"]["z"]) == (0, [("a", 2)], [])
    match snapshot:
        case {"rows": [3, *_], "cart": Cart([1, last])}:
            assert last == 2
        case _:
            pytest.fail("the pattern fits the original")
    assert render(snapshot) == repr(snapshot).replace("<class 'list'>", "list")


@pytest.mark.parametrize(
    ("value", "change"),
    [
        ({"a": 1}, lambda snapshot: snapshot.update(b=2)),
        ({"a": 1}, lambda snapshot: snapshot.__ior__({"b": 2})),
        ({"a": []}, lambda snapshot: snapshot["a"].append(1)),
        (deque([1]), lambda snapshot: snapshot.popleft()),
        (Cart([]), lambda snapshot: setattr(snapshot, "left", 1)),
        (Model(left={}), lambda snapshot: snapshot.left.clear()),
    ],
)
def test_a_snapshot_refuses_changes(value, change):
    with pytest.raises((TypeError, AttributeError)):
        change(take_snapshot(value))


@dataclasses.dataclass
class Email:  # noqa: PLW1641
    text: str

    def __eq__(self, other):
        return isinstance(other, Email) and self.text.lower() == other.text.lower()


@dataclasses.dataclass
class Row:
    text: str
    served_by: list = dataclasses.field(compare=False)


@attrs.define
class Tagged:
    text: str = attrs.field(eq=str.lower)
    served_by: str = attrs.field(eq=False, default="")


@attrs.define
class Stamped:
    text: str
    served_by: str = attrs.field(eq=False)


class Open(pydantic.BaseModel, extra="allow"):
    pass


class Cell:
    value = None

    def write(self, value):
        self.value = value

    def read(self):
        return self.value


@pytest.mark.medium
@pytest.mark.parametrize(
    ("one", "other"),
    [
        (Email("Ada"), Email("ada")),
        (Email("Ada"), Email("Bob")),
        ({"to": [Email("Ada")]}, {"to": [Email("ada")]}),
        (Row("a", ["n1"]), Row("a", ["n2"])),
        (Row("a", []), Row("b", [])),
        (Tagged("A", "n1"), Tagged("a", "n2")),
        (Stamped("a", "n1"), Stamped("a", "n2")),
        (Stamped("a", "n1"), Stamped("b", "n1")),
        (Open(a=1), Open(a=1)),
        (Open(a=1), Open(a=2)),
        (Model(left=1), Model(left=1, right=None)),
        (Cart(1, 2), Slotted(1, 2)),
        ({"a": 1, "b": 2}, {"b": 2.0, "a": True}),
        (OrderedDict(a=1, b=2), OrderedDict(b=2, a=1)),
        (Counter(a=1, b=0), Counter(a=1)),
    ],
    ids=repr,
)
def test_every_checker_compares_as_python_does(one, other, tmp_path):
    assert len({take_snapshot(one), take_snapshot(other)}) == (1 if one == other else 2)
    log = Recorder()
    with log.call("c1", "write", one):
        pass
    with log.call("c1", "read") as attempt:
        attempt.result = other
    log.save(tmp_path / "history.jsonl")
    for history in (log.history(), tmp_path / "history.jsonl"):
        for model in ("register", Cell):
            assert check(history, model).status == ("valid" if one == other else "invalid")


class Carts:
    def __init__(self):
        self.carts = {}

    def save(self, cart):
        self.carts[cart.pop("owner")] = cart

    def load(self, owner):
        return Cart(self.carts[owner]["items"], {"lamp": "lamp" in self.carts[owner]["items"]})


@pytest.mark.parametrize("form", ["jsonl", "edn", "elle"])
@pytest.mark.parametrize(("has_lamp", "status"), [(True, "valid"), (False, "invalid")])
def test_a_map_in_a_file_is_a_dict_for_a_model(form, has_lamp, status, tmp_path):
    log = Recorder()
    with log.call("c1", "save", {"owner": "ann", "items": {"lamp": 2}}):
        pass
    with log.call("c1", "load", "ann") as attempt:
        attempt.result = {"right": {"lamp": has_lamp}, "left": {"lamp": 2}}
    write_as(log.history(), tmp_path / form, form)
    assert read_history(tmp_path / form).operations[0].argument["items"] == {"lamp": 2}
    assert check(tmp_path / form, Carts).status == status


def test_a_history_that_is_built_by_hand_copies_its_values():
    cart = {"items": [1]}
    history = History([Invoke(0, 0.0, "c1", 0, "write", cart), Complete(1, 0.1, "c1", 0, "ok", [cart]), Observe(2, 0.2, "n1", 1, cart)])
    cart["items"].clear()
    assert len({history[0].argument, history[1].result[0], take_snapshot({"items": [1]})}) == 1
    assert history[2].values == {"items": [1]}


@pytest.mark.parametrize(
    ("value", "other", "phrase"),
    [
        ({"log": list(range(30)), "term": 1}, {"log": list(range(29)), "term": 1}, "also has 29 under 'log'"),
        (dict.fromkeys(range(20), 1), {**dict.fromkeys(range(20), 1), 7: 2}, "has {7: 1} instead of {7: 2}"),
        (set(range(29)), set(range(30)), "lacks 29"),
    ],
)
def test_a_report_names_the_difference_of_two_long_snapshots(value, other, phrase):
    assert describe_difference(take_snapshot(value), take_snapshot(other)) == phrase


class Doubled(msgspec.Struct):
    number: int

    def __post_init__(self):
        self.number *= 2


class Private(pydantic.BaseModel):
    number: int = 1
    _seen: list = pydantic.PrivateAttr(default_factory=list)


class Numbers(pydantic.RootModel[list[int]]):
    pass


@dataclasses.dataclass(frozen=True)
class Indexed:
    number: int

    def __post_init__(self):
        object.__setattr__(self, "index", [self.number])


def test_a_copy_has_all_state_and_is_not_initialized_again():
    private = Private()
    private._seen.append(1)
    indexed = Indexed(1)
    for copy_of in (lambda value: restore(take_snapshot(value)), lambda value: from_json(to_json(value))):
        assert copy_of(Doubled(1)).number == 2
        assert copy_of(private) == private
        assert copy_of(private).model_dump(exclude_unset=True) == {}
        assert copy_of(Numbers([1])).model_dump() == [1]
        assert copy_of(indexed).index == [1]
        assert copy_of(indexed).index is not indexed.index


class Login(pydantic.BaseModel):
    site: pydantic.HttpUrl
    password: pydantic.SecretStr


def test_urls_and_secrets_of_pydantic_are_values_and_a_secret_stays_hidden():
    login = Login(site="http://a.test", password="opensesame")
    data = to_json(login)
    assert restore(take_snapshot(login)) == from_json(data) == login
    assert take_snapshot(login) != take_snapshot(Login(site="http://a.test", password="other"))
    assert "opensesame" not in render(take_snapshot(login))
    assert [part.value for part in list_parts(take_snapshot(login)) if part.is_hidden] == ["opensesame"]


@pytest.mark.parametrize("slots", [False, True])
def test_a_copy_of_an_attrs_object_can_cache_its_hash(slots):
    value = attrs.make_class("Key", ["name"], frozen=True, cache_hash=True, unsafe_hash=True, slots=slots)("a")
    assert hash(value) == hash(take_snapshot(value)) == hash(restore(take_snapshot(value)))


def test_a_copy_runs_no_code_of_pydantic_which_a_report_would_take_for_the_hosts():
    value = pydantic.create_model("Fresh", items=(list, []), size=(int, 0))(items=[1])
    files = set()
    sys.setprofile(lambda frame, _event, _argument: files.add(frame.f_code.co_filename))
    try:
        restore(take_snapshot(value))
    finally:
        sys.setprofile(None)
    assert not [file for file in files if "site-packages/pydantic" in file]


def test_the_order_of_a_restored_set_depends_only_on_its_items():
    assert list({0, 8}) != list({8, 0} - {0} | {0})
    assert list(restore(take_snapshot({0, 8}))) == list(restore(take_snapshot({8, 0} - {0} | {0})))


def test_a_value_that_cannot_be_copied_or_stored_names_the_remedy():
    cart = Cart([])
    cart.left.append(cart)
    with pytest.raises(CopyError, match="contains itself"):
        take_snapshot(cart)
    with pytest.raises(CopyError, match="type range is not a value: use"):
        take_snapshot({"a": Cart(range(2))})
    with pytest.raises(StoreError, match="factory of this defaultdict: use"):
        to_json(defaultdict(lambda: 1))


@pytest.mark.parametrize(
    "data",
    [
        {"$dict": [[1]]},
        {"$list": 3},
        {"$bytearray": "x"},
        {"$container": "collections:deque", "content": {"$dict": {}}},
        {"$container": "collections:deque", "content": {"$list": []}, "attributes": {"maxlen": "a"}},
        {"$container": "collections:defaultdict", "content": {"$dict": {}}, "default_factory": "exit"},
        {"$url": f"{__name__}:Order", "text": "a"},
        {"$object": "subprocess:Popen", "fields": {}},
        {"$record": f"{__name__}:Cart", "fields": {"left": 1}},
    ],
    ids=str,
)
def test_a_malformed_mutable_value_is_refused(data):
    with pytest.raises(RestoreError):
        from_json(data)


class Patch(msgspec.Struct):
    tags: list
    name: str | msgspec.UnsetType = msgspec.UNSET


class FrozenPatch(msgspec.Struct, frozen=True):
    name: str | msgspec.UnsetType = msgspec.UNSET


@pytest.mark.parametrize("patch", [Patch(["a"]), FrozenPatch()])
def test_an_unset_field_of_a_struct_stays_unset(patch, tmp_path):
    snapshot, _ = capture(patch)
    assert restore(snapshot).name is msgspec.UNSET
    log = Recorder()
    with log.call("c1", "write", patch):
        pass
    log.save(tmp_path / "history.jsonl")
    assert '"version":4' in (tmp_path / "history.jsonl").read_text()
    assert read_history(tmp_path / "history.jsonl").operations[0].argument == patch
