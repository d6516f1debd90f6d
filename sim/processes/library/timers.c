/* timerfd.  The program gets the reading end of a pipe, which has a mode of its own.  timers.py has the other end, and the timer's state. */
#include "lockstep.h"

#include <sys/ioctl.h>
#include <sys/timerfd.h>

#define TIMER_MODE (S_ISVTX | 0400)

enum call { CREATE, CREATE_WALL, SET, GET, READ }; /* these must match timers.py */
struct setting { int64_t interval, value, flags; };

/* Return the inode of a timer, or else -1. */
static int64_t find_timer(int file) {
    struct stat status;
    if (sys(SYS_fstat, file, &status)) return -1;
    return is_scheduled() && status.st_mode == (S_IFIFO | TIMER_MODE) ? (int64_t)status.st_ino : fail(EINVAL);
}

int is_timer(int file) {
    int error = errno, result = shared->has_timers && find_timer(file) >= 0;
    errno = error;
    return result;
}

static struct message describe_call(enum call call, int64_t inode) { return (struct message){.kind = TIMER, .first = call, .second = inode, .third = shared->wall}; }

int timerfd_create(int clock, int flags) {
    int has_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_ALARM, ends[2];
    if (!has_wall && clock != CLOCK_MONOTONIC && clock != CLOCK_BOOTTIME && clock != CLOCK_BOOTTIME_ALARM) return fail(EINVAL);
    if (flags & ~(TFD_NONBLOCK | TFD_CLOEXEC)) return fail(EINVAL);
    if (!is_scheduled()) {
        note("missing", "timerfd_create in a thread that the C library has started");
        return fail(ENOSYS);
    }
    if (!can_open_file() || sys_own(SYS_pipe2, ends, flags)) return -1;
    sys(SYS_fchmod, ends[0], TIMER_MODE);
    shared->has_timers = 1;
    struct message message = describe_call(has_wall ? CREATE_WALL : CREATE, find_timer(ends[0]));
    exchange(&message, 0, &ends[1], 1);
    sys(SYS_close, ends[1]);
    return ends[0];
}

/* Replace the setting unless `given` is NULL. */
static int exchange_setting(int file, const struct setting *given, struct itimerspec *previous) {
    int64_t inode = find_timer(file);
    if (inode < 0) return -1;
    struct message message = describe_call(given ? SET : GET, inode);
    if (given) {
        int unread = 0;
        sys(SYS_ioctl, file, FIONREAD, &unread);
        if (unread) sys(SYS_read, file, &(char){0}, 1);
        memcpy(message.payload, given, sizeof *given);
    }
    if (exchange(&message, given ? sizeof *given : 0, NULL, 0) < 0) return fail(-message.first);
    struct setting answer;
    memcpy(&answer, message.payload, sizeof answer);
    if (previous) *previous = (struct itimerspec){to_timespec(answer.interval), to_timespec(answer.value)};
    return 0;
}

int timerfd_settime(int file, int flags, const struct itimerspec *given, struct itimerspec *previous) {
    if (!given) return fail(EFAULT);
    if (flags & ~(TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET) || !is_valid_time(given->it_value) || !is_valid_time(given->it_interval)) return fail(EINVAL);
    return exchange_setting(file, &(struct setting){nanoseconds_of(&given->it_interval), nanoseconds_of(&given->it_value), flags}, previous);
}

int timerfd_gettime(int file, struct itimerspec *result) { return result ? exchange_setting(file, NULL, result) : fail(EFAULT); }

/* Return the number of expirations, or -1.  The caller has just read the byte of the pipe. */
int64_t take_expirations(int file) {
    struct message message = describe_call(READ, find_timer(file));
    return exchange(&message, 0, NULL, 0) < 0 ? fail(-message.first) : message.first;
}
