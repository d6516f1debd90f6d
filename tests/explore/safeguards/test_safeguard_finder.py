"""Each safeguard is found, and its removal changes exactly what it should."""

import asyncio
import sqlite3
import threading
from contextlib import closing, nullcontext
from pathlib import Path
from textwrap import dedent
from unittest.mock import AsyncMock, MagicMock

import pytest

from killpoint.explore.safeguards.finder import Program
from killpoint.explore.safeguards.sources import Source, edit_files, list_chosen_files, read_sources
from killpoint.sim.base.user_errors import AuthorError
from killpoint.sim.processes.guest.killpoint_edits import _create_helpers


@pytest.fixture
def scan(tmp_path):
    def scan(text, *, comparisons=False):
        (tmp_path / "code.py").write_text(dedent(text), encoding="utf-8")
        return Program([Source(tmp_path / "code.py")], comparisons=comparisons)

    return scan


def load(program, edits, marks=None):
    ((_, original, edited),) = edit_files(program.sources, edits)
    assert edited.count("\n") == original.count("\n")
    names = {"__killpoint__": _create_helpers(getattr(marks, "append", None))}
    exec(edited, names)
    return names


@pytest.mark.parametrize(
    ("body", "kind", "calls"),
    [
        ("x.write('é'); x.fsync(\n1\n); x.close()", "sync", ["write('é')", "close()"]),
        ("x.add(); x.commit()", "persist", ["add()"]),
        ("with x.write_lock: x.add()", "lock", ["add()"]),
        ("x.lock.acquire(); x.add(); x.lock.release()", "lock", ["add()"]),
        ("if x.a.acquire(timeout=1): x.add(); x.a.release()", "lock", ["add()"]),
        ("with x.atomic() as unused: x.add()", "transaction", ["add()"]),
        ("with x.atomic(): x.add()", "transaction", ["add()"]),
        ("x.select_for_update(\nnowait=True).get()", "lock", ["all()", "all().get()"]),
        ("x.run(f'SELECT {1} FOR UPDATE SKIP LOCKED')", "lock", ["run('SELECT 1 ')"]),
        ("x.run('BEGIN IMMEDIATE')", "lock", ["run('BEGIN')"]),
    ],
)
def test_a_removal_leaves_the_other_calls(scan, body, kind, calls):
    program = scan(f"def f(x):\n    {body}\n")
    (safeguard,) = program.safeguards
    x = MagicMock()
    load(program, safeguard.removal)["f"](x)
    assert (safeguard.kind, [str(call).removeprefix("call.") for call in x.mock_calls]) == (kind, calls)


@pytest.mark.parametrize(
    "body", ["with x.clock, x.block: pass", "sys.stdout.flush()", "log('waiting for update')", "'SELECT 1 FOR UPDATE'"]
)
def test_lookalikes_are_not_safeguards(scan, body):
    assert all(each.is_candidate for each in scan(f"def f(x):\n    {body}\n").safeguards)


@pytest.mark.parametrize("body", ["with x: pass", "with(x)as y: pass", "with ExitStack() as stack: stack.enter_context(x)"])
def test_the_object_decides_the_kind_of_a_block(scan, body):
    program = scan(f"from contextlib import ExitStack\ndef f(x):\n    {body}\n")
    with closing(sqlite3.connect(":memory:")) as connection:
        expected = {threading.RLock(): ["lock"], threading.Condition(): ["lock"], connection: ["transaction"], nullcontext(): []}
        for manager, kinds in expected.items():
            marks = []
            load(program, program.probes, marks)["f"](manager)
            assert [each.kind for each in program.safeguards if each.mark in marks] == kinds


@pytest.mark.parametrize("body", ["with x.transaction() as t: t.add()", "x.acquire()", "return x.fsync()", "with x.begin(): pass"])
def test_a_safeguard_that_cannot_be_removed_has_a_reason(scan, body):
    (safeguard,) = scan(f"def f(x):\n    {body}\n").safeguards
    assert safeguard.obstacle


def test_an_acquire_takes_only_its_own_release_with_it(scan):
    program = scan("def f(x):\n" + "    x.acquire()\n    x.release()\n" * 2)
    for safeguard in program.safeguards:
        x = MagicMock()
        load(program, safeguard.removal)["f"](x)
        assert [name for name, _, _ in x.mock_calls] == ["acquire", "release"]


@pytest.mark.parametrize(("keyword", "wait"), [("def", ""), ("async def", "await ")])
def test_syncs_return_after_an_exception(scan, keyword, wait):
    program = scan(f"""
        {keyword} add(x, items):
            x.fsync(len(items))
            items.pop()
        async def f(x):
            try:
                {wait}add(x, [])
            except IndexError:
                {wait}add(x, [1])
    """)
    x = MagicMock()
    asyncio.run(load(program, program.safeguards[1].removal)["f"](x))
    x.fsync.assert_called_once_with(1)


@pytest.mark.parametrize("body", ["try: x()\n    except KeyError: pass", "try: x()\n    except: pass", "with suppress(KeyError): x()"])
def test_a_removed_handler_lets_the_exception_pass(scan, body):
    program = scan(f"def f(x):\n    {body}\n")
    with pytest.raises(KeyError):
        load(program, program.safeguards[0].removal)["f"](MagicMock(side_effect=KeyError))


@pytest.mark.parametrize(("is_new", "calls"), [(True, ["reply", "fsync"]), (False, ["reply"])])
def test_a_write_moves_behind_its_reply(scan, is_new, calls):
    program = scan("async def f(x, is_new):\n    if is_new:\n        await x.fsync()\n    await x.reply()\n")
    (order,) = [each for each in program.safeguards if each.kind == "order"]
    x = AsyncMock()
    asyncio.run(load(program, order.removal)["f"](x, is_new))
    assert [name for name, _, _ in x.mock_calls] == calls


def test_a_writer_that_changes_memory_loses_only_its_sync(scan):
    program = scan("""
        def add(x, items):
            items.append(1)
            x.fsync()
        def f(x, items):
            add(x, items)
            add(x, items)
    """)
    x, items = MagicMock(), []
    load(program, program.safeguards[1].removal)["f"](x, items)
    assert (items, x.fsync.call_count) == ([1, 1], 1)


def test_comparisons_need_the_option(scan):
    text = "def f(key, seen):\n    if key in seen:\n        return 'old'\n    return 'new'\n"
    assert scan(text).safeguards == []
    program = scan(text, comparisons=True)
    (check,) = program.safeguards
    assert (check.kind, check.guess, load(program, check.removal)["f"](1, {1})) == ("duplicate", False, "new")


def test_marks_keep_docstrings_and_show_a_handler_only_when_it_runs(scan):
    program = scan('''
        """The module."""
        from __future__ import annotations
        def f(items):
            """The function."""
            try:
                return items[0]
            except IndexError:  # killpoint: redundant, because there is always an item
                return None
    ''')
    (handler,) = program.safeguards
    marks = []
    f = load(program, program.probes, marks)["f"]
    assert (f.__doc__, f([7]), marks) == ("The function.", 7, [handler.scope.mark])
    assert (f([]), marks[-1], handler.is_redundant()) == (None, handler.mark, True)


def test_bad_files_are_reported(tmp_path):
    with pytest.raises(AuthorError, match=r"--files: nowhere\.py"):
        list_chosen_files([Path("nowhere.py")])
    (tmp_path / "broken.py").write_text("def", encoding="utf-8")
    sources, (problem,) = read_sources(list_chosen_files([tmp_path]))
    assert (sources, "broken.py was left out" in problem) == ([], True)
