"""Generated messages have the same kind exactly if they have the same shape, whatever their ids and values are."""

import json
from itertools import product
from random import Random

import msgspec
import pytest

from killpoint.sim.net.message_kinds import classify_message, classify_whole_message, strip_id


class Vote(msgspec.Struct):
    first: object
    second: object


class Append(Vote):
    pass


FIELDS = {
    "value": [0, 1, 7, 2.5, b"raw", "", "x", "ab", "k1", "key7", "two words", (1,), ("put", 2)],
    "yes": [True],
    "no": [False, None, ()],
    "get": ["get"],
    "put": ["put"],
    "commit": ["commit"],
    "vote": [Vote(1, True), Vote(2, True)],
    "veto": [Vote(1, False), Vote(2, None)],
}
"""The interchangeable values for each part that a field can play."""
HEADS = {"a": lambda *rest: ("a", *rest), "phase1": lambda *rest: ("phase1", *rest), "Vote": Vote, "Append": Append}


def assert_one_kind_for_each_shape(pairs):
    distinct = set(pairs)
    assert len(distinct) == len(dict(distinct)) == len({kind for _shape, kind in distinct})


def test_tags_flags_and_words_distinguish_tuples_and_structs():
    random, pairs = Random(0), []
    for head, first, second in product(HEADS, FIELDS, FIELDS):
        for _ in range(6):
            message = HEADS[head](random.choice(FIELDS[first]), random.choice(FIELDS[second]))
            pairs.append(((head, first, second), classify_message(message)))
    assert_one_kind_for_each_shape(pairs)


@pytest.mark.parametrize("encode", [str, str.encode, lambda text: bytearray(text.encode()), lambda text: memoryview(text.encode())])
def test_the_first_three_words_and_the_flags_distinguish_texts(encode):
    pairs = []
    for verb, mode, flag in product(("get", "put"), ("old", "new"), (True, False, None, [], 5)):
        for noise, fourth in product((1, 234, "ab", "key1", "abc-def"), ("one", "two")):
            text = json.dumps([verb, noise, "any", mode, fourth, flag, flag])
            pairs.append(((verb, mode, repr(flag)), classify_message(encode(text))))
    assert_one_kind_for_each_shape(pairs)


def test_binary_messages_differ_by_their_length_in_words():
    assert_one_kind_for_each_shape((size // 8, classify_message(bytes([fill]) * size)) for size in range(40) for fill in (0, 255))


def test_only_the_start_of_a_message_counts():
    for fields in range(16):
        start = ("tag", *[0] * fields)
        assert (classify_whole_message((*start, True)) == classify_whole_message((*start, False))) == (len(start) >= 12)
    for size in (157, 158):
        assert (classify_message(" " * size + "get") == classify_message(" " * size + "put")) == (size > 157)


@pytest.mark.parametrize("body", [("put", 1), Vote(1, 2), "ping"])
def test_ids_are_stripped_at_any_depth_and_other_messages_stay(body):
    for message in (body, (7, body), (("c1", 7), body), ("7f3a", (8, body))):
        assert strip_id(message) == body
    for message in ((), (7,), (7, 8), (7, (8, "k1")), 7):
        assert strip_id(message) is message
