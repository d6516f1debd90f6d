"""A plain class as the model of a recorded history: binding, results, faulty models, lost calls and the report."""

import gc
import itertools
import random
import re
import signal
import time
import uuid
from collections import OrderedDict, defaultdict, deque
from dataclasses import dataclass
from datetime import date

import pytest

import killpoint
from killpoint import any_of, any_value
from killpoint.properties import Complete, History, Invoke, Linearizable, Refusal, Specification, SpecificationError, Status, verdict_of

LOST = object()


class Taken(Exception): ...


class LongTaken(Taken): ...


def record(*calls):
    """Return the history of (function, argument, answer) in sequence.  An exception class is a rejection."""
    events = []
    for number, (function, argument, answer) in enumerate(calls):
        ending = ("ok", answer)
        if answer is LOST:
            ending = ("info",)
        elif isinstance(answer, type):
            ending = ("fail", None, f"{answer.__name__}: no")
        events.append(Invoke(2 * number, number, f"p{number}", number, function, argument))
        events.append(Complete(2 * number + 1, number, f"p{number}", number, *ending))
    return History(events)


def judge(model, *calls, **options):
    """Return the verdict, after checking that the monitor agrees."""
    history, prop = record(*calls), Linearizable(model, **options)
    verdict = prop.judge(history.operations)
    assert verdict_of(prop, history).status is verdict.status
    return verdict


class Rooms:
    def __init__(self):
        self.guests = {}

    def book(self, room, guest):
        if room in self.guests:
            raise Taken
        self.guests[room] = guest

    def guest(self, room):
        return self.guests.get(room)


BOOK = ("book", (1, "ann"), None)


@pytest.mark.parametrize("per", [None, "room"])
@pytest.mark.parametrize(
    ("call", "status"),
    [
        (("book", (1, "bob"), Taken), "valid"),
        (("book", (1, "bob"), LongTaken), "valid"),
        (("book", (2, "bob"), LongTaken), "invalid"),
        (("book", (("guest", "bob"), ("room", 1)), Taken), "valid"),
        (("book", (2, "bob"), Taken), "invalid"),
        (("book", (1, "bob"), None), "invalid"),
        (("guest", 1, "ann"), "valid"),
        (("guest", 2, "ann"), "invalid"),
    ],
)
def test_results_and_rejections_are_checked(call, status, per):
    class Hotel(Rooms):
        def book(self, room, guest):
            super().book(room, guest.strip())

    assert judge(Hotel, BOOK, call, per=per).status == status


def test_a_failure_that_the_model_does_not_name_is_reported_as_unchecked():
    verdict = judge(Rooms, ("book", (1, "ann"), ConnectionRefusedError), ("guest", 1, None), fault_errors=["Connection"])
    assert verdict.status is Status.VALID
    assert "'ConnectionRefusedError: no' were not checked" in verdict.reason


def test_a_rejection_that_was_recorded_as_unknown_makes_the_verdict_unknown():
    log = killpoint.Recorder()
    with pytest.raises(Taken), log.call("c1", "book", (1, "ann")):
        raise Taken
    for verdict in (Linearizable(Rooms).judge(log.history().operations), verdict_of(Linearizable(Rooms), log.history())):
        assert verdict.status is Status.UNKNOWN
        assert "Taken was not checked as a rejection" in verdict.reason


def test_a_method_without_parameters_ignores_the_argument_that_a_reader_has_filled_in():
    class Ids:
        def add(self):
            return 1

    assert [judge(Ids, ("add", number, number)).status for number in (1, 2)] == ["valid", "invalid"]


def test_an_instance_in_place_of_the_class_is_an_error_that_says_so():
    with pytest.raises(SpecificationError, match="pass the class Rooms, without parentheses"):
        Linearizable(Rooms())


@pytest.mark.parametrize("handler", [lambda _number, _frame: time.monotonic(), lambda *_: time.monotonic()])
def test_a_signal_handler_that_interrupts_the_model_may_read_a_clock(handler):
    class Interrupted:
        def act(self):
            signal.raise_signal(signal.SIGINT)

    before = signal.signal(signal.SIGINT, handler)
    try:
        assert judge(Interrupted, ("act", None, None)).status is Status.VALID
    finally:
        signal.signal(signal.SIGINT, before)


def test_a_collection_that_interrupts_the_model_may_read_a_clock():
    class Allocating:
        def act(self):
            return len([[] for _ in range(5000)])

    gc.callbacks.append(lambda *_: time.monotonic())
    try:
        assert judge(Allocating, ("act", None, 5000)).status is Status.VALID
    finally:
        gc.callbacks.pop()


def test_formatting_a_given_time_reads_no_clock():
    class Calendar:
        def year(self, seconds):
            return time.strftime("%Y", time.gmtime(seconds))

    assert judge(Calendar, ("year", 0, "1970")).status is Status.VALID


def test_the_report_shows_the_state_the_answer_and_its_line():
    verdict = judge(Rooms, BOOK, ("book", (1, "bob"), None))
    line = Rooms.book.__code__.co_firstlineno + 2
    assert verdict.evidence.lines[-2:] == (
        "the model's state at that point: Rooms(guests={1: 'ann'})",
        f"the model's answer: Rooms.book raises Taken (test_plain_classes.py:{line})",
    )


@pytest.mark.medium
def test_check_takes_a_class_a_property_and_a_reference(tmp_path):
    source = tmp_path / "tally_model.py"
    source.write_text("class Tally:\n    total = 0\n    def add(self, n):\n        self.total += n\n        return self.total\n")
    assert killpoint.check(record(("add", 2, 2), ("add", 3, 5)), f"{source}:Tally").status is Status.VALID
    assert killpoint.check(record(("add", 2, 2), ("add", 3, 3)), f"{source}:Tally").status is Status.INVALID
    assert killpoint.check(record(BOOK, BOOK), Rooms).status is Status.INVALID
    assert killpoint.check(record(BOOK, ("guest", 1, "ann")), Linearizable(Rooms, per="room")).status is Status.VALID


def change_and_refuse(self):
    self.names.add("c")
    raise Taken


@pytest.mark.parametrize(
    ("method", "words"),
    [
        (lambda self: uuid.uuid4() and None, r"calls urandom\(\) \(test_plain_classes.py:\d+\)"),
        (lambda self: random.random() and None, r"calls random\(\)"),
        (lambda self: random.Random().random() and None, r"calls seed\(\)"),
        (lambda self: time.time() and None, r"calls time\(\)"),
        (lambda self: time.strftime("%Y") and None, r"calls strftime\(\)"),
        (lambda self: time.localtime() and None, r"calls localtime\(\)"),
        (lambda self: time.process_time_ns() and None, r"calls process_time_ns\(\)"),
        (lambda self: date.today() and None, r"calls today\(\)"),  # noqa: DTZ011
        (lambda self: self.table["x"], r"raises KeyError \(test_plain_classes.py:\d+\).*Handle this case in the model"),
        (change_and_refuse, r"changes the state and then raises Taken \(test_plain_classes.py:\d+\)"),
        (lambda self: list(self.names), "depends on the order of a set"),
    ],
)
def test_a_faulty_model_is_an_error_that_names_the_call(method, words):
    faulty = type("Faulty", (), {"table": {}, "__init__": lambda self: setattr(self, "names", {"a", "b"}), "act": method})
    for check in (lambda prop, history: prop.judge(history.operations), verdict_of):
        faulty.table.clear()
        with pytest.raises(Exception, match=rf"Faulty.act\(\).*{words}") as raised:
            check(Linearizable(faulty), record(("act", None, None)))
        assert SpecificationError in (raised.type, type(raised.value.__cause__)) or "failed to check" in str(raised.value)


guests = []


def test_other_code_may_change_a_global_that_is_named_like_an_attribute():
    monitor = Linearizable(Rooms).start()
    for event in record(BOOK, ("guest", 1, "ann")):
        guests.append(event)
        assert monitor.feed(event) is None
    assert monitor.finish().status is Status.VALID


@pytest.mark.parametrize("second", [None, Taken])
def test_per_with_coupled_keys_is_an_error_whatever_the_verdict(second):
    class Tiny(Rooms):
        def book(self, room, guest):
            if self.guests:
                raise Taken
            self.guests[room] = guest

    with pytest.raises(SpecificationError, match="not independent: remove per='room'"):
        judge(Tiny, BOOK, ("book", (2, "bob"), second), per="room")


def test_a_correct_model_may_use_ordinary_python():
    @dataclass
    class Entry:
        number: int
        tags: list

    class Desk:
        def __init__(self):
            self.credit, self.numbers, self.recent = defaultdict(int), itertools.count(1), deque(maxlen=2)
            self.entries = self.alias = {}

        def __eq__(self, other):
            return True

        __hash__ = None

        def open(self, tag):
            entry = self.entries[tag] = Entry(next(self.numbers), [tag])
            self.recent.append(entry)
            return entry

        def spend(self, who):
            if not self.credit[who]:
                raise Taken

        def numbers_of(self):
            self.recent[-1].tags.append("seen")
            return (len(entry.tags) for entry in self.alias.values())

    calls = [("open", "a", (("number", 1), ("tags", ("a",)))), ("spend", "ann", Taken), ("open", "b", (2, ("b",)))]
    assert judge(Desk, *calls, ("numbers_of", None, (1, 2))).status is Status.VALID
    verdict = judge(Desk, *calls, ("numbers_of", None, (2, 1)))
    assert verdict.status is Status.INVALID
    assert "let the model return a set" in verdict.evidence.lines[-1]


def test_the_order_of_a_dict_decides_if_the_model_uses_it():
    class Line:
        def __init__(self):
            self.waiting = {}

        def join(self, name):
            self.waiting[name] = True

        def first(self):
            return next(iter(self.waiting))

    def check(first, overlap):
        ends = (2, 3) if overlap else (1, 3)
        events = [Invoke(0, 0, "a", 0, "join", "a"), Complete(ends[0], 0, "a", 0, "ok")]
        events += [Invoke(3 - ends[0], 0, "b", 1, "join", "b"), Complete(3, 0, "b", 1, "ok")]
        events += [Invoke(4, 0, "a", 2, "first"), Complete(5, 0, "a", 2, "ok", first)]
        history = History(sorted(events, key=lambda event: event.index))
        return Linearizable(Line).judge(history.operations).status, verdict_of(Linearizable(Line), history).status

    assert check("a", overlap=True) == check("b", overlap=True) == (Status.VALID, Status.VALID)
    assert check("b", overlap=False) == (Status.INVALID, Status.INVALID)


class Tickets:
    def __init__(self):
        self.titles = {}

    def open(self, title):
        ticket = any_value(unlike=self.titles)
        self.titles[ticket] = title
        return {"id": ticket}

    def close(self, ticket):
        return self.titles.pop(ticket, None)

    def all(self):
        return sorted(self.titles.items())

    def names(self):
        return {f"#{ticket}" for ticket in self.titles}

    def count(self):
        return len(self.titles)


def test_an_argument_binds_a_lost_id_and_a_miss_rules_it_out():
    assert judge(Tickets, ("open", "x", LOST), ("close", 7, "x"), ("count", None, 0)).status is Status.VALID
    calls = [("open", "x", LOST), ("count", None, 1), ("close", 7, None)]
    assert judge(Tickets, *calls, ("all", None, ((8, "x"),))).status is Status.VALID
    assert judge(Tickets, *calls, ("all", None, ((7, "x"),))).status is Status.INVALID


def define_watch_list(container, look_up):
    class WatchList:
        def __init__(self):
            self.open_ids, self.watched = container(), None

        def open(self):
            ticket = any_value(unlike=self.open_ids)
            self.open_ids.add(ticket) if container is set else self.open_ids.setdefault(ticket, True)
            return ticket

        def watch(self, ticket):
            self.watched = ticket

        def is_open(self):
            return look_up(self.open_ids, self.watched)

        def all(self):
            return self.open_ids if container is set else self.open_ids.keys()

        def count(self):
            return len(self.open_ids)

    return WatchList


@pytest.mark.parametrize(
    ("container", "look_up", "ticket", "status"),
    [
        (dict, lambda ids, watched: watched in ids, 7, "invalid"),
        (dict, lambda ids, watched: bool(ids.get(watched + 1)), 8, "invalid"),
        (dict, lambda ids, watched: watched in set(ids), 7, "unknown"),
        (dict, lambda ids, watched: watched in ids.keys(), 7, "invalid"),  # noqa: SIM118
        (set, lambda ids, watched: watched + 1 in ids, 8, "invalid"),
        (set, lambda ids, watched: bool({watched} & ids), 7, "unknown"),
        (OrderedDict, lambda ids, watched: watched in ids, 7, "unknown"),
    ],
)
def test_a_lost_id_may_equal_a_value_that_the_model_looks_up_later(container, look_up, ticket, status):
    model = define_watch_list(container, look_up)
    calls = [("watch", 7, None), ("open", None, LOST), ("count", None, 1)]
    assert judge(model, *calls, ("is_open", None, True)).status is Status.VALID
    assert judge(model, *calls, ("is_open", None, False), ("all", None, (ticket,))).status == status


@pytest.mark.parametrize("inspect_id", [lambda ticket: isinstance(ticket, int), lambda ticket: repr(ticket) == "42"])
def test_the_type_or_text_of_a_lost_id_decides_nothing(inspect_id):
    model = define_watch_list(dict, lambda ids, _: any(map(inspect_id, ids)))
    assert judge(model, ("open", None, LOST), ("is_open", None, True)).status is not Status.INVALID


def test_a_property_is_no_operation():
    with pytest.raises(SpecificationError, match="has no operation 'size'; it has book and guest"):
        judge(type("Sized", (Rooms,), {"size": property(lambda self: 1 / 0)}), ("size", None, 1))


def test_a_large_state_spends_the_budget_sooner():
    def check(size):
        model = type("Large", (Rooms,), {"__init__": lambda self: setattr(self, "guests", dict.fromkeys(range(size)))})
        return Linearizable(model, budget=5000).judge(record(*[("guest", room, None) for room in range(50)]).operations).status

    assert (check(10), check(2000)) == (Status.VALID, Status.UNKNOWN)


def test_a_repeated_id_is_a_violation():
    verdict = judge(Tickets, ("open", "x", (("id", 1),)), ("open", "y", (("id", 1),)))
    assert "Tickets.open picks a value unlike 1" in "".join(verdict.evidence.lines)


def test_computing_with_a_lost_id_is_undecided():
    verdict = judge(Tickets, ("open", "x", LOST), ("names", None, ("#7",)))
    assert verdict.status is Status.UNKNOWN
    assert re.search(r"computes with a value that no reply has shown \(test_plain_classes.py:\d+\)", verdict.reason)


@pytest.mark.medium
def test_a_listing_decides_which_of_many_lost_calls_took_effect():
    lost = [("open", f"t{number}", LOST) for number in range(24)]
    listing = tuple((100 + place, f"t{number}") for place, number in enumerate(range(23, 0, -2)))
    assert judge(Tickets, *lost, ("all", None, listing), budget=200_000).status is Status.VALID


@pytest.mark.medium
def test_balances_decide_which_of_many_lost_payments_took_effect():
    class Balances:
        def __init__(self):
            self.paid = dict.fromkeys(range(20), 0)

        def pay(self, account, amount):
            self.paid[account] += amount

        def statement(self):
            return self.paid

    lost = [("pay", (number % 20, 100), LOST) for number in range(40)]
    statement = tuple((account, account % 3 * 100) for account in range(20))
    assert judge(Balances, *lost, ("statement", None, statement), budget=200_000).status is Status.VALID


class Log(Specification):
    initial = ()

    def step(self, state, call):
        if call.function == "append":
            return (*state, call.argument)
        return state if not call.known or call.result == state else Refusal("the log is {}", state)


@pytest.mark.medium
def test_a_reply_gives_a_specification_the_order_of_lost_calls():
    lost = [("append", number, LOST) for number in range(30)]
    assert judge(Log(), *lost, ("read", None, tuple(range(29, 0, -2))), budget=5000).status is Status.VALID
    undecided = judge(Log(), *lost, ("read", None, (1, 1)), budget=2000)
    assert undecided.status is Status.UNKNOWN
    assert "`reducer`" in undecided.reason


@pytest.mark.medium
def test_runs_of_methods_count_in_the_budget():
    class Jobs:
        def __init__(self):
            self.ready = set(range(12))

        def claim(self):
            self.ready.remove(job := any_of(self.ready))
            return job

        def left(self):
            return len(self.ready)

    verdict = judge(Jobs, *[("claim", None, LOST)] * 10, ("left", None, 13), budget=5000)
    assert verdict.status is Status.UNKNOWN
    assert "per=" in verdict.reason
