"""Process hosts have the disk model of in-process apps: the same file times, and the same states after a power loss."""

import errno
import shutil
import subprocess
import tempfile
import textwrap
import tracemalloc

import pytest
from process_runs import declare, play, printed

from killpoint import Boundary, Inject, Session, app, faults
from killpoint.explore.crash_points.chooser import POWER_LOSS, CrashChooser, Point
from killpoint.explore.explain.crashes import explain_crashes

pytestmark = pytest.mark.slow

PROGRAM = """
import ctypes, mmap, os, shutil, sqlite3, subprocess, time
from pathlib import Path

def sync(*paths):
    for path in paths:
        file = os.open(path, os.O_RDONLY)
        os.fsync(file)
        os.close(file)

def write(path, text="new"):
    Path(path).write_text(text)

def read(path):
    return Path(path).read_text() if os.path.exists(path) else None

os.chdir("data")
if not os.path.exists("../started"):
    write("../started"), os.sync(), time.sleep(0.5)
{before}
else:
{after}
time.sleep(100)
"""
KEEPS = ("none", "all", "zeros", "prefix:1", "prefix:2", "subset:1", "subset:2")


@pytest.fixture
def create(tmp_path):
    """Return a function that makes an app which runs `before` at its first start, and `after` at later ones.  It has the file `f`."""

    def create_app(before, after="print(read('f'))", *, process=True):
        path = tmp_path / "main.py"
        parts = {"before": before, "after": after}
        path.write_text(PROGRAM.format_map({name: textwrap.indent(textwrap.dedent(part), "    ") for name, part in parts.items()}))
        return app(path, files={"data/f": "old", "data/seed": "new"}, process=process)

    return create_app


def cut(keep="none", at=1.0, boundary=None):
    return Inject(at, faults.PowerLoss(target="a", keep=keep, duration=0.1), boundary)


MAP = "file = open('f', 'r+b'); memory = mmap.mmap(file.fileno(), 3); memory[:] = b'new'"
SAVES = {
    "no sync of the folder": ("write('t'), sync('t'), os.replace('t', 'f')", False),
    "no sync of the file": ("write('t'), os.replace('t', 'f'), sync('.')", False),
    "no sync of a map": (MAP, False),
    "no sync at all": ("write('f')", False),
    "no sync of the parent": (
        "os.mkdir('../d'), write('../d/f'), os.remove('f'), os.symlink('../d/f', 'f'), sync('f', '../d', '.')",
        False,
    ),
    "a temporary folder": ("write('/run/f'), os.remove('f'), os.symlink('/run/f', 'f'), os.sync()", False),
    "atomic replace": ("write('t'), sync('t'), os.replace('t', 'f'), sync('.')", True),
    "a hard link": ("write('t'), sync('t'), os.remove('f'), os.link('t', 'f'), sync('.'), os.remove('t')", True),
    "a copy with its times": ("shutil.copy2('seed', 'f'), sync('f')", True),
    "O_DSYNC": ("os.write(os.open('f', os.O_WRONLY | os.O_DSYNC), b'new')", True),
    "msync": (f"{MAP}; memory.flush()", True),
    "fsync of a map": (f"{MAP}; sync('f')", True),
}


@pytest.mark.smoke("no sync of the folder")
@pytest.mark.parametrize("name", SAVES)
def test_both_kinds_of_app_get_the_same_states_and_verdicts(create, name):
    source, is_correct = SAVES[name]
    outcomes = []
    for process in (False, True):
        program = create(source, "print(sorted(os.listdir()), repr(read('f'))); assert read('f') == 'new'", process=process)
        records = [play({"a": program}, cut(keep), persistence=model) for model in ("posix", "ext4") for keep in KEEPS]
        outcomes.append([(record.status, record.logs[0].text) for record in records])
    assert outcomes[0] == outcomes[1]
    assert all(status == "valid" for status, _ in outcomes[1]) == is_correct


RANDOM_CALLS = """
    import contextlib, random
    draw = random.Random(os.uname().nodename)
    calls = [
        lambda a, b: write(a, b * 300), lambda a, b: os.mkdir(a), lambda a, b: os.rmdir(a), lambda a, b: os.remove(a),
        lambda a, b: os.truncate(a, 5), lambda a, b: sync(a), lambda a, b: os.pwrite(os.open(a, os.O_WRONLY), b.encode(), 510),
        os.rename, os.rename, os.link,
    ]
    for _ in range(80):
        with contextlib.suppress(OSError):
            draw.choice(calls)(*draw.choices(["f", "g", "h", "g/f", "h/g", "h/g/f"], k=2))
"""
TREE = "print([(str(path), path.is_dir() or (read(path), path.stat().st_nlink)) for path in sorted(Path().rglob('*'))])"


@pytest.mark.parametrize("keep", ["none", "all", "prefix:6", "subset:3"])
def test_random_calls_leave_the_same_tree_in_both_kinds_of_app(create, keep):
    names = [f"h{number}" for number in range(12)]
    losses = [Inject(1.0, faults.PowerLoss(target=name, keep=keep, duration=0.1)) for name in names]
    inside, outside = (printed(play(dict.fromkeys(names, create(RANDOM_CALLS, TREE, process=kind)), *losses)) for kind in (False, True))
    assert len(inside) == len(names)
    assert inside == outside


@pytest.mark.parametrize("process", [False, True])
def test_files_have_the_times_of_their_changes(create, process):
    before = """
        write('f'), time.sleep(1), write('g'), os.utime('g', ns=(0, 4_000_000_000_123_456_789)), time.sleep(1)
        os.chmod('f', 0o600), sync('f', '.'), os.remove('f')
    """
    after = """
        print(*(round(time.time() - then) for then in (os.path.getmtime('f'), os.path.getctime('f'), os.path.getctime('g'))))
        print(os.stat('g').st_mtime_ns, os.stat('f').st_nlink, oct(os.stat('f').st_mode))
    """
    assert printed(play({"a": create(before, after, process=process)}, cut(at=4.4))) == ["4 2 3", "4000000000123456789 1 0o100600"]


STREAM = "c = ctypes.CDLL(None); c.fopen.restype = ctypes.c_void_p; s = ctypes.c_void_p(c.fopen(b'f', b'w')); c.fputs(b'new', s)"
UNNAMED = "t = os.open('.', os.O_TMPFILE | os.O_WRONLY); os.write(t, b'new'), os.fsync(t), os.remove('f')"


@pytest.mark.parametrize(
    ("change", "finish"),
    [
        (f"{STREAM}; c.fclose(s)", "sync('f')"),
        (f"{UNNAMED}; os.link(f'/proc/self/fd/{{t}}', 'f', src_dir_fd=t)", "sync('.')"),
        ("ctypes.CDLL(None).renameat2(-100, b'seed', -100, b'f', 2)", "sync('.')"),
        ("os.system('sed -i s/old/new/ f')", "os.system('sync f .')"),
        ("os.system('mkdir -p a/b && cp -p seed a/b/t && mv a/b/t f && rm -r a')", "os.system('sync')"),
        ("os.system('cat seed > f; mkfifo p; mv p q')", "os.system('dd if=seed of=f oflag=sync status=none')"),
        ("write('f'), os.chmod('f', 0o444), os.mkdir('d'), write('d/f'), os.chmod('d/f', 0), os.chmod('d', 0)", "os.sync()"),
    ],
    ids=["stream", "O_TMPFILE", "exchange", "sed", "cp and mv", "dd", "read-only"],
)
def test_a_change_by_c_code_is_lost_unless_it_is_synced(create, change, finish):
    assert printed(play({"a": create(change)}, cut(), cut("all", at=2.0))) == ["old", "old"]
    assert printed(play({"a": create(f"{change}; {finish}")}, cut())) == ["new"]


@pytest.mark.parametrize("mode", ["DELETE", "TRUNCATE", "PERSIST", "WAL"])
def test_sqlite_keeps_its_commits_at_every_point(create, mode):
    before = f"""
        db = sqlite3.connect('db', isolation_level=None)
        db.executescript('PRAGMA synchronous=EXTRA; PRAGMA journal_mode={mode}; CREATE TABLE t (n)'), time.sleep(1)
        for _ in range(4):
            db.execute('INSERT INTO t VALUES (randomblob(3000))'), print('committed', flush=True)
    """
    program = create(before, "print(*sqlite3.connect('db').execute('SELECT *, (SELECT count(*) FROM t) FROM pragma_integrity_check'))")
    for count in range(1, 21):
        *commits, found = printed(play({"a": program}, cut(f"subset:{count}", boundary=Boundary("a", "disk", count))))
        assert found in (f"('ok', {len(commits)})", f"('ok', {len(commits) + 1})")


@pytest.mark.parametrize(
    ("source", "expected"),
    [("write('f')", True), (MAP, True), ("write('f'), sync('f')", False), ("write('/run/t'), os.remove('/run/t')", False)],
)
def test_the_simulator_knows_whether_anything_is_unsynced(create, source, expected):
    session = Session(declare({"a": create(source)}))
    session.advance_to(1.0)
    has_unsynced = session.world.targeting.has_unsynced(session.world.machines["a"])
    session.finish()
    assert has_unsynced == expected


@pytest.mark.parametrize(
    ("source", "check", "fix"),
    [
        (SAVES["no sync of the folder"][0], "assert read('f') == 'new'", "fsync the directory that holds srv/host/data/f"),
        (SAVES["no sync of the file"][0], "assert read('f') == 'new'", "fsync srv/host/data/t between the write and the rename"),
        ("sqlite3.connect('db').execute('CREATE TABLE t (n)')", "sqlite3.connect('db').execute('SELECT n FROM t')", "synchronous = EXTRA"),
    ],
)
def test_the_report_names_the_missing_sync(create, source, check, fix):
    hosts = {"a": create(f"{source}; print('saved', flush=True)", check)}
    (suggestion,) = explain_crashes(play(hosts, cut()), declare(hosts)).suggestions
    assert fix in (suggestion.fix or suggestion.fact)  # no rerun can test a setting of SQLite


def test_a_writable_folder_of_the_project_is_not_temporary(script):
    with tempfile.TemporaryDirectory(dir="/tmp") as project:
        source = f"""
            import os, time
            os.chdir("{project}/media")
            print(os.listdir())
            open("synced", "w").close(), os.sync(), open("unsynced", "w").close(), time.sleep(100)
        """
        assert printed(play({"a": script(source, files={f"{project}/media/": ""})}, cut())) == ["[]", "['synced']"]


def test_a_crash_sweep_tries_the_states_of_the_disk(create):
    hosts = {"a": create("write('t'), os.replace('t', 'f')")}
    session = Session(declare(hosts))
    session.advance_to(1.0)
    chooser = CrashChooser(8, 0, together=False, exhaustive=False, script=False, kinds=[POWER_LOSS])
    crashes, _ = chooser.at(Point("a", "send", 1, 1.0), session.world.machines["a"])
    session.finish()
    assert {"".join(printed(play(hosts, cut(crash.keep)))) for crash in crashes} == {"old", "", "\0\0\0", "new"}


@pytest.fixture
def build_tool(tmp_path):
    """Return a function that compiles C statements into the static executable `tool`."""

    def build(statements):
        source = f"#include <stdio.h>\n#include <sys/stat.h>\nint main(void) {{ {statements}; }}".encode()
        if subprocess.run([shutil.which("cc"), "-static", "-xc", "-", "-o", tmp_path / "tool"], input=source, check=False).returncode:
            pytest.skip("there is no static C library")

    return build


@pytest.mark.parametrize("persistence", ["posix", "ext4"])
@pytest.mark.parametrize(
    ("statements", "left"),
    [
        ('rename("seed", "f")', "new None"),
        ('fputs("er", fopen("f", "a"))', "older None"),
        ('remove("f")', "None None"),
        ('mkdir("d", 0755); rename("f", "d/f")', "None old"),
        ('rename("e", "d"); fputs("made", fopen("d/f", "w"))', "old made"),
    ],
)
@pytest.mark.usefixtures("without_trap")
def test_only_the_files_of_an_untrapped_executable_survive_and_the_run_says_so(create, build_tool, statements, left, persistence):
    build_tool(statements)
    before = "os.mkdir('e'), os.write(os.open('../started', os.O_WRONLY), b'bad'), subprocess.run('../tool', check=True)"
    record = play({"a": create(before, "print(read('f'), read('d/f'), read('../started'))")}, cut(), persistence=persistence)
    assert printed(record) == [f"{left} new"]
    assert [(doubt.code, doubt.severity) for doubt in record.doubts] == [("unseen-files", "unknown")]


def test_later_writes_to_an_unseen_file_can_be_lost(create):
    record = play({"a": create("write('f'), os.mknod('g'), write('g')", "print([read('f'), read('g')])")}, cut())
    assert printed(record)[0] in ("['old', '']", "['old', None]")


@pytest.mark.usefixtures("without_trap")
def test_a_power_loss_is_not_tested_if_no_write_was_seen(script, build_tool, tmp_path):
    build_tool('fputs("data", fopen("f", "a"))')
    hosts = {"a": script(f"import subprocess, time; subprocess.run('{tmp_path}/tool', check=True); time.sleep(99)")}
    record = play(hosts, cut())
    assert printed(record) == []
    assert [(doubt.code, doubt.severity) for doubt in record.doubts] == [("all-files-synced", "unknown")]
    assert not play(hosts).doubts


def test_a_power_loss_is_refused_after_a_file_has_outgrown_the_disk(create):
    (strike,) = play({"a": create("os.truncate('f', 1 << 40), sync('f')")}, cut()).strikes
    assert strike.effect == "nothing"
    assert "more than 128 MiB" in strike.detail


LOG = """
    libc = ctypes.CDLL(None, use_errno=True)
    def fallocate(file, mode, offset, size):
        return libc.fallocate(file, mode, ctypes.c_long(offset), ctypes.c_long(size)) and ctypes.get_errno()
    log = os.open("log", os.O_RDWR | os.O_CREAT)
"""
READ_LOG = f"""{LOG}
    status = os.fstat(log)
    print(status.st_size >> 20, status.st_blocks < 20_000, [os.pread(log, 4, at).strip(b"\\0").decode() for at in (0, 4, 1 << 29)])
"""


@pytest.mark.parametrize("allocate", ["fallocate(log, 0, 0, 1 << 30)", "os.posix_fallocate(log, 0, 1 << 30)", "os.ftruncate(log, 1 << 30)"])
def test_a_preallocated_log_keeps_its_synced_records_and_takes_no_memory(create, allocate):
    before = f"""{LOG}
    assert not {allocate} and os.fstat(log).st_blocks < 20_000
    os.write(log, b"one."), os.fsync(log), os.rename("log", "wal"), os.link("wal", "log"), sync(".")
    os.write(log, b"two."), os.pwrite(log, b"far.", 1 << 29)
    """
    hosts = {"a": create(before, READ_LOG)}
    assert printed(play(hosts, cut("none"))) == ["1024 True ['one.', '', '']"]
    assert printed(play(hosts, cut("prefix:1"))) == ["1024 True ['one.', 'two.', '']"]
    tracemalloc.start()
    try:
        assert printed(play(hosts, cut("all"))) == ["1024 True ['one.', 'two.', 'far.']"]
        assert tracemalloc.get_traced_memory()[1] < 16 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("change", "changed"),
    [
        ("assert not fallocate(log, 3, 0, 1 << 20)", ["", "", "far."]),  # punches a hole
        ("os.pwrite(log, bytes(4), 1 << 29)", ["one.", "", ""]),
        ("os.ftruncate(log, 2), os.ftruncate(log, 1 << 30)", ["on", "", ""]),
        ("memory = mmap.mmap(log, 0); memory[4:8] = b'map.'; memory[1 << 29 : (1 << 29) + 4] = bytes(4)", ["one.", "map.", ""]),
    ],
)
def test_a_change_of_a_sparse_file_survives_only_with_a_sync(create, change, changed):
    before = f"""{LOG}
    fallocate(log, 0, 0, 1 << 30), os.write(log, b"one."), os.pwrite(log, b"far.", 1 << 29), os.sync()
    {change}
    time.sleep(1), os.fdatasync(log)
    """
    hosts = {"a": create(before, READ_LOG)}
    assert printed(play(hosts, cut())) == ["1024 True ['one.', '', 'far.']"]
    assert printed(play(hosts, cut(at=2.0))) == [f"1024 True {changed}"]


def test_fallocate_has_the_results_of_linux(create):
    before = f"""{LOG}
    print(fallocate(log, 0, 0, 100), fallocate(log, 0, 0, 10), fallocate(log, 1, 0, 1 << 20), os.fstat(log).st_size)
    print(fallocate(log, 0, -1, 1), fallocate(log, 0, 0, 0), fallocate(os.open("log", os.O_RDONLY), 0, 0, 1), fallocate(os.pipe()[1], 0, 0, 1))
    print(fallocate(log, 0, 0, 1 << 60), libc.posix_fallocate(log, ctypes.c_long(0), ctypes.c_long(1 << 60)), os.fstat(log).st_size)
    """
    refusals = f"{errno.EINVAL} {errno.EINVAL} {errno.EBADF} {errno.ESPIPE}"
    assert printed(play({"a": create(before)})) == ["0 0 0 100", refusals, f"{errno.ENOSPC} {errno.ENOSPC} 100"]


def test_a_power_loss_is_refused_after_a_sparse_file_was_filled(create, monkeypatch):
    monkeypatch.setattr("killpoint.sim.processes.shadow.CAPACITY", 1 << 20)
    before = f"{LOG}\n    fallocate(log, 0, 0, 1 << 30), os.write(log, bytes(1 << 19)), time.sleep(1), os.write(log, bytes(1 << 20))"
    hosts = {"a": create(before)}
    assert [play(hosts, cut(at=at)).strikes[0].effect == "nothing" for at in (1.0, 2.0)] == [False, True]


def test_a_lost_record_of_a_preallocated_log_is_explained(create):
    before = f"{LOG}\n    fallocate(log, 0, 0, 1 << 30), os.sync(), os.pwrite(log, b'far.', 1 << 29), print('saved', flush=True)"
    hosts = {"a": create(before, f"{LOG}\n    assert os.pread(log, 4, 1 << 29) == b'far.'")}
    explanation = explain_crashes(play(hosts, cut()), declare(hosts))
    assert "fsync" in explanation.suggestions[0].fix
    assert explanation.crashes[0].files[0].difference.startswith("zeros from byte 536,870,912")


@pytest.mark.parametrize("at", [0.7, 1.05], ids=["running", "without power"])
@pytest.mark.parametrize(("kind", "content"), [(faults.BitRot, "nld"), (faults.TruncatedFile, "o")])
def test_damage_outlasts_a_power_loss(create, kind, content, at):
    actions = sorted([Inject(at, kind(target="a", file="srv/host/data/f")), cut()], key=lambda action: action.at)
    assert printed(play({"a": create("pass")}, *actions)) == [content]


@pytest.mark.smoke
def test_a_flipped_bit_shows_in_a_map_and_keeps_its_stores(create):
    program = create(f"{MAP}; time.sleep(1); print(memory[:].decode(), read('seed'))")
    assert printed(play({"a": program}, Inject(1.0, faults.BitRot(target="a", file="srv/host/data/f")))) == ["oew new"]


def test_a_running_executable_can_be_damaged(create):
    source = "shutil.copy('/bin/sleep', '.'), subprocess.check_call(['./sleep', '1']), print(Path('sleep').read_bytes()[:4])"
    assert printed(play({"a": create(source)}, Inject(1.0, faults.BitRot(target="a", file="srv/host/data/sleep")))) == ["b'~ELF'"]


def test_a_slow_disk_delays_syncs_while_it_lasts(create):
    program = create("for _ in range(3): began = time.monotonic(); sync('f'); print(round(time.monotonic() - began, 1))")
    record = play({"a": program}, Inject(0.4, faults.SlowDisk(target="a", seconds=0.3, duration=0.5)))
    assert printed(record) == ["0.3", "0.3", "0.0"]
    assert record.strikes[0].effective
