"""Test the modules that use trio's internals.  Every private name has a canary, and every patch is undone."""

import ast
import inspect
import re
from hashlib import sha256
from pathlib import Path
from random import Random

import attrs
import pytest
import sniffio
import trio
from trio import _file_io, _highlevel_serve_listeners, _path, _socket, _threads, _timeouts
from trio._core import _asyncgens, _entry_queue, _instrumentation, _ki, _parking_lot, _run, _thread_cache, _traps

from killpoint.sim import trio_engine
from killpoint.sim.interpose.network import trio_sockets as sockets

SOURCES = [*sorted(Path(trio_engine.__file__).resolve().parent.glob("*.py")), Path(sockets.__file__).resolve()]
PROJECT = Path(__file__).resolve().parents[3]


def a_run():
    """Provide a real trio runner, task and nursery."""
    seen = []

    async def main():
        async with trio.open_nursery() as nursery:
            seen.extend([_run.GLOBAL_RUN_CONTEXT.runner, trio.lowlevel.current_task(), nursery])

    trio.run(main)
    return seen


def a_runner():
    return a_run()[0]


def has(thing, *names):
    return [name for name in names if not hasattr(thing, name)]


def takes(function, *names):
    return [name for name in names if name not in inspect.signature(function).parameters]


def fields(kind, *names):
    known = {field.name for field in kind.__attrs_attrs__}
    return [name for name in names if name not in known]


def has_changed(part, known):
    """Compare the source with the hash of the supported version."""
    return sha256(inspect.getsource(inspect.unwrap(part)).encode()).hexdigest()[:16] != known


CANARIES = {
    "_run._r, whose shuffle() trio calls with every batch of runnable tasks": lambda: has(_run, "_r") or has(_run._r, "shuffle"),
    "_run._ALLOW_DETERMINISTIC_SCHEDULING, a switch": lambda: (
        [] if isinstance(_run._ALLOW_DETERMINISTIC_SCHEDULING, bool) else ["_ALLOW_DETERMINISTIC_SCHEDULING"]
    ),
    "_run.GLOBAL_RUN_CONTEXT, a thread-local namespace": lambda: has(_run.GLOBAL_RUN_CONTEXT, "__dict__"),
    "_run.Runner and the fields that it is made from": lambda: fields(
        _run.Runner,
        *("clock", "instruments", "io_manager", "system_context", "ki_manager"),
        *("strict_exception_groups", "entry_queue", "deadlines", "waiting_for_idle"),
    ),
    "the Runner's interface to idle waiters, which IdleTasks implements": lambda: [
        name for name in ("keys", "peekitem") if name not in inspect.unwrap(_run.unrolled_run).__code__.co_names
    ],
    "what a Runner has": lambda: has(
        a_runner(),
        *("tasks", "runq", "reschedule", "waiting_for_idle", "deadlines", "asyncgens", "main_task_outcome", "system_context"),
        "_locals",
    ),
    "Runner.runq, a deque, and Runner.tasks, a set": lambda: (
        has(a_runner().runq, "extend", "clear") or has(a_runner().tasks, "clear", "add")
    ),
    "_run.unrolled_run, a generator function": lambda: (
        takes(_run.unrolled_run, "runner", "async_fn", "args", "host_uses_signal_set_wakeup_fd")
        or ([] if inspect.isgeneratorfunction(inspect.unwrap(_run.unrolled_run)) else ["unrolled_run"])
    ),
    "_run.Task, its counters and its resumption": lambda: has(
        a_run()[1],
        *("_counter", "_schedule_points", "_cancel_points", "coro", "context", "child_nurseries", "custom_sleep_data"),
        *("_next_send", "_next_send_fn", "_abort_func", "_cancel_status", "_attempt_delivery_of_any_pending_cancel"),
    ),
    "CancelStatus, and the rings of which the driver takes a dead task": lambda: (
        fields(_run.CancelStatus, "effectively_cancelled", "_scope", "_parent", "_children", "_tasks")
        or fields(_run.CancelScope, "_cancel_status")
        or has(a_run()[2], "_parent_task")
        or fields(_run.Task, "_parent_nursery", "_child_nurseries")
    ),
    "the messages by which tasks wait": lambda: has(
        _traps, "CancelShieldedCheckpoint", "PermanentlyDetachCoroutineObject", "WaitTaskRescheduled"
    ),
    "the delivery of a KeyboardInterrupt": lambda: (
        takes(_run.Task._attempt_abort, "raise_cancel")
        or has(_run.Task, "_attempt_delivery_of_pending_ki")
        or has(a_runner(), "deliver_ki", "ki_pending")
    ),
    "the places where a deadlocked task waits": lambda: has(_run.Nursery, "_nested_child_finished") or has(_parking_lot, "ParkingLot"),
    "the state that the ends of a memory channel share": lambda: (
        [] if len({id(end._state) for end in trio.open_memory_channel(0)}) == 1 else ["_state"]
    ),
    "CONTEXT_RUN_TB_FRAMES": lambda: has(_run, "CONTEXT_RUN_TB_FRAMES"),
    "the loop and `reschedule`, to the letter, since TrioEngine._tick and TrioEngine.reschedule do what they do": lambda: [
        function.__qualname__
        for function, known in ((_run.unrolled_run, "9226ba6956c1ca77"), (_run.Runner.reschedule, "d25a5648b6a42879"))
        if has_changed(function, known)
    ],
    "CancelScope, whose deadline TimeLimit sets, and which it cancels as trio does": lambda: fields(
        _run.CancelScope, "_deadline", "_registered_deadline", "_cancel_called"
    ),
    "the reasons of cancellations, since 0.31": lambda: (
        has_changed(_run.CancelScope._cancel, "07b44d5b799d1de6") or fields(_run.CancelReason, "source")
    ),
    "cancel scopes, to the letter, since scopes.py and OrderedDeadlines.expire do what they do": lambda: [
        part.__qualname__
        for part, known in (
            (_run.CancelScope.__enter__, "f6cf7947533a5d2e"),
            (_run.CancelScope._close, "12efd808bd2e96aa"),
            (_run.CancelScope._might_change_registered_deadline, "1fd62617aa69738b"),
            (_run.CancelStatus, "9ee49bd2ebc7a49a"),
            (_run.Task._activate_cancel_status, "6cb72d568424fde4"),
            (_run.Task._attempt_abort, "b7e50a09f93367bd"),
            (_run.Task._attempt_delivery_of_any_pending_cancel, "16a19fcafc86d89c"),
        )
        if has_changed(part, known)
    ],
    "the means to put a running handler into a new CancelScope": lambda: (
        has(_highlevel_serve_listeners, "_run_handler")
        or fields(_run.CancelScope, "_has_been_entered")
        or takes(_run.CancelScope._close, "exc")
        or takes(_run.CancelStatus, "scope", "parent")
        or has(_run.Task, "_activate_cancel_status")
    ),
    "Nursery._children, a set": lambda: has(a_run()[2], "_children") or has(a_run()[2]._children, "clear"),
    "_run.Deadlines, a heap of (deadline, tie-breaker, scope) and a count, of which OrderedDeadlines does the same with timers": lambda: (
        fields(_run.Deadlines, "_heap", "_active")
        or takes(_run.Deadlines.add, "deadline", "cancel_scope")
        or has(_run, "DEADLINE_HEAP_MIN_PRUNE_THRESHOLD")
        or [
            function.__name__
            for function, known in (
                (_run.Deadlines.next_deadline, "bd55a5fed21bb616"),
                (_run.Deadlines.expire, "d39397c31aabde0b"),
                (_run.Deadlines._prune, "9c8ec0c2c66abd40"),
            )
            if has_changed(function, known)
        ]
    ),
    "_asyncgens.AsyncGenerators and its hooks": lambda: (
        fields(_asyncgens.AsyncGenerators, "alive", "prev_hooks") or takes(_asyncgens.AsyncGenerators.install_hooks, "runner")
    ),
    "how a Runner begins the task for run_sync_soon, which HostRunner postpones": lambda: (
        takes(_run.Runner.spawn_impl, "async_fn", "args", "nursery", "name")
        or [name for name in ("<TrioToken.run_sync_soon task>",) if name not in _run.Runner.init.__code__.co_consts]
        or takes(_asyncgens.AsyncGenerators.finalize_remaining, "runner")
    ),
    "_timeouts.sleep_until, which trio.sleep calls, and Task._cancel_status": lambda: (
        takes(_timeouts.sleep_until, "deadline")
        or [name for name in ("sleep_until",) if name not in trio.sleep.__code__.co_names]
        or has(a_run()[1], "_cancel_status")
    ),
    "_entry_queue.EntryQueue, made with its wake-up": lambda: fields(_entry_queue.EntryQueue, "wakeup"),
    "_ki.KIManager, which can be made harmless": lambda: (
        has(_ki.KIManager, "install", "close") or takes(_ki.KIManager.install, "deliver_cb", "restrict_keyboard_interrupt_to_checkpoints")
    ),
    "_parking_lot.GLOBAL_PARKING_LOT_BREAKER, locks by the task that holds them": lambda: (
        [] if isinstance(_parking_lot.GLOBAL_PARKING_LOT_BREAKER, dict) else ["GLOBAL_PARKING_LOT_BREAKER"]
    ),
    "_instrumentation.Instruments": lambda: has(_instrumentation, "Instruments"),
    "_thread_cache.THREAD_CACHE, by which every thread begins": lambda: (
        has(_thread_cache, "THREAD_CACHE")
        or takes(_thread_cache.THREAD_CACHE.start_thread_soon, "fn", "deliver", "name")
        or ([] if "THREAD_CACHE" in _thread_cache.start_thread_soon.__code__.co_names else ["start_thread_soon"])
    ),
    "_threads, and how a thread asks the event loop": lambda: (
        takes(_threads._send_message_to_trio, "trio_token", "message_to_trio")
        or [kind.__name__ for kind in (_threads.Run, _threads.RunSync) if "queue" not in attrs.fields_dict(kind)]
        or has(_path, "Path")
        or has(_file_io, "AsyncIOWrapper")
    ),
    "_socket._resolver and _socket._socket_factory, the variables of its two hooks": lambda: [
        name for name in ("_resolver", "_socket_factory") if not isinstance(getattr(_socket, name), trio.lowlevel.RunVar)
    ],
    "_socket._SocketType, which does all it does through _nonblocking_helper": lambda: (
        has(_socket._SocketType, "_nonblocking_helper", "_resolve_address_nocp")
        or takes(_socket._SocketType._nonblocking_helper, "wait_fn", "fn")
        or sorted({"_sock", "_did_shutdown_SHUT_WR"}.difference(inspect.unwrap(_socket._SocketType.__init__).__code__.co_names))
    ),
    "_socket.from_stdlib_socket": lambda: has(_socket, "from_stdlib_socket"),
    "sniffio.thread_local.name": lambda: has(sniffio.thread_local, "name"),
}

CHECKED = {
    *("ParkingLot", "_attempt_abort", "_attempt_delivery_of_pending_ki", "_nested_child_finished", "_state"),
    *("_threads", "_path", "_file_io", "_send_message_to_trio"),
    *("_socket", "_resolver", "_socket_factory", "_SocketType", "_nonblocking_helper", "_sock", "_did_shutdown_SHUT_WR"),
    *("_highlevel_serve_listeners", "_run_handler", "_has_been_entered", "_close", "CancelStatus", "_activate_cancel_status"),
    *("_cancel_reason", "_relative_deadline", "enable_ki_protection"),
    *("_locals", "Abort", "RunVar", "_timeouts"),
    *("_thread_cache", "_run", "_asyncgens", "_entry_queue", "_instrumentation", "_ki", "_core"),
    *("_parking_lot", "GLOBAL_PARKING_LOT_BREAKER"),
    *("GLOBAL_RUN_CONTEXT", "Runner", "unrolled_run", "Task", "Deadlines", "EntryQueue", "KIManager", "Instruments", "AsyncGenerators"),
    *("_traps", "WaitTaskRescheduled", "CancelShieldedCheckpoint", "PermanentlyDetachCoroutineObject", "CONTEXT_RUN_TB_FRAMES"),
    *("_next_send", "_next_send_fn", "_abort_func", "_cancel_points", "_cancel_status", "_attempt_delivery_of_any_pending_cancel"),
    *("_r", "_ALLOW_DETERMINISTIC_SCHEDULING", "_counter", "_schedule_points", "_children", "_heap", "_active"),
    *("_scope", "_parent", "_tasks", "_parent_task", "_parent_nursery", "_child_nurseries"),
    *("_deadline", "_registered_deadline", "_cancel_called", "_cancel", "CancelReason", "DEADLINE_HEAP_MIN_PRUNE_THRESHOLD"),
}


@pytest.mark.parametrize("name", CANARIES)
def test_private_trio_names_still_exist(name):
    try:
        missing = CANARIES[name]()
    except (AttributeError, TypeError, LookupError) as error:
        missing = [str(error)]
    moved = f"trio {trio.__version__} has moved {name}: {missing}"
    assert not missing, f"{moved}; adapt sim/trio_engine/ and the range in pyproject.toml"


def test_the_canary_covers_every_private_name_that_the_driver_uses():
    used = set()
    ours = set()
    for node in (node for source in SOURCES for node in ast.walk(ast.parse(source.read_text()))):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("trio."):
            used |= {part for part in node.module.split(".") if part.startswith("_")}
            used |= {alias.name for alias in node.names}
        elif isinstance(node, ast.Attribute) and node.attr.startswith("_") and not node.attr.startswith("__"):
            owner = node.value.id if isinstance(node.value, ast.Name) else ""
            (ours if owner == "self" else used).add(node.attr)
    # Attributes of Killpoint's own objects that are not accessed through `self`.
    used -= {"_runner", "_asyncgen_hooks", "_getframe", "_simulated"} | (ours - CHECKED)
    assert used <= CHECKED, f"add a canary for {sorted(used - CHECKED)}"


@pytest.mark.medium
def test_no_other_module_reaches_into_trio():
    folders = ("sim", "properties", "model", "killpoint")
    sources = {path.resolve() for folder in folders for path in (PROJECT / folder).rglob("*.py")}
    assert len(sources) > 20
    reaches = re.compile(r"\btrio\._core|\b(from|import) trio\._")
    reaching = {path for path in sources if reaches.search(path.read_text())}
    assert reaching
    assert reaching <= set(SOURCES)


def test_a_batch_is_shown_as_the_live_list_that_trio_pops_from_the_end():
    """Kills within a slice and the order of tasks depend on this."""
    left = []

    class Trap(Random):
        batch = ()

        def shuffle(self, batch):
            self.batch = batch

    async def child(name):
        left.append((name, [task.name for task in trap.batch]))

    async def main():
        async with trio.open_nursery() as nursery:
            for name in "abc":
                nursery.start_soon(child, name, name=name)

    trap = Trap()
    before = _run._r, _run._ALLOW_DETERMINISTIC_SCHEDULING
    _run._r, _run._ALLOW_DETERMINISTIC_SCHEDULING = trap, True
    try:
        trio.run(main)
    finally:
        _run._r, _run._ALLOW_DETERMINISTIC_SCHEDULING = before
    assert left == [("c", ["a", "b"]), ("b", ["a"]), ("a", [])]
