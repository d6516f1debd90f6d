"""The manual's transcripts are the reports of the schedules in docs/schedules/, and docs/transcripts.py keeps them so."""

import json
import os
import re
import shutil

import pytest
from project_files import ROOT, named

from killpoint import servers
from killpoint.sim.base.user_errors import AuthorError

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(ROOT / "docs")
    import transcripts

INDEX = transcripts.read_index()
TUTORIAL = "docs/tutorial/first-bug.md"


def require_postgres():
    try:
        servers.postgres().find_executable()
    except AuthorError as error:
        if os.environ.get("KILLPOINT_REQUIRE_SERVERS") == "1":
            raise
        pytest.skip(str(error))


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("transcript", INDEX, ids=lambda transcript: transcript.name.removesuffix("Invariants"))
def test_the_transcript_is_current(transcript, request):
    for module in transcript.modules:
        pytest.importorskip(module)
    if "psycopg" in transcript.modules:
        request.getfixturevalue("preloaded_library")
        require_postgres()
    if transcript.old_packages and "KILLPOINT_OLD_PACKAGES" not in os.environ:
        pytest.skip("set KILLPOINT_OLD_PACKAGES to the folder of `pip install --target DIR -r examples/bugs/requirements.txt`")
    assert transcripts.main(["--check", transcript.name]) == 0


def test_every_schedule_has_a_transcript_and_only_versions_in_its_notes():
    assert sorted(ROOT.glob("docs/schedules/*.json")) == sorted(transcript.schedule for transcript in INDEX)
    for transcript in INDEX:
        assert tuple(json.loads(transcript.schedule.read_text())["made_by"]) == transcripts.VERSIONS


def test_every_search_whose_failure_a_page_shows_has_a_schedule():
    shown = set()
    for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")):
        searches = re.findall(r"(?m)^\$ ((?:killpoint explore|pytest).*)\n((?s:.*?))(?=^\$ |^```)", page.read_text(encoding="utf-8"))
        shown |= {(named(page), command) for command, rows in searches if re.search(r" fails: |\d s  |\nE  ", rows)}
    assert shown
    assert shown <= {(transcript.page, transcript.command) for transcript in INDEX}


@pytest.mark.parametrize(
    ("shown", "output", "expected"),
    [
        ("...\n0.1 s c1 add 1\n...\n", "a\n0.2 s c1 add 1\nb\n", "...\n0.2 s c1 add 1\n...\n"),
        ("...  0.1 s kill db...\n", " 4  0.3 s kill db, at a.py:1\n", "...  0.3 s kill db...\n"),
        ("c1 add 1\nc1 add 2\n", "c1 add 1\nkill db\nc1 add 2\n", "c1 add 1\n...\nc1 add 2\n"),
        ("c1 add 2\n", "c1 add 1\nc1 add 2\nc1 add 3\n", "c1 add 2\n"),
        ("Shrunk from 9 actions\nc1 add 1\n", "Schedule:\nc1 add 1\n", "Shrunk from 9 actions\nc1 add 1\n"),
    ],
    ids=["changed", "elided", "inserted", "exact", "search-only"],
)
def test_rows_follow_the_output_and_stay_as_short(shown, output, expected):
    assert transcripts.rewrite_rows(shown, output, transcripts.SEARCH_ROWS) == expected
    assert transcripts.rewrite_rows(expected, output, transcripts.SEARCH_ROWS) == expected


@pytest.mark.parametrize("shown", ["c1 get k\n", "...c1 get k...\n", "...POST...\n", "kill db\nc1 add 1\n"])
def test_a_row_that_is_gone_or_out_of_order_is_an_error(shown):
    with pytest.raises(transcripts.TranscriptError, match="resembles the row"):
        transcripts.rewrite_rows(shown, "c1 add 1\nkill db\n")


@pytest.fixture
def page(tmp_path):
    """Copy the schedules and the first tutorial, and return the page."""
    shutil.copytree(ROOT / "docs/schedules", tmp_path / "docs/schedules")
    (tmp_path / TUTORIAL).parent.mkdir()
    return shutil.copy(ROOT / TUTORIAL, tmp_path / TUTORIAL)


@pytest.mark.smoke
@pytest.mark.slow
def test_an_outdated_page_fails_the_check_and_is_rewritten(page, tmp_path):
    current = page.read_text()
    outdated = current.replace("0.300 s  c1  read", "0.900 s  c1  read")
    assert outdated != current
    page.write_text(outdated)
    assert transcripts.main(["--check", str(page)], tmp_path) == 1
    assert page.read_text() == outdated
    assert transcripts.main([str(page)], tmp_path) == 0
    assert page.read_text() == current


@pytest.mark.slow
@pytest.mark.parametrize("statement", ["    message.reply(count)", "1 / 0"], ids=["passes", "fails-differently"])
def test_a_schedule_without_its_failure_is_an_error(page, tmp_path, capsys, statement):
    edited = page.read_text().replace("message.reply(count)  # the last known one", statement, 1)
    page.write_text(edited)
    assert transcripts.main(["Tickets"], tmp_path) == 1
    assert "Tickets.json no longer fails Linearizable(Counter)" in capsys.readouterr().err
    assert page.read_text() == edited


@pytest.mark.slow
def test_a_missing_schedule_can_be_recorded(page, tmp_path, capsys):
    (tmp_path / "docs/schedules/Tickets.json").unlink()
    page.write_text(re.sub(r"(?s)(Linearizable\(Counter\) fails: ).*?```", r"\1...\n```", page.read_text()))  # rows that fit any search
    assert transcripts.main(["Tickets"], tmp_path) == 1
    assert "--record Tickets" in capsys.readouterr().err
    assert transcripts.main(["--record", "Tickets"], tmp_path) == 0
    assert transcripts.main(["--check", "Tickets"], tmp_path) == 0
