/* Programs that use threads, timers and signals.  Each runs in a child of its own, and prints results that do not depend on its speed. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/shm.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <threads.h>
#include <unistd.h>

#define SHOW(value) printf("%s:%d %s = %ld\n", __func__, __LINE__, #value, (long)(value))
#define ERRNO(call) ((call) == -1 ? errno : 0)
#define THREAD(name) static void *name(void *given)
#define WALL CLOCK_REALTIME
#define STEADY CLOCK_MONOTONIC
#define EXPIRES(clock, call) do { struct timespec end = *after(clock, 15); SHOW(call); SHOW(has_passed(clock, end)); } while (0)

static pthread_mutex_t mutex = PTHREAD_ERRORCHECK_MUTEX_INITIALIZER_NP;
static pthread_rwlock_t rwlock = PTHREAD_RWLOCK_INITIALIZER;
static pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
static pthread_spinlock_t spin;
static sem_t ready, proceed;
static _Atomic int count;
static const struct timespec malformed = {0, -1};

static const struct timespec *after(clockid_t clock, long milliseconds) {
    static __thread struct timespec end;
    clock_gettime(clock, &end);
    long nanoseconds = end.tv_nsec + milliseconds * 1000000;
    end = (struct timespec){end.tv_sec + nanoseconds / 1000000000, nanoseconds % 1000000000};
    return &end;
}

static int has_passed(clockid_t clock, struct timespec end) {
    const struct timespec *now = after(clock, 1);
    return now->tv_sec == end.tv_sec ? now->tv_nsec >= end.tv_nsec : now->tv_sec > end.tv_sec;
}

static void nap(void) { usleep(15000); }
static void ignore(int number) {}
static pthread_t start(void *(*function)(void *), long given) { pthread_t id; pthread_create(&id, NULL, function, (void *)given); return id; }
static long join(pthread_t id) { void *result; pthread_join(id, &result); return (long)result; }
static sigset_t block(int number) { sigset_t set; sigemptyset(&set); sigaddset(&set, number); sigprocmask(SIG_BLOCK, &set, NULL); return set; }
static void tick(void) { signal(SIGALRM, ignore); ualarm(3000, 3000); }

THREAD(hold) {
    pthread_mutex_lock(&mutex); pthread_rwlock_wrlock(&rwlock); pthread_spin_lock(&spin);
    sem_post(&ready); sem_wait(&proceed);
    nap(); pthread_mutex_unlock(&mutex);
    nap(); pthread_rwlock_unlock(&rwlock);
    nap(); count++; pthread_spin_unlock(&spin);
    nap();
    return given;
}

static void timed_calls(void) {
    pthread_t holder = start(hold, 0);
    sem_wait(&ready);
    EXPIRES(WALL, pthread_mutex_timedlock(&mutex, &end));
    EXPIRES(STEADY, pthread_mutex_clocklock(&mutex, STEADY, &end));
    EXPIRES(WALL, pthread_rwlock_timedrdlock(&rwlock, &end));
    EXPIRES(WALL, pthread_rwlock_timedwrlock(&rwlock, &end));
    EXPIRES(STEADY, pthread_rwlock_clockrdlock(&rwlock, STEADY, &end));
    EXPIRES(STEADY, pthread_rwlock_clockwrlock(&rwlock, STEADY, &end));
    EXPIRES(WALL, pthread_timedjoin_np(holder, NULL, &end));
    EXPIRES(STEADY, pthread_clockjoin_np(holder, NULL, STEADY, &end));
    EXPIRES(WALL, ERRNO(sem_timedwait(&ready, &end)));
    EXPIRES(STEADY, ERRNO(sem_clockwait(&ready, STEADY, &end)));
    SHOW(pthread_tryjoin_np(holder, NULL));
    SHOW(pthread_mutex_timedlock(&mutex, &malformed));
    SHOW(pthread_mutex_clocklock(&mutex, CLOCK_BOOTTIME, after(STEADY, 1)));
    SHOW(ERRNO(sem_timedwait(&ready, &malformed)));
    sem_post(&proceed);
    SHOW(pthread_mutex_timedlock(&mutex, after(WALL, 60000)));
    SHOW(pthread_rwlock_timedrdlock(&rwlock, after(WALL, 60000)));
    SHOW(pthread_spin_lock(&spin) ?: count);
    SHOW(pthread_timedjoin_np(holder, NULL, after(WALL, 60000)));
    EXPIRES(WALL, pthread_cond_timedwait(&condition, &mutex, &end));
    EXPIRES(STEADY, pthread_cond_clockwait(&condition, &mutex, STEADY, &end));
    SHOW(pthread_cond_timedwait(&condition, &mutex, &(struct timespec){1000, 0}));
    pthread_condattr_t steady;
    pthread_condattr_init(&steady); pthread_condattr_setclock(&steady, STEADY); pthread_cond_init(&condition, &steady);
    EXPIRES(STEADY, pthread_cond_timedwait(&condition, &mutex, &end));
}

static void polling_with_a_mutex(void) {
    start(hold, 0);
    sem_wait(&ready); sem_post(&proceed);
    while (pthread_mutex_trylock(&mutex)) {}
    while (!count) { pthread_mutex_unlock(&mutex); pthread_mutex_lock(&mutex); }
    SHOW(count);
}

static void misuse(void) {
    SHOW(pthread_cond_wait(&condition, &mutex));
    SHOW(pthread_mutex_unlock(&mutex));
    SHOW(pthread_mutex_lock(&mutex) ?: pthread_mutex_lock(&mutex));
    SHOW(pthread_rwlock_wrlock(&rwlock) ?: pthread_rwlock_rdlock(&rwlock));
    SHOW(pthread_join(pthread_self(), NULL));
    pthread_t other = start(hold, 0);
    SHOW(pthread_detach(other) ?: pthread_join(other, NULL));
    SHOW(pthread_barrier_init(&(pthread_barrier_t){0}, NULL, 0));
}

THREAD(abandon) { pthread_mutex_lock(&mutex); sem_post(&ready); nap(); return given; }

static void robust_mutex(void) {
    pthread_mutexattr_t robust;
    pthread_mutexattr_init(&robust); pthread_mutexattr_setrobust(&robust, PTHREAD_MUTEX_ROBUST); pthread_mutex_init(&mutex, &robust);
    start(abandon, 0);
    sem_wait(&ready);
    SHOW(pthread_mutex_lock(&mutex));
}

static pthread_barrier_t barrier;
THREAD(meet) {
    long leads = 0;
    for (int round = 1; round <= 4; round++) {
        count++;
        leads += pthread_barrier_wait(&barrier) == PTHREAD_BARRIER_SERIAL_THREAD;
        if (count < 3 * round) abort();
    }
    return (void *)leads;
}

static void barriers(void) {
    pthread_barrier_init(&barrier, NULL, 3);
    pthread_t first = start(meet, 0), second = start(meet, 0);
    long leads = (long)meet(NULL);
    pthread_barrier_destroy(&barrier);
    memset(&barrier, 0, sizeof barrier);
    SHOW(leads + join(first) + join(second));
}

static void fail_at_first(void) { nap(); if (++count == 1) pthread_exit(NULL); }
THREAD(initialize) { static pthread_once_t once; pthread_once(&once, fail_at_first); return (void *)(long)count; }

static void once(void) {
    pthread_t first = start(initialize, 0), second = start(initialize, 0), third = start(initialize, 0);
    SHOW(join(first) + join(second) + join(third));
}

static void between_processes(void) {
    struct { pthread_mutex_t mutex; pthread_cond_t condition; pthread_barrier_t barrier; int value; } *both;
    both = mmap(NULL, sizeof *both, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    pthread_mutexattr_t a; pthread_mutexattr_init(&a); pthread_mutexattr_setpshared(&a, 1); pthread_mutex_init(&both->mutex, &a);
    pthread_condattr_t b; pthread_condattr_init(&b); pthread_condattr_setpshared(&b, 1); pthread_cond_init(&both->condition, &b);
    pthread_barrierattr_t c; pthread_barrierattr_init(&c); pthread_barrierattr_setpshared(&c, 1); pthread_barrier_init(&both->barrier, &c, 2);
    pthread_mutex_lock(&both->mutex);
    pid_t child = fork();
    pthread_barrier_wait(&both->barrier);
    if (!child) {
        pthread_mutex_lock(&both->mutex); both->value = 7; pthread_cond_signal(&both->condition); pthread_mutex_unlock(&both->mutex);
        _exit(0);
    }
    while (!both->value) pthread_cond_wait(&both->condition, &both->mutex);
    SHOW(both->value);
}

static void unlock(void *given) { SHOW(pthread_mutex_unlock(&mutex)); }
THREAD(wait_forever) {
    int ends[2];
    pthread_cleanup_push(unlock, NULL);
    switch ((long)given) {
    case 0: sleep(1000); break;
    case 1: pipe(ends); read(ends[0], ends, 1); break;
    case 2: poll(NULL, 0, -1); break;
    case 3: sem_wait(&proceed); break;
    case 4: pthread_mutex_lock(&mutex); pthread_cond_wait(&condition, &mutex); break;
    case 5: join(start(wait_forever, 0)); break;
    case 6: pthread_setcanceltype(PTHREAD_CANCEL_ASYNCHRONOUS, NULL); pthread_spin_lock(&spin); pthread_spin_lock(&spin); break;
    case 7: pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, NULL); SHOW(usleep(40000)); break;
    }
    pthread_cleanup_pop(0);
    return given;
}

static void cancellation(void) {
    for (int kind = 0; kind < 8; kind++) {
        pthread_t waiter = start(wait_forever, kind);
        nap();
        SHOW(pthread_cancel(waiter) ?: join(waiter));
    }
}

static void post_later(void *given) { nap(); sem_post(&ready); }
THREAD(leave_value) { pthread_key_t key; pthread_key_create(&key, post_later); pthread_setspecific(key, &ready); return given; }
THREAD(outlive) { nap(); SHOW(given); return given; }

static void endings(void) {
    start(leave_value, 0);
    tick();
    SHOW(ERRNO(sem_wait(&ready)));
    start(outlive, 5);
    pthread_exit(NULL);
}

static void policies(void) {
    pthread_attr_t own;
    pthread_t other;
    pthread_attr_init(&own); pthread_attr_setinheritsched(&own, PTHREAD_EXPLICIT_SCHED); pthread_attr_setschedpolicy(&own, SCHED_OTHER);
    SHOW(pthread_create(&other, &own, outlive, NULL) ?: join(other));
    SHOW(pthread_setschedparam(pthread_self(), SCHED_OTHER, &(struct sched_param){0}));
}

static mtx_t lock;
static cnd_t changed;
static once_flag flag;
static int announce(void *given) { call_once(&flag, nap); mtx_lock(&lock); count++; cnd_broadcast(&changed); mtx_unlock(&lock); return -7; }

static void c11_threads(void) {
    thrd_t other;
    int result;
    mtx_init(&lock, mtx_timed); cnd_init(&changed); mtx_lock(&lock);
    EXPIRES(WALL, cnd_timedwait(&changed, &lock, &end));
    EXPIRES(WALL, mtx_timedlock(&lock, &end));
    EXPIRES(WALL, thrd_sleep(&(struct timespec){0, 15000000}, NULL));
    SHOW(thrd_create(&other, announce, NULL));
    call_once(&flag, nap);
    while (!count) cnd_wait(&changed, &lock);
    SHOW(thrd_join(other, &result) ?: result);
}

static void select_counts_down(void) {
    struct timeval left = {0, 20000};
    tick();
    for (int round = 0; round < 100 && select(0, NULL, NULL, NULL, &left); round++) {}
    SHOW(left.tv_usec);
}

static void signal_files(void) {
    sigset_t user = block(SIGUSR1), timer = block(SIGALRM);
    struct signalfd_siginfo got;
    for (int round = 0; round < 40; round++) close(signalfd(-1, &user, 0));
    int first = signalfd(-1, &user, SFD_NONBLOCK), second = signalfd(-1, &timer, 0);
    kill(getpid(), SIGUSR1);
    ualarm(5000, 0);
    SHOW(ERRNO(read(second, &got, sizeof got)) ?: got.ssi_signo);
    SHOW(ERRNO(read(first, &got, sizeof got)) ?: got.ssi_pid == getpid());
    SHOW(ERRNO(read(first, &got, sizeof got)));
    close(first); kill(getpid(), SIGUSR1); poll(NULL, 0, 0);
    SHOW(sigwaitinfo(&user, NULL));
}

static void keep_value(int number, siginfo_t *details, void *context) { count = details->si_value.sival_int; }

static void posix_timers(void) {
    timer_t timer;
    siginfo_t got;
    struct itimerspec left;
    sigaction(SIGRTMIN, &(struct sigaction){.sa_sigaction = keep_value, .sa_flags = SA_SIGINFO}, NULL);
    SHOW(ERRNO(timer_create(99, NULL, &timer)));
    SHOW(timer_create(STEADY, &(struct sigevent){.sigev_signo = SIGRTMIN, .sigev_value.sival_int = 9}, &timer));
    timer_settime(timer, TIMER_ABSTIME, &(struct itimerspec){.it_value = *after(STEADY, 5)}, NULL);
    while (!count) nap();
    SHOW(count);
    SHOW(timer_gettime(timer, &left) ?: left.it_value.tv_nsec);
    sigset_t set = block(SIGRTMIN);
    timer_settime(timer, 0, &(struct itimerspec){{0, 2000000}, {0, 2000000}}, NULL);
    nap();
    SHOW(ERRNO(sigwaitinfo(&set, &got)) ?: got.si_code);
    SHOW(timer_getoverrun(timer) > 3);
    if (!fork()) exit(SHOW(ERRNO(timer_delete(timer))));
    wait(NULL);
    SHOW(timer_delete(timer) ?: ERRNO(timer_delete(timer)));
    SHOW(system("timeout 0.02 sleep 1000"));
    SHOW(system("timeout 1000 true"));
}

static void removed_segments(void) {
    int first = shmget(IPC_PRIVATE, 8, 0600), *one = shmat(first, NULL, 0);
    *one = 5;
    shmctl(first, IPC_RMID, NULL);
    int second = shmget(IPC_PRIVATE, 8, 0600), *again = shmat(first, NULL, 0);
    SHOW(*again);
    shmdt(one); shmdt(again);
    int third = shmget(IPC_PRIVATE, 8, 0600);
    SHOW(ERRNO((long)shmat(first, NULL, 0)));
    SHOW(shmctl(second, IPC_RMID, NULL) | shmctl(third, IPC_RMID, NULL));
}

THREAD(write_once) { pthread_rwlock_wrlock(&rwlock); count++; pthread_rwlock_unlock(&rwlock); return given; }

static void preferred_writers(void) {
    rwlock = (pthread_rwlock_t)PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
    pthread_rwlock_rdlock(&rwlock);
    EXPIRES(WALL, pthread_rwlock_timedwrlock(&rwlock, &end));
    pthread_t writer = start(write_once, 0);
    for (int round = 0; round < 200 && !pthread_rwlock_tryrdlock(&rwlock); round++) { pthread_rwlock_unlock(&rwlock); nap(); }
    if (!pthread_rwlock_timedrdlock(&rwlock, after(WALL, 15))) exit(!SHOW(count));
    SHOW(pthread_rwlock_unlock(&rwlock) ?: join(writer) ?: pthread_rwlock_rdlock(&rwlock) ?: count);
}

THREAD(call_when_cancelled) {
    pthread_cancel(pthread_self());
    switch ((long)given) {
    case 0: open("/", O_RDONLY); break;
    case 1: close(-1); break;
    case 2: fsync(-1); break;
    case 3: syscall(SYS_nanosleep, &(struct timespec){0, 1000}, NULL); break;
    case 4: shmctl(shmget(IPC_PRIVATE, 8, 0600), IPC_RMID, NULL); break;
    case 5: sem_open("/killpoint-absent", 0); break;
    }
    return given;
}

static void cancellation_points(void) {
    for (int kind = 0; kind < 6; kind++) SHOW(join(start(call_when_cancelled, kind)));
}

static void polling_with_a_rwlock(void) {
    start(write_once, 0);
    while (!count) { pthread_rwlock_rdlock(&rwlock); pthread_rwlock_unlock(&rwlock); }
    SHOW(count);
}

static void overruns(void) {
    timer_t timer, idle;
    siginfo_t got;
    struct signalfd_siginfo record;
    sigset_t set = block(SIGALRM);
    timer_create(WALL, NULL, &idle); timer_create(WALL, NULL, &timer);
    timer_settime(timer, TIMER_ABSTIME, &(struct itimerspec){{0, 2000000}, *after(WALL, 0)}, NULL);
    nap();
    SHOW(ERRNO(sigwaitinfo(&set, &got)) ?: got.si_overrun > 3);
    nap();
    SHOW(ERRNO(read(signalfd(-1, &set, 0), &record, sizeof record)) ?: record.ssi_overrun > 3);
}

int main(void) {
    void (*programs[])(void) = {
        timed_calls, misuse, robust_mutex, barriers, once, between_processes, cancellation, endings, policies, c11_threads,
        polling_with_a_mutex, select_counts_down, signal_files, posix_timers, removed_segments, preferred_writers, cancellation_points,
        overruns, polling_with_a_rwlock, NULL,
    };
    setlinebuf(stdout);
    sem_init(&ready, 0, 0); sem_init(&proceed, 0, 0); pthread_spin_init(&spin, 0);
    for (int index = 0, status; programs[index]; index++) {
        if (!fork()) { programs[index](); exit(0); }
        wait(&status);
        if (status) return 1;
    }
}
