"""The questions `calls`, `lines`, `writes` and `errors` about in-process hosts."""

import asyncio
import linecache
import threading
import time
import tracemalloc
from contextlib import contextmanager, suppress

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, Unknown, faults, operation
from killpoint.explore.explain.questions.calls import answer_calls
from killpoint.explore.explain.questions.errors import answer_errors
from killpoint.explore.explain.questions.lines import answer_lines
from killpoint.explore.explain.questions.question import Question, QuestionError
from killpoint.explore.explain.questions.writes import answer_writes
from killpoint.report.answers.rows import CallRow
from killpoint.sim.session import run

ANSWERS = {"calls": answer_calls, "lines": answer_lines, "writes": answer_writes, "errors": answer_errors}
KILL = Inject(1.0, faults.Kill(target="db", duration=0.1))


def prepare(program, library="trio", actions=()):
    class Case(Scenario):
        loop = library
        hosts = {"db": program}  # noqa: RUF012
        recovery_time = 5

        @operation()
        async def check(self, client):
            if not await client.request("db", "ready?", timeout=0.5):
                raise Unknown("not ready")

    schedule = Schedule("Case", 0, actions, budget="unlimited")
    record = run(schedule, Case)

    def ask(kind, *subjects, **options):
        answer = ANSWERS[kind](Question(kind, subjects, **options), schedule, Case)
        assert answer.record.digest == record.digest
        return answer.rows

    ask.record = record
    return ask


def prepare_function(function):
    async def serve(host):
        host.observe(result=function())
        await host.receive()

    ask = prepare(serve)
    assert ask.record.failure is None
    return ask


def list_path(error):
    return [(each.action, linecache.getline(each.source.file, each.source.line).strip()) for each in error.handlers]


class Waiter:
    def __init__(self):
        self.turns = []

    def wake(self, turn):
        alias = self.turns
        alias.append(turn)
        return turn

    def __repr__(self):
        raise AssertionError("a question must not run the program's code")


def count_turns():
    yield 1
    yield 2


async def work(sleep):
    for turn in count_turns():
        await sleep(0.25)
        Waiter().wake(turn)
    return "done"


async def on_trio(_host):
    await work(trio.sleep)
    await trio.sleep(999)


async def on_asyncio(_host):
    await asyncio.create_task(work(asyncio.sleep))
    await asyncio.sleep(999)


def on_threads(_host):
    def work():
        for turn in count_turns():
            time.sleep(0.25)
            Waiter().wake(turn)
        return "done"

    threading.Thread(target=work).start()
    time.sleep(999)


@pytest.mark.parametrize(("program", "library"), [(on_trio, "trio"), (on_asyncio, "asyncio"), (on_threads, "trio")])
def test_calls_and_objects_keep_their_numbers_across_suspensions_and_filters(program, library):
    ask = prepare(program, library)
    outer, generator, _, _, _, second = ask("calls", "work")
    assert (outer.result, generator.function, generator.outcome) == ("'done'", "count_turns", "returned")
    assert second.arguments == (("self", "<Waiter 2>"), ("turn", "2"))
    late = {row.number: row for row in ask("calls", since=0.4, until=0.6)}
    assert late[outer.number].result == "'done'"
    assert late[second.number].arguments == ask("lines", second.number)[0].arguments == second.arguments
    assert outer.number in [row.number for row in ask("calls", since=0.3, until=0.31)]
    end = ask.record.ended - 0.001
    assert [row.outcome for row in ask("calls", host="db", since=end)] == ["unfinished"]
    assert "sleep(999)" in ask("lines", program.__name__, since=end)[-2].text
    write = ask("writes", "turns", since=0.4)[-1]
    assert (write.call, write.owner, write.change) == (second.number, "<Waiter 2>", "self.turns gains [2]")


def add_up(count):
    total = 0
    for item in range(count):
        with suppress(KeyError):
            if (double := 2 * item) >= 0:
                total += double
            else:
                total = None
    return total


def test_lines_fold_loops_and_show_later_values_and_skipped_branches():
    ask = prepare_function(lambda: add_up(100) + add_up(100) + add_up(3))
    assert [(row.result, row.count) for row in ask("lines", "add_up") if isinstance(row, CallRow)] == [("9900", 2), ("6", 1)]
    rows = ask("lines", ask("calls", "add_up")[0].number)[1:]
    by_text = {row.text.strip(): row for row in rows}
    assert [by_text[text].count for text in ("with suppress(KeyError):", "total += double", "else:", "total = None")] == [100, 100, 0, 0]
    assert ("double", "0") in by_text["if (double := 2 * item) >= 0:"].values
    assert ("total", "9900") in by_text["the last time"].values


def test_an_except_that_did_not_match_differs_from_one_that_raised_again_or_ended_it():
    def parse():
        try:
            int("x")
        except KeyError:
            pass
        except ValueError:
            with suppress(KeyError):
                _ = {}[1]
            raise

    def retry():
        for _ in range(3):
            try:
                parse()
            except OSError, ValueError:
                continue

    ask = prepare_function(retry)
    (error,) = ask("errors")
    assert (error.count, error.origin.function) == (3, "parse")
    assert list_path(error) == [
        ("not matched at", "except KeyError:"),
        ("raised again at", "except ValueError:"),
        ("caught at", "except OSError, ValueError:"),
    ]
    assert list_path(ask("errors", since=0)[1]) == [("suppressed at", "with suppress(KeyError):")]
    assert ask("calls", "parse")[0].result.startswith("ValueError(")


def test_a_context_manager_that_replaces_an_exception_is_its_end():
    @contextmanager
    def translate():
        try:
            yield
        except ValueError as error:
            raise OSError from error

    def parse():
        with suppress(OSError), translate():
            int("x")

    first, second = prepare_function(parse)("errors")
    assert list_path(first) == [("replaced by OSError at", "except ValueError as error:")]
    assert list_path(second) == [("suppressed at", "with suppress(OSError), translate():")]


async def wait(sleep):
    try:
        await sleep(9)
    except OSError:
        pass
    finally:
        add_up(1)


async def cancel_trio(host):
    with trio.move_on_after(0.1):
        await wait(trio.sleep)
    await host.receive()


async def cancel_asyncio(host):
    with suppress(TimeoutError):
        async with asyncio.timeout(0.1):
            await wait(asyncio.sleep)
    await host.receive()


@pytest.mark.parametrize(
    ("program", "library", "end"),
    [
        (cancel_trio, "trio", ("suppressed at", "with trio.move_on_after(0.1):")),
        (cancel_asyncio, "asyncio", ("replaced by TimeoutError at", "async with asyncio.timeout(0.1):")),
    ],
)
def test_a_cancellation_is_followed_and_ends_its_call(program, library, end):
    ask = prepare(program, library)
    assert list_path(ask("errors")[0]) == [("not matched at", "except OSError:"), end]
    assert ask("calls", "wait")[0].result.startswith("Cancelled")


def test_a_change_by_untraced_code_gets_a_row_without_a_line():
    def fill():
        waiter = Waiter()
        list(map(waiter.turns.append, [1]))
        waiter.wake(2)

    _, unseen, seen = prepare_function(fill)("writes", "turns")
    assert (unseen.change, unseen.stack) == ("(by now, at an unknown line) self.turns gains [1]", ())
    assert seen.change == "self.turns gains [2]"


def test_asking_keeps_no_object_alive():
    def drop():
        freed = []

        class Lease(Waiter):
            def __del__(self):
                freed.append(1)

        lease = Lease()
        with suppress(ValueError):
            raise ValueError(lease.wake(Lease()))
        del lease
        assert freed == [1, 1]

    ask = prepare_function(drop)
    assert all((ask("calls"), ask("lines", "drop"), ask("writes", "lease"), ask("errors")))


def test_secrets_are_masked_and_other_values_can_be_shown_in_full():
    def send(data):
        return [Waiter, len(data), *range(1000)]

    def log_in(password, secret):
        password = password.upper()
        send(b"\0" + secret)

    ask = prepare_function(lambda: log_in("tiger", b"k7Qw9zLp2Xv4"))
    for full in (False, True):
        text = repr([ask("calls", "send", full=full), ask("lines", "log_in", full=full), ask("writes", "password", full=full)])
        assert not any(secret in text for secret in ("tiger", "TIGER", "k7Qw9z"))
        assert "<class Waiter>" in text
        assert ("998, 999]" in text) == full


@pytest.mark.parametrize(("kind", "subject", "hint"), [("calls", "wkae", "'wake'"), ("lines", 999, "made"), ("writes", "turms", "'turns'")])
def test_an_unknown_subject_is_refused(kind, subject, hint):
    with pytest.raises(QuestionError, match=hint):
        prepare(on_trio)(kind, subject)


@pytest.mark.medium
def test_the_recovery_probes_can_be_asked_about():
    async def serve(host):
        while True:
            (await host.receive()).reply(add_up(3 - host.incarnation))

    ask = prepare(serve, actions=(Call(0.5, "c1", "check", {}), KILL))
    assert ask.record.failure.name == "NoHang"
    assert [row.result for row in ask("calls", "add_up", since=ask.record.ended)] == ["0"]


def test_tracing_leaves_a_spin_to_the_watchdog(monkeypatch):
    monkeypatch.setattr("killpoint.explore.explain.changes.tracer._LONGEST_SLICE", 100)
    heading, *rows = prepare_function(lambda: add_up(1000))("lines", "add_up")
    assert heading.outcome == "unfinished"
    assert 10 < max(row.count for row in rows) < 100
    assert rows[-1].text.endswith("had not run yet")


@pytest.mark.slow
@pytest.mark.parametrize("question", [("calls",), ("lines", "wake"), ("writes", "turns"), ("errors",)])
def test_memory_does_not_grow_with_the_calls(question):
    def measure(turns):
        def spin():
            for turn in range(turns):
                with suppress(ValueError):
                    raise ValueError(Waiter().wake(turn))

        ask = prepare_function(spin)
        tracemalloc.start()
        try:
            assert len(ask(*question)) <= 30
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    measure(1)
    # One peak can include the growth of a table of the interpreter, which depends on the earlier tests.
    assert min(measure(1800), measure(1800)) < measure(600) + 100_000
