"""Failed commits show in the log and in the health service until the disk works again."""

import errno
import os
import resource
import sys

import pytest
import trio
from crashing_engines import LEFT
from daemons import daemon
from test_engine_disk_errors import KINDS
from test_retention import commit_up_to, opened

from killpoint.model.statehouse.engine import DirectoryError, StorageError
from killpoint.model.statehouse.failures import LOG_INTERVAL, PROBE_INTERVAL, CommitFailures
from killpoint.model.statehouse.grpc_status import Status
from killpoint.model.statehouse.server import explain


@pytest.mark.parametrize("flapping", [False, True])
def test_the_log_is_bounded_and_counts_every_failure(flapping):
    lines = []
    failures = CommitFailures(lines.append)
    for step in range(300):
        failures.record_failure(2, 100, "No space left on device", step * LOG_INTERVAL / 100)
        assert failures.failing
        if flapping:
            failures.record_success(step * LOG_INTERVAL / 100)
    assert lines[0].startswith("2 commits failed: No space left on device")
    assert len(lines) == (6 if flapping else 3)
    failures.record_success(4 * LOG_INTERVAL)
    assert lines[-1] == "commits can be written again"
    assert not failures.failing
    assert not failures.pending
    assert sum(int(line.split()[0]) for line in lines if "failed:" in line) == 600


@pytest.mark.parametrize("storage", KINDS)
def test_a_lack_of_descriptors_is_no_data_loss(tmp_path, storage):
    async def main():
        async with opened(tmp_path, storage, retain_commits=0) as engine:
            await commit_up_to(engine, 10)
            while getattr(engine._storage, "_readers", None):  # as if they were all in use
                engine._storage._readers.pop().close()
            limits = resource.getrlimit(resource.RLIMIT_NOFILE)
            resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
            try:
                with pytest.raises(StorageError, match="cannot be read") as reading:
                    engine.get_at_version(LEFT, 1)
                with pytest.raises(StorageError, match="cannot be read"):
                    await anext(engine.replay("", "a"))
            finally:
                resource.setrlimit(resource.RLIMIT_NOFILE, limits)
            assert explain(reading.value).status is Status.RESOURCE_EXHAUSTED
            assert engine.get_at_version(LEFT, 1).value == {"number": 1}

    trio.run(main)


def test_a_lack_of_descriptors_does_not_condemn_a_snapshot(tmp_path, monkeypatch):
    def fail(_):
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    async def main():
        async with opened(tmp_path, "log") as engine:
            await commit_up_to(engine, 22)

    trio.run(main)
    monkeypatch.setattr("killpoint.model.statehouse.snapshots.read_file", fail)
    with pytest.raises(DirectoryError, match="raise the limit on open files"):
        trio.run(main)


@pytest.mark.slow
@pytest.mark.smoke("log")
@pytest.mark.skipif(sys.platform != "linux", reason="it sets the limit of another process")
@pytest.mark.parametrize("storage", KINDS)
def test_the_health_service_follows_the_disk_without_further_commits(tmp_path, storage):
    grpc = pytest.importorskip("grpc")
    health = pytest.importorskip("grpc_health.v1.health_pb2")
    stubs = pytest.importorskip("grpc_health.v1.health_pb2_grpc")
    pytest.importorskip("statehouse.exceptions")  # without the client, `statehouse` may name this folder
    public = pytest.importorskip("statehouse")
    request, response = health.HealthCheckRequest(), health.HealthCheckResponse

    def write(client):
        transaction = client.begin_transaction()
        transaction.write("agent", "key", {"text": "x" * 200_000})
        return transaction.commit()

    with daemon(tmp_path, STATEHOUSE_STORAGE=storage) as running, grpc.insecure_channel(running.address()) as channel:
        stub, client = stubs.HealthStub(channel), public.Statehouse(url=running.address())
        watch = stub.Watch(request, timeout=30)
        assert next(watch).status == response.SERVING
        limits = resource.prlimit(running.process.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(running.process.pid, resource.RLIMIT_FSIZE, (4096, limits[1]))
        for _ in range(20):
            with pytest.raises(public.TransactionError):
                write(client)
        assert next(watch).status == response.NOT_SERVING
        trio.run(trio.sleep, 1.5 * PROBE_INTERVAL)
        assert stub.Check(request, timeout=10).status == response.NOT_SERVING
        running.line("1 commit failed")
        resource.prlimit(running.process.pid, resource.RLIMIT_FSIZE, limits)
        assert next(watch).status == response.SERVING
        assert stub.Check(request, timeout=10).status == response.SERVING
        running.line("commits can be written again")
        assert write(client) == 1
        client.close()
    assert len([line for line in running.said if "failed" in line]) <= 3
