"""Both kinds of app get the same environment and files from the same arguments."""

import pytest
from process_runs import play, printed

from killpoint import app

pytestmark = pytest.mark.slow

SOURCE = """
import os
print(*map(os.environ.get, ["KILLPOINT_COLOUR", "PRIVATE", "HOSTNAME", "LANG"]))
print(*filter(os.path.exists, ["shown.txt", "secret.txt", "old.db", "conf/given", "/var/lib/shop", "../.env"]))
"""


@pytest.mark.smoke("True")
@pytest.mark.parametrize("process", [True, False])
def test_an_app_gets_what_its_arguments_describe(tmp_path, monkeypatch, process):
    project = tmp_path / "project"
    project.mkdir()
    for name in ("shown.txt", "secret.txt", "old.db", "../.env"):
        (project / name).touch()
    (project / "main.py").write_text(SOURCE)
    files = {"conf/given": "", "/var/lib/shop/": ""}
    program = app(project / "main.py", env={"HOSTNAME": "web-0"}, files=files, hide=["secret*", ".env"], process=process)
    monkeypatch.setenv("PRIVATE", "1")
    for colour in ("red", "blue"):
        monkeypatch.setenv("KILLPOINT_COLOUR", colour)
        assert printed(play({"a": program})) == [f"{colour} None web-0 C.UTF-8", "shown.txt conf/given /var/lib/shop"]
