/* Fork and wait for processes, and give them logical ids.  All stay in the real process group of the host, so that one signal ends them. */
#include "lockstep.h"

#include <sys/resource.h>
#include <sys/wait.h>

static __thread struct thread *forked __attribute__((tls_model("initial-exec")));

/* Return the number of the process with a logical id, or -1. */
int find_process(pid_t pid) {
    int process = pid - shared->first_pid;
    return process >= 0 && process < shared->count && shared->processes[process].real ? process : -1;
}

/* Return the real process that the parent of a process waits for. */
pid_t find_waited(int process) { return shared->processes[process].stub ?: shared->processes[process].real; }

/* Number a thread, and open its channel and its poller.  Return -1 on failure. */
int create_thread(struct thread *created, int *scheduler_end) {
    int ends[2];
    if (shared->count == MAX_THREADS || sys(SYS_socketpair, AF_UNIX, SOCK_SEQPACKET, 0, ends)) return fail(EAGAIN);
    *scheduler_end = reserve(ends[0]);
    *created = (struct thread){.number = shared->count, .channel = reserve(ends[1])};
    created->poller = reserve(sys(SYS_epoll_create1, 0));
    if (*scheduler_end < 0 || created->channel < 0 || created->poller < 0) {
        release(*scheduler_end);
        release(created->channel);
        release(created->poller);
        return fail(EAGAIN);
    }
    shared->processes[shared->count++] = (struct process){.parent = self, .group = shared->processes[self].group, .alarm = NEVER};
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
    if (!forked) return;
    forked = NULL;
    self = thread.number;
    thread.is_main = 1;
    await_turn(0);
}

pid_t fork(void) {
    touches++;
    if (!is_scheduled()) return is_app() ? fail(EAGAIN) : REAL(fork)();
    step(STEP_FORK, "");
    struct thread child;
    int scheduler_end;
    if (create_thread(&child, &scheduler_end)) return -1;
    uint64_t mask = block_signals();
    shared->processes[child.number].mask = mask;
    forked = &child;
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

pid_t getppid(void) {
    int parent = is_attached() ? shared->processes[self].parent : -1;
    if (parent < 0) return 1;
    int has_parent = shared->processes[self].stub ? is_alive(parent) : shared->processes[parent].real == sys(SYS_getppid);
    return has_parent ? shared->first_pid + parent : 1;
}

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
pid_t getsid(pid_t pid) { return getpgid(pid); }
int setpgrp(void) { return setpgid(0, 0); }
pid_t setsid(void) { return setpgid(0, 0) ? -1 : getpid(); }

/* -- waiting for children ------------------------------------------------------------------------ */

/* Return the logical id of a child that has ended. */
static pid_t identify(pid_t real, int is_reaped) {
    for (int process = shared->count - 1; process >= 0; process--) {
        if (find_waited(process) != real) continue;
        if (is_reaped) {
            forget_waiters(process);
            shared->processes[process].real = shared->processes[process].stub = 0;
        }
        return shared->first_pid + process;
    }
    return real;
}

/* lockstep.py wakes all threads of the parent when a process ends.  A group stands for any child. */
pid_t wait4(pid_t pid, int *status, int options, struct rusage *usage) {
    if (!is_scheduled()) return sys(SYS_wait4, pid, status, options, usage);
    if (pid > 0 && find_process(pid) < 0) return fail(ECHILD);
    if (usage) memset(usage, 0, sizeof *usage);
    pid_t wanted = pid > 0 ? find_waited(find_process(pid)) : -1;
    struct wait wait = {.deadline = options & WNOHANG ? 0 : NEVER, .restarts = 1};
    for (;;) {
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
        if (sys(SYS_waitid, kind == P_PGID ? P_ALL : kind, id, details, options | WNOHANG, NULL)) return -1;
        if (details->si_pid) break;
        int error = wait_once(&wait);
        if (error) return error == EINTR ? fail(EINTR) : 0;
    }
    details->si_pid = identify(details->si_pid, !(options & WNOWAIT));
    return 0;
}
