"""A path that starts at the working directory finds the app's project, and an absolute path does not."""

import pytest

from killpoint import Cluster, Scenario, app


def play(program):
    with Cluster(type("One", (Scenario,), {"hosts": {"a": program}})) as cluster:
        cluster.advance(1)


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)


@pytest.mark.parametrize(
    "path",
    [
        "os.getcwd() + '/data'",
        "os.path.join(os.getcwd(), '.', 'data')",
        "join(os.path.abspath('.'), 'data')",
        "Path.cwd() / 'data'",
        "Path(os.getcwd(), 'data')",
        "Path().resolve().joinpath('data')",
        "Path(f'{os.getcwd()}/data').resolve()",
    ],
)
def test_a_path_from_the_working_directory_finds_the_project(tmp_path, path):
    source = f"import os\nfrom os.path import join\nfrom pathlib import Path\nassert os.listdir({path}) == ['schema.sql']"
    write(tmp_path, {"data/schema.sql": "", "main.py": source})
    play(app(str(tmp_path / "main.py")))


@pytest.mark.parametrize("path", ["'/data'", "Path('/data').resolve()", "Path.cwd() / '/data'", "os.path.join(os.getcwd(), '/data')"])
def test_an_absolute_folder_is_the_hosts_own(tmp_path, path):
    source = f"import os, time\nfrom pathlib import Path\nos.getcwd()\nassert not os.path.exists({path})\n"
    source += "os.makedirs('/data/new')\nassert os.listdir('/data') == ['new']\ntime.sleep(999)"
    write(tmp_path, {"data/schema.sql": "", "main.py": source})
    play(app(str(tmp_path / "main.py")))
