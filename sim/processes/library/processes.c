/* Fork and wait for processes, and give them logical ids.  All stay in the real process group of the host, so that one signal ends them. */
#include "lockstep.h"

#include <sys/resource.h>
#include <sys/wait.h>

static __thread struct thread *forked __attribute__((tls_model("initial-exec")));

/* Return the real process that the parent of a process waits for. */
pid_t find_waited(int process) { return shared->processes[process].stub ?: shared->processes[process].real; }

/* Return the logical id for a real one.  As in a container, a process outside the host has the id 0. */
pid_t find_logical_id(pid_t real) {
    if (real <= 0) return real;
    for (int process = shared->count - 1; process >= 0; process--) {
        const struct process *entry = &shared->processes[process];
        if (entry->real == real || entry->stub == real || entry->reaped == real) return shared->first_pid + process;
    }
    return 0;
}

static void mark_reaped(int process) {
    struct process *entry = &shared->processes[process];
    forget_waiters(process);
    entry->reaped = find_waited(process);
    entry->real = entry->stub = 0;
}

/* Return whether a process is a zombie whose real parent is outside the host. */
static int is_ended_orphan(int process) {
    int parent = shared->processes[process].parent;
    if (parent <= 0 || parent == self || is_alive(process)) return 0; /* the first process lives as long as the host */
    char path[32], text[128] = "";
    snprintf(path, sizeof path, "/proc/%d/stat", find_waited(process));
    int file = sys_own(SYS_openat, AT_FDCWD, path, O_RDONLY);
    if (file < 0) return 0;
    sys(SYS_read, file, text, sizeof text - 1);
    sys(SYS_close, file);
    const char *rest = strrchr(text, ')');
    return rest && starts_with(rest, ") Z ") && !find_logical_id(atoi(rest + strlen(") Z ")));
}

/* Return whether a number names a process that has not been reaped.  On a real machine, init reaps an orphan as soon as it ends.
 * Here the fork server keeps the zombie, so that its real id is not reused. */
int has_process(int process) {
    int error = errno;
    if (shared->processes[process].real && is_ended_orphan(process)) mark_reaped(process);
    errno = error;
    return shared->processes[process].real != 0;
}

/* Return the number of the process with a logical id, or -1. */
int find_process(pid_t pid) {
    int process = pid - shared->first_pid;
    return process >= 0 && process < shared->count && has_process(process) ? process : -1;
}

/* Number a thread, and open its channel and its poller.  Return -1 on failure. */
int create_thread(struct thread *created, int *scheduler_end) {
    if (shared->count == MAX_THREADS) return fail(EAGAIN);
    size_t needed = (char *)(shared->processes + shared->count + 1) - (char *)shared;
    if (HOST_OFFSET + needed > shared->largest_file) ask(SHORTAGE, EFBIG, 0);
    int ends[2] = {-1, -1};
    sys_own(SYS_socketpair, AF_UNIX, SOCK_SEQPACKET, 0, ends); /* `reserve` reports a failure */
    *scheduler_end = reserve(ends[0]);
    *created = (struct thread){.number = shared->count, .channel = reserve(ends[1]), .blocked_traps = thread.blocked_traps};
    created->poller = reserve(sys_own(SYS_epoll_create1, 0));
    if (*scheduler_end < 0 || created->channel < 0 || created->poller < 0) {
        release(*scheduler_end);
        release(created->channel);
        release(created->poller);
        return fail(EAGAIN);
    }
    const struct process *own = &shared->processes[self];
    shared->processes[shared->count++] = (struct process){
        .parent = self, .group = own->group, .session = own->session, .limits = own->limits, .started = shared->monotonic, .alarm = NEVER,
    };
    return 0;
}

/* Give a new thread to lockstep.py, and return when it is parked.  `real` is the real id of a new process, or 0. */
void announce(const struct thread *created, int scheduler_end, int process, pid_t real) {
    struct message message = {.kind = STARTED, .first = created->number, .second = process, .third = real};
    shared->processes[created->number].real = real;
    exchange(&message, 0, (int[]){scheduler_end, created->poller}, 2);
}

/* This runs in the child of every fork, before the program's own handlers.  A fork inside the C library gives an unscheduled child. */
void adopt_child(void) {
    thread = forked ? *forked : (struct thread){0};
    release_other_threads();
    resume_call_trap();
    if (!forked) return;
    forked = NULL;
    self = thread.number;
    thread.is_main = 1;
    block_signals();
    await_turn(0);
    unblock_trap();
}

pid_t fork(void) {
    touches++;
    if (!is_scheduled()) return is_app() ? fail(EAGAIN) : REAL(fork)();
    reach_point(POINT_FORK, "");
    struct thread child;
    int scheduler_end;
    if (create_thread(&child, &scheduler_end)) return -1;
    uint64_t mask = block_signals();
    shared->processes[child.number].mask = mask;
    forked = &child;
    unblock_trap();
    pid_t real = REAL(fork)();
    forked = NULL;
    if (real) {
        release(child.channel);
        if (real > 0) announce(&child, scheduler_end, child.number, real);
        release(scheduler_end);
        release(child.poller);
    }
    set_mask(mask);
    return real > 0 ? shared->first_pid + child.number : real;
}

pid_t vfork(void) { return fork(); }

/* -- ids ----------------------------------------------------------------------------------------- */

pid_t getpid(void) {
    touches++;
    return shared->first_pid + self;
}

/* Return the logical id of a process's parent, or 1 if that has ended. */
pid_t find_parent_id(int process) {
    int parent = is_attached() ? shared->processes[process].parent : -1;
    if (parent < 0) return 1;
    int asks_kernel = process == self && !shared->processes[self].stub;
    int has_parent = asks_kernel ? shared->processes[parent].real == sys(SYS_getppid) : is_alive(parent);
    return has_parent ? shared->first_pid + parent : 1;
}

pid_t getppid(void) { return find_parent_id(self); }

pid_t getpgid(pid_t pid) {
    int process = pid ? find_process(pid) : self;
    return process < 0 ? fail(ESRCH) : shared->first_pid + shared->processes[process].group;
}

int setpgid(pid_t pid, pid_t group) {
    int process = pid ? find_process(pid) : self;
    if (process < 0) return fail(ESRCH);
    shared->processes[process].group = group ? group - shared->first_pid : process;
    return 0;
}

pid_t getpgrp(void) { return getpgid(0); }
int setpgrp(void) { return setpgid(0, 0); }

pid_t getsid(pid_t pid) {
    int process = pid ? find_process(pid) : self;
    return process < 0 ? fail(ESRCH) : shared->first_pid + shared->processes[process].session;
}

pid_t setsid(void) {
    shared->processes[self].group = shared->processes[self].session = self;
    return getpid();
}

/* -- waiting for children ------------------------------------------------------------------------ */

/* Return the logical id of a child that has ended. */
static pid_t identify(pid_t real, int is_reaped) {
    for (int process = shared->count - 1; process >= 0; process--) {
        if (find_waited(process) != real) continue;
        if (is_reaped) mark_reaped(process);
        return shared->first_pid + process;
    }
    return real;
}

/* Return the real id of a child in a logical group, if possible one that has ended, or else 0.  The group 0 is the caller's. */
static pid_t choose_in_group(pid_t group) {
    int number = (group ?: getpgrp()) - shared->first_pid;
    pid_t chosen = 0;
    for (int process = 0; process < shared->count; process++) {
        siginfo_t details = {0};
        if (!shared->processes[process].real || shared->processes[process].group != number) continue;
        if (sys(SYS_waitid, P_PID, find_waited(process), &details, WEXITED | WNOHANG | WNOWAIT, NULL)) continue;
        chosen = find_waited(process);
        if (details.si_pid) break;
    }
    return chosen;
}

/* lockstep.py wakes all threads of the parent when a process ends. */
pid_t wait4(pid_t pid, int *status, int options, struct rusage *usage) {
    if (!is_scheduled()) return sys(SYS_wait4, pid, status, options, usage);
    if (pid > 0 && find_process(pid) < 0) return fail(ECHILD);
    if (usage) memset(usage, 0, sizeof *usage);
    pid_t wanted = pid > 0 ? find_waited(find_process(pid)) : -1;
    struct wait wait = {.deadline = options & WNOHANG ? 0 : NEVER, .restarts = 1};
    for (;;) {
        if (pid == 0 || pid < -1) wanted = choose_in_group(-pid);
        if (!wanted) return fail(ECHILD);
        pid_t real = sys(SYS_wait4, wanted, status, options | WNOHANG, NULL);
        if (real) return real < 0 ? -1 : identify(real, 1);
        int error = wait_once(&wait);
        if (error) return error == EINTR ? fail(EINTR) : 0;
    }
}

pid_t waitpid(pid_t pid, int *status, int options) { return wait4(pid, status, options, NULL); }
pid_t wait3(int *status, int options, struct rusage *usage) { return wait4(-1, status, options, usage); }
pid_t wait(int *status) { return wait4(-1, status, 0, NULL); }

int waitid(idtype_t kind, id_t id, siginfo_t *details, int options) {
    if (!is_scheduled()) return sys(SYS_waitid, kind, id, details, options, NULL);
    if (kind == P_PID && find_process(id) < 0) return fail(ECHILD);
    if (kind == P_PID) id = find_waited(find_process(id));
    struct wait wait = {.deadline = options & WNOHANG ? 0 : NEVER, .restarts = 1};
    for (;;) {
        details->si_pid = 0;
        id_t wanted = kind == P_PGID ? (id_t)choose_in_group(id) : id;
        if (kind == P_PGID && !wanted) return fail(ECHILD);
        if (sys(SYS_waitid, kind == P_PGID ? P_PID : kind, wanted, details, options | WNOHANG, NULL)) return -1;
        if (details->si_pid) break;
        int error = wait_once(&wait);
        if (error) return error == EINTR ? fail(EINTR) : 0;
    }
    details->si_pid = identify(details->si_pid, !(options & WNOWAIT));
    return 0;
}
