/* Resource limits and priorities.  confine.c allows these calls only with the id 0, because a logical id would name a real process. */
#include "lockstep.h"

#include <sched.h>
#include <sys/resource.h>

/* Return 0 if an id names the caller, and else -1. */
static int require_self(pid_t pid, const char *call) {
    if (pid == 0 || pid == getpid() || pid == gettid()) return 0;
    if (find_process(pid) < 0) return fail(ESRCH);
    note("missing", call);
    return fail(EPERM);
}

/* The library's own descriptors have high numbers.  So the real hard limit stays, and a lower one is only recorded. */
static int limit_files(const struct rlimit *wanted, struct rlimit *previous) {
    struct process *process = &shared->processes[self];
    struct rlimit real;
    sys(SYS_prlimit64, 0, RLIMIT_NOFILE, NULL, &real);
    struct rlimit shown = {real.rlim_cur, real.rlim_max - process->hidden_files};
    if (wanted) {
        if (wanted->rlim_cur > wanted->rlim_max) return fail(EINVAL);
        if (wanted->rlim_max > shown.rlim_max && geteuid() != 0) return fail(EPERM);
        real.rlim_cur = wanted->rlim_cur;
        if (wanted->rlim_max > real.rlim_max) real.rlim_max = wanted->rlim_max;
        if (sys(SYS_prlimit64, 0, RLIMIT_NOFILE, &real, NULL)) return -1;
        process->hidden_files = real.rlim_max - wanted->rlim_max;
    }
    if (previous) *previous = shown;
    return 0;
}

/* Make a system call that creates one of the library's descriptors, even above the program's soft limit. */
long call_above_limit(long number, long a, long b, long c) {
    long result = sys(number, a, b, c);
    struct rlimit limit;
    if (result >= 0 || sys(SYS_prlimit64, 0, RLIMIT_NOFILE, NULL, &limit)) return result;
    sys(SYS_prlimit64, 0, RLIMIT_NOFILE, (&(struct rlimit){limit.rlim_max, limit.rlim_max}), NULL);
    result = sys(number, a, b, c);
    sys(SYS_prlimit64, 0, RLIMIT_NOFILE, &limit, NULL);
    return result;
}

int prlimit(pid_t pid, enum __rlimit_resource resource, const struct rlimit *wanted, struct rlimit *previous) {
    if (require_self(pid, "prlimit for another process")) return -1;
    if (resource == RLIMIT_NOFILE && is_attached()) return limit_files(wanted, previous);
    return sys(SYS_prlimit64, 0, resource, wanted, previous);
}
ALIAS(prlimit64, prlimit);

int getrlimit(__rlimit_resource_t resource, struct rlimit *limit) { return prlimit(0, resource, NULL, limit); }
ALIAS(getrlimit64, getrlimit);

int setrlimit(__rlimit_resource_t resource, const struct rlimit *limit) { return prlimit(0, resource, limit, NULL); }
ALIAS(setrlimit64, setrlimit);

int getpriority(__priority_which_t kind, id_t id) {
    if (kind != PRIO_PROCESS || id == 0 || (pid_t)id == gettid()) return REAL(getpriority)(PRIO_PROCESS, 0);
    int process = find_process(id);
    return process < 0 ? fail(ESRCH) : REAL(getpriority)(PRIO_PROCESS, shared->processes[process].real);
}

/* A group or a user stands for the caller, because the real ones have other processes too. */
int setpriority(__priority_which_t kind UNUSED, id_t id, int priority) {
    return require_self(id, "setpriority for another process") ? -1 : sys(SYS_setpriority, PRIO_PROCESS, 0, priority);
}

/* The host's processors are not those of the real machine, and only one thread runs. */
int sched_setaffinity(pid_t pid, size_t size UNUSED, const cpu_set_t *set UNUSED) {
    if (pid && pid != gettid() && find_process(pid) < 0) return fail(ESRCH);
    note("differs", "sched_setaffinity has no effect");
    return 0;
}
