"""The HTML, Markdown and journal forms of a report agree, escape user text, and need no other files."""

import re
import shlex
from datetime import UTC, datetime, timedelta
from html.parser import HTMLParser

import msgspec
import pytest
from drilled import Lonely, Store

from killpoint import Drill, faults
from killpoint.explore.drills import drills_of, judged, planned, simulated
from killpoint.report.drills.journal import drill_journal
from killpoint.report.drills.page import MOST, drill_page
from killpoint.report.drills.result import DrillCall, DrillReport, TimelineEntry
from killpoint.report.drills.text import drill_lines, drill_markdown
from killpoint.sim.scenario import Scenario

HOSTILE = "</title><script>alert(1)</script> | `x` **b** [a](javascript:alert(1)) https://example.invalid\n# no heading"
COMMAND = "killpoint drill drilled.py:Store node-crash --seed 0"


def report(scenario: type[Scenario]) -> DrillReport:
    drill = drills_of(scenario)["node-crash"]
    return judged(drill, simulated(planned(drill, scenario), scenario), scenario, command=COMMAND)


@pytest.fixture(scope="module")
def passed() -> DrillReport:
    return report(Store)


@pytest.fixture(scope="module")
def failed() -> DrillReport:
    return report(Lonely)


class Elements(HTMLParser):
    """An HTML parser that counts elements and collects references to external files."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.names: list[str] = []
        self.links: list[str] = []
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.names.append(tag)
        self.links += [f"{tag} {name}" for name, _ in attrs if name in ("src", "href", "xlink:href") or name.startswith("on")]


def test_the_page_is_one_file_without_scripts(passed: DrillReport) -> None:
    elements = Elements(drill_page(passed))
    assert "script" not in elements.names
    assert elements.links == []
    assert elements.names.count("svg") == 2
    assert re.search(r"url\(|@import", drill_page(passed)) is None


def test_user_text_is_escaped_in_every_format(failed: DrillReport) -> None:
    lane = msgspec.structs.replace(failed.lanes[0], host=HOSTILE)
    odd = msgspec.structs.replace(
        failed, drill=HOSTILE, about=HOSTILE, scenario=HOSTILE, gone=HOSTILE, expected=HOSTILE, lanes=(lane,), facts={HOSTILE: HOSTILE}
    )
    odd = msgspec.structs.replace(odd, moments=(TimelineEntry("injected", 2.0, HOSTILE),), calls=(DrillCall(1.0, 0.1, "ok", HOSTILE),))
    assert set(Elements(drill_page(odd)).names) == {*Elements(drill_page(failed)).names}
    markdown = drill_markdown(odd)
    prose = re.sub(r"(`+).*?\1", "", re.sub(r"\\.", "", markdown), flags=re.DOTALL)
    assert "<" not in prose
    assert "](" not in prose
    assert "://" not in prose
    assert "\n# no heading" not in markdown


def test_all_formats_agree(failed: DrillReport) -> None:
    assert failed.gone
    page, markdown, lines = drill_page(failed), drill_markdown(failed), "\n".join(drill_lines(failed))
    for text in (failed.gone, COMMAND, failed.digest, "Durable"):
        assert text in page
        assert text in markdown
    assert failed.gone in lines
    assert "FAILED" in markdown


def test_every_form_has_the_date_and_names_the_failover(passed: DrillReport, failed: DrillReport) -> None:
    dated = passed.dated(datetime.fromisoformat("2026-01-02T04:04:05+01:00"))
    for text in (drill_page(dated), drill_markdown(dated), "\n".join(drill_lines(dated))):
        assert "2026-01-02T03:04:05Z" in text
        assert re.search(r"failover\W+(td\W+)*n\d takes over as primary from n\d", text)
        assert "degraded mode" not in text
    assert failed.to_failover is None
    assert "failover" not in "\n".join(drill_lines(failed))


def test_the_journal_of_a_missed_fault_is_well_formed_and_does_not_pass() -> None:
    drill = Drill("never", faults.Kill(target="n1"), killpoint="never-reached")
    undecided = judged(drill, simulated(planned(drill, Store), Store), Store, command=COMMAND)
    journal = msgspec.json.decode(msgspec.json.encode(drill_journal(undecided, datetime(2026, 1, 2, tzinfo=UTC))))
    assert (undecided.verdict, journal["status"], journal["steady_states"]["after"]["steady_state_met"]) == ("undecided", "aborted", False)
    version = re.fullmatch(r"(\d+)\.(\d+)\.(\d+)", journal["chaoslib-version"])
    assert version
    assert tuple(map(int, version.groups())) > (0, 15, 1)  # Earlier versions select the templates of older journal formats.
    assert all(datetime.fromisoformat(run[field]) for run in journal["run"] for field in ("start", "end"))


@pytest.mark.medium
def test_only_a_part_of_many_calls_is_drawn_but_every_one_that_failed(passed: DrillReport) -> None:
    calls = [DrillCall(place / 1000, 0.01, "info" if place % 1000 == 0 else "ok", "c1 add(1)") for place in range(3 * MOST)]
    page = drill_page(msgspec.structs.replace(passed, calls=tuple(calls)))
    assert page.count('<circle class="info"') >= 3 * MOST // 1000
    assert page.count('<circle class="ok"') < 2 * MOST


def test_the_journal_has_the_fields_of_the_exchange_format(passed: DrillReport, failed: DrillReport) -> None:
    begun = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
    good, bad = drill_journal(passed, begun), drill_journal(failed, begun)
    fields = {"experiment", "status", "deviated", "start", "end", "duration", "steady_states", "run", "rollbacks"}
    assert fields <= good.keys()
    assert (good["status"], good["deviated"]) == ("completed", False)
    assert (bad["status"], bad["deviated"]) == ("failed", True)
    assert good["start"] == "2026-01-02T03:04:05"
    assert datetime.fromisoformat(str(good["end"])) - datetime.fromisoformat(str(good["start"])) == timedelta(seconds=passed.ended)
    plain = msgspec.json.decode(msgspec.json.encode(bad, enc_hook=repr))
    assert plain["steady_states"]["before"]["steady_state_met"] is True
    assert plain["steady_states"]["after"]["steady_state_met"] is False
    (action,) = plain["experiment"]["method"]
    provider = action["provider"]
    assert [provider["path"], *shlex.split(provider["arguments"])] == shlex.split(COMMAND)
    assert plain["run"][0]["activity"] == action
