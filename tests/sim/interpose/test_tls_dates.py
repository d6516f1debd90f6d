"""A run with certificates from the real clock replays on any later date."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from random import Random

import pytest
import trustme

from killpoint import Scenario
from killpoint.report.failures.notes import note_lines
from killpoint.sim import codec
from killpoint.sim.cpython import openssl
from killpoint.sim.devices.clock import EPOCH
from killpoint.sim.recording.certificates import CertificateDates, Period
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.skipif(not openssl.AVAILABLE, reason="this Python hides OpenSSL's functions")

CA = trustme.CA()
TODAY, DAY = datetime(2027, 3, 4, 5, 6, 7, tzinfo=UTC), timedelta(days=1)
QUIET = Schedule("tls", 0)


def declare(start, end, **settings):
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    CA.issue_cert("api", not_before=start, not_after=end).configure_cert(server)
    CA.configure_trust(client)

    def program(host):
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        for side in [client.wrap_bio(down, up, server_hostname="api"), server.wrap_bio(up, down, server_side=True)] * 2:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()

    return type("Tls", (Scenario,), {"hosts": {"a": program}, **settings})


@pytest.fixture
def run_on(monkeypatch):
    def run_on(date, schedule, scenario):
        monkeypatch.setattr(openssl, "read_real_time", lambda: int(date.timestamp()))
        return run(schedule, scenario)

    return run_on


@pytest.mark.parametrize("days_later", [5, 365])
@pytest.mark.parametrize(("start", "end", "passes"), [(0, 2, True), (-900, 2, True), (-30, -1, False), (1, 900, False)])
def test_a_saved_run_replays_with_a_kept_or_a_new_certificate(run_on, start, end, passes, days_later):
    first = run_on(TODAY, QUIET, declare(TODAY + start * DAY, TODAY + end * DAY))
    assert (first.failure is None) == passes
    saved = codec.decode(codec.encode(first.schedule).encode(), "saved").schedule
    later = TODAY + days_later * DAY
    for made in (TODAY, later):
        assert run_on(later, saved, declare(made + start * DAY, made + end * DAY)).digest == first.digest


def test_a_certificate_lasts_for_the_search_that_has_accepted_it(run_on):
    scenario = declare(TODAY, TODAY + DAY)
    assert run_on(TODAY, QUIET, scenario).failure is None
    assert run_on(TODAY + 2 * DAY, QUIET, scenario).failure is None
    assert run_on(TODAY + 2 * DAY, QUIET, declare(TODAY, TODAY + DAY)).failure is not None


def test_a_malformed_answer_is_refused_with_its_line():
    text = codec.encode(QUIET.replace(certificates=((1, 2, "good"),)))
    with pytest.raises(codec.ScheduleError, match=r'line \d+: "certificates"'):
        codec.decode(text.encode(), "saved")


@pytest.mark.parametrize(
    ("start", "has_processes", "is_simulated"),
    [
        (EPOCH - 86_401, True, False),
        (EPOCH - 86_400, True, True),
        (EPOCH + 5, True, True),
        (EPOCH + 11, True, False),
        (EPOCH, False, False),
    ],
)
def test_a_process_may_have_created_a_certificate_that_starts_in_simulated_time(start, has_processes, is_simulated):
    assert CertificateDates().is_simulated(Period(start, start + 10**6), EPOCH + 10, has_processes=has_processes) == is_simulated


def test_the_clock_of_a_host_judges_what_a_host_has_signed(run_on):
    def program(host):
        now = datetime.now(UTC)
        declare(now, now + DAY).hosts["a"](host)

    scenario = type("Issuing", (Scenario,), {"hosts": {"a": program}, "run_for": 1})
    record = run_on(TODAY, QUIET, scenario)
    assert record.failure is None
    assert [validity for _, _, validity in record.schedule.certificates] == ["valid"]  # only the authority's


@pytest.mark.parametrize("seed", range(20))
def test_only_a_declared_clock_judges_any_period(run_on, seed):
    random = Random(seed)
    start, end, now, real = (TODAY + random.uniform(-900, 900) * DAY for _ in range(4))
    start, end = sorted([start, end])
    record = run_on(real, QUIET, declare(start, end, wall_clock_start=now))
    assert (record.failure is None) == (start <= now < end)
    assert record.doubts == record.schedule.certificates == ()


@pytest.mark.parametrize("start", [None, *(datetime.fromisoformat(f"{day}T00:00Z") for day in ("2025-12-31", "2026-01-01", "2026-06-01"))])
@pytest.mark.parametrize(("end", "passes"), [(datetime(2027, 3, 4, tzinfo=UTC), False), (datetime(2027, 3, 5, tzinfo=UTC), True)])
def test_the_real_clock_judges_a_certificate_from_outside_however_round_its_dates(run_on, start, end, passes):
    record = run_on(TODAY, QUIET, declare(start, end))
    assert (record.failure is None) == passes
    assert ("`wall_clock_start`" in "".join(note_lines(record))) != passes


def test_clocks_that_agree_need_no_declaration(run_on):
    assert not run_on(TODAY, QUIET, declare(None, TODAY + DAY)).doubts
