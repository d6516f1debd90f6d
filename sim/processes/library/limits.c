/* Resource limits and priorities.  confine.c allows these calls only with the id 0, because a logical id would name a real process. */
#include "lockstep.h"

#include <sched.h>

#define MOST_OPEN_FILES (1 << 20) /* Linux's `nr_open`, which binds the superuser too */
#define FEW_DESCRIPTORS 16 /* the library may take these from the program, or no leak could be found under a real hard limit of 1,024 */

/* Return 0 if an id names the caller, and else -1. */
static int require_self(pid_t pid, const char *call) {
    if (pid == 0 || pid == getpid() || pid == gettid()) return 0;
    if (find_process(pid) < 0) return fail(ESRCH);
    note("missing", call);
    return fail(EPERM);
}

/* Return the limit that a process sees.  The defaults are those of a service under systemd, without the ones that depend on the memory. */
struct rlimit find_limit(int process, int resource) {
    const struct process *entry = &shared->processes[process];
    if (entry->limits.changed & 1U << resource) return entry->limits.values[resource];
    switch (resource) {
    case RLIMIT_NOFILE: return (struct rlimit){1024, 524288};
    case RLIMIT_STACK: return (struct rlimit){8 << 20, RLIM_INFINITY};
    case RLIMIT_MEMLOCK: return (struct rlimit){8 << 20, 8 << 20};
    case RLIMIT_CORE: return (struct rlimit){0, RLIM_INFINITY};
    case RLIMIT_NICE: case RLIMIT_RTPRIO: return (struct rlimit){0, 0};
    }
    return (struct rlimit){RLIM_INFINITY, RLIM_INFINITY};
}

rlim_t read_real_limit(int resource) {
    struct rlimit real = {0};
    sys(SYS_prlimit64, 0, resource, NULL, &real);
    return real.rlim_max;
}

/* Let the kernel enforce a limit, as far as the real hard limit allows.  That one stays, because the library's own descriptors have high
 * numbers.  Only for processor time does a hard limit have an effect of its own. */
void apply_limit(int resource) {
    struct rlimit wanted = find_limit(self, resource);
    rlim_t hard = read_real_limit(resource);
    if (resource == RLIMIT_NOFILE) wanted.rlim_cur = add_reserved(wanted.rlim_cur);
    if (resource != RLIMIT_CPU || wanted.rlim_max > hard) wanted.rlim_max = hard;
    if (wanted.rlim_cur > hard) wanted.rlim_cur = hard;
    sys(SYS_prlimit64, 0, resource, &wanted, NULL);
}

/* Allow all descriptors until the next `apply_limit`. */
void lift_file_limit(void) {
    rlim_t hard = read_real_limit(RLIMIT_NOFILE);
    sys(SYS_prlimit64, 0, RLIMIT_NOFILE, (&(struct rlimit){hard, hard}), NULL);
}

void apply_default_limits(void) {
    for (int resource = 0; resource < RLIM_NLIMITS; resource++) apply_limit(resource);
}

static int change_limit(int resource, struct rlimit wanted) {
    if (wanted.rlim_cur > wanted.rlim_max) return fail(EINVAL);
    if (wanted.rlim_max > find_limit(self, resource).rlim_max && geteuid() != 0) return fail(EPERM);
    if (resource == RLIMIT_NOFILE && wanted.rlim_max > MOST_OPEN_FILES) return fail(EPERM);
    shared->processes[self].limits.changed |= 1U << resource;
    shared->processes[self].limits.values[resource] = wanted;
    apply_limit(resource);
    return 0;
}

static int exceeds_real_limit(int resource) { return find_limit(self, resource).rlim_cur > read_real_limit(resource); }

static int lacks_descriptors(void) {
    if (exceeds_real_limit(RLIMIT_NOFILE)) return 1;
    return add_reserved(find_limit(self, RLIMIT_NOFILE).rlim_cur) > read_real_limit(RLIMIT_NOFILE) + FEW_DESCRIPTORS;
}

static int is_shortage(int error) {
    switch (error) {
    case ENOSPC: case EDQUOT: case ENFILE: return 1;
    case EFBIG: return exceeds_real_limit(RLIMIT_FSIZE);
    case EMFILE: return lacks_descriptors();
    }
    return 0;
}

/* End the run if an error of the kernel comes from the real machine, before the program can act on it.  See shortages.py. */
void check_shortage(int error) {
    if (is_shortage(error) && is_scheduled()) ask(SHORTAGE, error, 0);
}

/* The kernel shortens a write at the real limit without an error. */
void check_short_write(int file) {
    struct stat status;
    if (shared->largest_file == RLIM_INFINITY || !is_scheduled() || sys(SYS_fstat, file, &status)) return;
    if ((rlim_t)status.st_size == shared->largest_file) check_shortage(EFBIG);
}

/* See `sys_own`. */
long call_above_limit(long number, long a, long b, long c, long d, long e, long f) {
    int error = errno;
    long result = call_unchecked(number, a, b, c, d, e, f);
    if (result < 0 && errno == (number == SYS_dup3 ? EBADF : EMFILE)) {
        errno = error;
        lift_file_limit();
        result = call_unchecked(number, a, b, c, d, e, f);
        apply_limit(RLIMIT_NOFILE);
    }
    if (result < 0) check_shortage(errno);
    return result;
}

int prlimit(pid_t pid, enum __rlimit_resource resource, const struct rlimit *wanted, struct rlimit *previous) {
    if (require_self(pid, "prlimit for another process")) return -1;
    if ((unsigned)resource >= RLIM_NLIMITS) return fail(EINVAL);
    struct rlimit before = find_limit(self, resource);
    if (wanted && change_limit(resource, *wanted)) return -1;
    if (previous) *previous = before;
    return 0;
}
ALIAS(prlimit64, prlimit);

int getrlimit(__rlimit_resource_t resource, struct rlimit *limit) { return prlimit(0, resource, NULL, limit); }
ALIAS(getrlimit64, getrlimit);

int setrlimit(__rlimit_resource_t resource, const struct rlimit *limit) { return prlimit(0, resource, limit, NULL); }
ALIAS(setrlimit64, setrlimit);

int getdtablesize(void) { return find_limit(self, RLIMIT_NOFILE).rlim_cur; }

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

static int ignore_policy(pid_t pid) {
    if (require_self(pid, "a scheduling policy for another process")) return -1;
    note("differs", "scheduling policies have no effect");
    return 0;
}

int sched_setscheduler(pid_t pid, int policy UNUSED, const struct sched_param *priority UNUSED) { return ignore_policy(pid); }
int sched_setparam(pid_t pid, const struct sched_param *priority UNUSED) { return ignore_policy(pid); }
int pthread_setschedparam(pthread_t target UNUSED, int policy UNUSED, const struct sched_param *priority UNUSED) { return ignore_policy(0); }
int pthread_setschedprio(pthread_t target UNUSED, int priority UNUSED) { return ignore_policy(0); }
int pthread_setaffinity_np(pthread_t target UNUSED, size_t size, const cpu_set_t *set) { return sched_setaffinity(0, size, set); }
int pthread_getaffinity_np(pthread_t target UNUSED, size_t size, cpu_set_t *set) { return sched_getaffinity(0, size, set); }

/* With these attributes, pthread_create would make calls that confine.c refuses. */
int pthread_attr_setaffinity_np(pthread_attr_t *attributes UNUSED, size_t size, const cpu_set_t *set) { return sched_setaffinity(0, size, set); }
int pthread_attr_setinheritsched(pthread_attr_t *attributes UNUSED, int source) { return source == PTHREAD_INHERIT_SCHED ? 0 : ignore_policy(0); }
