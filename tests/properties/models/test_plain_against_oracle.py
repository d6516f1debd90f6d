"""Plain classes get the verdict of a brute-force check, on small histories with lost replies, refusals and chosen values.

The oracle tries every order, every subset of the lost calls, and every id from a small domain.  It has no placeholders and merges no states.
Each history is also checked with a variant of the class that has a lock, an alias or a closure.
"""

import copy
import os
import threading
from collections import Counter, defaultdict
from random import Random

import pytest

from killpoint import any_of, any_value
from killpoint.properties import Complete, History, Invoke, Linearizable, Outcome, Status, verdict_of

CASES = 1000 if os.environ.get("MORE_CASES") else 30
IDS = ("b", "d", "f")
DOMAIN = ("a1", "a2", "b", "c1", "c2", "d", "e1", "e2", "f", "g1", "g2")
"""The ids of the histories, with room for the unseen ids before, between and after them."""


class Missing(Exception): ...


class Full(Exception): ...


def define_models(any_value, any_of):
    class Shelf:
        def __init__(self):
            self.items = {}

        def add(self, item):
            if len(self.items) > 1:
                raise Full
            key = any_value(unlike=self.items)
            self.items[key] = item
            return key

        def remove(self, key):
            if key not in self.items:
                raise Missing
            return self.items.pop(key)

        def show(self):
            return self.items

        def size(self):
            return len(self.items)

    class Sorted(Shelf):
        def show(self):
            return sorted(self.items)

        def size(self):
            return self.items[min(self.items)] if self.items else None

    class Oldest(Shelf):
        def show(self):
            return list(self.items.values())

    class Repeating(Shelf):
        def add(self, item):
            key = any_value()
            self.items[key] = item
            return key

    class Pool(Shelf):
        def show(self):
            if not self.items:
                raise Missing
            return self.items.pop(any_of(self.items))

    return {kind.__name__: kind for kind in (Shelf, Sorted, Oldest, Repeating, Pool)}


class Undecided(BaseException):
    """Carries the options of the first choice that has no answer yet."""


ANSWERS = []


def choose(options):
    if not ANSWERS:
        raise Undecided(list(options))
    return ANSWERS.pop(0)


CONCRETE = define_models(lambda unlike=(): choose(each for each in DOMAIN if each not in unlike), choose)
MODELS = define_models(any_value, any_of)


def with_lock(kind):
    class Locked(kind):
        def __init__(self):
            super().__init__()
            self.lock = threading.Lock()

    return Locked


def with_alias(kind):
    class Aliased(kind):
        def __init__(self):
            super().__init__()
            self.take = self.items.pop

        def remove(self, key):
            if key not in self.items:
                raise Missing
            return self.take(key)

    return Aliased


def with_closure(kind):
    class Closing(kind):
        def __init__(self):
            super().__init__()
            self.answers = defaultdict(lambda: kind.size(self))  # a copy of the dict keeps the first instance

        def size(self):
            self.answers[None]
            return self.answers.pop(None)

    return Closing


def list_outcomes(instance, function, argument, answers=()):
    """Yield the answer and the next instance for each combination of choices."""
    after = copy.copy(instance)
    after.items = dict(instance.items)
    ANSWERS[:] = answers
    try:
        result = getattr(after, function)(*(() if argument is None else (argument,)))
    except Undecided as choice:
        for option in choice.args[0]:
            yield from list_outcomes(instance, function, argument, (*answers, option))
    except (Missing, Full) as error:
        yield ("fail", None, type(error).__name__), instance
    else:
        result = tuple(sorted(result.items())) if isinstance(result, dict) else tuple(result) if isinstance(result, list) else result
        yield ("ok", result, None), after


def is_linearizable(instance, left):
    ends = [each.completed for each in left if not each.pending]
    if not ends:
        return True
    for call in (each for each in left if each.invoked < min(ends)):
        rest = [each for each in left if each is not call]
        for answer, after in list_outcomes(instance, call.function, call.argument):
            fits = after.items != instance.items if call.pending else answer == (call.outcome, call.result, call.error)
            if fits and is_linearizable(after, rest):
                return True
    return False


def draw_history(kind, random):
    """Run three clients on a correct server.  A reply is sometimes lost, and sometimes taken from an earlier call."""
    instance, events, open_calls, answers, lost = kind(), [], {}, {}, 0
    for number in range(random.randint(8, 22)):
        client = random.randrange(3)
        if client not in open_calls:
            function = random.choice(["add", "add", "remove", "show", "size"])
            argument = {"add": random.randint(1, 3), "remove": random.choice(IDS)}.get(function)
            open_calls[client] = [Invoke(len(events), 0.0, f"p{number}", number, function, argument), None]
            events.append(open_calls[client][0])
            if random.random() < 0.4:
                continue
        invoke, answer = open_calls[client]
        if answer is None:
            outcomes = [each for each in list_outcomes(instance, invoke.function, invoke.argument) if set(each[1].items) <= set(IDS)]
            answer, instance = random.choice(outcomes)
            open_calls[client][1] = answer
            answers.setdefault(invoke.function, []).append(answer)
            if random.random() < 0.4:
                continue
        if random.random() < 0.25 and lost < 3:
            answer, lost = ("info", None, None), lost + 1
        elif random.random() < 0.3:
            answer = random.choice(answers[invoke.function])
        events.append(Complete(len(events), 0.0, invoke.process, invoke.operation, Outcome(answer[0]), *answer[1:]))
        del open_calls[client]
    return History(events)


@pytest.mark.smoke
@pytest.mark.parametrize("name", MODELS)
def test_a_plain_class_gets_the_verdict_of_brute_force(name):
    seen = Counter()
    for seed in range(CASES):
        history = draw_history(CONCRETE[name], Random(seed))
        wanted = Status.VALID if is_linearizable(CONCRETE[name](), history.operations) else Status.INVALID
        for kind in (MODELS[name], Random(seed).choice([with_lock, with_alias, with_closure])(MODELS[name])):
            prop = Linearizable(kind)
            is_watched = kind.__name__ not in ("Aliased", "Closing")  # their dict cannot be replaced, so its misses are not seen
            for verdict in (prop.judge(history.operations), verdict_of(prop, history)):
                if not is_watched and wanted is Status.INVALID and "lookups cannot be seen" in verdict.reason:
                    continue
                assert verdict.status is wanted, (seed, str(verdict), [each.describe() for each in history.operations])
        seen[wanted] += 1
    assert min(seen[Status.VALID], seen[Status.INVALID]) >= CASES // 12
