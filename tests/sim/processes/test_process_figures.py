"""A process host has its own figures for memory and disk space, which do not depend on the machine."""

import pytest
from process_runs import play, printed

pytestmark = pytest.mark.slow


@pytest.mark.smoke
def test_all_sources_agree_on_the_memory(script):
    source = """
        import ctypes, os, struct, time
        page, buffer = os.sysconf("SC_PAGE_SIZE"), ctypes.create_string_buffer(128)
        def read_sizes(path):
            return {line.split(":")[0]: int(line.split()[1]) << 10 for line in open(path) if line.endswith("kB\\n")}
        ctypes.CDLL(None).sysinfo(buffer)
        uptime, *loads, total, free = struct.unpack_from("6q", buffer)
        memory, status = read_sizes("/proc/meminfo"), read_sizes("/proc/self/status")
        print(*{total, memory["MemTotal"], os.sysconf("SC_PHYS_PAGES") * page})
        print(*{free, memory["MemAvailable"], os.sysconf("SC_AVPHYS_PAGES") * page, total - int(open("/sys/fs/cgroup/memory.current").read())})
        pages = open("/proc/self/statm").read().split()[1], open("/proc/self/stat").read().split()[23]
        print(*{status["VmRSS"], *(int(each) * page for each in pages)})
        print(len({uptime, int(time.monotonic()), int(float(open("/proc/uptime").read().split()[0]))}), *loads, open("/proc/loadavg").read(4))
    """
    record = play({"a": script(source)})
    assert printed(record) == [str(8 << 30), str(6 << 30), str(64 << 20), "1 0 0 0 0.00"]
    assert not record.errors


def test_free_space_follows_only_the_hosts_own_files(script):
    source = """
        import os, shutil
        def count_free():
            places = ".", "/tmp", "/usr", os.open(".", os.O_RDONLY)
            (disk,) = {os.statvfs(place).f_bavail for place in places}
            return disk, os.statvfs("/dev/shm").f_bavail
        before = count_free()
        for path, size in ("data", 8193), ("/dev/shm/data", 1):
            with open(path, "wb") as file:
                file.write(bytes(size))
        print(*(old - new for old, new in zip(before, count_free())))
        os.remove("data"), os.remove("/dev/shm/data")
        print(before == count_free(), shutil.disk_usage("/").total >> 30, shutil.disk_usage("/proc").total, flush=True)
        os.system("stat -fc '%b %T' /")
    """
    assert printed(play({"a": script(source)})) == ["3 1", "True 256 0", f"{64 << 20} ext2/ext3"]


def test_the_cgroup_has_no_limits_and_hides_the_real_one(script):
    source = """
        import os
        for path in "/proc/self/cgroup", "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/cpu.max":
            print(os.path.isfile(path), open(path).read().strip())
        real = "/proc/cgroups", "/sys/fs/cgroup/memory/memory.limit_in_bytes", "/sys/fs/cgroup/cgroup.procs"
        print(*map(os.path.exists, real), os.path.isdir("/sys/fs/cgroup"))
        try:
            open("/sys/fs/cgroup/memory.max", "w")
        except PermissionError:
            print("refused")
    """
    assert printed(play({"a": script(source)})) == ["True 0::/", "True max", "True max 100000", "False False False True", "refused"]
