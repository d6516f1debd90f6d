/* Keep the two signals deliverable through which the kernel reports a trap: SIGSEGV for cycles.c, and SIGSYS for traps.c.
 *
 * The kernel kills a thread that traps without a handler, or while it blocks the signal.  So the program's own actions and masks for them
 * are only remembered here.  The JVM uses SIGSEGV for null checks and safepoints, and Go for its panics. */
#include "lockstep.h"

uint64_t trap_mask;

static struct sigaction *find_program_action(int number) {
    static struct sigaction for_faults, for_calls;
    return number == SIGSEGV ? &for_faults : &for_calls;
}

/* Call this after `block_signals` if the program's code will run. */
void unblock_trap(void) {
    if (trap_mask) sys(SYS_rt_sigprocmask, SIG_UNBLOCK, &trap_mask, NULL, sizeof trap_mask);
}

/* Answer a trap, or apply the program's default action.  Return the program's handler if that has to run instead.
 * This is not inlined, so that the compiler cannot take the address of errno on the program's side. */
__attribute__((noinline)) static detailed_handler *answer_signal(int number, siginfo_t *details, ucontext_t *context) {
    if (number == SIGSEGV ? emulate_reading(details, context) : answer_trap(details, context)) return NULL;
    struct sigaction *kept = find_program_action(number), action = *kept;
    if (action.sa_handler == SIG_IGN && details->si_code <= SI_USER) return NULL; /* only a signal that was sent can be ignored */
    if (action.sa_handler == SIG_IGN || action.sa_handler == SIG_DFL) {
        __sigaction(number, &(struct sigaction){.sa_handler = SIG_DFL}, NULL);
        raise(number);
        return NULL;
    }
    if (action.sa_flags & SA_RESETHAND) kept->sa_handler = SIG_DFL;
    return action.sa_sigaction; /* the kernel passes all three arguments even without SA_SIGINFO */
}

CHANGES_SIDES static void handle_signal(int number, siginfo_t *details, void *context) {
    enum side side = change_side(LIBRARY, context);
    detailed_handler *handler = answer_signal(number, details, context);
    change_side(side, context);
    if (handler) handler(number, details, context);
}

static void install_handler(int number) {
    struct sigaction action = *find_program_action(number);
    /* The answer to a call must run with the program's mask, and needs more stack than a goroutine has. */
    if (number == SIGSYS) action = (struct sigaction){.sa_flags = SA_ONSTACK};
    action.sa_sigaction = handle_signal;
    action.sa_flags = (action.sa_flags & ~SA_RESETHAND) | SA_SIGINFO | SA_NODEFER;
    *(uint64_t *)&action.sa_mask &= ~trap_mask;
    __sigaction(number, &action, NULL);
}

void claim_signal(int number) {
    trap_mask |= SIGNAL_BIT(number);
    __sigaction(number, NULL, find_program_action(number));
    install_handler(number);
    unblock_trap();
}

/* Act as the real `sigaction`, but keep the traps working. */
int set_action(int number, struct sigaction *given, struct sigaction *previous) {
    if (given) *(uint64_t *)&given->sa_mask &= ~trap_mask;
    if (!(trap_mask & SIGNAL_BIT(number))) return __sigaction(number, given, previous);
    if (previous) *previous = *find_program_action(number);
    if (!given) return 0;
    *find_program_action(number) = *given;
    install_handler(number);
    return 0;
}

static int may_trap(int number) { return number == SIGSEGV || number == SIGSYS; }

static sighandler_t set_handler(int number, sighandler_t handler, int flags) {
    struct sigaction previous;
    return sigaction(number, &(struct sigaction){.sa_handler = handler, .sa_flags = flags}, &previous) ? SIG_ERR : previous.sa_handler;
}

sighandler_t signal(int number, sighandler_t handler) {
    return may_trap(number) ? set_handler(number, handler, SA_RESTART) : ssignal(number, handler); /* the real function's other name */
}
ALIAS(bsd_signal, signal);

sighandler_t sysv_signal(int number, sighandler_t handler) {
    return may_trap(number) ? set_handler(number, handler, SA_RESETHAND | SA_NODEFER) : REAL(sysv_signal)(number, handler);
}
ALIAS(__sysv_signal, sysv_signal);

/* Act as the system call rt_sigprocmask, but keep the traps working. */
int change_mask(int how, const void *given, void *previous) {
    uint64_t wanted = 0, earlier;
    if (given) memcpy(&wanted, given, sizeof wanted);
    uint64_t allowed = how == SIG_UNBLOCK ? wanted : wanted & ~(INTERNAL_SIGNALS | trap_mask);
    if (sys(SYS_rt_sigprocmask, how, given ? &allowed : NULL, &earlier, sizeof earlier)) return -1;
    earlier |= thread.blocked_traps;
    if (previous) memcpy(previous, &earlier, sizeof earlier);
    if (given && how == SIG_SETMASK) thread.blocked_traps = 0;
    if (how == SIG_UNBLOCK) thread.blocked_traps &= ~wanted;
    else thread.blocked_traps |= wanted & trap_mask;
    return 0;
}

int sigprocmask(int how, const sigset_t *given, sigset_t *previous) { return change_mask(how, given, previous); }
int pthread_sigmask(int how, const sigset_t *given, sigset_t *previous) { return change_mask(how, given, previous) ? errno : 0; }
