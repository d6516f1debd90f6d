"""A value that no reply has shown may equal any key, so a correct history is never refuted for want of trying one."""

import re
from collections import OrderedDict, defaultdict

import pytest
from test_plain_classes import LOST, judge

from killpoint import any_value


class NoSuchCard(Exception): ...


def define_cards(container, look_up):
    class Cards:
        def __init__(self):
            self.cards = container()

        def issue(self):
            card = any_value(unlike=self.cards)
            if isinstance(self.cards, set):
                self.cards.add(card)
            else:
                self.cards[card] = True
            return card

        def has(self, card):
            return look_up(self.cards, card.upper())

        def count(self):
            return len(self.cards)

    return Cards


def compare_numbers(cards, key):
    try:
        return any(int(card, 36) == int(key, 36) for card in map(str, cards))
    except:  # noqa: E722
        return False


def merge_in_place(cards, key):
    merged = alias = set()
    alias |= cards
    return key in merged


WATCHED = {
    "dict": (dict, lambda cards, key: key in cards),
    "set": (set, lambda cards, key: key in cards),
    "keys": (dict, lambda cards, key: key in cards.keys()),  # noqa: SIM118
    "items": (lambda: defaultdict(bool), lambda cards, key: (key, True) in cards.items()),
    "list": (dict, lambda cards, key: key in [*reversed(cards.keys())]),
}
UNWATCHED = {
    "new set": (dict, lambda cards, key: key in set(cards)),
    "new dict": (dict, lambda cards, key: key in {**cards}),
    "copy": (dict, lambda cards, key: key in cards.copy()),
    "equal dicts": (dict, lambda cards, key: cards == {key: True}),
    "among new keys": (dict, lambda cards, key: any(card in {key} for card in cards)),  # noqa: FURB171
    "copy of a set": (set, lambda cards, key: key in frozenset(cards)),
    "superset": (set, lambda cards, key: cards >= {key}),
    "intersection": (set, lambda cards, key: bool(set.intersection(cards, [key]))),
    "in place": (set, merge_in_place),
    "ordered dict": (OrderedDict, lambda cards, key: key in cards),
    "text": (dict, lambda cards, key: f"card-{key}" in [f"card-{card}" for card in cards]),
    "joined": (dict, lambda cards, key: key == "".join(cards)),
    "bare except": (dict, compare_numbers),
}


@pytest.mark.parametrize("name", WATCHED)
def test_a_computed_key_is_found_in_the_dicts_and_sets_of_the_instance(name):
    model, calls = define_cards(*WATCHED[name]), [("issue", None, LOST), ("has", "a", True)]
    assert judge(model, *calls).status == "valid"
    assert judge(model, *calls, ("has", "b", True)).status == "invalid"


@pytest.mark.parametrize("name", UNWATCHED)
def test_a_lookup_that_cannot_be_seen_refutes_no_history(name):
    verdict = judge(define_cards(*UNWATCHED[name]), ("issue", None, LOST), ("has", "a", True))
    assert verdict.status != "invalid"
    assert verdict.status == "valid" or re.search(r"no reply has shown.* \(test_plain_lost_values.py:\d+\)", verdict.reason)


@pytest.mark.parametrize("name", UNWATCHED)
def test_any_lookup_is_decided_if_replies_show_the_values(name):
    model = define_cards(*UNWATCHED[name])
    assert [judge(model, ("issue", None, "A"), ("has", card, True)).status for card in "ab"] == ["valid", "invalid"]


class Wallets:
    def __init__(self):
        self.cards, self.blocked = {}, []

    def issue(self, owner):
        card = any_value(unlike=self.cards)
        self.cards[card] = owner
        return card

    def link(self, one, other):
        if one not in self.cards or other not in self.cards:
            raise NoSuchCard

    def block(self, card):
        self.blocked.append(card)

    def pick(self):
        return next((card for card in self.cards if card not in self.blocked), None)

    def owners(self):
        return list(self.cards.values())

    def owner(self, card):
        return self.cards.get(card)


TWO_LOST = [("issue", "ann", LOST), ("issue", "bob", LOST), ("owners", None, ("ann", "bob"))]


def test_one_call_may_show_two_lost_values():
    assert judge(Wallets, *TWO_LOST, ("link", (7, 8), None)).status == "valid"
    assert judge(Wallets, *TWO_LOST, ("link", (7, 8), None), ("link", (7, 9), None)).status == "invalid"


def test_a_result_may_show_another_lost_value_than_the_first_that_fits():
    calls = [*TWO_LOST, ("block", 7, None), ("pick", None, 8), ("owner", 8, "bob")]
    assert judge(Wallets, *calls, ("owner", 7, "ann")).status == "valid"
    assert judge(Wallets, *calls, ("owner", 7, None)).status == "invalid"


@pytest.mark.parametrize("name_key", [str, "card-{}".format, lambda card: card & 255])
def test_a_key_that_is_computed_from_a_lost_value_refutes_no_history(name_key):
    class Cards(Wallets):
        def issue(self, owner):
            card = any_value()
            self.cards[name_key(card)] = owner
            return card

    verdict = judge(Cards, ("issue", "ann", LOST), ("owner", name_key(263), "ann"))
    assert verdict.status != "invalid"
    assert verdict.status == "valid" or "computes with a value that no reply has shown (test_plain_lost_values.py:" in verdict.reason
