"""A file that holds no results is refused in one clean line."""

import os

import pytest

from killpoint.explore.campaign.results import ResultsError
from killpoint.explore.safeguards.progress import Progress


@pytest.mark.parametrize(
    ("text", "size"),
    [('{"x":' + "[" * 200_000, 0), ('{"options":"","code":"","format":"' + r"\u001b\n" * 999 + '"}', 0), ("", 2**33)],
    ids=["nested", "escapes", "huge"],
)
def test_a_foreign_file_gets_one_line(tmp_path, text, size):
    path = tmp_path / "results"
    path.write_text(text, encoding="utf-8")
    os.truncate(path, size or len(text))
    with pytest.raises(ResultsError, match="name another file") as caught:
        Progress.load(path, "", "", may_discard=False)
    path.unlink()
    message = str(caught.value).removeprefix(str(path))
    assert message.isprintable()
    assert len(message) < 300


def test_a_pipe_is_not_opened(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ResultsError, match="not a regular file"):
        Progress.load(tmp_path / "pipe", "", "", may_discard=False)
