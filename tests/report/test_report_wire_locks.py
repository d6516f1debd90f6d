"""A lock that keeps a client out until the end is named, and other keys and files are not."""

import pytest
from wire_traces import Wire, command, done, error, hold_lock

from killpoint.explore.explain.story.locks import describe_stale_locks


def take_and_retry(key, *options, dies=True):
    wire = Wire("redis")
    wire.ask("a", command("SET", key, "a", "NX", *options), b"+OK\r\n")
    if dies:
        wire.emit("kill", "a")
    wire.now = 5.0
    wire.ask("b", command("SET", key, "b", "NX", *options), b"$-1\r\n")
    return wire


def test_the_key_of_a_dead_holder_is_named_until_it_is_deleted():
    wire = take_and_retry("lock:jobs")
    assert describe_stale_locks(wire.events) == ["a took the lock lock:jobs on db at 0.000 s, and died before releasing it."]
    wire.ask("b", command("DEL", "lock:jobs"), b":1\r\n")
    assert not describe_stale_locks(wire.events)


def test_an_idempotency_key_is_no_lock():
    assert not describe_stale_locks(take_and_retry("seen:block-1").events)


def test_a_lease_is_named_only_if_its_holder_died():
    assert "timeout" in describe_stale_locks(take_and_retry("lock", "EX", "60").events)[0]
    assert not describe_stale_locks(take_and_retry("lock", "EX", "60", dies=False).events)


def test_an_open_transaction_is_named_until_it_commits():
    wire = hold_lock()
    wire.ask("b", "UPDATE t SET n = 2")
    wire.now = 5.0
    wire.emit("calm", None)
    assert describe_stale_locks(wire.events) == ["a took a lock in the table t on db at 0.000 s, and never released it."]
    wire.ask("a", "COMMIT", done("COMMIT", b"I"))
    assert not describe_stale_locks(wire.events)


@pytest.mark.parametrize(
    ("take", "tag", "code", "release", "name"),
    [
        ("SELECT pg_advisory_lock(7)", "SELECT 1", "55P03", "SELECT pg_advisory_unlock(7)", "the advisory lock 7"),
        ("INSERT INTO locks VALUES (7)", "INSERT 0 1", "23505", "DELETE FROM locks", "a lock in the table locks"),
    ],
)
def test_a_lock_that_outlasts_its_transaction_is_named_until_its_release(take, tag, code, release, name):
    wire = Wire("postgres").connect("a", "b")
    wire.ask("a", take, done(tag, b"I"))
    wire.now = 5.0
    wire.ask("b", take, error(code, "taken", b"I"))
    assert name in describe_stale_locks(wire.events)[0]
    wire.ask("a", release, done(f"{release.split()[0]} 1", b"I"))
    assert not describe_stale_locks(wire.events)


@pytest.mark.parametrize(("operations", "is_named"), [("create remove create", True), ("create remove", False), ("create", False)])
def test_a_lock_file_is_named_if_the_program_usually_removes_it(operations, is_named):
    wire = Wire("redis")
    for operation in operations.split():
        wire.emit("disk", "a", operation=operation, path="jobs.lock")
    wire.emit("kill", "a")
    wire.emit("restart", "a")
    assert bool(describe_stale_locks(wire.events)) == is_named
