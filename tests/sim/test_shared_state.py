"""State in installed packages is isolated without configuration, and state that stays shared is named."""

import gc
import importlib
import sys
import weakref
from importlib.machinery import EXTENSION_SUFFIXES
from textwrap import dedent

import pytest

from killpoint import Scenario, Session, app, operation, unique
from killpoint.explore.explain.shared_state import explain_shared_state
from killpoint.explore.generate import generate
from killpoint.explore.inspection.reloading import find_reloaded
from killpoint.report.campaigns.stats import Tally
from killpoint.report.failures.shared_state import SharedStateCause, shared_cause_lines
from killpoint.sim import codec
from killpoint.sim.faults import Kill
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.schedule import UNLIMITED, Inject, Schedule
from killpoint.sim.session import run
from killpoint.sim.state.watch import StateWatch

RESTART = Schedule("restart", 0, (Inject(0.5, Kill(target="a", duration=0.1)),), budget=UNLIMITED)


def with_apps(script, **members):
    return type("Apps", (Scenario,), {"hosts": {"a": app(script), "b": app(script)}, "clients": 1, **members})


def load(write, source):
    write("system.py", "from killpoint import Scenario\n" + dedent(source))
    return importlib.import_module("system").System


# -- deciding -----------------------------------------------------------------------------------------

STATE = {
    "flag": "done = False\ndef use():\n  global done\n  done = True",
    "singleton": "class Hub:\n  @classmethod\n  def get(cls):\n    cls.one = cls()\nuse = Hub.get",
    "class attribute": "class Hub:\n  count = 0\ndef use():\n  Hub.count += 1",
    "dictionary": "items = {}\ndef use():\n  items['key'] = 1",
    "nested list": "class Box:\n  def __init__(self):\n    self.parts = {'all': []}\nbox = Box()\ndef use():\n  box.parts['all'].append(1)",
    "slot": "class Box:\n  __slots__ = ['value']\nbox = Box()\ndef use():\n  box.value = 1",
    "closure": "def make():\n  n = 0\n  def use():\n    nonlocal n\n    n += 1\n  return use\nuse = make()",
    "counter": "import itertools\nids = itertools.count()\ndef use():\n  next(ids)",
    "cached host name": "import functools, socket\n@functools.lru_cache(8)\ndef use():\n  return socket.gethostname()",
    "object of another package": "import native\nregistry = native.Registry()\ndef use():\n  registry.tables['hero'] = 1",
    "cached singleton": "import functools\nclass Pool: pass\n@functools.cache\ndef use():\n  return Pool()",
}

CACHES = {
    "pure function": "import functools\n@functools.lru_cache(8)\ndef square(n):\n  return [n * n]\ndef use():\n  square(3)",
    "lazy import": "codec = None\ndef use():\n  global codec\n  import json as codec",
    "memo by class": "sizes = {}\ndef use():\n  sizes[int] = 28",
    "memo by address": "names = {}\ndef use():\n  names[id(use)] = 'use'",
    "patterns": "import re\npatterns = {}\ndef use():\n  patterns['a+'] = re.compile('a+')",
    "property": "import functools\nclass A:\n  @functools.cached_property\n  def n(self):\n    return 1\na = A()\ndef use():\n  a.n",
    "registration at import": "from . import table\ndef use():\n  from . import plugin",
}


@pytest.mark.medium
@pytest.mark.parametrize("kind", [*STATE, *CACHES])
def test_a_package_is_reloaded_for_state_but_not_for_a_cache(write, kind):
    write("site-packages/vendor/__init__.py", (STATE | CACHES)[kind])
    write("site-packages/vendor/table.py", "names = []")
    write("site-packages/native/__init__.py", "class Registry:\n  def __init__(self):\n    self.tables = {}")
    write(f"site-packages/native/core{EXTENSION_SUFFIXES[0]}", "PyImport_ImportModule")
    write("site-packages/vendor/plugin.py", "from .table import names\nnames.append('plugin')")
    scenario = with_apps(write("script.py", "import vendor\nvendor.use()"))
    assert find_reloaded(scenario) == (("vendor",) if kind in STATE else ())


def test_the_packages_that_import_or_are_changed_by_a_stateful_one_are_reloaded_too(write):
    write("site-packages/metrics.py", "names = []")
    write("site-packages/helper.py", "def double(n): return 2 * n")
    write("site-packages/core.py", "import helper, metrics\nmetrics.names.append('core')\nitems = []")
    write("site-packages/plugin.py", "from core import items")
    scenario = with_apps(write("script.py", "import plugin\nplugin.items.append(1)"))
    assert find_reloaded(scenario) == ("core", "metrics", "plugin")


def test_the_decision_does_not_depend_on_what_the_process_has_run(write):
    write("site-packages/vendor.py", STATE["flag"])
    importlib.import_module("vendor").use()
    assert find_reloaded(with_apps(write("script.py", "import vendor\nvendor.use()"))) == ("vendor",)


def test_state_that_only_a_request_changes_is_found(write):
    write("site-packages/store.py", "items = {}")
    source = """
        import socket, store
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind(("", 1))
        store.items[server.recv(9)] = True
    """

    def put(self, client, number):
        import socket

        with socket.socket(type=socket.SOCK_DGRAM) as link:
            link.sendto(b"%d" % number, ("a", 1))

    assert find_reloaded(with_apps(write("script.py", source), put=operation(number=unique)(put))) == ("store",)


@pytest.mark.medium
def test_a_package_whose_extension_imports_modules_stays_shared_and_is_named(write):
    write("site-packages/native/__init__.py", "items = []")
    write(f"site-packages/native/core{EXTENSION_SUFFIXES[0]}", "PyImport_ImportModule")
    scenario = with_apps(write("script.py", "import native\nnative.items.append(1)"))
    assert find_reloaded(scenario) == ()
    assert run(RESTART, scenario).statistics.shared_state == ("native.items",)


@pytest.mark.parametrize(("package", "key", "names"), [("numbered", 1, ()), ("named", "main", ("named.sessions.data",))])
def test_a_weak_table_of_a_package_is_named_unless_it_only_numbers_objects(write, monkeypatch, package, key, names):
    write(f"site-packages/{package}/__init__.py", "import weakref\nclass Session: ...\nsessions = weakref.WeakValueDictionary()")
    write(f"site-packages/{package}/core{EXTENSION_SUFFIXES[0]}", "PyImport_ImportModule")
    monkeypatch.setattr(sys, "kept", None, raising=False)  # keeps the entry beyond the run
    source = f"import sys, {package}\nsys.kept = {package}.sessions[{key!r}] = {package}.Session()"
    assert run(RESTART, with_apps(write("script.py", source))).statistics.shared_state == names


def test_the_entry_of_one_object_in_a_weak_dictionary_is_not_watched(write):
    write("loops.py", "import weakref\nclass Loop: ...\nloop = Loop()\nvariables = weakref.WeakKeyDictionary({loop: {}, Loop: {}})")
    loops = importlib.import_module("loops")
    watch = StateWatch("loops".__eq__, {})
    watch.add_module(loops)
    loops.variables[loops.loop]["stopped"] = True
    assert not list(watch.find_changes())
    loops.variables[loops.Loop]["stopped"] = True
    assert [change.key for change in watch.find_changes()] == ["stopped"]


@pytest.mark.medium
def test_a_package_that_cannot_be_imported_in_a_host_stays_shared_and_the_others_are_still_found(write):
    write("site-packages/picky.py", "import os\nif os.getenv('HOSTNAME') in ('a', 'b'): raise RuntimeError('not here')")
    write("site-packages/vendor.py", STATE["flag"])
    assert find_reloaded(with_apps(write("script.py", "import picky, vendor\nvendor.use()"))) == ("vendor",)


@pytest.mark.medium
def test_a_schedule_stores_the_decision_and_one_without_it_is_blamed_on_the_package(write):
    write("site-packages/vendor.py", "started = None")
    scenario = with_apps(write("script.py", "import time, vendor\nassert not vendor.started\nvendor.started = 'yes'\ntime.sleep(99)"))
    schedule = generate(scenario, 0, 0)
    assert schedule.reload == ("vendor",)
    assert codec.decode(codec.encode(schedule).encode(), "saved").schedule == schedule
    assert run(RESTART.replace(reload=schedule.reload), scenario).failure is None
    cause = explain_shared_state(run(RESTART, scenario), scenario)
    assert cause == SharedStateCause(("vendor.started",), ("vendor",))
    assert 'Pass reload=["vendor"]' in shared_cause_lines(cause)[1]


def test_the_import_hook_of_a_reloaded_package_does_not_pile_up(write, monkeypatch):
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    before = len(sys.meta_path)
    write("site-packages/vendor.py", "import sys\nclass Hook:\n  def find_spec(*_): pass\nsys.meta_path.append(Hook())")
    run(RESTART.replace(reload=("vendor",)), with_apps(write("script.py", "import vendor")))
    assert len(sys.meta_path) == before + 1


HOLDERS = {
    "typing": "import typing\nalias = typing.List[Pool]",
    "multiprocessing": "import multiprocessing.util\npool = Pool()\nmultiprocessing.util.register_after_fork(pool, Pool.reset)",
}


@pytest.mark.medium
@pytest.mark.parametrize("holder", HOLDERS)
def test_the_standard_library_does_not_keep_the_copies_of_a_reloaded_package(write, monkeypatch, holder):
    copies = weakref.WeakSet()
    monkeypatch.setattr(sys, "copies", copies, raising=False)
    write("site-packages/pooling.py", f"import sys\nclass Pool:\n  def reset(self): ...\nsys.copies.add(Pool)\n{HOLDERS[holder]}")
    scenario = with_apps(write("script.py", "import pooling"))
    for _ in range(3):
        assert run(RESTART.replace(reload=("pooling",)), scenario).failure is None
    gc.collect()
    assert len(copies) <= 1


@pytest.mark.medium
@pytest.mark.parametrize("reload", [(), ("importlib_metadata",)])
def test_the_backport_of_importlib_metadata_finds_the_same_in_every_run(write, monkeypatch, reload):
    monkeypatch.delitem(sys.modules, "importlib_metadata", raising=False)
    write("site-packages/importlib_metadata.py", "import functools, os\nlist_folder = functools.cache(lambda path: os.listdir(path))")
    write("plugin-1.dist-info/METADATA", "")
    source = "import os, importlib_metadata\nassert 'plugin-1.dist-info' in importlib_metadata.list_folder(os.path.dirname(__file__))"
    scenario = with_apps(write("script.py", source))
    first, second = (run(RESTART.replace(reload=reload), scenario) for _ in range(2))
    assert first.failure is None
    assert first.digest == second.digest


def test_a_schedule_cannot_reload_the_standard_library(write):
    with pytest.raises(ScenarioError, match="`reload` has 'os'"):
        run(RESTART.replace(reload=("os",)), with_apps(write("script.py", "")))


@pytest.mark.slow
def test_two_django_hosts_have_their_own_settings(write):
    pytest.importorskip("django")
    source = """
        import os, django
        from django.conf import settings
        settings.configure(SECRET_KEY=os.environ["HOSTNAME"], INSTALLED_APPS=["django.contrib.contenttypes"])
        django.setup()
        print(settings.SECRET_KEY)
    """
    record = Session(with_apps(write("script.py", source))).finish()
    assert record.schedule.reload == ("django",)
    assert [line.text for line in record.logs] == ["a", "b"] * 2  # the recovery phase restarts them


# -- state that stays shared --------------------------------------------------------------------------

PROGRAMS = {
    "trio": "async def main(host):\n  start(host)\n  await host.receive()\nLOOP = 'trio'\n",
    "asyncio": "async def main(host):\n  start(host)\n  await host.receive()\nLOOP = 'asyncio'\n",
    "threads": "def main(host):\n  start(host)\n  host.receive()\nLOOP = 'trio'\n",
}
SYSTEM = "class System(Scenario):\n  hosts = {'a': main, 'b': main}\n  loop = LOOP\n"


@pytest.mark.medium
@pytest.mark.parametrize("runtime", PROGRAMS)
def test_a_failure_that_a_global_causes_is_blamed_on_it(write, runtime):
    start = "SEEN, LOCKS = [], set()\ndef start(host):\n  SEEN.append(1)\n  assert host.name not in LOCKS\n  LOCKS.add(host.name)\n"
    scenario = load(write, start + PROGRAMS[runtime] + SYSTEM)
    record = run(RESTART, scenario)
    assert record.statistics.changed_memory == ("system.SEEN", "system.LOCKS")
    assert explain_shared_state(record, scenario) == SharedStateCause(("system.LOCKS",))


def test_a_real_bug_is_not_blamed_on_shared_state(write):
    start = "SEEN = []\ndef start(host):\n  SEEN.append(1)\n  assert host.incarnation == 1\n"
    scenario = load(write, start + PROGRAMS["trio"] + SYSTEM)
    record = run(RESTART, scenario)
    assert record.failure is not None
    assert explain_shared_state(record, scenario) is None


def test_a_cached_fact_about_another_host_is_blamed(write):
    write("site-packages/vendor.py", STATE["cached host name"])
    scenario = load(write, "from vendor import use\ndef start(host):\n  assert use() == host.name\n" + PROGRAMS["threads"] + SYSTEM)
    cause = explain_shared_state(run(RESTART, scenario), scenario)
    assert cause is not None
    assert [name.rpartition(".")[2] for name in cause.names] == ["use"]


@pytest.mark.parametrize(("store", "names"), [("vendor.ITEMS", ["vendor.ITEMS"]), ("ITEMS", []), ("{}", [])])
def test_the_summary_names_only_a_global_that_runs_do_not_undo(write, store, names):
    write("site-packages/vendor.py", "ITEMS = {}")
    scenario = load(write, f"import vendor\nITEMS = {{}}\ndef start(host):\n  {store}[host.name] = 1\n" + PROGRAMS["trio"] + SYSTEM)
    tally = Tally()
    tally.add(run(RESTART, scenario))
    assert tally.shared_state == names
    assert ("ITEMS" in "".join(tally.warnings)) == bool(names)


def test_a_change_in_a_run_without_a_record_is_undone(write):
    scenario = load(write, "NAMES = []\ndef start(host):\n  NAMES.append(host.name)\n" + PROGRAMS["trio"] + SYSTEM)
    session = Session(scenario)
    session.advance_to(1)
    session.close()
    run(RESTART, scenario)
    assert sys.modules["system"].NAMES == ["a", "b", "a"]


def test_a_change_between_runs_is_not_named(write):
    scenario = load(write, "RESULTS = []\ndef start(host): pass\n" + PROGRAMS["trio"] + SYSTEM)
    sys.modules["system"].RESULTS.append(run(RESTART, scenario))
    assert run(RESTART, scenario).statistics.shared_state == ()


@pytest.mark.parametrize("imported", ["import ledger\n", ""], ids=["before the run", "by the run"])
def test_the_state_of_a_package_is_left_as_the_run_has_changed_it(write, imported):
    write("site-packages/ledger.py", "count, names = 0, []\ndef add(name):\n  global count\n  count += 1\n  names.append(name)")
    scenario = load(write, imported + "def start(host):\n  import ledger\n  ledger.add(host.name)\n" + PROGRAMS["threads"] + SYSTEM)
    assert run(RESTART, scenario).statistics.shared_state == ("ledger.count", "ledger.names")
    assert sys.modules["ledger"].count == len(sys.modules["ledger"].names) == 3


def test_a_function_that_the_simulator_has_replaced_in_a_package_is_not_named(write, monkeypatch):
    monkeypatch.setattr("killpoint.sim.interpose.packages.numpy_files._MODULES", ["arrays.format"])
    write("site-packages/arrays/__init__.py", "")
    write("site-packages/arrays/format.py", "def isfileobj(file): return True")
    write("site-packages/arrays/extra.py", "")
    scenario = load(write, "import arrays.format\ndef start(host):\n  import arrays.extra\n" + PROGRAMS["threads"] + SYSTEM)
    assert run(RESTART, scenario).statistics.shared_state == ()


def test_the_known_attributes_of_a_driver_are_set_back_and_not_named(write):
    lock = pytest.importorskip("redis.lock").Lock
    before = lock.lua_release
    start = "import redis.lock\ndef start(host):\n  redis.lock.Lock.lua_release = [host.name]\n"
    assert run(RESTART, load(write, start + PROGRAMS["threads"] + SYSTEM)).statistics.shared_state == ()
    assert lock.lua_release is before


LATEST = """
key = text = None
def use(name):
  global key, text
  now = int(time.time())
  if now != key:
    text = {}
    key = now
  return text
"""
TABLE = """
table = {{}}
def make(name):
  return {}
def use(name):
  if name not in table:
    table[name] = make(name)
  return table[name]
"""
INLINE = """
table = {{}}
def convert(name, end, table=table):
  key = {}
  if key not in table:
    text = {}
    table[key] = text + end
  return table[key]
def use(name):
  convert(name, "!")
"""
VALUE = """
class cached:
  def __init__(self, compute):
    self.compute = compute
  def __get__(self, instance, owner):
    return instance.known.setdefault(self.compute.__name__, self.compute(instance))
class Address:
  __slots__ = ("text", "known")
  def __init__(self, text):
    self.text, self.known = text, {{}}
  def __hash__(self):
    return self.known.setdefault("hash", len(self.text))
  @cached
  def server(self):
    return {}
  @property
  def user(self):
    return self.known["user"]
HOME = Address("home")
def use(name):
  hash(HOME), HOME.server
"""
MEMOS = {
    "inline_table": INLINE.format("(name, end)", "name.upper()"),
    "cached_properties": VALUE.format("self.text.upper()"),
    "date": LATEST.format("time.ctime(now)"),
    "pure_table": TABLE.format("name.upper()"),
    "lazy_logger": "log = None\ndef use(name):\n  global log\n  log = logging.getLogger('vendor')",
}
NOT_MEMOS = {
    "partial_key": INLINE.format("end", "name.upper()"),
    "numbering": INLINE.format("(name, end)", "str(len(table))"),
    "inline_read_through": INLINE.format("(name, end)", "socket.gethostbyname(name)"),
    "cached_host_name": VALUE.format("socket.gethostname()"),
    "stored_property": MEMOS["cached_properties"] + "  HOME.known['user'] = name",
    "mutable_owner": MEMOS["cached_properties"].replace("__hash__", "__len__"),
    "first_caller": LATEST.format("name"),
    "accumulator": LATEST.format("f'{text}+'"),
    "host_name": LATEST.format("socket.gethostname()"),
    "exposed_result": MEMOS["date"] + "\ndef peek():\n  return text",
    "mutable_entries": TABLE.format("[name]"),
    "read_through": TABLE.format("socket.gethostbyname(name)"),
    "writable_table": MEMOS["pure_table"] + "\ndef put(name, value):\n  table[name] = value",
}


@pytest.mark.parametrize("package", [*MEMOS, *NOT_MEMOS])
def test_a_handwritten_cache_of_a_library_is_not_named_but_similar_state_is(write, package):
    write(f"site-packages/{package}.py", "import logging, socket, time\n" + (MEMOS | NOT_MEMOS)[package])
    scenario = load(write, f"from {package} import use\ndef start(host):\n  use(host.name)\n" + PROGRAMS["threads"] + SYSTEM)
    assert bool(run(RESTART, scenario).statistics.shared_state) == (package in NOT_MEMOS)


def test_a_cache_in_a_default_is_recognized_through_a_module_that_imports_the_function(write):
    write("site-packages/converter.py", MEMOS["inline_table"])
    start = "from converter import convert\ndef start(host):\n  convert(host.name, '?')\n"
    assert run(RESTART, load(write, start + PROGRAMS["threads"] + SYSTEM)).statistics.shared_state == ()


@pytest.mark.medium
def test_the_cached_parts_of_a_yarl_url_are_not_named(write):
    pytest.importorskip("yarl")
    start = "import yarl\nURL = yarl.URL('http://a/b?c=d') / 'e'\ndef start(host):\n  hash(URL), URL.port, URL.query, URL.parent\n"
    assert run(RESTART, load(write, start + PROGRAMS["threads"] + SYSTEM)).statistics.shared_state == ()
