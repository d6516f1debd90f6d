"""The `prepare` command of an app creates its initial files once."""

import os

import pytest
from process_runs import play, printed

from killpoint import ScenarioError, app
from killpoint.sim.apps import process_app
from killpoint.sim.apps.prepared import PreparedFiles, compare_trees, read_tree
from killpoint.sim.processes import read_cache
from killpoint.sim.processes.errors import ServerError


@pytest.mark.smoke
@pytest.mark.slow
def test_the_result_is_cached_until_an_input_changes(script, tmp_path, monkeypatch):
    runs = []
    monkeypatch.setattr(process_app, "compare_trees", lambda *trees: runs.append(1) or compare_trees(*trees))
    source = "cat /var/lib/shop/rows; stat -c '%a %Y' /var/lib/shop/rows; echo more >> /var/lib/shop/rows"
    prepare = "cat seed/* > $DATA/rows; date >> $DATA/rows"
    env = {"DATA": "/var/lib/shop", "UNCACHED": os.urandom(8).hex()}
    program = script(source, "main.sh", prepare=prepare, env=env, files={"/var/lib/shop/": ""}, preload=False)
    seed = tmp_path / "project/seed"
    seed.mkdir()
    (seed / "1").write_text("one\n")
    hosts = {"a": program, "b": program}
    cold = play(hosts)
    assert printed(cold, "a") == printed(cold, "b")
    process_app._prepared.clear()
    warm = play(hosts)
    assert (warm.digest, printed(warm), len(runs)) == (cold.digest, printed(cold), 1)
    (seed / "1").write_text("uno\n")
    assert printed(play(hosts))[0] == "uno"
    (seed / "2").write_text("two\n")
    assert printed(play(hosts))[:2] == ["uno", "two"]


@pytest.mark.slow
def test_other_results_do_not_push_the_files_of_a_running_search_out_of_the_cache(script, tmp_path, monkeypatch):
    runs = []
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(read_cache, "_MOST_ENTRIES", 2)
    monkeypatch.setattr(process_app, "compare_trees", lambda *trees: runs.append(1) or compare_trees(*trees))
    hosts = {"a": script("cat rows", "main.sh", prepare="echo one > rows", preload=False)}
    for number in range(3):
        play(hosts)
        read_cache.ReadCache(number, str(tmp_path)).store(read_cache.Entry(number, {}, ()), began=0)
    process_app._prepared.clear()
    assert (printed(play(hosts)), len(runs)) == (["one"], 1)


@pytest.mark.slow
def test_a_list_names_a_script_and_its_arguments(script, tmp_path):
    script("import sqlite3, sys\nsqlite3.connect('shop.db').execute(f'create table {sys.argv[1]} (n)')", "manage.py")
    source = "import sqlite3\nprint(sqlite3.connect('shop.db').execute('select * from orders').fetchall())"
    assert printed(play({"a": script(source, prepare=[tmp_path / "project/manage.py", "orders"])})) == ["[]"]
    assert not (tmp_path / "project/shop.db").exists()


@pytest.mark.slow
def test_modes_links_and_removals_are_kept(script):
    prepare = "mkdir d; echo x > d/f; chmod 500 d; ln -s d/f link; rm gone; echo new > edited"
    program = script("stat -c %a d; cat link edited; test ! -e gone", "main.sh", prepare=prepare, files={"gone": "", "edited": "old"})
    assert printed(play({"a": program})) == ["500", "x", "new"]


@pytest.mark.slow
@pytest.mark.parametrize(("rest", "problem"), [("false; true", "status 1"), ("sleep 9999", "did not end")])
def test_a_failure_shows_the_output(script, rest, problem):
    with pytest.raises(ServerError, match=f"(?s)`prepare` command of app.*{problem}.*no such table"):
        play({"a": script("", prepare=f"echo no such table; seq 30; {rest}")})


def test_a_later_version_keeps_the_data_of_the_host(tmp_path):
    image, host, earlier = tmp_path / "image", tmp_path / "host", set()
    image.mkdir()
    host.mkdir()

    def install(*names):
        for name in names:
            (image / name).write_text("empty")
        PreparedFiles(compare_trees({}, dict(read_tree(image)))).install(host, earlier)

    install("table", "log")
    (host / "table").write_text("rows")
    (host / "log").unlink()
    install("index")
    assert {path.name: path.read_text() for path in host.iterdir()} == {"table": "rows", "index": "empty"}


def test_the_holes_of_a_prepared_file_are_neither_stored_nor_written(tmp_path):
    image, host = tmp_path / "image", tmp_path / "host"
    image.mkdir()
    host.mkdir()
    with (image / "log").open("wb") as file:
        file.write(b"head")
        file.seek(3_000_000)
        file.write(b"middle")
        file.truncate(8_000_000)
    entry = compare_trees({}, dict(read_tree(image)))
    PreparedFiles(entry).install(host, set())
    assert len(entry.files["0"]) < 100_000
    assert (host / "log").stat().st_blocks <= (image / "log").stat().st_blocks + 200
    assert (host / "log").read_bytes() == (image / "log").read_bytes()


@pytest.mark.parametrize(("prepare", "process"), [("", True), ([], True), (["ls", 1], True), (["absent.py"], True), ("true", False)])
def test_a_bad_command_is_refused(prepare, process):
    with pytest.raises(ScenarioError, match="`prepare`"):
        app("shop", prepare=prepare, process=process)


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("source", ["env", "file", "argument"])
def test_a_prepared_secret_reaches_the_host_but_not_the_cache(script, tmp_path, monkeypatch, source):
    secret = f"inVented41Kq77zP{source}"
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    commands = {"env": "echo $API_KEY", "file": "cat db_password", "argument": f"set -- --password '{secret}' && echo $2"}
    prepare = f"{commands[source]} > rows"
    program = script("wc -c < rows", "main.sh", prepare=prepare, env={"API_KEY": secret} if source == "env" else {}, preload=False)
    (tmp_path / "project/db_password").write_text(f"{secret}\n")
    assert printed(play({"a": program})) == [str(len(secret) + 1)]
    assert [path for path in (tmp_path / "cache").rglob("*.zip") if secret.encode() in path.read_bytes()] == []
