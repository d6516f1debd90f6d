/* Semaphores, mutexes, condition variables and futexes.  A thread that must wait enters a queue under a key, and parks.
 *
 * The functions of C11 reach the real ones without dlsym, which jemalloc cannot allow. */
#include "lockstep.h"

#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <threads.h>

#define ANY_PROCESS -1
#define RETRY (10 * MILLISECOND) /* a lock in shared memory has no common key, and its holder may die */

static int find_waiter(int number) {
    for (int place = 0; place < shared->waiter_count; place++) {
        if (shared->waiters[place].thread == number) return place;
    }
    return -1;
}

static void remove_waiter(int place) {
    shared->waiter_count--;
    memmove(&shared->waiters[place], &shared->waiters[place + 1], (shared->waiter_count - place) * sizeof(struct waiter));
}

/* Return 0 after `wake_key`, or else ETIMEDOUT or EINTR. */
int await_key(int process, uint64_t key, int64_t deadline) {
    struct wait wait = {.deadline = deadline};
    if (shared->waiter_count == MAX_WAITERS) {
        pause_for(RETRY);
        return 0;
    }
    shared->waiters[shared->waiter_count++] = (struct waiter){thread.number, process, key};
    for (;;) {
        int error = wait_once(&wait), place = find_waiter(thread.number);
        if (place < 0) return 0;
        if (!error) continue;
        remove_waiter(place);
        return error;
    }
}

/* Wake the oldest waiters, and return their number. */
int wake_key(int process, uint64_t key, int most) {
    int woken = 0;
    for (int place = 0; is_scheduled() && place < shared->waiter_count && woken < most; place++) {
        if (shared->waiters[place].key != key || shared->waiters[place].process != process) continue;
        report(WOKE, shared->waiters[place].thread, 0);
        remove_waiter(place--);
        woken++;
    }
    return woken;
}

/* Remove the waiters of a process that has ended or called exec.  A thread's entry in `processes` has its process as the parent. */
void forget_waiters(int process) {
    for (int place = shared->waiter_count - 1; place >= 0; place--) {
        int number = shared->waiters[place].thread;
        int is_thread = !shared->processes[number].real && shared->processes[number].parent == process;
        if (number == process || is_thread) remove_waiter(place);
    }
}

/* -- semaphores ---------------------------------------------------------------------------------- */

/* glibc leaves the second half of a semaphore unused.  A number there identifies it in every process that maps it. */
static uint64_t *find_ticket(sem_t *semaphore) { return (uint64_t *)(semaphore + 1) - 1; }

/* Python's own locks are semaphores too.  Only those that processes share have scheduling points. */
static uint64_t *find_sharing(sem_t *semaphore) { return find_ticket(semaphore) - 1; }

static void reach_semaphore_point(enum point_kind kind, sem_t *semaphore) {
    if (*find_sharing(semaphore)) reach_point(kind, "a semaphore");
}

int sem_init(sem_t *semaphore, int is_shared, unsigned value) {
    *find_ticket(semaphore) = 0;
    *find_sharing(semaphore) = is_shared;
    return REAL(sem_init)(semaphore, is_shared, value);
}

int sem_post(sem_t *semaphore) {
    reach_semaphore_point(POINT_UNLOCK, semaphore);
    uint64_t ticket = *find_ticket(semaphore);
    int result = REAL(sem_post)(semaphore);
    if (ticket) wake_key(ANY_PROCESS, ticket, INT_MAX);
    return result;
}

int sem_trywait(sem_t *semaphore) {
    reach_semaphore_point(POINT_LOCK, semaphore);
    return REAL(sem_trywait)(semaphore);
}

static int await_semaphore(sem_t *semaphore, int64_t deadline) {
    reach_semaphore_point(POINT_LOCK, semaphore);
    for (int error = 0; REAL(sem_trywait)(semaphore); error = await_key(ANY_PROCESS, *find_ticket(semaphore), deadline)) {
        if (error) return fail(error);
        if (!*find_ticket(semaphore)) *find_ticket(semaphore) = ++shared->tickets;
    }
    return 0;
}

int sem_wait(sem_t *semaphore) { return is_scheduled() ? await_semaphore(semaphore, NEVER) : REAL(sem_wait)(semaphore); }

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *end) {
    return is_scheduled() ? await_semaphore(semaphore, deadline_at(clock, end)) : REAL(sem_timedwait)(semaphore, end);
}

int sem_timedwait(sem_t *semaphore, const struct timespec *end) { return sem_clockwait(semaphore, CLOCK_REALTIME, end); }

/* -- mutexes ------------------------------------------------------------------------------------- */

int pthread_mutex_lock(pthread_mutex_t *mutex) {
    if (!is_scheduled()) return mtx_lock((mtx_t *)mutex) == thrd_success ? 0 : EINVAL;
    int error;
    while ((error = pthread_mutex_trylock(mutex)) == EBUSY) await_key(self, (uintptr_t)mutex, deadline_after(RETRY));
    return error;
}

int pthread_mutex_unlock(pthread_mutex_t *mutex) {
    if (mtx_unlock((mtx_t *)mutex) != thrd_success) return EPERM;
    wake_key(self, (uintptr_t)mutex, 1);
    return 0;
}

int pthread_rwlock_rdlock(pthread_rwlock_t *lock) {
    int error;
    while ((error = pthread_rwlock_tryrdlock(lock)) == EBUSY) usleep(1000);
    return error;
}

int pthread_rwlock_wrlock(pthread_rwlock_t *lock) {
    int error;
    while ((error = pthread_rwlock_trywrlock(lock)) == EBUSY) usleep(1000);
    return error;
}

/* -- condition variables ------------------------------------------------------------------------- */

static int await_condition(pthread_cond_t *condition, pthread_mutex_t *mutex, int64_t deadline) {
    pthread_mutex_unlock(mutex);
    int error = await_key(self, (uintptr_t)condition, deadline);
    pthread_mutex_lock(mutex);
    return error == ETIMEDOUT ? error : 0;
}

int pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex) {
    return is_scheduled() ? await_condition(condition, mutex, NEVER) : cnd_wait((cnd_t *)condition, (mtx_t *)mutex);
}

int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *end) {
    if (is_scheduled()) return await_condition(condition, mutex, deadline_at(clock, end));
    return cnd_timedwait((cnd_t *)condition, (mtx_t *)mutex, end) == thrd_timedout ? ETIMEDOUT : 0;
}

/* A condition variable does not tell its clock.  The two clocks are decades apart, so the deadline does. */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *end) {
    return pthread_cond_clockwait(condition, mutex, nanoseconds_of(end) > shared->wall / 2 ? CLOCK_REALTIME : CLOCK_MONOTONIC, end);
}

int pthread_cond_signal(pthread_cond_t *condition) {
    wake_key(self, (uintptr_t)condition, 1);
    return cnd_signal((cnd_t *)condition);
}

int pthread_cond_broadcast(pthread_cond_t *condition) {
    wake_key(self, (uintptr_t)condition, INT_MAX);
    return cnd_broadcast((cnd_t *)condition);
}

/* -- futexes, which Rust, C++ and Go use directly ------------------------------------------------ */

long call_futex(uint32_t *word, int operation, uint32_t value, const struct timespec *timeout) {
    int command = operation & FUTEX_CMD_MASK;
    if (command == FUTEX_WAKE || command == FUTEX_WAKE_BITSET) return wake_key(self, (uintptr_t)word, value > INT_MAX ? INT_MAX : value);
    /* A waiter must expect to wake for no reason, so one that is to move to another queue can wake instead. */
    if (command == FUTEX_REQUEUE) return wake_key(self, (uintptr_t)word, INT_MAX);
    if (command != FUTEX_WAIT && command != FUTEX_WAIT_BITSET) {
        note("missing", "this futex operation");
        return fail(ENOSYS);
    }
    if (*word != value) return fail(EAGAIN);
    int64_t deadline = NEVER;
    if (timeout && command == FUTEX_WAIT) deadline = deadline_after(nanoseconds_of(timeout));
    if (timeout && command == FUTEX_WAIT_BITSET) deadline = deadline_at(operation & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC, timeout);
    int retries = !(operation & FUTEX_PRIVATE_FLAG) && deadline > deadline_after(RETRY);
    int error = await_key(self, (uintptr_t)word, retries ? deadline_after(RETRY) : deadline);
    return !error || (retries && error == ETIMEDOUT) ? 0 : fail(error);
}
