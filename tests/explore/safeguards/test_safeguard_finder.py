"""Each safeguard is found, and its removal changes exactly what it should."""

import asyncio
from contextvars import ContextVar
from pathlib import Path
from textwrap import dedent
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from killpoint.explore.safeguards.finder import Program
from killpoint.explore.safeguards.sources import Source, edit_files, list_chosen_files, read_sources
from killpoint.sim.base.user_errors import AuthorError


@pytest.fixture
def scan(tmp_path):
    def scan(text, *, comparisons=False):
        (tmp_path / "code.py").write_text(dedent(text), encoding="utf-8")
        return Program([Source(tmp_path / "code.py")], comparisons=comparisons)

    return scan


def load(program, edits, marks=None):
    ((_, original, edited),) = edit_files(program.sources, edits)
    assert edited.count("\n") == original.count("\n")
    names = {"__killpoint__": SimpleNamespace(mark=getattr(marks, "append", None), unsynced=ContextVar("unsynced", default=False))}
    exec(edited, names)
    return names


@pytest.mark.parametrize(
    ("body", "kind", "calls"),
    [
        ("x.write('é'); x.fsync(\n1\n); x.close()", "sync", ["write('é')", "close()"]),
        ("x.add(); x.commit()", "persist", ["add()"]),
        ("with x.write_lock: x.add()", "lock", ["add()"]),
        ("x.lock.acquire(); x.add(); x.lock.release()", "lock", ["add()"]),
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
    assert scan(f"def f(x):\n    {body}\n").safeguards == []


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
