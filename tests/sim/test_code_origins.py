"""Code is identified by its module, and the project under test is the user's wherever it is stored."""

import importlib
import json
import sys
import threading
from contextlib import closing

import pytest

from killpoint import Scenario
from killpoint.explore.catalog import reference_to
from killpoint.sim.base.frames import is_program
from killpoint.sim.base.origins import Owner, enter_project, find_origin
from killpoint.sim.schedule import Noise, PreemptNoise
from killpoint.sim.session import Session

BANK = """\
class Account:
    balance = 0

    def deposit(self):
        before = self.balance
        self.balance = max(before, 0) + 1
"""
SHOP = {"shop/__init__.py": "", "shop/bank.py": BANK}
PLACES = ["work/src", "env/site-packages", "env/dist-packages", "work/.tox/trio/site-packages"]


def write_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@pytest.fixture(autouse=True)
def _leave_project():
    yield
    for name in ("shop", "shop.bank"):
        sys.modules.pop(name, None)
    enter_project(None)


@pytest.mark.parametrize(
    ("project", "installed", "owner"),
    [
        ({"src/shop/__init__.py": "", "src/shop/bank.py": ""}, {"shop/__init__.py": "", "shop/_version.py": ""}, Owner.USER),
        (SHOP, {"shop/__init__.py": ""}, Owner.USER),
        ({"src/shop/bank.py": ""}, {}, Owner.USER),
        ({"src/shop/other.py": ""}, {"shop/other.py": ""}, Owner.LIBRARY),
        ({"packages/a/pyproject.toml": "", "packages/a/src/shop/bank.py": ""}, {}, Owner.USER),
        ({"pyproject.toml": "[project]\nname = 'My-Shop'"}, {"my_shop-1.dist-info/RECORD": "shop/bank.py,,"}, Owner.USER),
        ({"setup.cfg": "[metadata]\nname = my.shop"}, {"my_shop-1.dist-info/RECORD": "shop/bank.py,,"}, Owner.USER),
        ({"pyproject.toml": "[project]\nname = 'my'"}, {"my_shop-1.dist-info/RECORD": "shop/bank.py,,"}, Owner.LIBRARY),
        ({"pyproject.toml": "project = ["}, {}, Owner.LIBRARY),
        ({"shop/__init__.py": "", "shop/env.py": ""}, {"shop/__init__.py": ""}, Owner.LIBRARY),
        ({"lib/shop/bank.py": "", "lib/shop-1.dist-info/RECORD": ""}, {}, Owner.LIBRARY),
    ],
    ids=["src", "flat", "namespace", "neighbour", "workspace", "name", "setup.cfg", "other name", "damaged", "namesake", "target"],
)
def test_an_installed_module_is_the_users_if_it_comes_from_the_project(project, installed, owner, tmp_path, monkeypatch):
    library = tmp_path / "env/site-packages"
    write_files(tmp_path / "work", {"pyproject.toml": "", "tests/test_a.py": "", **project})
    write_files(library, {"shop/bank.py": "", **installed})
    monkeypatch.syspath_prepend(library)
    enter_project(str(tmp_path / "work/tests/test_a.py"))
    assert find_origin(f"{library}/shop/bank.py") == (owner, "shop/bank.py", "shop.bank")
    assert find_origin(f"{library}/other/bank.py").owner is Owner.LIBRARY


def test_the_package_that_contains_the_test_is_the_users(tmp_path):
    library = tmp_path / "site-packages"
    write_files(library, {"acme/shop/__init__.py": "", "acme/shop/tests/test_a.py": ""})
    enter_project(f"{library}/acme/shop/tests/test_a.py")
    assert find_origin(f"{library}/acme/shop/bank.py").owner is Owner.USER
    assert find_origin(f"{library}/acme/pool/bank.py").owner is Owner.LIBRARY


def test_a_package_named_like_a_source_folder_keeps_its_name(tmp_path):
    write_files(tmp_path, {"pyproject.toml": "", "lib/__init__.py": ""})
    enter_project(f"{tmp_path}/test_a.py")
    assert find_origin(f"{tmp_path}/lib/redis.py").module == "lib.redis"


def test_an_editable_library_keeps_its_name_without_being_on_the_path(tmp_path, monkeypatch):
    origin = {"url": (tmp_path / "my library").as_uri(), "dir_info": {"editable": True}}
    records = {"shop-1.dist-info/direct_url.json": json.dumps(origin), "damaged-1.dist-info/direct_url.json": "[]"}
    write_files(tmp_path / "site-packages", records)
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    enter_project(None)
    assert find_origin(f"{tmp_path}/my library/shop/bank.py").module == "shop.bank"


@pytest.mark.parametrize("file", ["/srv/trio/shop/bank.py", "/shop/trio/bank.py", "/shop/outcome/_impl.py", "/killpoint/sim/world.py"])
def test_the_name_of_a_folder_does_not_make_a_file_part_of_the_runtime(file):
    assert is_program(file)
    assert not is_program("/other/site-packages/trio/_sync.py")


def run_deposits(tmp_path, monkeypatch, place, settings=(), **options):
    """Run two deposits with the package imported from `place`, and return the balance and the preemptions."""
    for folder in ("work/src", place):
        write_files(tmp_path / folder, SHOP)
    for name in ("shop", "shop.bank"):
        sys.modules.pop(name, None)
    monkeypatch.syspath_prepend(tmp_path / place)
    account = importlib.import_module("shop.bank").Account()
    module = type(sys)("deposits")
    module.__file__ = str(tmp_path / "work/deposits.py")
    monkeypatch.setitem(sys.modules, "deposits", module)

    def main(host):
        for _ in range(2):
            threading.Thread(target=account.deposit).start()

    scenario = type("Deposits", (Scenario,), {"hosts": {"a": main}, "__module__": "deposits", **dict(settings)})
    with closing(Session(scenario, judge=False, keep_noise=True, **options)) as session:
        session.advance_to(1.0)
        return account.balance, [each for each in session.world.noise.kept if isinstance(each, PreemptNoise)]


@pytest.mark.medium
def test_noise_preempts_the_project_alike_in_every_place(tmp_path, monkeypatch):
    first, *others = (run_deposits(tmp_path, monkeypatch, place, noise=Noise(tasks=1.0)) for place in PLACES)
    assert "bank.py" in {each.file for each in first[1]}
    assert others == [first] * len(others)


@pytest.mark.parametrize(
    ("file", "is_preempted"), [("<stdin>", True), ("<python-input-3>", True), ("<ipython-input-1-64c440f7e1d3>", True), ("<string>", False)]
)
def test_code_from_a_prompt_is_preempted_and_generated_code_is_not(file, is_preempted):
    names = {}
    exec(compile(BANK, file, "exec"), names)
    account = names["Account"]()

    def main(host):
        for _ in range(2):
            threading.Thread(target=account.deposit).start()

    scenario = type("Deposits", (Scenario,), {"hosts": {"a": main}})
    with closing(Session(scenario, judge=False, keep_noise=True, noise=Noise(tasks=1.0))) as session:
        session.advance_to(1.0)
        files = {each.file for each in session.world.noise.kept if isinstance(each, PreemptNoise)}
    assert (file in files) == is_preempted


@pytest.mark.parametrize("place", PLACES[:2])
@pytest.mark.parametrize("file", ["bank.py", "site-packages/shop/bank.py"])
def test_a_saved_preemption_applies_in_every_place(file, place, tmp_path, monkeypatch):
    saved = PreemptNoise("a", 0, 0.0, file, 6, 0, 0.01, thread=0, call=1)
    assert run_deposits(tmp_path, monkeypatch, place, overrides=[saved])[0] == 1
    assert run_deposits(tmp_path, monkeypatch, place, {"preempt_exclude": ["shop"]}, overrides=[saved]) == (2, [])


def test_a_scenario_from_standard_input_has_no_file_to_digest(monkeypatch):
    module = type(sys)("piped")
    monkeypatch.setitem(sys.modules, "piped", module)
    scenario = type("Piped", (Scenario,), {"hosts": {"a": lambda host: None}, "__module__": "piped"})
    at_a_prompt = scenario.code_digest(), reference_to(scenario)
    module.__file__ = "<stdin>"
    assert (scenario.code_digest(), reference_to(scenario)) == at_a_prompt
