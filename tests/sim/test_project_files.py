"""An app reads the real files of its project, changes only copies, and is reported when it asks for a file that is hidden."""

import functools
import io
import shutil
import subprocess

import pytest
from sim_apps import play

from killpoint import Scenario, Session, app
from killpoint.report.handled import file_lines


def describe_files(program):
    session = Session(type("Apps", (Scenario,), {"hosts": {"a": program}}), judge=False)
    return "\n".join(file_lines(session.finish()))


@pytest.mark.medium
def test_an_app_lists_and_reads_its_project_except_for_data_and_dot_files(write):
    for name in ("__init__.py", "migrations/__init__.py", "migrations/first.py", "old.db", ".env"):
        write(f"shop/{name}", "")
    write("shop/templates/shop/mail.txt", "hello")
    write("pyproject.toml", "top")
    source = """
        import os, pkgutil
        from pathlib import Path

        def main():
            here = Path(__file__).resolve(strict=True).parent
            print([module.name for module in pkgutil.iter_modules([str(here / "migrations")])])
            print(sorted(os.listdir(here)), sorted(path.name for path in here.glob("*.py")))
            print((here / "templates/shop/mail.txt").read_text(), (here / "../pyproject.toml").read_text(), (here / "old.db").exists())
    """
    write("shop/cli.py", source)
    names = "['__init__.py', 'cli.py', 'migrations', 'templates'] ['__init__.py', 'cli.py']"
    assert play({"a": app("shop.cli:main")}) == {"a": ["['first']", names, "hello top False"]}


@pytest.mark.medium
@pytest.mark.parametrize("folder", ["os.path.dirname(__file__)", "'.'"])
def test_a_path_may_leave_a_folder_that_the_host_has_not_used(write, folder):
    for name in ("first/unused.txt", "second/deep/unused.txt", "data/words.txt"):
        write(name, "real")
    source = f"""
        import os

        print(open({folder} + "/first/../second/deep/../../data/words.txt", "r+").read())
        print(os.path.exists({folder} + "/absent/../data/words.txt"))
    """
    assert play({"a": app(write("script.py", source))}) == {"a": ["real", "False"]}


@pytest.mark.medium
def test_relative_paths_start_in_the_project_but_an_absolute_folder_is_the_hosts_own(write):
    write("VERSION", "1.0")
    write("static/css/site.css", "body")
    write("data/left.json", "old")
    source = """
        import os, pathlib

        print(pathlib.Path.cwd().joinpath("VERSION").read_text(), os.path.exists("/data"))
        print([(folder, files) for folder, _, files in os.walk("static")], open(os.path.abspath("static/css/site.css")).read())
    """
    assert play({"a": app(write("script.py", source))}) == {"a": ["1.0 False", "[('static', []), ('static/css', ['site.css'])] body"]}


@pytest.mark.medium
@pytest.mark.parametrize("folder", ["pathlib.Path(__file__).parent", "pathlib.Path()"])
def test_changes_go_to_a_durable_copy_and_a_removed_file_stays_removed(write, folder):
    notes, gone = write("notes.txt", "real"), write("old/gone.txt", "real")
    source = f"""
        import os, pathlib, shutil, time

        here = {folder}
        print((here / "notes.txt").read_text(), (here / "old/gone.txt").exists(), (here / "old").exists())
        with open(here / "notes.txt", "a") as file:
            file.write("+")
        shutil.rmtree(here / "old", ignore_errors=True)
        os.sync()
        time.sleep(5)
    """
    assert play({"a": app(write("script.py", source))}, restart_at=1, keep="none") == {"a": ["real True True", "real+ False False"]}
    assert notes.read_text() == gone.read_text() == "real"


@pytest.mark.medium
@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
def test_files_that_git_ignores_are_hidden_unless_they_are_sources(write, tmp_path):
    write(".gitignore", "state.json\nbuilt/\n")
    for name in ("state.json", "config.json", "built/site.css"):
        write(name, "")
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    script = write("script.py", "import os; print(*map(os.path.exists, ['state.json', 'config.json', 'built/site.css']))")
    assert play({"a": app(script)}) == {"a": ["False True True"]}


def test_a_hidden_file_is_named_with_the_line_that_asked_for_it(write):
    secrets = write(".env", "")
    script = write("script.py", "import os\nos.path.exists('.env'), os.path.exists('nowhere')")
    text = describe_files(app(script))
    assert f"{secrets} at {script}:2" in text
    assert "nowhere" not in text


def test_a_real_file_that_a_plain_program_asks_for_is_named(write):
    config = write("config.ini", "")
    assert str(config) in describe_files(lambda host: config.exists())


@pytest.mark.medium
def test_a_real_file_that_the_app_changes_is_named_and_can_be_hidden(write):
    state = write("state.json", "old")
    script = write("script.py", "with open('state.json', 'a+') as file: file.seek(0); print(repr(file.read()))")
    assert str(state) in describe_files(app(script))
    assert play({"a": app(script, hide=["*.json"])}) == {"a": ["''"]}


def test_an_unbuffered_file_is_dispatched_as_a_real_one():
    describe = functools.singledispatch(lambda file: "unknown")
    describe.register(io.FileIO, lambda file: "raw")

    def program(host):
        with open("data", "wb", buffering=0) as file:  # noqa: PTH123
            print(describe(file))

    assert play({"a": program}) == {"a": ["raw"]}


@pytest.mark.medium
@pytest.mark.parametrize("absolute", ["os.path.abspath", "os.path.realpath", "Path.absolute", "Path.resolve"])
def test_a_path_that_is_made_absolute_names_the_same_file(write, absolute):
    write("config/limits.txt", "real")
    source = f"import os\nfrom pathlib import Path\nprint(open({absolute}(Path('config/limits.txt'))).read())"
    assert play({"a": app(write("script.py", source))}) == {"a": ["real"]}


@pytest.mark.medium
@pytest.mark.parametrize("folder", ["os.getcwd() + '/steps'", "os.path.abspath('steps')", "'steps'"])
def test_a_module_is_loaded_by_its_path_on_the_host(write, folder):
    write("steps/first.py", "print('real')")
    source = f"""
        import os
        from importlib.util import module_from_spec, spec_from_file_location

        path = {folder} + "/first.py"
        print(os.path.isfile(path))
        for _ in range(2):
            spec = spec_from_file_location("first", path)
            spec.loader.exec_module(module_from_spec(spec))
            with open(path, "w") as file:
                file.write("print('changed')")
    """
    assert play({"a": app(write("script.py", source))}) == {"a": ["True", "real", "changed"]}


def test_a_folder_that_the_host_makes_is_not_the_projects_folder_of_that_name(write):
    write("db/schema.sql", "")
    source = "import os\nos.getcwd()\nos.makedirs('/db')\nprint(os.listdir('/db'))"
    assert play({"a": app(write("script.py", source))}) == {"a": ["[]"]}


@pytest.mark.medium
@pytest.mark.parametrize(("recorded", "seen"), [("tool/__main__.py", "True"), ("toolbox/__main__.py", "False")])
def test_a_package_that_pip_put_in_a_target_folder_starts_beside_the_scenario(write, recorded, seen):
    write("tool/__init__.py", "")
    write("tool/__main__.py", "import os\nprint(os.path.exists('test_project_files.py'))")
    write("tools-1.0.dist-info/RECORD", f"{recorded},,\n")
    assert play({"a": app("tool")}) == {"a": [seen]}
