/* Keep the library's descriptors away from the program, which may close all that it does not know. */
#include "lockstep.h"

#include <spawn.h>
#include <sys/file.h>
#include <sys/ioctl.h>

#define MAX_RESERVED 65536
#define LONGEST_RETRY (50 * MILLISECOND)

enum owner { NO_OWNER, OF_THREAD, OF_HOST };

static char reserved[MAX_RESERVED];
static int lowest = MAX_RESERVED, highest;

/* The real hard limit never changes, so all processes of a host agree. */
int has_high_descriptors(void) {
    static rlim_t hard;
    if (!hard) hard = read_real_limit(RLIMIT_NOFILE);
    return hard >= ROOMY_LIMIT;
}

static void mark_reserved(int descriptor, enum owner owner) {
    reserved[descriptor] = owner;
    if (descriptor < lowest) lowest = descriptor;
    if (descriptor > highest) highest = descriptor;
}

int is_reserved(int descriptor) { return descriptor >= lowest && descriptor <= highest && reserved[descriptor]; }

/* Return the real limit below which the program has `limit` numbers for itself. */
rlim_t add_reserved(rlim_t limit) {
    for (int descriptor = lowest; descriptor <= highest && (rlim_t)descriptor < limit; descriptor++) {
        if (reserved[descriptor]) limit++;
    }
    return limit;
}

/* Return whether the program is below its limit, and else set errno.  Call it before `sys_own` creates a pair with one end for the program. */
int can_open_file(void) {
    int file = sys(SYS_dup, ROOT_FD);
    return file >= 0 && sys(SYS_close, file) == 0;
}

/* Move a descriptor above those that the program usually has, as far as the real limit allows.  Return its new number, or -1. */
int reserve(int descriptor) {
    int moved = -1;
    lift_file_limit();
    for (int first = FIRST_THREAD_FD; moved < 0 && first > STDERR_FILENO; first = first * 2 / 3) {
        moved = call_unchecked(SYS_fcntl, descriptor, F_DUPFD_CLOEXEC, first, 0, 0, 0);
    }
    sys(SYS_close, descriptor);
    int is_moved = moved >= 0 && moved < MAX_RESERVED;
    if (is_moved) mark_reserved(moved, OF_THREAD);
    apply_limit(RLIMIT_NOFILE);
    if (!is_moved && is_scheduled()) ask(SHORTAGE, EMFILE, 0);
    return is_moved ? moved : fail(EMFILE);
}

void keep_host_descriptor(int descriptor) { mark_reserved(descriptor, OF_HOST); }

void move_descriptor(int descriptor, int target) {
    if (descriptor == target) return;
    if (sys_own(SYS_dup3, descriptor, target, 0) < 0) {
        perror("cannot move a descriptor; raise the limit on open files");
        _exit(1);
    }
    sys(SYS_close, descriptor);
}

/* Reserve the channel and the poller that this thread has brought from another program. */
void keep_thread_descriptors(void) {
    mark_reserved(thread.channel, OF_THREAD);
    mark_reserved(thread.poller, OF_THREAD);
    apply_limit(RLIMIT_NOFILE);
    sys(SYS_fcntl, thread.channel, F_SETFD, FD_CLOEXEC);
    sys(SYS_fcntl, thread.poller, F_SETFD, FD_CLOEXEC);
}

void release(int descriptor) {
    if (!is_reserved(descriptor)) return;
    int has_raised_limit = (rlim_t)descriptor < add_reserved(find_limit(self, RLIMIT_NOFILE).rlim_cur);
    reserved[descriptor] = NO_OWNER;
    sys(SYS_close, descriptor);
    if (has_raised_limit) apply_limit(RLIMIT_NOFILE);
}

void release_other_threads(void) {
    for (int descriptor = lowest; descriptor <= highest; descriptor++) {
        if (reserved[descriptor] != OF_THREAD) continue;
        if (descriptor != thread.channel && descriptor != thread.poller) release(descriptor);
    }
}

int close(int descriptor) {
    pthread_testcancel();
    reach_file_point(POINT_CLOSE, descriptor);
    if (is_reserved(descriptor)) return fail(EBADF);
    thread.readings = thread.lockings = 0; /* see `count_reading` */
    record_close(descriptor);
    return sys(SYS_close, descriptor);
}

/* These are replaced only so that `check_shortage` sees their errors. */
int dup(int source) { return sys(SYS_dup, source); }
int pipe2(int ends[2], int flags) { return sys(SYS_pipe2, ends, flags); }
int pipe(int ends[2]) { return pipe2(ends, 0); }
int eventfd(unsigned value, int flags) { return sys(SYS_eventfd2, value, flags); }
int epoll_create1(int flags) { return sys(SYS_epoll_create1, flags); }
int epoll_create(int size) { return size > 0 ? sys(SYS_epoll_create1, 0) : fail(EINVAL); }
int memfd_create(const char *name, unsigned flags) { return sys(SYS_memfd_create, name, flags); }
int socketpair(int family, int type, int protocol, int ends[2]) { return sys(SYS_socketpair, family, type, protocol, ends); }

int dup3(int source, int target, int flags) {
    if (is_reserved(target)) return fail(EBADF);
    record_close(target);
    return sys(SYS_dup3, source, target, flags);
}

int dup2(int source, int target) {
    if (source != target) return dup3(source, target, 0);
    return sys(SYS_fcntl, source, F_GETFD) < 0 ? -1 : target;
}

int close_unreserved(unsigned first, unsigned last, int flags) {
    for (unsigned descriptor = first; descriptor <= last && descriptor <= (unsigned)highest; descriptor++) {
        if (!is_reserved(descriptor)) continue;
        if (descriptor > first && sys(CLOSE_RANGE, first, descriptor - 1, flags)) return -1;
        first = descriptor + 1;
    }
    return first <= last ? sys(CLOSE_RANGE, first, last, flags) : 0;
}

int close_range(unsigned first, unsigned last, int flags) { return close_unreserved(first, last, flags); }

void closefrom(int first) {
    if (close_unreserved(first, ~0U, 0) == 0) return;
    for (int descriptor = first; descriptor < MAX_RESERVED; descriptor++) WITHOUT_CANCEL(close(descriptor));
}

int posix_spawn_file_actions_addclosefrom_np(posix_spawn_file_actions_t *actions, int first) {
    int error = 0;
    for (int descriptor = first; descriptor < MEMORY_FD && !error; descriptor++) {
        if (is_reserved(descriptor)) continue;
        if (sys(SYS_fcntl, descriptor, F_GETFD) >= 0) error = posix_spawn_file_actions_addclose(actions, descriptor);
    }
    return error;
}

/* Nothing reports the release of a file's lock, so a waiter tries again after longer and longer times. */
static int await_file_lock(long call, int file, long operation, void *argument) {
    struct wait wait = {.restarts = 1};
    for (int64_t delay = MILLISECOND;; delay = delay < LONGEST_RETRY ? 2 * delay : delay) {
        int result = sys(call, file, operation, argument);
        if (result == 0 || (errno != EAGAIN && errno != EACCES)) return result;
        wait.deadline = deadline_after(delay);
        if (wait_once(&wait)) return fail(EINTR);
    }
}

int flock(int file, int operation) {
    reach_file_point(operation & LOCK_UN ? POINT_UNLOCK : POINT_LOCK, file);
    if (!is_scheduled() || operation & LOCK_NB) return sys(SYS_flock, file, operation);
    return await_file_lock(SYS_flock, file, operation | LOCK_NB, NULL);
}

static int find_lock(int file, int command, struct flock *region) {
    if (sys(SYS_fcntl, file, command, region)) return -1;
    if (region->l_type != F_UNLCK) region->l_pid = find_logical_id(region->l_pid);
    return 0;
}

int fcntl(int file, int command, ...) {
    va_list arguments;
    va_start(arguments, command);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (is_reserved(file)) return fail(EBADF);
    pid_t owner = (intptr_t)argument;
    if (command == F_SETOWN) return set_owner_id(file, &owner);
    if (command == F_GETOWN) return get_owner_id(file, &owner) ?: owner;
    if (command == F_SETOWN_EX) return argument ? set_owner(file, argument) : fail(EFAULT);
    if (command == F_GETOWN_EX) return argument ? get_owner(file, argument) : fail(EFAULT);
    if (!is_scheduled()) return sys(SYS_fcntl, file, command, argument);
    reach_fcntl_point(file, command, argument);
    if (command == F_SETLKW) return await_file_lock(SYS_fcntl, file, F_SETLK, argument);
    if (command == F_OFD_SETLKW) return await_file_lock(SYS_fcntl, file, F_OFD_SETLK, argument);
    if (command == F_GETLK || command == F_OFD_GETLK) return find_lock(file, command, argument);
    return sys(SYS_fcntl, file, command, argument);
}
ALIAS(fcntl64, fcntl);

int ioctl(int file, unsigned long request, ...) {
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (request == FIOSETOWN || request == SIOCSPGRP) return argument ? set_owner_id(file, argument) : fail(EFAULT);
    if (request == FIOGETOWN || request == SIOCGPGRP) return argument ? get_owner_id(file, argument) : fail(EFAULT);
    if (is_interface_request(request)) return answer_interface_request(request, argument);
    return sys(SYS_ioctl, file, request, argument);
}

int lockf(int file, int command, off_t length) {
    if (command == F_TLOCK || command == F_ULOCK) reach_file_point(command == F_ULOCK ? POINT_UNLOCK : POINT_LOCK, file);
    if (command != F_LOCK) return REAL(lockf)(file, command, length);
    struct flock region = {.l_type = F_WRLCK, .l_whence = SEEK_CUR, .l_len = length};
    return fcntl(file, F_SETLKW, &region);
}
ALIAS(lockf64, lockf);
