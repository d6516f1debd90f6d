/* Raw system calls: the library's own, and those that programs make through `syscall`. */
#include "lockstep.h"

#include <sys/random.h>


long call_kernel(long number, long a, long b, long c, long d, long e, long f) {
#if defined(__x86_64__)
    register long r10 __asm__("r10") = d, r8 __asm__("r8") = e, r9 __asm__("r9") = f;
    long result;
    __asm__ volatile("syscall" : "=a"(result) : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9) : "rcx", "r11", "memory");
#elif defined(__aarch64__)
    register long x8 __asm__("x8") = number, x0 __asm__("x0") = a, x1 __asm__("x1") = b, x2 __asm__("x2") = c;
    register long x3 __asm__("x3") = d, x4 __asm__("x4") = e, x5 __asm__("x5") = f;
    __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4), "r"(x5) : "memory");
    long result = x0;
#else
#error "process hosts need an x86-64 or ARM64 processor"
#endif
    return result < 0 && result > -4096 ? fail(-result) : result;
}

long syscall(long number, ...) {
    long given[6];
    va_list rest;
    va_start(rest, number);
    for (size_t index = 0; index < COUNT(given); index++) given[index] = va_arg(rest, long);
    va_end(rest);
    switch (number) {
    case SYS_getrandom: return getrandom((void *)given[0], given[1], given[2]);
    case SYS_clock_gettime: return clock_gettime(given[0], (struct timespec *)given[1]);
    case SYS_getpid: return getpid();
    case SYS_gettid: return gettid();
    case SYS_kill: return kill(given[0], given[1]);
    case SYS_tgkill: return kill(given[0], given[2]);
    case SYS_statx: return statx(given[0], given[1] ? (const char *)given[1] : "", given[2], given[3], (struct statx *)given[4]);
    case SYS_execve: return execve((const char *)given[0], (char **)given[1], (char **)given[2]);
    case SYS_execveat: return WITHOUT_TRAP(sys(number, given[0], given[1], given[2], given[3], given[4]));
    case SYS_rt_sigprocmask:
        if (given[0] == SIG_BLOCK || given[0] == SIG_UNBLOCK || given[0] == SIG_SETMASK) return change_mask(given[0], (void *)given[1], (void *)given[2]);
        break; /* unwinders test addresses with an invalid operation */
    case SYS_fsync: return fsync(given[0]);
    case SYS_fdatasync: return fdatasync(given[0]);
    case SYS_syncfs: return syncfs(given[0]);
    case SYS_renameat2: return renameat2(given[0], (const char *)given[1], given[2], (const char *)given[3], given[4]);
    case SYS_accept4: return accept4(given[0], (struct sockaddr *)given[1], (socklen_t *)given[2], given[3]);
    case CLOSE_RANGE: return close_unreserved(given[0], given[1], given[2]);
    case PIDFD_SEND_SIGNAL: return fail(ENOSYS);
    case PIDFD_OPEN: return find_process(given[0]) < 0 ? fail(ESRCH) : sys(number, find_waited(find_process(given[0])), given[1]);
    case SYS_futex:
        if (is_scheduled()) return call_futex((uint32_t *)given[0], given[1], given[2], (const struct timespec *)given[3]);
    }
    return call_kernel(number, given[0], given[1], given[2], given[3], given[4], given[5]);
}

int pidfd_open(pid_t pid, unsigned flags) { return syscall(PIDFD_OPEN, pid, flags); }
