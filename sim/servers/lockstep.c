/* The library that is preloaded into a real server.  It gives the server virtual time, logical process ids and seeded entropy, and lets
 * only one of its processes run at a time.
 *
 * Each process has a channel to lockstep.py, a SOCK_SEQPACKET socket.  A call that would wait reports its deadline there and parks until
 * it is told to run again.  Without a channel the clock stands still and nothing is scheduled, which is how initdb runs.
 *
 * jemalloc reads the clock while it initialises, so the clock functions must call neither dlsym nor malloc. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/select.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <threads.h>
#include <time.h>
#include <unistd.h>

#define NEVER INT64_MAX
#define MICROSECOND 1000LL
#define MILLISECOND 1000000LL
#define SECOND 1000000000LL
#define FIRST_PID 100
#define MAX_PROCESSES (1 << 20)
#define HIGH_DESCRIPTOR 512
#define REAL(name) ({ static __typeof__(name) *found; if (!found) found = dlsym(RTLD_NEXT, #name); found; })

/* These must match lockstep.py. */
enum report { PARKED, SIGNALLED, FORKED, DONE };
enum command { RUN, AWAIT_EXIT };
struct message { int64_t kind, first, second, third; };

/* The state that all processes of a server share.  It needs no lock, because only one of them runs. */
static struct {
    int64_t wall, monotonic;
    uint64_t entropy;
    int count;
    pid_t real_pids[MAX_PROCESSES];
} *shared;

static int channel = -1;
static int self; /* the number of this process; the first is 0 */
static int has_parked;
static int64_t alarm_time = NEVER;

static int fail(int error) {
    errno = error;
    return -1;
}

/* Threads other than the main one run freely.  See await_threads. */
static int is_scheduled(void) { return channel >= 0 && syscall(SYS_gettid) == shared->real_pids[self]; }

/* Address the main thread.  Another thread would handle the signal at once, while the process is parked. */
static int send_signal(int process, int number) {
    pid_t real = shared->real_pids[process];
    return syscall(SYS_tgkill, real, real, number);
}

/* -- the channel --------------------------------------------------------------------------------- */

static void report(enum report kind, int64_t first, int64_t second, int descriptor) {
    struct message body = {kind, first, second, 0};
    struct iovec part = {&body, sizeof body};
    struct msghdr header = {.msg_iov = &part, .msg_iovlen = 1};
    union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof(int))]; } control = {0};
    if (descriptor >= 0) {
        control.header.cmsg_len = CMSG_LEN(sizeof(int));
        control.header.cmsg_level = SOL_SOCKET;
        control.header.cmsg_type = SCM_RIGHTS;
        memcpy(CMSG_DATA(&control.header), &descriptor, sizeof(int));
        header.msg_control = &control;
        header.msg_controllen = sizeof control;
    }
    while (sendmsg(channel, &header, MSG_NOSIGNAL) < 0 && errno == EINTR) {}
}

/* Wait until a child is a zombie.  Only then are its sockets closed and its SIGCHLD pending. */
static void await_exit(pid_t real) {
    siginfo_t unused;
    while (waitid(P_PID, real, &unused, WEXITED | WNOWAIT) < 0 && errno == EINTR) {}
}

/* The end of the channel is a kill, so no handler runs.  The children end in the same way, and must not become orphans. */
static void die(void) {
    while (syscall(SYS_wait4, -1, NULL, 0, NULL) > 0) {}
    _exit(0);
}

/* Return when this process may run.  The caller has blocked all signals. */
static void await_turn(void) {
    for (;;) {
        struct message command;
        ssize_t size = read(channel, &command, sizeof command);
        if (size < 0 && errno == EINTR) continue;
        if (size != sizeof command) die();
        if (command.kind == RUN) {
            shared->wall = command.first;
            shared->monotonic = command.second;
            if (command.third) send_signal(self, command.third);
            return;
        }
        await_exit(command.first);
        report(DONE, 0, 0, -1);
    }
}

static void block_signals(sigset_t *previous) {
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, previous);
}

/* Let other processes run.  Return whether a signal was delivered afterwards. */
static int park(int64_t deadline) {
    sigset_t mask, pending;
    has_parked = 1;
    block_signals(&mask);
    report(PARKED, deadline < alarm_time ? deadline : alarm_time, 0, -1);
    await_turn();
    if (shared->monotonic >= alarm_time) {
        alarm_time = NEVER;
        send_signal(self, SIGALRM);
    }
    int interrupted = 0;
    sigpending(&pending);
    for (int number = 1; number < 32; number++) {
        if (sigismember(&pending, number) && !sigismember(&mask, number)) interrupted = 1;
    }
    sigprocmask(SIG_SETMASK, &mask, NULL);
    return interrupted;
}

/* -- start --------------------------------------------------------------------------------------- */

static int64_t read_variable(const char *name) {
    const char *text = getenv(name);
    return text ? strtoll(text, NULL, 10) : -1;
}

/* The numbers of inherited descriptors vary, and would shift the numbers that the server shows to clients. */
static int move_away(int descriptor) {
    int moved = fcntl(descriptor, F_DUPFD_CLOEXEC, HIGH_DESCRIPTOR);
    if (moved < 0) return descriptor;
    close(descriptor);
    return moved;
}

static void abort_start(const char *what) {
    perror(what);
    _exit(1);
}

__attribute__((constructor)) static void start(void) {
    if (!getenv("LOCKSTEP_SEED")) return;
    int64_t user = read_variable("LOCKSTEP_USER");
    if (user > 0 && geteuid() == 0 && (setgroups(0, NULL) || setgid(user) || setuid(user))) abort_start("cannot become the user nobody");
    void *memory = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) abort_start("cannot map shared memory");
    shared = memory;
    shared->entropy = read_variable("LOCKSTEP_SEED");
    shared->wall = read_variable("LOCKSTEP_WALL");
    shared->real_pids[shared->count++] = syscall(SYS_getpid);
    if (!getenv("LOCKSTEP_CHANNEL")) return;

    close(read_variable("LOCKSTEP_LIBRARY"));
    move_away(read_variable("LOCKSTEP_LIFELINE"));
    channel = move_away(read_variable("LOCKSTEP_CHANNEL"));
    unsetenv("LD_PRELOAD");
    sigset_t none;
    sigemptyset(&none);
    block_signals(NULL);
    await_turn();
    sigprocmask(SIG_SETMASK, &none, NULL);
}

/* -- background threads -------------------------------------------------------------------------- */

static volatile int has_woken_threads;

/* Redis gives work such as FLUSHALL to threads, and wakes them with this function. */
int pthread_cond_signal(pthread_cond_t *condition) {
    static int (*real)(pthread_cond_t *);
    if (!real) real = dlvsym(RTLD_NEXT, "pthread_cond_signal", "GLIBC_2.3.2"); /* dlsym may find an older, incompatible version */
    if (!real) real = dlsym(RTLD_NEXT, "pthread_cond_signal");
    has_woken_threads = 1;
    return real(condition);
}

static int is_thread_busy(int folder, const char *name) {
    char path[300], status[128] = "";
    snprintf(path, sizeof path, "%s/stat", name);
    int file = openat(folder, path, O_RDONLY);
    if (file < 0) return 0;
    ssize_t size = read(file, status, sizeof status - 1);
    close(file);
    const char *end_of_name = strrchr(status, ')');
    return size > 0 && end_of_name && end_of_name[2] != 'S';
}

/* Wait until all other threads sleep, so that their results never depend on the kernel's scheduler. */
static void await_threads(void) {
    static int is_awaiting; /* opendir allocates, and so may unlock a mutex */
    if (!has_woken_threads || is_awaiting || !is_scheduled()) return;
    is_awaiting = 1;
    int error = errno;
    DIR *threads = opendir("/proc/self/task");
    while (threads && has_woken_threads) {
        has_woken_threads = 0;
        rewinddir(threads);
        for (struct dirent *entry; (entry = readdir(threads));) {
            int id = atoi(entry->d_name);
            if (id && id != shared->real_pids[self] && is_thread_busy(dirfd(threads), entry->d_name)) has_woken_threads = 1;
        }
        if (has_woken_threads) syscall(SYS_nanosleep, &(struct timespec){0, 20 * MICROSECOND}, NULL);
    }
    if (threads) closedir(threads);
    errno = error;
    is_awaiting = 0;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*function)(void *), void *argument) {
    int result = REAL(pthread_create)(thread, attributes, function, argument);
    has_woken_threads = 1;
    await_threads();
    return result;
}

/* A woken thread starts when its mutex is unlocked.  mtx_unlock reaches the real function without dlsym, which jemalloc cannot allow. */
int pthread_mutex_unlock(pthread_mutex_t *mutex) {
    if (mtx_unlock((mtx_t *)mutex) != thrd_success) return EPERM;
    await_threads();
    return 0;
}

/* -- waiting ------------------------------------------------------------------------------------- */

/* Return the first result of `attempt` that is not 0, or 0 after `duration` nanoseconds.  A negative duration has no end. */
#define RETURN_WHEN_READY(duration, attempt)                         \
    int64_t span = (duration);                                       \
    int64_t deadline = span < 0 ? NEVER : shared->monotonic + span;  \
    for (int interrupted = 0;; interrupted = park(deadline)) {       \
        await_threads();                                             \
        int result = (attempt);                                      \
        if (result || shared->monotonic >= deadline) return result;  \
        if (interrupted) return fail(EINTR);                         \
    }

int epoll_wait(int poller, struct epoll_event *events, int capacity, int milliseconds) {
    if (!is_scheduled()) return REAL(epoll_wait)(poller, events, capacity, milliseconds);
    RETURN_WHEN_READY(milliseconds * MILLISECOND, REAL(epoll_wait)(poller, events, capacity, 0))
}

int poll(struct pollfd *entries, nfds_t count, int milliseconds) {
    if (!is_scheduled()) return REAL(poll)(entries, count, milliseconds);
    RETURN_WHEN_READY(milliseconds * MILLISECOND, REAL(poll)(entries, count, 0))
}

static int try_select(int count, fd_set *sets[3], const fd_set wanted[3]) {
    struct timeval zero = {0, 0};
    for (int index = 0; index < 3; index++) {
        if (sets[index]) *sets[index] = wanted[index];
    }
    return REAL(select)(count, sets[0], sets[1], sets[2], &zero);
}

int select(int count, fd_set *readable, fd_set *writable, fd_set *failed, struct timeval *timeout) {
    if (!is_scheduled()) return REAL(select)(count, readable, writable, failed, timeout);
    fd_set *sets[3] = {readable, writable, failed}, wanted[3];
    for (int index = 0; index < 3; index++) {
        if (sets[index]) wanted[index] = *sets[index];
    }
    RETURN_WHEN_READY(timeout ? timeout->tv_sec * SECOND + timeout->tv_usec * MICROSECOND : -1, try_select(count, sets, wanted))
}

/* A start takes no virtual time, although Valkey sleeps to measure the processor's speed. */
static int sleep_for(int64_t nanoseconds) {
    if (self == 0 && !has_parked) return 0;
    RETURN_WHEN_READY(nanoseconds, 0)
}

int nanosleep(const struct timespec *duration, struct timespec *remaining) {
    if (!is_scheduled()) return REAL(nanosleep)(duration, remaining);
    int64_t end = shared->monotonic + duration->tv_sec * SECOND + duration->tv_nsec;
    if (sleep_for(end - shared->monotonic) == 0) return 0;
    int64_t left = end - shared->monotonic;
    if (remaining) *remaining = (struct timespec){left / SECOND, left % SECOND};
    return -1;
}

int usleep(useconds_t microseconds) { return is_scheduled() ? sleep_for(microseconds * MICROSECOND) : REAL(usleep)(microseconds); }

/* PostgreSQL waits here for a lightweight lock whose holder is parked, which is rare enough for polling. */
int sem_wait(sem_t *semaphore) {
    if (!is_scheduled()) return REAL(sem_wait)(semaphore);
    while (sem_trywait(semaphore)) park(shared->monotonic + MILLISECOND);
    return 0;
}

/* -- time ---------------------------------------------------------------------------------------- */

int clock_gettime(clockid_t clock, struct timespec *result) {
    if (!shared) return syscall(SYS_clock_gettime, clock, result);
    int64_t now = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE ? shared->wall : shared->monotonic;
    *result = (struct timespec){now / SECOND, now % SECOND};
    return 0;
}

int gettimeofday(struct timeval *result, void *zone) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    *result = (struct timeval){now.tv_sec, now.tv_nsec / MICROSECOND};
    if (zone) memset(zone, 0, sizeof(struct timezone));
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result) *result = now.tv_sec;
    return now.tv_sec;
}

/* Neither server uses an interval or the previous value. */
int setitimer(__itimer_which_t kind, const struct itimerval *timer, struct itimerval *previous) {
    if (channel < 0 || kind != ITIMER_REAL) return syscall(SYS_setitimer, kind, timer, previous);
    int64_t duration = timer->it_value.tv_sec * SECOND + timer->it_value.tv_usec * MICROSECOND;
    alarm_time = duration ? shared->monotonic + duration : NEVER;
    if (previous) memset(previous, 0, sizeof *previous);
    return 0;
}

int getrusage(__rusage_who_t who, struct rusage *usage) {
    (void)who;
    memset(usage, 0, sizeof *usage);
    return 0;
}

/* -- processes ----------------------------------------------------------------------------------- */

pid_t getpid(void) { return shared ? FIRST_PID + self : syscall(SYS_getpid); }

/* All processes stay in one group, so that one signal ends them. */
pid_t setsid(void) { return getpid(); }

pid_t fork(void) {
    if (channel < 0) return REAL(fork)();
    int ends[2];
    if (shared->count == MAX_PROCESSES) return fail(EAGAIN);
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends)) return -1;
    int child = shared->count++;
    sigset_t mask;
    block_signals(&mask);
    pid_t result = REAL(fork)();
    if (result == 0) {
        close(channel);
        close(ends[0]);
        channel = ends[1];
        self = child;
        alarm_time = NEVER;
        await_turn();
    } else {
        close(ends[1]);
        if (result > 0) {
            shared->real_pids[child] = result;
            report(FORKED, child, result, ends[0]);
            result = FIRST_PID + child;
        }
        close(ends[0]);
    }
    sigprocmask(SIG_SETMASK, &mask, NULL);
    return result;
}

/* Return the number of the process with a logical id, or -1.  A server can therefore signal only its own processes. */
static int find_process(pid_t pid) {
    int process = abs(pid) - FIRST_PID;
    return process >= 0 && process < shared->count && shared->real_pids[process] ? process : -1;
}

int kill(pid_t pid, int number) {
    if (!shared) return syscall(SYS_kill, pid, number);
    int process = find_process(pid);
    if (process < 0) return fail(ESRCH);
    if (number && process != self) report(SIGNALLED, process, 0, -1);
    int result = send_signal(process, number);
    if (number == SIGKILL && result == 0) await_exit(shared->real_pids[process]);
    return result;
}

pid_t waitpid(pid_t pid, int *status, int options) {
    if (channel < 0) return syscall(SYS_wait4, pid, status, options, NULL);
    pid_t wanted = -1, real;
    if (pid > 0) {
        if (find_process(pid) < 0) return fail(ECHILD);
        wanted = shared->real_pids[find_process(pid)];
    }
    while ((real = syscall(SYS_wait4, wanted, status, options | WNOHANG, NULL)) == 0 && !(options & WNOHANG)) park(NEVER);
    for (int process = shared->count - 1; real > 0 && process >= 0; process--) {
        if (shared->real_pids[process] == real) {
            shared->real_pids[process] = 0;
            return FIRST_PID + process;
        }
    }
    return real;
}

/* -- System V shared memory ---------------------------------------------------------------------- */

/* A real segment would outlive a kill.  PostgreSQL creates one and passes it on by fork, so an anonymous mapping can replace it. */
static size_t segment_size;

int shmget(key_t key, size_t size, int flags) {
    (void)key;
    if (!(flags & IPC_CREAT)) return fail(ENOENT);
    segment_size = size;
    return 1;
}

void *shmat(int id, const void *address, int flags) {
    (void)id, (void)address, (void)flags;
    return mmap(NULL, segment_size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
}

int shmdt(const void *address) { return munmap((void *)address, segment_size); }

int shmctl(int id, int command, struct shmid_ds *status) {
    (void)id, (void)status;
    return command == IPC_RMID ? 0 : fail(EINVAL);
}

/* -- entropy, files and the network -------------------------------------------------------------- */

/* The generator is SplitMix64. */
ssize_t getrandom(void *buffer, size_t size, unsigned flags) {
    if (!shared) return syscall(SYS_getrandom, buffer, size, flags);
    for (size_t done = 0; done < size; done += 8) {
        uint64_t bits = shared->entropy += 0x9E3779B97F4A7C15;
        bits = (bits ^ (bits >> 30)) * 0xBF58476D1CE4E5B9;
        bits = (bits ^ (bits >> 27)) * 0x94D049BB133111EB;
        bits ^= bits >> 31;
        memcpy((char *)buffer + done, &bits, size - done < 8 ? size - done : 8);
    }
    return size;
}

/* These replace OpenSSL's generator, which PostgreSQL uses. */
int RAND_bytes(unsigned char *buffer, int size) { return getrandom(buffer, size, 0) == size; }
int RAND_poll(void) { return 1; }
int RAND_status(void) { return 1; }

static int open_entropy(void) {
    char bytes[4096];
    int ends[2];
    if (pipe(ends)) return -1;
    getrandom(bytes, sizeof bytes, 0);
    ssize_t written = write(ends[1], bytes, sizeof bytes);
    close(ends[1]);
    (void)written; /* an empty pipe has room for a page */
    return ends[0];
}

/* Hide the facts of the real process, which INFO would show.  With /proc/cpuinfo, Valkey would use the processor's counter as its clock. */
static int is_hidden(const char *path) {
    if (!shared || strncmp(path, "/proc/", 6) != 0) return 0;
    return strncmp(path, "/proc/self/cwd", 14) != 0;
}

static int is_entropy(const char *path) { return shared && strcmp(path, "/dev/urandom") == 0; }

int open(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    int mode = va_arg(arguments, int);
    va_end(arguments);
    if (is_hidden(path)) return fail(ENOENT);
    if (is_entropy(path)) return open_entropy();
    return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}
int open64(const char *, int, ...) __attribute__((alias("open")));

FILE *fopen(const char *path, const char *mode) {
    if (!is_hidden(path) && !is_entropy(path)) return REAL(fopen)(path, mode);
    int file = open(path, O_RDONLY);
    return file < 0 ? NULL : fdopen(file, mode);
}
FILE *fopen64(const char *, const char *) __attribute__((alias("fopen")));

/* The files only have to survive a kill of the server. */
int fsync(int file) { (void)file; return 0; }
int fdatasync(int file) { (void)file; return 0; }

/* REPLICAOF, MIGRATE or dblink must not reach the real network. */
int socket(int family, int type, int protocol) {
    if (family != AF_UNIX) return fail(EAFNOSUPPORT);
    return syscall(SYS_socket, family, type, protocol);
}
