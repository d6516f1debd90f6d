"""`env_file` gives an app the values that Docker Compose would."""

import pytest
from process_runs import play, printed

from killpoint import Scenario, app
from killpoint.sim.scenario import ScenarioError

VALUES = {
    "A = two words  # comment": "two words",
    "export A=a#b": "a#b",
    "A: b=c": "b=c",
    "A=": "",
    "A= # text": "# text",
    r"A=C:\new": r"C:\new",
    r"A='$B\n it\'s' # comment": r"$B\n it's",
    r'A="$B\t\"\$B\\ \d # e"': 'b\t"$B\\ \\d # e',
    'A="one\n# two"': "one\n# two",
    "A=$$B $ $1 ${B}c": "$B $ $1 bc",
    "A=${EMPTY:-x}/${EMPTY-y}/${UNSET-${B}}": "x//b",
    "A=${EMPTY:+x}/${EMPTY+y}/${B:?needed}": "/y/b",
    'A=${UNSET:-{"a": 1}}': '{"a": 1}',
    "A=1\nA=${A}2": "12",
}


@pytest.fixture
def read(tmp_path):
    def read(*contents, env=None):
        paths = [tmp_path / f"{number}.env" for number in range(len(contents))]
        for path, content in zip(paths, contents, strict=True):
            path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return app("shop", env_file=paths, env=env).to_command().env

    return read


@pytest.mark.parametrize(("text", "value"), VALUES.items())
def test_values_follow_the_rules_of_compose(read, text, value):
    assert read(f"# settings\nB=b\n\nEMPTY=\n{text}") == {"A": value, "B": "b", "EMPTY": ""}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_encodings_and_line_endings_change_nothing(read, encoding, end):
    assert read('\ufeffA=é\nB="1\n\n2"\n'.replace("\n", end).encode(encoding)) == {"A": "é", "B": "1\n\n2"}


def test_later_files_and_env_take_precedence(read):
    assert read("A=1\nB=1\nH=localhost", "H\nB=2\nURL=$H/$A$B", env={"H": "db"}) == {"A": "1", "B": "2", "H": "db", "URL": "db/12"}


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (b"A=$REAL", "real environment is not read"),
        (b"REAL", "real environment is not read"),
        (b"A=${REAL:?set me}", "set me"),
        (b"A='open", "no closing quote"),
        (b"A=${B", "no closing brace"),
        (b"A=${B/x/y}", "expected"),
        (b"set A=1", "expected NAME=value"),
        (b"A=\xe9", "save the file as UTF-8"),
        (b"A\0=\0", "zero byte"),
        pytest.param(b"A=" + b"$B" * 50_000, "128 KiB", id="long"),
        pytest.param(b"A=" + b"${X-" * 60 + b"}" * 60, "nested", id="deep"),
    ],
)
def test_an_error_names_the_file_and_the_line(read, monkeypatch, line, message):
    monkeypatch.setenv("REAL", "1")
    with pytest.raises(ScenarioError, match=rf"0\.env:3: .*{message}"):
        read(b"B='1\n2'\n" + line)


@pytest.mark.parametrize("given", ["missing.env", "", 3, [None]])
def test_a_wrong_path_is_refused(given):
    with pytest.raises(ScenarioError, match="env_file"):
        app("shop", env_file=given)


@pytest.mark.smoke("True")
@pytest.mark.parametrize("process", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_an_edit_reaches_the_app_and_the_code_digest(tmp_path, process):
    (tmp_path / "main.py").write_text("import os; print(os.environ['COLOUR'])")
    digests = set()
    for colour in ("red", "blue"):
        (tmp_path / ".env").write_text(f"COLOUR={colour}")

        class Shop(Scenario):
            hosts = {"a": app(tmp_path / "main.py", env_file=tmp_path / ".env", process=process)}  # noqa: RUF012

        assert printed(play(Shop.hosts)) == [colour]
        digests.add(Shop.code_digest())
    assert len(digests) == 2
