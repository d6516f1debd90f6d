"""The functions that request trees trace still have the names that their hooks read.

A hook reads a parameter of another function by its name, which no type checker sees.  CI also runs this file with the oldest and the newest
Python and trio.
"""

import ast
import asyncio
import inspect
import textwrap
from annotationlib import Format
from functools import partial
from unittest.mock import Mock

import pytest

from killpoint.explore.explain.table import causes
from killpoint.explore.explain.table.causes import Causes

HOOKS = Causes(Mock(), Mock(), Mock())._list_hooks()


def find_calls(source):
    """Return the calls of methods of `self` in some source."""
    calls = [node for node in ast.walk(ast.parse(textwrap.dedent(source))) if isinstance(node, ast.Call)]
    return [call for call in calls if isinstance(call.func, ast.Attribute) and ast.unparse(call.func.value) == "self"]


def list_alternatives(argument):
    """Return the names of which an argument of `_read` selects one."""
    if isinstance(argument, ast.IfExp):
        return frozenset({argument.body.value, argument.orelse.value})
    return frozenset({argument.value})


def list_reads(hook):
    """Return the alternatives for each variable that a hook reads, also through the methods that it passes its frame to."""
    if isinstance(hook, partial):
        return set().union(*map(list_reads, hook.args))
    reads = set()
    for call in find_calls(inspect.getsource(hook)):
        arguments = [ast.unparse(argument) for argument in call.args]
        if call.func.attr == "_read":
            reads.update(map(list_alternatives, call.args[1:]))
        elif call.func.attr == "_await_result":
            reads |= list_reads(getattr(Causes, call.args[0].attr))
        elif "frame" in arguments:
            reads |= list_reads(getattr(Causes, call.func.attr))
    return reads


def find_missing(function, hook):
    """Return the reads of a hook that name no parameter of the function."""
    parameters = inspect.signature(function, annotation_format=Format.STRING).parameters
    return [sorted(names) for names in list_reads(hook) if names.isdisjoint(parameters)]


@pytest.mark.parametrize("function", HOOKS, ids=lambda function: f"{function.__module__}.{function.__qualname__}")
def test_a_traced_function_has_the_parameters_that_its_hook_reads(function):
    assert find_missing(function, HOOKS[function]) == []


def test_every_read_of_the_module_belongs_to_a_hook():
    calls = [call for call in find_calls(inspect.getsource(causes)) if call.func.attr == "_read"]
    written = {list_alternatives(argument) for call in calls for argument in call.args[1:]}
    assert len(written) > 5
    assert written == set().union(*map(list_reads, HOOKS.values()))


def test_a_renamed_parameter_is_noticed():
    def put_nowait(self, element):
        pass

    assert find_missing(put_nowait, HOOKS[asyncio.Queue.put_nowait]) == [["item", "value"]]


def test_a_stream_reader_still_has_the_buffer_and_the_call_that_show_a_read():
    reader = asyncio.StreamReader(loop=Mock(get_debug=lambda: False))
    reader.feed_data(b"abc")
    assert len(reader._buffer) == 3
    for method in (reader.read, reader.readexactly, reader.readuntil):
        assert "_maybe_resume_transport" in method.__code__.co_names
