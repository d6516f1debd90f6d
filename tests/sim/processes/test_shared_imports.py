"""With `preload="all"`, a zygote imports the app's own modules, unless hosts would then share something that they must not."""

import textwrap

import pytest
from process_runs import play, printed

from killpoint import Inject, ScenarioError, app, faults
from killpoint.report.campaigns.threaded_code import find_code_doubts

pytestmark = pytest.mark.slow

RESTART = Inject(1.0, faults.Kill("a")), Inject(2.0, faults.Restart("a"))
EARLY = "import sys\nprint(*sorted(name for name in sys.modules if name.startswith('shop')))\n"


@pytest.fixture
def write(tmp_path):
    """Return a function that writes files into the project, given their content by path."""

    def write_files(files):
        for name, content in files.items():
            path = tmp_path / "project" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(textwrap.dedent(content))

    return write_files


def list_doubts(record):
    uses = {}
    for use, name in record.statistics.threaded_code:
        uses.setdefault(use, {})[name] = 1
    return [doubt.message for doubt in find_code_doubts(uses) if doubt.code == "import-not-shared"]


@pytest.mark.smoke
def test_hosts_see_the_same_files_and_their_own_state(script, write):
    settings = """
        import os, pathlib, random, time
        time.tzset()
        os.environ.setdefault("MODE", "production")
        TOP = pathlib.Path(__file__).resolve().parent.parent
        GREETING = (TOP / "greeting.txt").read_text() + pathlib.Path("shop/name.txt").read_text()
        GENERATOR = random.Random()
        orders = []
    """
    write({"shop/__init__.py": "", "shop/settings.py": settings, "greeting.txt": "hello ", "shop/name.txt": "ada"})
    source = """
        import os, socket, time
        from shop import settings
        settings.orders.append(1)
        print(settings.__file__, settings.TOP, settings.GREETING, settings.orders, os.environ["MODE"], os.getcwd())
        with open("log", "a") as log:
            log.write(f"{os.getpid()} {os.urandom(4)}")
        print(settings.GENERATOR.random())
        time.sleep(99)
    """
    records = []
    for preload in (True, "all"):
        program = script(f"{EARLY}{textwrap.dedent(source)}", preload=preload)
        records.append(play({"a": program, "b": program}, *RESTART))
    plain, shared = records
    assert printed(plain)[0::3] == [""] * 3
    assert printed(shared)[0::3] == ["shop shop.settings"] * 3
    assert printed(shared)[1::3] == printed(plain)[1::3]
    assert printed(shared)[1].endswith("hello ada [1] production /srv/host")
    assert len(set(printed(shared)[2::3])) == 3
    assert list_doubts(shared) == []


def test_the_digest_is_the_same_and_a_module_keeps_the_path_that_its_host_gives_it(write, tmp_path, monkeypatch):
    server = "import os, time, shop.views\nprint(shop.views.__file__)\nopen('log', 'ab').write(os.urandom(4))\ntime.sleep(99)"
    write({"shop/__init__.py": "", "shop/views.py": "", "shop/server.py": EARLY + server})
    monkeypatch.syspath_prepend(tmp_path / "project")
    records = [play({"a": app("shop.server", process=True, preload=preload)}, *RESTART) for preload in (True, "all")]
    assert records[0].digest == records[1].digest
    assert printed(records[1]) == ["shop shop.views", "/srv/host/shop/views.py"] * 2


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("uuid.uuid4()", "draws a random value"),
        ("secrets.token_hex()", "draws a random value"),
        ("random.random()", "draws a random value"),
        ("time.time()", "reads the clock"),
        ("datetime.datetime.now()", "uses the clock"),
        ("socket.gethostname()", "reads the host's name"),
        ("os.getpid()", "reads the process id"),
        ("os.environ.get('HOSTNAME')", "reads the environment variable HOSTNAME"),
        ("os.environ.get('NODE')", "reads the environment variable NODE"),
        ("os.path.exists('started')", "uses the path started"),
        ("os.path.exists('/var/tmp/started-once')", "uses the path /var/tmp/started-once"),
        ("len(os.listdir(os.getcwd()))", "uses the path /srv/host"),
        ("threading.Thread(target=int).start()", "starts a thread"),
        ("socket.socket().fileno() > 0", "opens a socket"),
        ("(file := open(__file__)).read(1)", "uses the clock, entropy, the process id, a file"),
        ("time.sleep(0.1)", "waits"),
    ],
)
def test_a_module_that_hosts_must_not_share_is_imported_by_each_and_named(script, write, value, reason):
    node = f"import datetime, os, random, secrets, socket, threading, time, uuid\nVALUE = {value}\nLATER = 1"
    write({"shop_first.py": "", "shop_api.py": "import shop_node", "shop_node.py": node})
    source = """
        import os, socket, time
        os.environ["NODE"] = socket.gethostname()
        import shop_first, shop_api, shop_node
        print(shop_node.VALUE)
        open("started", "w").close()
        open("/var/tmp/started-once", "w").close()
        time.sleep(99)
    """
    records = []
    for preload in (True, "all"):
        program = script(f"{EARLY}{textwrap.dedent(source)}", preload=preload)
        records.append(play({"a": program, "b": program}, *RESTART))
    plain, shared = records
    assert [line for line in printed(shared) if line != "shop_first"] == [line for line in printed(plain) if line]
    assert printed(shared).count("shop_first") == 3
    assert shared.digest == plain.digest
    (doubt,) = list_doubts(shared)
    assert "each start imports shop_api and 1 more of your modules, " in doubt
    assert f"because of shop_node (shop_node.py:2), which {reason}" in doubt


@pytest.mark.parametrize(
    ("module", "reason"),
    [
        ("import shop_config\nVALUE = {'mode': [shop_config.MODE]}", "computes another value for VALUE than hosts do"),
        ("import mmap\nMEMORY = mmap.mmap(-1, 8)\nVALUE = MEMORY[0]\nMEMORY[0] = 1", "maps shared memory"),
        ("import os\nos.environ['MODE'] = VALUE = 'module'", "sets the environment variable MODE"),
        ("import os\nos.chdir('/usr')\nVALUE = 1", "changes the working directory"),
        ("try:\n    import generated\nexcept ImportError:\n    pass\nVALUE = 1", "does not find the module generated"),
        ("try:\n    import shop_id\nexcept BaseException:\n    pass\nVALUE = 1", "because of shop_id (shop_id.py:2), which draws"),
    ],
)
def test_a_module_that_depends_on_its_start_is_imported_by_each(script, write, module, reason):
    write({"shop_config.py": "MODE = 'default'", "shop_node.py": module, "shop_id.py": "import os\nID = os.urandom(4)"})
    source = """
        import os, sys, shop_config
        shop_config.MODE = os.environ["MODE"] = "main"
        open("generated.py", "w").close()
        sys.path.append(os.getcwd())
        import shop_node
        print(shop_node.VALUE, os.environ["MODE"], os.getcwd())
    """
    plain, shared = (play({"a": script(f"{EARLY}{textwrap.dedent(source)}", preload=each)}) for each in (True, "all"))
    assert printed(shared) == ["shop_config", printed(plain)[1]]
    (doubt,) = list_doubts(shared)
    assert reason in doubt


def test_a_package_in_reload_is_imported_by_each_start(script, write):
    write({"shop_node.py": "import uuid\nID = uuid.uuid4()", "shop_views.py": "", "shop_api.py": "import shop_node"})
    record = play({"a": script(f"{EARLY}import shop_node, shop_views", preload="all", reload=["shop_node"])})
    assert (printed(record), list_doubts(record)) == (["shop_views"], [])

    record = play({"a": script(f"{EARLY}import shop_views, shop_api", name="api.py", preload="all", reload=["shop_node"])})
    assert printed(record) == ["shop_views"]
    assert "each start imports shop_api, because of shop_node, which is named in `reload`" in list_doubts(record)[0]


def test_an_edit_of_a_file_that_a_shared_import_has_read_is_seen(script, write):
    write({"shop.py": "import pathlib\nPRICE = pathlib.Path(__file__).resolve().with_name('price').read_text()", "price": "1"})
    program = script(f"{EARLY}import shop\nprint(shop.PRICE)", preload="all")
    assert printed(play({"a": program})) == ["shop", "1"]
    write({"price": "22"})
    assert printed(play({"a": program})) == ["shop", "22"]


def test_python_that_a_shell_script_executes_gets_the_shared_modules(script, write):
    write({"shop.py": "", "serve.py": f"{EARLY}import shop"})
    assert printed(play({"a": script("exec python -m serve", name="start.sh", preload="all")})) == ["shop"]


def test_a_module_in_files_replaces_the_one_of_the_project(script, write):
    write({"shop.py": "MODE = 'project'"})
    options = {"files": {"shop.py": "MODE = 'files'"}}
    for preload in (True, "all"):
        program = script("import sys\nsys.path.insert(0, '/srv/host')\nimport shop\nprint(shop.MODE)", preload=preload, **options)
        assert printed(play({"a": program})) == ["files"]


def test_an_app_without_modules_to_share_has_a_doubt(script):
    assert "shares no module of yours" in list_doubts(play({"a": script("pass", preload="all")}))[0]


def test_other_values_and_in_process_apps_are_refused():
    with pytest.raises(ScenarioError, match="needs process=True, because in-process hosts would share"):
        app("shop", preload="all")
    with pytest.raises(ScenarioError, match="must be True, False or \"all\", not 'own'"):
        app("shop", process=True, preload="own")
