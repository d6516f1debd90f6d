"""System V semaphores and message queues belong to their host.  `tests/sim/conformance` compares their calls with Linux."""

import pytest
from process_runs import play, printed

from killpoint import Inject, faults

pytestmark = [pytest.mark.slow, pytest.mark.smoke]


def test_a_kill_undoes_only_sem_undo_and_a_power_loss_removes_everything(script):
    source = """
        import ctypes, struct
        libc, GETVAL, SEM_UNDO, IPC_NOWAIT = ctypes.CDLL(None), 12, 0x1000, 0o4000
        open("/run/key", "w")
        assert libc.ftok(b"/run/key", 1) != -1
        semaphores, queue = libc.semget(7, 2, 0o1600), libc.msgget(7, 0o1600)
        libc.semop(semaphores, struct.pack("6h", 0, 1, 0, 1, 1, SEM_UNDO), 2)
        size = libc.msgrcv(queue, ctypes.create_string_buffer(16), 8, 0, IPC_NOWAIT)
        print(libc.semctl(semaphores, 0, GETVAL), libc.semctl(semaphores, 1, GETVAL), size)
        libc.msgsnd(queue, struct.pack("q3s", 1, b"job"), 3, 0)
        libc.semop(semaphores, struct.pack("3h", 0, -2 if size < 0 else -3, 0), 1)  # waits until the kill
    """
    program = script(source, preload=False)
    actions = Inject(1.0, faults.Kill(target="a", duration=0.1)), Inject(2.0, faults.PowerLoss(target="a", duration=0.1))
    record = play({"a": program, "b": program}, *actions)
    assert printed(record, "a") == ["1 1 -1", "2 1 3", "1 1 -1"]
    assert printed(record, "b") == ["1 1 -1"]
