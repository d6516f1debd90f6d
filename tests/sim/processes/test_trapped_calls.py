"""Static executables, those for musl, and libraries that make their own system calls, are simulated like any other."""

import shutil
import subprocess

import pytest
from process_runs import play, printed

from killpoint import Inject, app, faults
from killpoint.sim.devices.clock import EPOCH

pytestmark = [pytest.mark.medium, pytest.mark.usefixtures("call_trap")]

HEADERS = "errno fcntl pthread setjmp signal spawn stdio stdlib string sys/auxv sys/stat sys/syscall sys/wait time unistd"
RAW = """
static long raw(long number, long a, long b, long c) {
    __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
    return number;
}
"""
LINKINGS = {
    "static": ["cc", "-static"],
    "static-pie": ["cc", "-static-pie"],
    "musl": ["musl-gcc"],
    "static-musl": ["musl-gcc", "-static"],
}
RUNTIME = r"""
static __thread int own = 1;
static volatile int seen;
static sigjmp_buf back;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t condition = PTHREAD_COND_INITIALIZER;

static void note(int number) { seen = own + number; }
static void leave(int number) { siglongjmp(back, 1); }
static void *wait_for_signal(void *result) { own = 100; pause(); return result; }

static void *wait_for_condition(void *unused) {
    pthread_mutex_lock(&mutex);
    while (seen) pthread_cond_wait(&condition, &mutex);
    pthread_mutex_unlock(&mutex);
    return unused;
}

static void *outlive(void *unused) { sleep(1); puts("last"); return unused; }

int main(void) {
    pthread_t first, second;
    void *result;
    int status;
    setvbuf(stdout, NULL, _IOLBF, 0);
    signal(SIGUSR1, note);
    pthread_create(&first, NULL, wait_for_signal, "joined");
    sleep(1);
    pthread_kill(first, SIGUSR1);
    pthread_join(first, &result);
    printf("%s %d %d\n", (char *)result, own, seen - SIGUSR1);

    pthread_create(&first, NULL, wait_for_condition, NULL);
    pthread_create(&second, NULL, wait_for_condition, NULL);
    sleep(1);
    pthread_mutex_lock(&mutex);
    seen = 0;
    pthread_cond_broadcast(&condition);
    pthread_mutex_unlock(&mutex);
    pthread_join(first, NULL);
    pthread_join(second, NULL);

    signal(SIGALRM, leave);
    alarm(50);
    if (!sigsetjmp(back, 1)) sleep(99);
    printf("%ld\n", (long)time(NULL));

    if (!fork()) _exit(7);
    wait(&status);
    printf("%d %d\n", WEXITSTATUS(status), WEXITSTATUS(system("exit 3")));
    for (int count = 0; count < 999; count++) memset(malloc(9999), 1, 9999);
    pthread_create(&first, NULL, outlive, NULL);
    pthread_exit(NULL);
}
"""


@pytest.fixture
def build(tmp_path):
    """Return a function that compiles C into the project's file `tool`, and returns its path."""

    def compile_tool(source, compiler="cc", *options):
        path = tmp_path / "project/tool"
        path.parent.mkdir(exist_ok=True)
        includes = "".join(f"#include <{name}.h>\n" for name in HEADERS.split())
        if not shutil.which(compiler):
            pytest.skip(f"{compiler} is missing")
        subprocess.run([compiler, *options, "-pthread", "-xc", "-", "-o", path], input=includes + RAW + source, text=True, check=True)
        return path

    return compile_tool


def play_tool(path, *actions, **options):
    return play({"a": app(path, process=True, preload=False)}, *actions, **options)


@pytest.mark.parametrize("linking", LINKINGS)
def test_threads_signals_children_and_the_heap_work_in_virtual_time(build, linking):
    record = play_tool(build(RUNTIME, *LINKINGS[linking]), seconds=60)
    assert printed(record) == ["joined 1 100", str(int(EPOCH) + 52), "7 3", "last"]
    assert not record.doubts


def test_a_static_interpreter_gets_the_arguments_of_its_script(build, script):
    tool = build('int main(int count, char **words) { for (int n = 1; n < count; n++) printf("[%s]", words[n]); }', "cc", "-static")
    (tool.parent / "job").write_text(f"#! {tool}  -a -b \n")
    (tool.parent / "job").chmod(0o755)
    assert printed(play({"a": script("./job one; echo", "start.sh", preload=False)})) == ["[-a -b][./job][one]"]


def test_the_crash_of_a_static_executable_fails_the_run(build):
    record = play_tool(build("int main(void) { return *(volatile int *)8; }", "cc", "-static"))
    assert record.status == "invalid"
    assert "SIGSEGV" in record.verdicts[0].evidence.lines[0]


def test_the_unsynced_write_of_a_static_executable_can_be_lost(build):
    source = """int main(void) {
        struct stat status;
        if (stat("f", &status) == 0) return printf("%ld\\n", status.st_size) < 0;
        int file = creat("f", 0600);
        write(file, "ab", 2), fsync(file), fsync(open(".", O_RDONLY)), write(file, "cd", 2), pause();
    }"""
    record = play_tool(build(source, "cc", "-static"), Inject(1.0, faults.PowerLoss(target="a", keep="none", duration=0.1)))
    assert printed(record) == ["2"]
    assert not record.doubts


def test_a_call_that_is_not_simulated_is_refused_by_its_name(build):
    record = play_tool(build('int main(void) { char clock[256] = ""; printf("%d\\n", raw(SYS_adjtimex, (long)clock, 0, 0) == -ENOSYS); }'))
    assert printed(record) == ["1"]
    assert "the system call adjtimex" in str(record.errors)


def test_no_way_leads_to_the_vdso_or_to_the_random_bytes_of_the_kernel(build):
    source = """int main(void) {
        unsigned long entry[2], found = getauxval(AT_SYSINFO_EHDR), room[99];
        for (int file = open("/proc/self/auxv", O_RDONLY); read(file, entry, sizeof entry) > 0;) found |= entry[0] == AT_SYSINFO_EHDR;
        printf("%lu %d\\n", found, syscall(SYS_prctl, 0x41555856, room, sizeof room, 0, 0) < 0);
        printf("%lx\\n", *(long *)getauxval(AT_RANDOM));
    }"""
    tool = build(source, "cc", "-static")
    first, again, other = (printed(play_tool(tool, seed=seed)) for seed in (1, 1, 2))
    assert first[0] == "0 1"
    assert first == again != other


def test_the_vsyscall_page_shows_virtual_time(build):
    tool = build('int main(void) { printf("%ld\\n", ((long (*)(void *))0xffffffffff600400)(NULL)); }')
    if subprocess.run([tool], capture_output=True, check=False).returncode:
        pytest.skip("this kernel has no vsyscall page")
    assert printed(play_tool(tool)) == [str(int(EPOCH))]


def test_the_raw_calls_of_an_extension_module_are_simulated(build, script):
    build(
        "long nap(void) { raw(SYS_nanosleep, (long)&(struct timespec){3600}, 0, 0); return raw(SYS_time, 0, 0, 0); }",
        "cc",
        "-shared",
        "-fPIC",
    )
    program = script("import ctypes\nprint(ctypes.CDLL('./tool').nap())")
    assert printed(play({"a": program}, seconds=3601)) == [str(int(EPOCH) + 3600)]


def test_a_program_keeps_its_own_handler_for_sigsys(build):
    source = """static void handle(int number) { puts("handled"); }
    int main(void) {
        sigset_t all;
        signal(SIGSYS, handle);
        kill(getpid(), SIGSYS);
        sigfillset(&all);
        sigprocmask(SIG_BLOCK, &all, NULL);
        printf("%d\\n", raw(SYS_getpid, 0, 0, 0) == getpid());
    }"""
    assert printed(play_tool(build(source))) == ["handled", "1"]


@pytest.mark.parametrize(
    ("loop", "milliseconds"),
    [("usleep(20)", 9005), ("usleep(20), getppid()", 50), ("usleep(100)", 100)],
    ids=["idle", "working", "exact"],
)
def test_only_the_tiny_sleeps_of_an_idle_thread_grow(build, loop, milliseconds):
    source = f"""
    #define usleep(time) raw(SYS_nanosleep, (long)&(struct timespec){{0, time * 1000}}, 0, 0)
    int main(void) {{
        struct timespec now;
        for (int count = 0; count < 1000; count++) {loop};
        clock_gettime(CLOCK_MONOTONIC, &now);
        printf("%ld\\n", now.tv_sec * 1000 + now.tv_nsec / 1000000);
    }}"""
    assert printed(play_tool(build(source, "cc", "-static"), seconds=10)) == [str(milliseconds)]
