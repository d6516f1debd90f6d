/* Let an app's cycle counter follow virtual time.  On x86-64, the kernel can turn `rdtsc` and `rdtscp` into SIGSEGV.  ARM64 is not covered.
 *
 * The kernel kills a thread that traps without a handler, or while it blocks the signal.  So the program's own action and mask for SIGSEGV
 * are only remembered here, and the trap is suspended for an exec, after which the loader reads the counter. */
#include "lockstep.h"

#include <aio.h>
#include <elf.h>
#include <netdb.h>
#include <sys/auxv.h>
#include <sys/prctl.h>
#include <wordexp.h>

uint64_t trap_mask;
static struct sigaction program_action;

/* This affects the calling thread, and the threads and processes that it then starts. */
void set_cycle_trap(int is_on) {
    if (trap_mask) sys(SYS_prctl, PR_SET_TSC, is_on ? PR_TSC_SIGSEGV : PR_TSC_ENABLE);
}

/* Call this after `block_signals` if the program's code will run. */
void unblock_trap(void) {
    if (trap_mask) sys(SYS_rt_sigprocmask, SIG_UNBLOCK, &trap_mask, NULL, sizeof trap_mask);
}

#ifdef __x86_64__
enum { CAN_TRAP = 1 };
#define RDTSC "\x0f\x31"
#define RDTSCP "\x0f\x01\xf9"

static int is_in_vdso(uintptr_t address) {
    uintptr_t start = getauxval(AT_SYSINFO_EHDR);
    return start && address - start < ((const Elf64_Ehdr *)start)->e_shoff;
}

/* Execute the trapped instruction.  Return 0 if it does not read the counter. */
static int emulate_reading(ucontext_t *context) {
    greg_t *registers = context->uc_mcontext.gregs;
    const char *code = (const char *)registers[REG_RIP];
    int reads_processor = starts_with(code, RDTSCP);
    if (!reads_processor && !starts_with(code, RDTSC)) return 0;
    /* glibc reads the real clock there for itself.  That code repeats its reading at random, which must not advance the counter. */
    uint64_t cycles = is_in_vdso(registers[REG_RIP]) ? WITHOUT_TRAP(__builtin_ia32_rdtsc()) : read_cycles();
    registers[REG_RAX] = (uint32_t)cycles;
    registers[REG_RDX] = cycles >> 32;
    if (reads_processor) registers[REG_RCX] = 0;
    registers[REG_RIP] += strlen(reads_processor ? RDTSCP : RDTSC);
    return 1;
}
#else
enum { CAN_TRAP = 0 };
static int emulate_reading(ucontext_t *context UNUSED) { return 0; }
#endif

/* -- the program's own SIGSEGV, which the JVM uses for null checks and safepoints ---------------- */

static void handle_fault(int number, siginfo_t *details, void *context) {
    if (details->si_code == SI_KERNEL && emulate_reading(context)) return;
    struct sigaction action = program_action;
    if (action.sa_handler == SIG_IGN && details->si_code <= SI_USER) return; /* only a signal that was sent can be ignored */
    if (action.sa_handler == SIG_IGN || action.sa_handler == SIG_DFL) {
        __sigaction(number, &(struct sigaction){.sa_handler = SIG_DFL}, NULL);
        raise(number);
        return;
    }
    if (action.sa_flags & SA_RESETHAND) program_action.sa_handler = SIG_DFL;
    action.sa_sigaction(number, details, context); /* the kernel passes all three arguments even without SA_SIGINFO */
}

static void install_handler(void) {
    struct sigaction action = program_action;
    action.sa_sigaction = handle_fault;
    action.sa_flags = (action.sa_flags & ~SA_RESETHAND) | SA_SIGINFO | SA_NODEFER;
    sigdelset(&action.sa_mask, SIGSEGV);
    __sigaction(SIGSEGV, &action, NULL);
}

void start_cycle_trap(void) {
    if (!CAN_TRAP || !is_app() || sys(SYS_prctl, PR_SET_TSC, PR_TSC_SIGSEGV)) return;
    trap_mask = SIGNAL_BIT(SIGSEGV);
    __sigaction(SIGSEGV, NULL, &program_action);
    install_handler();
    unblock_trap();
}

/* Act as the real `sigaction`, but keep the trap working. */
int set_action(int number, struct sigaction *given, struct sigaction *previous) {
    if (trap_mask && given) sigdelset(&given->sa_mask, SIGSEGV);
    if (!trap_mask || number != SIGSEGV) return __sigaction(number, given, previous);
    if (previous) *previous = program_action;
    if (!given) return 0;
    program_action = *given;
    install_handler();
    return 0;
}

static sighandler_t set_fault_handler(sighandler_t handler, int flags) {
    struct sigaction previous;
    return sigaction(SIGSEGV, &(struct sigaction){.sa_handler = handler, .sa_flags = flags}, &previous) ? SIG_ERR : previous.sa_handler;
}

sighandler_t signal(int number, sighandler_t handler) {
    return number == SIGSEGV ? set_fault_handler(handler, SA_RESTART) : ssignal(number, handler); /* the real function's other name */
}
ALIAS(bsd_signal, signal);

sighandler_t sysv_signal(int number, sighandler_t handler) {
    return number == SIGSEGV ? set_fault_handler(handler, SA_RESETHAND | SA_NODEFER) : REAL(sysv_signal)(number, handler);
}
ALIAS(__sysv_signal, sysv_signal);

/* Act as the system call rt_sigprocmask, but keep the trap working. */
int change_mask(int how, const void *given, void *previous) {
    uint64_t wanted = 0, earlier;
    if (given) memcpy(&wanted, given, sizeof wanted);
    uint64_t allowed = how == SIG_UNBLOCK ? wanted : wanted & ~(INTERNAL_SIGNALS | trap_mask);
    if (sys(SYS_rt_sigprocmask, how, given ? &allowed : NULL, &earlier, sizeof earlier)) return -1;
    if (thread.blocks_trap) earlier |= trap_mask;
    if (previous) memcpy(previous, &earlier, sizeof earlier);
    if (wanted & trap_mask) thread.blocks_trap = how != SIG_UNBLOCK;
    else if (given && how == SIG_SETMASK) thread.blocks_trap = 0;
    return 0;
}

int sigprocmask(int how, const sigset_t *given, sigset_t *previous) { return change_mask(how, given, previous); }
int pthread_sigmask(int how, const sigset_t *given, sigset_t *previous) { return change_mask(how, given, previous) ? errno : 0; }

/* -- calls in which glibc starts a shell, or a thread that blocks all signals and reads the clock - */

int aio_read(struct aiocb *request) { return WITHOUT_TRAP(REAL(aio_read)(request)); }
ALIAS(aio_read64, aio_read);
int aio_write(struct aiocb *request) { return WITHOUT_TRAP(REAL(aio_write)(request)); }
ALIAS(aio_write64, aio_write);
int aio_fsync(int kind, struct aiocb *request) { return WITHOUT_TRAP(REAL(aio_fsync)(kind, request)); }
ALIAS(aio_fsync64, aio_fsync);

int lio_listio(int mode, struct aiocb *const requests[], int count, struct sigevent *event) {
    return WITHOUT_TRAP(REAL(lio_listio)(mode, requests, count, event));
}
ALIAS(lio_listio64, lio_listio);

int getaddrinfo_a(int mode, struct gaicb *requests[], int count, struct sigevent *event) {
    return WITHOUT_TRAP(REAL(getaddrinfo_a)(mode, requests, count, event));
}

int wordexp(const char *text, wordexp_t *words, int flags) { return WITHOUT_TRAP(REAL(wordexp)(text, words, flags)); }
