"""Python in process hosts answers `calls`, `lines` and `errors`."""

import pytest
from process_runs import declare

from killpoint import Inject, Schedule, faults
from killpoint.explore.explain.questions.calls import answer_calls
from killpoint.explore.explain.questions.errors import answer_errors
from killpoint.explore.explain.questions.lines import answer_lines
from killpoint.explore.explain.questions.question import Question, QuestionError
from killpoint.explore.explain.story import build_story
from killpoint.report.answers.text import format_rows
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

BANK = """
    import asyncio, os, subprocess, sys, threading, time
    class Account:
        def __init__(self):
            self.balance = 5
        def take(self, amount):
            if amount > self.balance:
                raise ValueError(f"only {self.balance}")
            self.balance -= amount
    def pay(amount):
        try:
            Account().take(amount)
        except KeyError:
            return "unknown"
        except ValueError:
            pass  # the planted bug
        return "paid"
    async def pay_later(amount):
        await asyncio.sleep(0.5)
        return pay(amount)
    if sys.argv[1:]:
        os._exit(not pay(9))
    time.sleep(1)
"""
STARTS = {
    "main": "pay(9)",
    "thread": "threading.Thread(target=pay, args=[9]).start()",
    "asyncio": "asyncio.run(pay_later(9))",
    "fork": "os.wait() if os.fork() else (pay(9), os.kill(os.getpid(), 9))",
    "command": "subprocess.run([sys.executable, 'main.py', 'x'])",
    "new interpreter": "subprocess.run([sys.executable, '-O', 'main.py', 'x'], env={})",
}


def prepare(hosts, *actions):
    """Return a function that answers a question, and checks that asking has changed nothing."""
    schedule, scenario = Schedule("hosts", 0, actions, budget="unlimited"), declare(hosts)
    plain = run(schedule, scenario)
    assert plain.status == "valid", plain.verdicts

    def ask(kind, *subjects, **options):
        function = {"calls": answer_calls, "errors": answer_errors, "lines": answer_lines}[kind]
        answer = function(Question(kind, subjects, **options), schedule, scenario)
        assert answer.record.digest == plain.digest, answer.record.verdicts
        assert answer.record.logs == plain.logs
        return answer

    return ask


@pytest.mark.smoke("fork")
@pytest.mark.parametrize("start", STARTS)
def test_three_questions_lead_to_a_swallowed_error(script, start):
    ask = prepare({"a": script(f"{BANK}    {STARTS[start]}")})
    (error,) = ask("errors").rows
    assert (error.kind, error.message, error.origin.line) == ("ValueError", "only 5", 8)
    assert [(each.action, each.source.line) for each in error.handlers] == [("not matched at", 13), ("caught at", 15)]
    assert format_rows([error], full=False)[0][-1].endswith("| except ValueError:")
    pay, created, take = ask("calls", error.handlers[-1].call).rows
    assert (pay.arguments, pay.result) == ((("amount", "9"),), "'paid'")
    assert (take.number, take.outcome, take.result) == (error.call, "raised", "ValueError('only 5')")
    answer = ask("lines", take.number)
    heading, *lines = answer.rows
    assert heading.arguments[0] == created.arguments[0] == ("self", "<Account a.1>")
    assert [(line.line, line.count) for line in lines] == [(7, 1), (8, 1), (9, 0)]
    assert dict(lines[0].values) == {"amount": "9", "self.balance": "5"}
    assert "Account().take(amount)" in str(answer.notes)


def test_both_kinds_of_host_share_one_answer(script):
    async def pay(host):
        pass

    program = script(f"{BANK}    pay(1)")
    ask = prepare({"a": program, "b": program, "c": pay})
    numbers = {row.host: row.number for row in ask("calls", "pay", depth=1).rows}
    assert len(set(numbers.values())) == 3
    assert ask("calls", "pay", host="b").rows[0].number == numbers["b"]
    assert numbers["a"] in [row.number for row in ask("calls", since=0.9, until=1.5).rows]
    with pytest.raises(QuestionError, match="'take'"):
        ask("calls", "tace")


def test_numbers_continue_after_a_kill(script):
    ask = prepare({"a": script(f"{BANK}    asyncio.run(pay_later(1))")}, Inject(1.2, faults.Kill("a", duration=0.1)))
    killed, finished = ask("calls", "pay_later", depth=1).rows
    assert (killed.outcome, finished.outcome) == ("unfinished", "returned")
    assert killed.number < finished.number


def test_the_exceptions_of_a_report_include_processes(script):
    scenario = declare({"a": script(f"{BANK}    pay(9); os._exit(1)")})
    record = run(Schedule("hosts", 0, ()), scenario)
    story = build_story(record, scenario)
    assert [error.kind for error in story.exceptions] == ["ValueError"]


def test_a_program_without_python_is_named(script):
    assert "a ran no Python" in prepare({"a": script("echo hello", "main.sh")})("errors").notes[0]


def test_a_cancellation_ends_the_call_that_waits(script):
    ask = prepare({"a": script(f"{BANK}    try: asyncio.run(asyncio.wait_for(pay_later(1), 0.1))\n    except TimeoutError: pass")})
    assert [(row.kind, row.origin.function) for row in ask("errors").rows] == [
        ("CancelledError", "pay_later"),
        ("TimeoutError", "<module>"),
    ]
    assert ask("calls", "pay_later").rows[0].result == "CancelledError()"


def test_many_calls_are_counted_and_leave_the_output_in_order(script):
    source = """
        import sys
        def step(number):
            return number
        print("first", file=sys.stderr)
        for number in range(20_000):
            step(number)
        print("second")
    """
    answer = prepare({"a": script(source)})("calls", "step", limit=10)
    assert (len(answer.rows), answer.omitted) == (10, 19_990)


def test_a_secret_is_masked_under_another_name_and_no_repr_runs(script):
    source = """
        class Loud:
            def __repr__(self):
                print("repr")
        def send(data, other):
            pass
        def log_in(password):
            send(b"HELLO " + password.encode(), Loud())
        log_in("x7Gq" + "29vLm4Zp")
    """
    ask = prepare({"a": script(source)})
    for full in (False, True):
        text = str(ask("calls", "send", full=full).rows)
        assert "HELLO" in text
        assert "x7Gq29" not in text


def test_the_secrets_of_a_caller_are_masked_in_positional_arguments(script):
    source = """
        class Client:
            def send(self, first, second):
                pass
            def log_in(self):
                self.password, api_key = "pZ4mLv92qG8y"[::-1], "rT5nKw83sH6u"[::-1]
                self.send(self.password.encode(), api_key)
        Client().log_in()
    """
    (row,) = prepare({"a": script(source)})("calls", "send").rows
    assert str(row.arguments).count("***") == 2


def test_an_answer_admits_that_a_call_without_an_end_has_uncounted_callees(script):
    source = """
        import time
        def step():
            time.sleep(0.001)
        for _ in range(100):
            step()
        time.sleep(9999)
    """
    ask = prepare({"a": script(source)})
    assert "too low" in str(ask("calls", limit=5).notes)
    assert not ask("calls", limit=0).notes


def test_the_scheduler_of_trio_gets_no_rows(script):
    ask = prepare({"a": script(f"{BANK}    import trio\n    trio.run(trio.sleep, 0.1)\n    pay(1)")})
    assert [row.function for row in ask("calls", since=0.5).rows] == ["pay", "Account.__init__", "Account.take"]
