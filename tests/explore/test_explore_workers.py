"""Worker processes report their results, errors and deaths, ignore Ctrl-C, and end with their parent."""

import operator
import os
import select
import signal
import subprocess
import sys
from functools import partial

import pytest

from killpoint.explore.support.workers import Worker, WorkerDiedError, WorkerError, answer_calls, messages

starts = pytest.mark.parametrize("start", [Worker.fork, pytest.param(Worker.spawn, marks=pytest.mark.slow)])


@pytest.mark.smoke("spawn")
@starts
def test_a_worker_outlives_an_exception_and_ctrl_c_and_reports_its_death(start) -> None:
    with start(answer_calls) as worker:
        with pytest.raises(WorkerError, match="ZeroDivisionError"):
            worker.call(partial(operator.truediv, 1, 0))
        os.kill(worker.call(os.getpid), signal.SIGINT)
        assert worker.call(partial(pow, 2, 5)) == 32
        assert not worker.has_died()
        with pytest.raises(WorkerDiedError, match="ended with exit code 7"):
            worker.call(partial(os._exit, 7))
        assert worker.has_died()


def test_an_exit_with_code_0_does_not_count_as_a_finished_job() -> None:
    with Worker.fork(lambda parent: parent.send(1)) as worker:
        assert list(messages([worker])) == [(worker, 1)]
    with Worker.fork(lambda parent: os._exit(0)) as worker, pytest.raises(WorkerDiedError, match="exit code 0"):
        list(messages([worker]))


def test_leaving_the_block_ends_a_busy_worker() -> None:
    with Worker.fork(answer_calls) as worker:
        pid = worker.call(os.getpid)
        worker.send(signal.pause)
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux kills a process with its parent")
@pytest.mark.parametrize("start", ["fork", "spawn"])
def test_a_busy_worker_dies_with_its_parent(start: str) -> None:
    code = f"""if True:
        import functools, os, time
        from killpoint.explore.support.workers import Worker, answer_calls
        worker = Worker.{start}(answer_calls)
        worker.call(os.getpid)
        worker.send(functools.partial(time.sleep, 60))
        os._exit(0)"""
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE) as parent:
        assert parent.wait() == 0
        assert select.select([parent.stdout], [], [], 20)[0], "the worker still holds the standard output that it inherited"
