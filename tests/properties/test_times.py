"""Times have one format in all messages, and are replaced by event indices if a history has none."""

from killpoint.properties._support.time_format import format_intervals, format_time_pairs, format_timestamp
from killpoint.properties.history import Operation, Outcome


def called(invoked: int, completed: int | None, unit: float) -> Operation:
    outcome = Outcome.INFO if completed is None else Outcome.OK
    end = None if completed is None else completed * unit
    return Operation(invoked, "c", "read", None, outcome, None, None, invoked, completed, invoked * unit, end)


def test_seconds_have_three_decimals() -> None:
    assert [format_timestamp(time) for time in (0.0, 0.25, 12.0)] == ["0.000 s", "0.250 s", "12.000 s"]
    assert format_intervals([called(1, 2, 0.1), called(3, None, 0.1)]) == ["0.100 s .. 0.200 s", "0.300 s .. ?"]


def test_submillisecond_intervals_get_more_decimals() -> None:
    assert format_intervals([called(1, 2, 1e-4), called(5, 9, 1e-4)]) == ["0.000100 s .. 0.000200 s", "0.000500 s .. 0.000900 s"]
    assert format_time_pairs((1.0, 1.000_000_2), (2.0, 3.0)) == [("1.000000000 s", "1.000000200 s"), ("2.000000000 s", "3.000000000 s")]
    assert format_timestamp(4e-6) == "0.000004 s"


def test_counters_and_missing_times_are_shown_as_event_indices() -> None:
    """Some recorders number their events where others have nanoseconds."""
    for unit in (0.0, 1e-9):
        assert format_intervals([called(0, 1, unit), called(7, None, unit)]) == ["#0 .. #1", "#7 .. ?"]
