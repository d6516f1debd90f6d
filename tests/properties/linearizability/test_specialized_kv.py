"""The key-value checker finds each kind of violation, and explains it with few operations however long the values are."""

import random

import pytest
from histories import operation

from killpoint.properties import KeyValue, Linearizable, Operation, SpecificationError, Status, Value
from killpoint.properties.linearizability.checker import analyse
from killpoint.properties.linearizability.search import LinearizationSearch
from killpoint.properties.linearizability.specialized import conflict
from killpoint.properties.linearizability.specialized.result import NONE

Line = tuple[str, Value, Value] | tuple[str, Value, Value, tuple[int, int | None]]


def history(*lines: Line) -> list[Operation]:
    """Build operations on the key "k", sequential by default."""
    operations = []
    for number, (function, text, result, *rest) in enumerate(lines):
        span = rest[0] if rest else (10 * number, 10 * number + 1)
        operations.append(operation(number, function, "k" if function == "get" else ("k", text), result, span))
    return sorted(operations, key=lambda one: one.invoked)


def get(value: Value, *span: int | None) -> Line:
    return ("get", None, value, span) if span else ("get", None, value)  # type: ignore[return-value]


def put(text: Value, *span: int | None) -> Line:
    return ("put", text, None, span) if span else ("put", text, None)  # type: ignore[return-value]


def append(text: Value, *span: int | None) -> Line:
    return ("append", text, None, span) if span else ("append", text, None)  # type: ignore[return-value]


LONG: list[Line] = [get(None, 10_000 + number, None) for number in range(20)]
"""Pending gets that make a history too long to be shown in full."""

VIOLATIONS: dict[str, tuple[list[Line], str, int]] = {
    "never written": ([append("a"), get("ax")], "nobody wrote 'x'", 2),
    "torn": ([append("abc"), get("ab")], "nobody wrote 'ab'", 1),
    "torn, among others": ([put("abc"), get("abc"), get("ab")], "nobody wrote 'ab'", 2),
    "a number": ([append("a"), get(5)], "nobody wrote 5", 1),
    "lost beginning": ([put("a"), append("b"), append("c"), get("bc")], "holds 'a', and the get does not show it", 8),
    "twice in one value": ([append("a"), get("aa")], "'a' was written once, and shows twice", 2),
    "in two chains": (
        [put("a"), append("b"), get("ab"), put("c"), get("cb")],
        "'b' was written once, and appears in two unrelated values",
        5,
    ),
    "put after something": ([append("a"), put("b"), get("ab")], "'b' was not appended, so nothing comes before it", 3),
    "incomparable": (
        [append("a", 0, 50), append("b", 1, 51), get("ab", 2, 52), get("ba", 3, 53)],
        "p3's get shows 'b' where p2's get shows 'a'",
        4,
    ),
    "read before its append": ([get("a"), append("a")], "'a' was there before its append was invoked", 2),
    "read before its put": ([get("a"), put("a")], "'a' was there before its put was invoked", 2),
    "appends in the wrong order": ([append("a"), append("b"), get("ba")], "a get shows 'b' before 'a', which was there first", 3),
    "append not shown": ([append("a"), append("b"), get("a"), get("ab")], "'b' had been appended before, and p2's get of 'a' does not", 3),
    "went back": (
        [append("a"), append("b", 10, 60), get("ab", 20, 30), get("a", 40, 50)],
        "'b' was there before, and p3's get of 'a' does not",
        3,
    ),
    "overwritten": ([put("a"), put("b"), get("a")], "one value would have to be there before, during and after the other", 3),
    "unseen append": ([put("a"), append("b"), get("a")], "one value would have to be there before, during and after the other", 3),
    "two at a time": (
        [put("a", 0, 100), put("b", 1, 101), get("a", 2, 3), get("b", 4, 5), get("a", 6, 7), get("b", 8, 9)],
        "the key would have to hold two values at the same time",
        8,
    ),
    "missing again": ([put("a"), get("")], "one value would have to be there before, during and after the other", 2),
    "nil after an append": ([append("a"), get(None), get("a")], "'a' had been appended before, and p1's get of None does not", 3),
    "nil, and then too early": ([get(None), get("a"), append("a")], "'a' was there before its append was invoked", 2),
    "nil again": ([append("a"), get(None)], "one value would have to be there before, during and after the other", 2),
}


@pytest.mark.parametrize("which", VIOLATIONS)
def test_a_violation_is_explained_by_few_operations(which: str) -> None:
    lines, why, most = VIOLATIONS[which]
    operations = history(*lines, *LONG)
    assert LinearizationSearch(KeyValue(), operations).run(1 << 20) is False
    found = conflict(KeyValue(), operations)
    assert found is not None
    assert 0 < len(found.operations) <= most
    verdict = Linearizable(KeyValue()).judge(operations)
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert why in "\n".join([*verdict.evidence.lines, found.why])


def test_a_key_that_is_never_empty_is_not_read_as_empty() -> None:
    found = conflict(KeyValue("m,"), history(append("a,"), get(""), *LONG))
    assert found is not None
    assert found.why == "nobody wrote '' to this key"
    found = conflict(KeyValue("m,"), history(append("a,"), get("a,"), *LONG))
    assert found is not None
    assert found.why == "'a,' was appended, so it comes after 'm,', which a missing key holds"


@pytest.mark.parametrize(
    "lines",
    [
        [],
        [get(""), get(None)],
        [append("a"), append("b", 10, None), get("a"), get("ab")],
        [append("a"), append("b", 10, None), get("a")],
        [put("a", 0, None), append("b", 1, 9), get("ab", 10, 11), get("ab", 12, 13)],
        [append("b", 0, 100), put("a", 1, 5), get("a", 6, 7), get("a", 8, 9)],
        [append(""), put("a"), append(""), get("a")],
        [put(1), put(10), get(10)],
        [put("1"), put("10"), get("10")],
    ],
)
def test_valid_histories_pass(lines: list[Line]) -> None:
    operations = history(*lines)
    assert LinearizationSearch(KeyValue(), operations).run(1 << 20) is True
    assert conflict(KeyValue(), operations) == NONE


@pytest.mark.parametrize(
    "lines",
    [
        [append("a"), append("a"), get("aa")],
        [put("a"), put("a"), get("a")],
        [append("1"), append("10"), get("110")],
        [put(""), get("")],
        [put(None), get(None)],
        [append("1", 0, None), append("1"), get("1")],
    ],
)
def test_ambiguous_values_are_left_to_the_search(lines: list[Line]) -> None:
    operations = history(*lines)
    assert conflict(KeyValue(), operations) is None
    analysis = analyse(KeyValue(), operations)
    assert analysis.status is Status.VALID
    assert analysis.method.startswith("by search")


def test_an_empty_append_to_a_non_string_is_an_error() -> None:
    operations = history(put(5), append(""), get(5))
    assert conflict(KeyValue(), operations) is None
    with pytest.raises(SpecificationError, match="append joins strings, not 5 and ''"):
        analyse(KeyValue(), operations)


@pytest.mark.medium
def test_long_values_are_refuted_by_few_operations() -> None:
    texts = [f"{number:05}," for number in range(3000)]
    lines = [append(text) for text in texts]
    whole = "".join(texts)
    for wrong in (whole[: 6 * 1500] + whole[6 * 1501 :], whole[:-6], whole + whole[:6], whole[: 6 * 10]):
        found = conflict(KeyValue(), history(*lines, get(whole), get(wrong)))
        assert found is not None
        assert 0 < len(found.operations) <= 8
        assert LinearizationSearch(found.specification or KeyValue(), found.operations).run(1000) is False


def test_pending_operations_cost_nothing() -> None:
    """Some of a thousand pending appends are observed.  The general search would try their orders."""
    source = random.Random(5)
    lines: list[Line] = [append(f"{number},", number, None) for number in range(1000)]
    order = source.sample(range(1000), 200)
    value, at = "", 2000
    for number in order:
        value += f"{number},"
        lines.append(get(value, at, at + 1))
        at += 2
    assert analyse(KeyValue(), history(*lines)).status is Status.VALID
    refuted = analyse(KeyValue(), history(*lines, get(value[: len(value) // 2], at, at + 1)))
    assert refuted.status is Status.INVALID
    assert refuted.steps < 100


def test_keys_are_checked_separately() -> None:
    """An ambiguous key goes to the search, the others do not."""
    clear = [operation(number, "append", ("a", f"{number},"), None, (number, number + 100)) for number in range(50)]
    vague = [operation(100 + number, "append", ("b", "x"), None, (200 + 2 * number, 201 + 2 * number)) for number in range(3)]
    seen = operation(200, "get", "b", "xxx", (300, 301))
    analysis = analyse(KeyValue(), [*clear, *vague, seen])
    assert analysis.status is Status.VALID
    assert analysis.method.startswith("by the chains of values and by search, in ")
    wrong = operation(200, "get", "b", "xx", (300, 301))
    assert analyse(KeyValue(), [*clear, *vague, wrong]).status is Status.INVALID


def test_a_get_of_none_is_shown_as_none() -> None:
    """The evidence shows None, not the value of a missing key."""
    verdict = Linearizable(KeyValue()).judge(history(put("a"), get(None)))
    assert verdict.evidence is not None
    assert any("key 'k' holds 'a', not None" in line for line in verdict.evidence.lines)


@pytest.mark.medium
@pytest.mark.parametrize("appends", [True, False])
@pytest.mark.parametrize("more", [[], LONG])
def test_the_reported_value_of_a_key_is_its_real_value(appends: bool, more: list[Line]) -> None:
    """In a sequential history the key's value is certain.  For a long history, the message may mention only some strings."""
    source = random.Random(7)
    told = 0
    for _ in range(400):
        lines: list[Line] = []
        held = [""]
        texts = source.sample("abcdefgh", 8)
        for text in texts[: source.randrange(2, 9)]:
            function = source.choice(["get", "put", "append", "append"] if appends else ["get", "put"])
            wrong = source.choice([*held, f"{held[-1]}z", held[-1][1:]])
            lines.append(get(source.choice([held[-1], wrong])) if function == "get" else (function, text, None))
            held.append(held[-1] if function == "get" else text if function == "put" else held[-1] + text)
        evidence = Linearizable(KeyValue()).judge(history(*lines, *more)).evidence
        if evidence is not None:
            line = next(line for line in evidence.lines if "cannot be placed" in line)
            exact = "cannot be placed: key 'k' holds " in line and "and the get does not show it" not in line
            assert exact or (appends and more)
            assert not exact or f"key 'k' holds {held[evidence.operations[-1]]!r}, not " in line, lines
            told += exact
    assert told > 10


def test_a_short_history_is_shown_with_all_writes() -> None:
    verdict = Linearizable(KeyValue()).judge(history(put("a"), append("b"), get("ac")))
    assert verdict.evidence is not None
    assert verdict.evidence.operations == (0, 1, 2)
    assert "key 'k' holds 'ab', not 'ac'; append('k', 'b') of p1 had returned before it began" in verdict.evidence.lines[2]
