"""Each planted Kafka anomaly is found, and the effects of rebalancing or crashed polls are allowed."""

import pytest
from tales import FAIL, INFO, Tale, invalid, unknown, valid

from killpoint.properties import KafkaLog, SpecificationError, Value

LOG = KafkaLog()


def sent(*messages: tuple[int, Value], key: Value = "k") -> Tale:
    tale = Tale()
    for offset, value in messages:
        tale.did("p1", "send", (key, value), (offset, value))
    return tale


def polls(tale: Tale, *messages: tuple[int | None, Value], key: Value = "k", process: str = "c1") -> Tale:
    return tale.did(process, "poll", None, ((key, messages),) if messages else ())


def micro(*parts: tuple[Value, ...]) -> tuple[Value, Value]:
    """Return a transaction's argument and result, given its result."""
    asked = tuple(("poll",) if part[0] == "poll" else ("send", part[1], part[2][1]) for part in parts)  # type: ignore[index]
    return asked, parts


THREE = ((0, "a"), (1, "b"), (5, "c"))


def test_a_log_that_is_polled_in_order() -> None:
    tale = polls(sent(*THREE), *THREE[:2])
    unknown(LOG, tale, "'c' in 'k' at offset 5, sent by p1's send (operation 2, ok at 0.600 s), was never polled (1 message like this)")
    valid(KafkaLog(final_polls=False), tale)
    assert valid(LOG, polls(tale, THREE[2])).reason == "2 polls in the order of 1 log"
    valid(LOG, polls(tale, *THREE, process="c2"))
    unknown(LOG, sent(*THREE), "nothing was ever polled")


def test_all_shapes_of_messages() -> None:
    tale = Tale().did("p1", "send", ("k", "a"), 0).did("p1", "send", ("k", "b"), ("k", (1, "b"))).did("p1", "send", ("k", "c"))
    tale.did("p1", "send", (("send", "k", "d"),), (("send", "k", (3, "d")),))
    valid(LOG, tale.did("c1", "poll", (("poll",),), (("poll", (("k", ((0, "a"), (1, "b"), (2, "c"), (3, "d"))),)),)))
    invalid(KafkaLog(final_polls=True), Tale().did("p1", "send", ("k", "x"), 4).did("c1", "poll", None, ()), "unseen", "'x' in 'k' at off")
    for function, argument, result in [("send", "k", 0), ("send", ("k", 1), "x"), ("poll", None, 3), ("poll", None, (("k", 3),))]:
        with pytest.raises(SpecificationError, match="operation 0 of process c1"):
            LOG.judge(Tale().did("c1", function, argument, result).operations)


@pytest.mark.parametrize("told", [(7, 5), (7, 0), (7, None), (7, (0, 5)), (0, 5), 0, None])
def test_the_key_in_the_answer_to_a_send_is_not_an_offset(told: Value) -> None:
    valid(LOG, polls(Tale().did("p1", "send", (7, 5), told), (0, 5), key=7))
    if told not in ((7, 5), (7, None), None):
        invalid(LOG, polls(Tale().did("p1", "send", (7, 5), told), (3, 5), key=7), "duplicate", "is at offsets 0, 3")


def test_integer_keys_match_their_json_strings() -> None:
    tale = polls(sent((0, "a"), (1, "b"), key=1), (0, "a"), (1, "b"), key="1")
    assert valid(LOG, tale).reason == "1 poll in the order of 1 log"
    own = Tale().did("p1", "txn", *micro(("send", 1, (0, "a")), ("poll", (("1", ((0, "a"),)),))))
    invalid(LOG, own, "precommitted-read")
    early = Tale().begin("c1", "poll").did("p1", "send", (1, "a"), 0).end("c1", (("1", ((0, "a"),)),))
    valid(LOG, early)
    both = polls(sent((0, "a"), key=1), (0, "a"), key="1").did("p1", "send", ("1", "b"), 0)
    invalid(LOG, both, "inconsistent-offsets", "offset 0 of '1' is 'a', and 'b'")


def test_one_offset_with_two_values() -> None:
    told = "offset 0 of 'k' is 'a', and 'b' to c1's poll (operation 1, ok"
    evidence = invalid(LOG, polls(sent((0, "a")), (0, "b")), "inconsistent-offsets", told)
    assert evidence.operations == (0, 1), "the two operations that disagree"


def test_one_value_at_two_offsets() -> None:
    tale = polls(sent((0, "a"), (1, "b")), (0, "a"), (1, "b"), (2, "a"))
    evidence = invalid(LOG, tale, "duplicate", "'a' in 'k' was sent 1 time and is at offsets 0, 2")
    assert evidence.operations == (0, 2), "the send, and the polls that repeat it"
    valid(LOG, polls(sent((0, "a"), (1, "b"), (2, "a")), (0, "a"), (1, "b"), (2, "a")))


def test_an_acknowledged_but_unpolled_message_is_lost() -> None:
    tale = polls(polls(sent(*THREE), THREE[0]), THREE[2], process="c4")
    evidence = invalid(LOG, tale, "lost-write", "never polled, though 'c' in 'k' at offset 5 was")
    assert evidence.operations == (1, 4), "the send, and the poll of a later message"
    valid(LOG, polls(polls(polls(sent(*THREE), THREE[0]), THREE[2], process="c4"), THREE[1], process="c3"))


def test_a_poll_that_skips_a_message() -> None:
    told = polls(polls(sent(*THREE), *THREE, process="c2"), THREE[0], THREE[2])
    invalid(LOG, told, "int-poll-skip", "and not 'b' in 'k' at offset 1, which is between")
    later = polls(polls(polls(sent(*THREE), *THREE, process="c2"), THREE[0]), THREE[2])
    evidence = invalid(LOG, later, "poll-skip", "after c1's poll (operation 4, ok")
    assert evidence.operations == (4, 5)


def test_poll_results_count_whatever_the_outcome() -> None:
    def failed() -> Tale:
        shown = micro(("poll", (("k", ((1, "b"), (5, "c"))),)))
        return polls(polls(sent(*THREE), *THREE, process="c2"), THREE[0]).did("c1", "txn", *shown, FAIL)

    invalid(LOG, polls(failed(), THREE[2]), "poll-skip", "and not 'b' in 'k' at offset 1, which is between")
    valid(LOG, polls(polls(failed(), THREE[1]), THREE[2]))
    last = polls(polls(sent(*THREE), *THREE, process="c2"), THREE[0]).did("c1", "txn", *micro(("poll", (("k", ((5, "c"),)),))), INFO)
    invalid(LOG, last, "poll-skip", "c1's txn (operation 5, outcome unknown at")
    invalid(LOG, sent((1, "a")).did("c1", "txn", *micro(("poll", (("k", ((11, "a"),)),))), FAIL), "duplicate", "is at offsets 1, 11")


def test_an_unknown_poll_with_partial_results_still_explains_a_missing_message() -> None:
    tale = sent((0, "a"), (1, "b")).did("c1", "txn", *micro(("poll", (("k", ((0, "a"),)),))), INFO)
    unknown(LOG, polls(tale, (1, "b"), process="c2"), "may have polled it")


@pytest.mark.parametrize("told", ["timeout", (("send", "k", "timeout"),), (("poll", "aborted"),), 5])
def test_unsuccessful_operations_may_have_any_result(told: Value) -> None:
    asked = (("poll",),) if isinstance(told, tuple) and told[0] == ("poll", "aborted") else (("send", "k", "z"),)
    for outcome in (INFO, FAIL):
        valid(LOG, polls(sent((0, "a")).did("p2", "txn", asked, told, outcome), (0, "a")))


def test_a_polled_send_of_unknown_outcome_must_match_its_offsets() -> None:
    told = micro(("send", "k", (0, "a")), ("send", "l", (None, "b")))
    tale = Tale().did("p1", "txn", *told, INFO).did("p2", "send", ("k", "c"), (0, "c"))
    unknown(LOG, tale, "nothing was ever polled")
    invalid(LOG, polls(tale, (7, "b"), key="l"), "inconsistent-offsets", "offset 0 of 'k' is 'c', and 'a' to p1's txn")
    told = micro(("send", "k", (None, "a")), ("send", "l", (0, "b")))
    tale = polls(Tale().did("p1", "txn", *told, INFO).did("p2", "send", ("l", "c"), (1, "c")), (1, "c"), key="l")
    valid(LOG, tale)
    invalid(LOG, polls(tale, (0, "a"), process="c2"), "lost-write", "'b' in 'l' at offset 0, sent by p1's txn")


def test_the_order_of_sends_may_be_known_from_polls_alone() -> None:
    one = Tale().did("p1", "send", (("send", "k", "b"), ("send", "k", "a")), (("send", "k", "b"), ("send", "k", "a")))
    invalid(LOG, polls(one, (2, "a"), (3, "b")), "int-nonmonotonic-send", "sent 'a' in 'k' at offset 2")
    two = Tale().did("p1", "send", ("k", "b")).did("p1", "send", ("k", "a"))
    invalid(LOG, polls(two, (2, "a"), (3, "b")), "nonmonotonic-send", "sent 'a' in 'k' at offset 2")


def test_a_poll_that_goes_back() -> None:
    told = "polled 'a' in 'k' at offset 0, which had just polled 'c'"
    invalid(LOG, polls(sent(*THREE), *THREE, THREE[0]), "int-nonmonotonic-poll", told)
    invalid(LOG, polls(polls(sent(*THREE), *THREE), THREE[2]), "nonmonotonic-poll", "after c1's poll (operation 3")


def test_sends_whose_offsets_go_back() -> None:
    tale = polls(sent((3, "a"), (2, "b")), (2, "b"), (3, "a"))
    invalid(LOG, tale, "nonmonotonic-send", "sent 'b' in 'k' at offset 2, after p1's send (operation 0, ok at 0.200 s) had sent 'a'")
    tale = polls(Tale().did("p1", "txn", *micro(("send", "k", (3, "a")), ("send", "k", (2, "b")))), (2, "b"), (3, "a"))
    invalid(LOG, tale, "int-nonmonotonic-send", "sent 'b' in 'k' at offset 2, which had just sent 'a'")


def test_a_message_of_a_failed_send_is_an_aborted_read() -> None:
    tale = sent((0, "a")).did("p1", "send", ("k", "x"), None, FAIL)
    valid(LOG, polls(tale, (0, "a")))
    told = "polled 'x' in 'k' at offset 1, which p1's send (operation 1, fail at 0.400 s) did not"
    invalid(LOG, polls(tale, (1, "x")), "aborted-read", told)


def test_the_message_of_a_failed_send_may_be_skipped() -> None:
    tale = sent((0, "a"), (2, "b")).did("p1", "send", ("k", "x"), None, FAIL)
    polls(polls(tale, (0, "a"), (1, "x"), (2, "b")), (0, "a"), (2, "b"), process="c2")
    assert {line.split(",")[0] for line in invalid(LOG, tale, "aborted-read").lines if line.startswith("also")} == set()


def test_a_message_that_was_never_sent() -> None:
    invalid(LOG, polls(sent((0, "a")), (0, "a"), (1, "x")), "unexpected", "which had not been sent by then")
    invalid(LOG, polls(Tale(), (0, "a")).did("p1", "send", ("k", "a"), 0), "unexpected", "by then")


def test_a_transaction_that_polls_its_own_message() -> None:
    tale = Tale().did("p1", "txn", *micro(("send", "k", (0, "a")), ("poll", (("k", ((0, "a"),)),))))
    invalid(LOG, tale, "precommitted-read", "p1's txn (operation 0, ok at 0.200 s) polls 'a' in 'k' at offset 0, which it sends itself")


def test_an_unknown_send_may_be_polled_and_need_not() -> None:
    def tale() -> Tale:
        return sent((0, "a")).did("p1", "send", ("k", "x"), None, INFO).did("p2", "send", ("k", "b"), 2)

    valid(LOG, polls(tale(), (0, "a"), (2, "b")))
    seen = tale()
    valid(LOG, polls(seen, (0, "a"), (1, "x"), (2, "b")))
    invalid(LOG, polls(seen, (0, "a"), (2, "b"), process="c2"), "int-poll-skip", "and not 'x' in 'k' at offset 1")


def test_an_unknown_poll_may_explain_a_missing_message() -> None:
    tale = polls(sent(*THREE), THREE[0]).did("c2", "poll", None, None, INFO)
    unknown(LOG, polls(tale, THREE[2], process="c3"), "though 'c' in 'k' at offset 5 was, and c2's poll (operation 4, outcome unknown")
    invalid(KafkaLog(final_polls=True), tale, "lost-write")
    alone = polls(sent(*THREE).did("c2", "assign", ("k",)), THREE[0]).did("c2", "poll", None, None, INFO)
    invalid(LOG, polls(alone, THREE[2], process="c3"), "lost-write")
    passed = polls(sent(*THREE), (0, "a"), (5, "c")).did("c2", "poll", None, None, INFO)
    evidence = invalid(LOG, passed, "lost-write")
    assert any(line.startswith("also int-poll-skip") for line in evidence.lines)


def test_a_subscriber_may_be_rebalanced_and_an_assignment_may_rewind() -> None:
    subscribed = polls(sent(*THREE), *THREE, process="c2").did("c1", "subscribe", ("k",))
    valid(LOG, polls(polls(subscribed, THREE[0]), THREE[2]))
    valid(LOG, polls(subscribed, THREE[0]))
    invalid(LOG, polls(subscribed, THREE[0], THREE[2]), "int-poll-skip")
    assigned = polls(polls(sent(*THREE), *THREE, process="c2").did("c1", "assign", ("k",)), *THREE[:2]).did("c1", "assign", ("k", "l"))
    invalid(LOG, polls(assigned, THREE[1]), "nonmonotonic-poll")
    again = polls(polls(sent(*THREE), *THREE, process="c2").did("c1", "assign", ("k",)), *THREE[:2]).did("c1", "assign", ("k",))
    valid(LOG, polls(again, *THREE))
    other = polls(sent(*THREE), *THREE).did("c1", "assign", ("l",)).did("c1", "assign", ("k",))
    valid(LOG, polls(other, THREE[1]))
    failed = polls(sent(*THREE), *THREE).did("c1", "assign", ("l",), None, FAIL).did("c1", "assign", ("k",), None, FAIL)
    invalid(LOG, polls(failed, THREE[1]), "nonmonotonic-poll")


@pytest.mark.parametrize("move", [None, "assign", "subscribe"])
def test_only_a_subscriber_may_skip_messages_from_one_poll_to_the_next(move: str | None) -> None:
    tale = polls(sent(*THREE), *THREE, process="c2")
    if move is not None:
        tale.did("c1", move, ("k",))
    polls(polls(tale, THREE[0]), THREE[2])
    if move == "subscribe":
        valid(LOG, tale)
    else:
        invalid(LOG, tale, "poll-skip")


def traders(sends: dict[str, tuple[str, int, Value]], polled: dict[str, tuple[str, int, Value]], order: str) -> Tale:
    """Build transactions that each send one message and may poll another.  In `order`, lower case invokes and upper case completes."""
    tale = Tale()
    for letter in order:
        process = letter.lower()
        parts: list[tuple[Value, ...]] = [("send", sends[process][0], sends[process][1:])]
        if process in polled:
            key, offset, value = polled[process]
            parts.append(("poll", ((key, ((offset, value),)),)))
        asked, told = micro(*parts)
        if letter.islower():
            tale.begin(process[0], "txn", asked)
        else:
            tale.end(process[0], told)
    return tale


ISOLATED = KafkaLog(final_polls=False, isolated_sends=True)


def test_transactions_that_polled_what_the_other_had_not_committed() -> None:
    tale = traders({"a": ("k", 0, "x"), "b": ("l", 0, "y")}, {"a": ("l", 0, "y"), "b": ("k", 0, "x")}, "abAB")
    evidence = invalid(LOG, tale, "G1c", "T0 sent x to k before T1 polled it; T1 sent y to l before T0 polled it")
    assert evidence.lines[0] == "T0 (a, event 0): send x to k, poll l = [y] -> ok"
    assert evidence.operations == (0, 1)


def test_a_cycle_with_a_real_time_edge() -> None:
    # a completed before b began, c polled b's message, and a polled c's.
    sends: dict[str, tuple[str, int, Value]] = {"a": ("k", 0, "x"), "b": ("l", 0, "y"), "c": ("m", 0, "z")}
    polled: dict[str, tuple[str, int, Value]] = {"a": ("m", 0, "z"), "c": ("l", 0, "y")}
    invalid(LOG, traders(sends, polled, "caAbBC"), "G1c-realtime", "would each have to come before the next, in a cycle")


def test_a_cycle_with_a_process_edge() -> None:
    tale = Tale().begin("c", "txn", (("send", "m", "z"), ("poll",)))
    tale.did("a", "poll", None, (("m", ((0, "z"),)),)).did("a", "send", ("l", "y"), 0)
    tale.end("c", (("send", "m", (0, "z")), ("poll", (("l", ((0, "y"),)),))))
    invalid(LOG, tale, "G1c-process", "T0, T1, T2 would each")


def test_sends_interleave_unless_they_are_to_be_isolated() -> None:
    def both(*offsets: int) -> Tale:
        tale = Tale().begin("a", "txn", (("send", "k", 1), ("send", "l", 2))).begin("b", "txn", (("send", "k", 3), ("send", "l", 4)))
        tale.end("a", (("send", "k", (offsets[0], 1)), ("send", "l", (offsets[1], 2))))
        tale.end("b", (("send", "k", (offsets[2], 3)), ("send", "l", (offsets[3], 4))))
        return polls(tale, (None, 1))

    valid(KafkaLog(final_polls=False), both(0, 1, 1, 0))
    valid(ISOLATED, both(0, 0, 1, 1))
    invalid(ISOLATED, both(0, 1, 1, 0), "G0", "T0 sent 1 to k before T1 sent 3; T1 sent 4 to l before T0 sent 2")


def test_isolated_sends_respect_process_order_and_real_time() -> None:
    late = polls(Tale().did("a", "send", ("k", 1), 5).did("b", "send", ("k", 2), 3), (None, 1))
    valid(KafkaLog(final_polls=False), late)
    invalid(ISOLATED, late, "G0-realtime", "T1 sent 2 to k before T0 sent 1; T0 ended (0.200 s) before T1 began")
    between = Tale().begin("b", "txn", (("send", "k", 3), ("send", "l", 4))).did("a", "send", ("l", 1), 5).did("a", "send", ("k", 2), 3)
    between.end("b", (("send", "k", (4, 3)), ("send", "l", (2, 4))))
    evidence = invalid(ISOLATED, polls(between, (None, 2)), "G0-process")
    assert "process  T1 ran before T2 in a" in evidence.lines


def test_offsets_that_contradict_each_other_order_no_transactions() -> None:
    tale = Tale().did("a", "send", ("k", 1), 5).did("b", "send", ("k", 2), 3).did("b", "send", ("k", 3), 3)
    evidence = invalid(ISOLATED, polls(tale, (None, 1)), "inconsistent-offsets")
    assert not any("G0" in line for line in evidence.lines)


def test_a_poll_of_one_message_does_not_stand_for_an_equal_one() -> None:
    twice = (0, "a"), (1, "a")
    invalid(KafkaLog(final_polls=True), polls(sent(*twice), twice[0]), "unseen", "at offset 1")
    invalid(LOG, polls(sent(*twice), twice[1]), "lost-write", "at offset 0")
    early = Tale().begin("c1", "poll").did("p1", "send", ("k", "a"), 0).did("p1", "send", ("k", "a"), 1)
    valid(LOG, early.end("c1", (("k", twice),)))


def test_messages_without_any_offset_have_no_known_order() -> None:
    tale = Tale().did("p1", "send", ("k", "a")).did("p1", "send", ("k", "b"))
    unknown(LOG, polls(tale, (None, "b"), (None, "a"), (None, "a")), "'b' in 'k' has no offset")


def test_polls_that_are_always_empty_test_nothing() -> None:
    unknown(KafkaLog(final_polls=False), polls(sent(*THREE)), "no poll returned a message")
