/* The trapped calls for signals.
 *
 * glibc keeps the signals 32 and 33 for itself.  A static C library and Go use them too, to cancel a thread and to change the user of
 * all threads.  So in these calls they change places with 63 and 64, which such programs cannot use. */
#include "lockstep.h"

#define DISTANCE 31

struct raw_action { void *handler; unsigned long flags; void *restorer; uint64_t mask; };

static struct raw_action actions[NSIG];

static int is_internal(int number) { return number == 32 || number == 33; }

int swap_signal(int number) {
    if (is_internal(number)) return number + DISTANCE;
    return is_internal(number - DISTANCE) ? number - DISTANCE : number;
}

static uint64_t swap_mask(uint64_t mask) {
    uint64_t high = INTERNAL_SIGNALS << DISTANCE;
    return (mask & ~(INTERNAL_SIGNALS | high)) | (mask & INTERNAL_SIGNALS) << DISTANCE | (mask & high) >> DISTANCE;
}

/* signals.c calls this on the program's side. */
static void call_swapped(int number, siginfo_t *details, void *context) {
    details->si_signo = swap_signal(number);
    ((detailed_handler *)actions[number].handler)(details->si_signo, details, context);
}

long set_raw_action(int wanted, const struct raw_action *given, struct raw_action *previous) {
    int number = swap_signal(wanted);
    if (number < 1 || number >= NSIG) return fail(EINVAL);
    struct raw_action earlier = actions[number];
    struct sigaction action = {0}, real = {.sa_sigaction = call_swapped};
    if (given) {
        int has_handler = given->handler != SIG_DFL && given->handler != SIG_IGN;
        action.sa_sigaction = has_handler ? call_swapped : given->handler;
        action.sa_flags = given->flags | SA_SIGINFO;
        *(uint64_t *)&action.sa_mask = swap_mask(given->mask) & ~INTERNAL_SIGNALS;
    }
    if (!is_internal(number) && sigaction(number, given ? &action : NULL, &real)) return -1;
    if (given) actions[number] = *given;
    if (real.sa_sigaction != call_swapped) earlier = (struct raw_action){real.sa_sigaction, real.sa_flags, NULL, swap_mask(*(uint64_t *)&real.sa_mask)};
    if (previous) *previous = earlier;
    return 0;
}

long change_raw_mask(int how, const uint64_t *given, uint64_t *previous, ucontext_t *context) {
    if (given && how != SIG_BLOCK && how != SIG_UNBLOCK && how != SIG_SETMASK) return fail(EINVAL);
    if (change_mask(how, given ? &(uint64_t){swap_mask(*given)} : NULL, previous)) return -1;
    if (previous) *previous = swap_mask(*previous);
    return sys(SYS_rt_sigprocmask, SIG_BLOCK, NULL, &context->uc_sigmask, sizeof(uint64_t)); /* the return from the trap restores that mask */
}
