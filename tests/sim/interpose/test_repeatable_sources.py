"""Results of `id`, generators that were created at import and lines that are logged once do not make runs differ."""

import copy
import importlib
import random
import subprocess
import sys
import textwrap
import weakref
from dataclasses import dataclass
from itertools import count

import pytest
import trio

from killpoint.sim.world import World

NUMBERS = count()


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that imports source text as a new module."""
    monkeypatch.syspath_prepend(tmp_path)
    names = []

    def load(source):
        names.append(f"repeatable_{next(NUMBERS)}")
        (tmp_path / f"{names[-1]}.py").write_text(textwrap.dedent(source))
        importlib.invalidate_caches()
        return importlib.import_module(names[-1])

    yield load
    for name in names:
        sys.modules.pop(name, None)


def run(programs, *, seed=0, repeatable=True, loop="trio", ids=()):
    world = World(programs, trace=True, seed=seed, loop=loop, repeatable=repeatable, repeatable_ids=ids)
    world.boot()
    world.advance(1)
    assert [event.detail for event in world.event_log.trace if event.kind == "crash"] == []
    return world


def call_in_hosts(function, runtime="thread", **options):
    results = []

    async def main(host):
        results.append(function())

    program = (lambda host: results.append(function())) if runtime == "thread" else main
    run({"a": program, "b": program}, loop="asyncio" if runtime == "asyncio" else "trio", **options)
    return results


NAMES = """
    import ctypes

    class App: ...

    kept = []

    def name(thing):
        return "{:x}".format(id(thing))

    def list_names():
        kept.append(App())
        assert name(kept[-1]) == name(kept[-1])
        return [name(kept[-1]), *(name(kind()) for kind in (App, App, dict, dict, object))]

    def compare():
        app = App()
        assert ctypes.cast(id(app), ctypes.py_object).value is app
        return name(app) in repr(app)
"""


@pytest.mark.parametrize("runtime", ["thread", "trio", "asyncio"])
def test_the_ids_of_a_chosen_module_repeat_and_are_unique(load, runtime):
    module = load(NAMES)
    chosen = (module.__name__,)
    first, second = call_in_hosts(module.list_names, runtime, ids=chosen)
    assert call_in_hosts(module.list_names, runtime, ids=chosen) == [first, second]
    assert len({*first, *second}) == 2 * len(first)
    assert call_in_hosts(module.list_names, runtime, seed=1, ids=chosen) != [first, second]


def test_ids_are_addresses_in_other_code_and_in_schedules_of_earlier_releases(load):
    module = load(NAMES)
    assert call_in_hosts(module.compare) == [True, True]
    assert call_in_hosts(module.compare, ids=(f"{module.__name__}.name",)) == [False, False]
    assert call_in_hosts(module.compare, ids=(module.__name__,), repeatable=False) == [True, True]


def test_a_deep_copy_never_calls_the_replacement_of_id():
    def list_calls():
        calls = []
        sys.setprofile(lambda frame, _event, _argument: calls.append(frame.f_globals["__name__"]))
        try:
            copy.deepcopy({"a": [1]})
        finally:
            sys.setprofile(None)
        return set(calls) - {__name__}

    assert call_in_hosts(list_calls, "trio", ids=("anything",)) == [{"copy"}, {"copy"}]


def test_a_chosen_module_may_be_imported_by_a_host_or_use_an_alias(load, tmp_path):
    (tmp_path / "late_names.py").write_text("def name():\n    return id(object())\n")
    early = load("identify = id\ndef name():\n    return identify(object())")

    def name():
        return importlib.import_module("late_names").name(), early.name()

    chosen = ("late_names", early.__name__)
    try:
        first = call_in_hosts(name, ids=chosen)
        assert call_in_hosts(name, ids=chosen) == first
        assert set(sum(call_in_hosts(name, ids=chosen, seed=1), ())).isdisjoint(sum(first, ()))
    finally:
        del sys.modules["late_names"]
    assert early.identify is id


KOMBU = """
import importlib, sys
from killpoint.sim.world import World

def draw(seed):
    names = []
    world = World({"a": lambda host: names.append(importlib.import_module("kombu.common").generate_oid(world))}, seed=seed)
    world.boot()
    world.advance(1)
    return names[0] if names[0] != id(world) else sys.exit("an address")

seen = []
world = World({"a": lambda host: seen.append(id)})
world.boot()
world.advance(1)
assert seen == [id]  # no caller needs the replacement yet

if sys.argv[1] == "before":
    import kombu.common
assert draw(1) == draw(1) != draw(2)
"""


@pytest.mark.medium
@pytest.mark.parametrize("moment", ["before", "during"])
def test_id_is_replaced_only_from_the_import_of_a_known_caller_on(tmp_path, moment):
    (tmp_path / "kombu").mkdir()
    (tmp_path / "kombu" / "__init__.py").touch()
    (tmp_path / "kombu" / "common.py").write_text("def generate_oid(thing):\n    return id(thing)\n")
    subprocess.run([sys.executable, "-c", KOMBU, moment], cwd=tmp_path, check=True)


GENERATORS = """
    import random

    stored = random.Random().getrandbits
    seeded = [random.Random(seed) for seed in (0, 7, "text", 1 << 200)]

    def draw(source=random.Random()):
        return source.random(), source.gauss(), source.choice(range(1 << 30)), stored(32)
"""


@pytest.mark.parametrize("runtime", ["thread", "trio", "asyncio"])
def test_a_generator_from_import_depends_on_the_seed_and_the_host(load, runtime):
    first, second = call_in_hosts(load(GENERATORS).draw, runtime)
    assert set(first).isdisjoint(second)
    module = load(GENERATORS)
    assert call_in_hosts(module.draw, runtime, seed=1) != [first, second]
    assert module.draw() != module.draw()
    assert call_in_hosts(module.draw, runtime) == [first, second]


@pytest.mark.parametrize("keeps_name", [False, True])
def test_a_new_module_is_prepared_although_the_count_and_the_last_module_are_unchanged(load, keeps_name):
    old, last = load(""), load("")
    call_in_hosts(int)
    module = load("import random\nfrom os import urandom\nsource = random.Random()")
    del sys.modules[old.__name__]
    if keeps_name:
        sys.modules[old.__name__] = sys.modules.pop(module.__name__)
    sys.modules[last.__name__] = sys.modules.pop(last.__name__)
    for draw in (module.source.random, lambda: module.urandom(8)):
        assert call_in_hosts(draw) == call_in_hosts(draw)


def test_a_module_is_prepared_again_if_a_world_ran_during_its_import(load):
    module = load(f"""
        import random, sys
        sys.modules[{__name__!r}].call_in_hosts(int)
        from os import urandom
        source = random.Random()
    """)
    for draw in (lambda: module.source.randrange(1 << 60), lambda: module.urandom(8)):
        assert call_in_hosts(draw) == call_in_hosts(draw)


def test_a_generator_with_a_seed_keeps_its_sequence(load):
    module = load(GENERATORS)
    drawn = call_in_hosts(lambda: [generator.random() for generator in module.seeded])
    assert drawn[0] == [random.Random(seed).random() for seed in (0, 7, "text", 1 << 200)]
    source = module.draw.__defaults__[0]
    source.seed(5)
    assert call_in_hosts(source.random)[0] == random.Random(5).random()


def test_a_generator_of_a_package_that_a_host_imports_repeats_in_later_runs(tmp_path, monkeypatch):
    folder = tmp_path / "site-packages"
    folder.mkdir()
    (folder / "lazy_masks.py").write_text("import random\nsource = random.Random()\n")
    monkeypatch.syspath_prepend(folder)

    def draw():
        return importlib.import_module("lazy_masks").source.random(), random.random()

    try:
        assert call_in_hosts(draw) == call_in_hosts(draw)
    finally:
        del sys.modules["lazy_masks"]


@pytest.mark.parametrize("repeatable", [True, False])
def test_a_log_line_changes_only_the_digests_of_earlier_releases(repeatable):
    def find_digest(lines):
        async def main(host):
            for line in lines:
                print(line)
            host.send("b", "hello")
            await trio.sleep_forever()

        return run({"a": main, "b": main}, repeatable=repeatable).event_log.digest.hexdigest()

    assert (find_digest([]) == find_digest(["first use"])) is repeatable


def order_peers():
    class Peer:
        def __init__(self, number):
            self.number = number

    return [peer.number for peer in {Peer(number) for number in range(30)}]


@pytest.mark.parametrize("runtime", ["thread", "trio", "asyncio"])
def test_a_set_of_a_hosts_own_objects_has_an_order_that_depends_on_the_seed(runtime):
    first, second = call_in_hosts(order_peers, runtime)
    assert first != second
    assert call_in_hosts(order_peers, runtime, seed=1) != [first, second]
    assert call_in_hosts(order_peers, runtime) == [first, second]


def test_the_repeatable_hash_hides_no_other_and_lasts_after_the_run():
    def define():
        class Mixin: ...

        class Number(Mixin, int): ...

        class Items(Mixin, list): ...

        @dataclass(frozen=True)
        class Point:
            x: int

        assert (hash(Number(7)), hash(Point(1)), Items.__hash__) == (7, hash(Point(1)), None)
        assert len({Point(1), Point(1)}) == 1
        with pytest.raises(TypeError, match="takes no keyword arguments"):
            type("Bad", (), {}, option=1)
        return {Mixin() for _ in range(10)}

    members = call_in_hosts(define)[0]
    assert all(member in members for member in list(members))
    reference = weakref.ref(members.pop())
    assert reference() is None
