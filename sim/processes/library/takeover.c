/* Let a fork of the zygote take over a process that has just executed Python, so that it need not import everything again.
 * guest/python_command.py is the other side.
 *
 * A host keeps a "spare", an unused fork of its zygote.  The kernel does the exec as usual.  Before the new interpreter starts, the process
 * asks the spare for a "successor".  If that accepts the command, it gets the descriptors, limits and signal settings.  The old process
 * stays as a "stub", because its parent waits for it, and ends with the successor's status.  After any refusal it starts as usual. */
#include "lockstep.h"

#include <sched.h>
#include <sys/resource.h>
#include <sys/wait.h>

#define LIMITS 16
#define COMMAND_BYTES (1 << 17)

/* A request comes with a socket for the answer.  `ended` is 0 to ask for a successor, and else the successor whose status is wanted. */
struct request { pid_t ended; };
struct settings { struct thread thread; int self; mode_t umask; uint64_t mask, ignored; struct rlimit limits[LIMITS]; };
struct entry { uint64_t inode; int64_t offset; unsigned short size; unsigned char type; char name[]; };

static int has_ended(pid_t real, int waits) {
    struct pollfd process = {.fd = sys_own(PIDFD_OPEN, real, 0), .events = POLLIN};
    if (process.fd < 0) return 1;
    long ready;
    while ((ready = sys(SYS_ppoll, &process, 1, waits ? NULL : &(struct timespec){0}, NULL)) < 0 && errno == EINTR) {}
    sys(SYS_close, process.fd);
    return ready > 0;
}

int is_alive(int process) { return shared->processes[process].real && !has_ended(shared->processes[process].real, 0); }

static void close_all_but(unsigned first_kept, unsigned last_kept) {
    sys(CLOSE_RANGE, 0, first_kept - 1, 0);
    sys(CLOSE_RANGE, last_kept + 1, ~0U, 0);
}

/* -- the spare ----------------------------------------------------------------------------------- */

/* Answer requests until the host is killed.  Return only in a successor.  Successors stay zombies, so that their ids are not reused. */
static void serve_requests(void) {
    for (;;) {
        struct request request;
        int asker = -1;
        if (receive_message(SPARE_FD, &request, sizeof request, &asker, 1) <= 0) _exit(0);
        if (request.ended) {
            siginfo_t details = {0};
            sys(SYS_waitid, P_PID, request.ended, &details, WEXITED | WNOWAIT, NULL);
            send_message(asker, &details, sizeof details, NULL, 0);
        } else if (REAL(fork)() == 0) {
            move_descriptor(asker, TAKEOVER_FD);
            return;
        }
        sys(SYS_close, asker);
    }
}

/* Fork the spare, as a sibling so that the program does not see a child.  Return 1 in a successor, and 0 in the caller. */
int start_spare(void) {
    int ends[2];
    struct stat interpreter;
    if (sys(SYS_newfstatat, AT_FDCWD, "/proc/self/exe", &interpreter, 0)) return 0;
    if (has_ended(sys(SYS_getpid), 0) || sys(CLOSE_RANGE, ~0U, ~0U, 0)) return 0; /* the kernel is too old */
    if (sys(SYS_socketpair, AF_UNIX, SOCK_SEQPACKET, 0, ends)) return 0;
    move_descriptor(ends[0], SPARE_FD);
    keep_host_descriptor(SPARE_FD);
    if (sys(SYS_clone, CLONE_PARENT | SIGCHLD, 0, 0, 0, 0)) {
        sys(SYS_close, ends[1]);
        shared->interpreter_device = interpreter.st_dev;
        shared->interpreter_inode = interpreter.st_ino;
        shared->user = sys(SYS_geteuid);
        shared->group = sys(SYS_getegid);
        return 0;
    }
    block_signals();
    move_descriptor(ends[1], SPARE_FD);
    close_all_but(MEMORY_FD, SPARE_FD);
    serve_requests();
    return 1;
}

/* -- the successor ------------------------------------------------------------------------------- */

/* Receive the command and enter its working directory.  Return the size of the command, or -1. */
long lockstep_receive_command(char *buffer, size_t size) {
    int folder = -1;
    long received = receive_message(TAKEOVER_FD, buffer, size, &folder, 1);
    if (received <= 0 || sys(SYS_fchdir, folder)) return -1;
    sys(SYS_close, folder);
    return received;
}

/* Become the process that has asked, and return the set of its ignored signals. */
uint64_t lockstep_take_over(void) {
    struct settings settings;
    pid_t real = sys(SYS_getpid);
    send_message(TAKEOVER_FD, &real, sizeof real, NULL, 0);
    if (receive_message(TAKEOVER_FD, &settings, sizeof settings, NULL, 0) <= 0) _exit(1);
    lift_file_limit();
    for (int number, received; receive_message(TAKEOVER_FD, &number, sizeof number, &received, 1) > 0;) move_descriptor(received, number);
    sys(SYS_close, TAKEOVER_FD);
    for (int limit = 0; limit < LIMITS; limit++) sys(SYS_prlimit64, 0, limit, &settings.limits[limit], NULL);
    sys(SYS_umask, settings.umask);
    self = settings.self;
    thread = settings.thread;
    keep_thread_descriptors();
    struct process *process = &shared->processes[self];
    process->stub = find_waited(self);
    process->real = real;
    report(EXECUTED, real, 0);
    set_mask(settings.mask);
    return settings.ignored;
}

/* -- the stub ------------------------------------------------------------------------------------ */

/* Send a request to the spare.  Return the socket for its answer, or -1. */
static int ask_spare(pid_t ended) {
    int ends[2];
    if (sys(SYS_socketpair, AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends)) return -1;
    send_message(SPARE_FD, &(struct request){ended}, sizeof(struct request), &ends[1], 1);
    sys(SYS_close, ends[1]);
    return ends[0];
}

/* A successor could not inherit children, pending signals or another user. */
static int can_be_taken_over(void) {
    struct stat program;
    siginfo_t child;
    uint64_t pending = 0;
    if (sys(SYS_fcntl, TAKEOVER_FD, F_GETFD) >= 0) return 0; /* the program uses this number */
    if (sys(SYS_newfstatat, AT_FDCWD, "/proc/self/exe", &program, 0)) return 0;
    if (program.st_dev != shared->interpreter_device || program.st_ino != shared->interpreter_inode) return 0;
    if (sys(SYS_waitid, P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT, NULL) == 0) return 0;
    if (sys(SYS_geteuid) != shared->user || sys(SYS_getegid) != shared->group) return 0;
    sys(SYS_rt_sigpending, &pending, sizeof pending);
    return !pending;
}

/* Append strings with their terminators.  Return the new size, which is above COMMAND_BYTES if they do not fit. */
static size_t append_strings(char *buffer, size_t size, char *const *strings) {
    for (; *strings; strings++) {
        size_t length = strlen(*strings) + 1;
        if (size + length <= COMMAND_BYTES) memcpy(buffer + size, *strings, length);
        size += length;
    }
    return size;
}

/* Send the number of arguments, the arguments, the environment and the working directory.  Return -1 on failure. */
static int send_command(int socket, int count, char **arguments) {
    static char command[COMMAND_BYTES];
    size_t size = snprintf(command, sizeof command, "%d", count) + 1;
    size = append_strings(command, append_strings(command, size, arguments), environ);
    int folder = sys_own(SYS_openat, AT_FDCWD, ".", O_PATH);
    int result = size > sizeof command ? -1 : send_message(socket, command, size, &folder, 1);
    sys(SYS_close, folder);
    return result;
}

static void send_settings(int socket) {
    struct settings settings = {.thread = thread, .self = self, .umask = sys(SYS_umask, 0), .mask = block_signals()};
    for (int limit = 0; limit < LIMITS; limit++) sys(SYS_prlimit64, 0, limit, NULL, &settings.limits[limit]);
    for (int number = 1; number < NSIG; number++) {
        struct sigaction action;
        if (sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN) settings.ignored |= SIGNAL_BIT(number);
    }
    send_message(socket, &settings, sizeof settings, NULL, 0);
}

static void send_descriptors(int socket) {
    char entries[4096] __attribute__((aligned(8)));
    int folder = sys_own(SYS_openat, AT_FDCWD, "/proc/self/fd", O_RDONLY | O_DIRECTORY);
    for (long size; (size = sys(SYS_getdents64, folder, entries, sizeof entries)) > 0;) {
        for (char *place = entries; place < entries + size; place += ((struct entry *)place)->size) {
            const char *name = ((struct entry *)place)->name;
            int number = atoi(name);
            if (name[0] != '.' && number != folder && number != socket) send_message(socket, &number, sizeof number, &number, 1);
        }
    }
}

static void end_like(pid_t successor) {
    siginfo_t details = {.si_code = CLD_KILLED, .si_status = SIGKILL};
    has_ended(successor, 1);
    receive_message(ask_spare(successor), &details, sizeof details, NULL, 0);
    if (details.si_code != CLD_EXITED) {
        sys(SYS_prlimit64, 0, RLIMIT_CORE, &(struct rlimit){0}, NULL);
        sigaction(details.si_status, &(struct sigaction){.sa_handler = SIG_DFL}, NULL);
        set_mask(0);
        sys(SYS_kill, sys(SYS_getpid), details.si_status);
    }
    sys(SYS_exit_group, details.si_status);
}

/* Hand this process over to a successor.  Return only if it has to start by itself. */
void offer_takeover(int count, char **arguments) {
    if (!shared->interpreter_inode || !can_be_taken_over()) return;
    pid_t successor;
    int socket = ask_spare(0);
    if (send_command(socket, count, arguments) || receive_message(socket, &successor, sizeof successor, NULL, 0) <= 0) {
        sys(SYS_close, socket);
        return;
    }
    send_settings(socket);
    send_descriptors(socket);
    /* The successor continues when the socket closes.  By then no other descriptor may be left here, or a pipe could end late. */
    move_descriptor(socket, TAKEOVER_FD);
    close_all_but(SPARE_FD, TAKEOVER_FD);
    sys(SYS_close, TAKEOVER_FD);
    end_like(successor);
}
