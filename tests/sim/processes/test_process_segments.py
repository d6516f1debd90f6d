"""The System V shared memory of an app belongs to its host, and lasts until a reboot."""

import pytest
from process_runs import play, printed

from killpoint import faults
from killpoint.sim.schedule import Inject

pytestmark = pytest.mark.slow

CALLS = """
        import ctypes, errno, os, signal, struct, time
        libc = ctypes.CDLL(None, use_errno=True)
        libc.shmat.restype = ctypes.c_void_p
        CREATE, EXCLUSIVE, REMOVE, STATUS = 0o1600, 0o2000, 0, 2

        def get(key, size, flags):
            found = libc.shmget(key, ctypes.c_size_t(size), flags)
            return found if found >= 0 else errno.errorcode[ctypes.get_errno()]

        def attach(segment):
            return ctypes.c_int.from_address(libc.shmat(segment, None, 0))

        def count_attachments(segment):
            status = ctypes.create_string_buffer(256)
            assert libc.shmctl(segment, STATUS, status) == 0
            return struct.unpack_from("L", status, 88)[0]
"""


@pytest.mark.smoke
def test_a_key_names_one_segment_until_it_is_removed(script):
    source = """
        print(get(7, 100, 0), get(7, 0, CREATE))
        segment = get(7, 100, CREATE)
        print(get(7, 0, 0) == segment, get(7, 101, 0), get(7, 100, CREATE | EXCLUSIVE), get(0, 8, CREATE) != get(0, 8, CREATE))
        number = attach(segment)
        if os.fork() == 0:
            attach(get(7, 0, 0)).value = 42
            os._exit(0)
        os.wait()
        libc.shmctl(segment, REMOVE, None)
        print(number.value, get(7, 0, 0), libc.shmdt(ctypes.byref(number)), libc.shmdt(ctypes.c_void_p(4096)))
    """
    assert printed(play({"a": script(CALLS + source)})) == ["ENOENT EINVAL", "True EINVAL EEXIST True", "42 ENOENT 0 -1"]


def test_a_segment_is_attached_until_the_last_process_that_inherited_it_dies(script):
    source = """
        segment = get(7, 100, CREATE)
        number = attach(segment)
        if (child := os.fork()) == 0:
            time.sleep(100)
        libc.shmdt(ctypes.byref(number))
        print(count_attachments(segment))
        os.kill(child, signal.SIGKILL)
        os.wait()
        print(count_attachments(segment))
    """
    assert printed(play({"a": script(CALLS + source)})) == ["1", "0"]


def test_a_segment_outlives_a_kill_but_no_power_loss_and_no_other_host_sees_it(script):
    source = """
        starts = attach(get(7, 100, CREATE))
        starts.value += 1
        print(starts.value, flush=True)
        time.sleep(100)
    """
    program = script(CALLS + source)
    actions = Inject(1.0, faults.Kill(target="a", duration=0.1)), Inject(2.0, faults.PowerLoss(target="a", duration=0.1))
    record = play({"a": program, "b": program}, *actions)
    assert (printed(record, "a"), printed(record, "b")) == (["1", "2", "1"], ["1"])
