/* Print the results of calls on System V semaphores and message queues.  No result depends on timing. */
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/msg.h>
#include <sys/sem.h>
#include <sys/wait.h>
#include <unistd.h>

#define SHOW(call) ({ long result = (call); printf("%d: %ld %s\n", __LINE__, result, result < 0 ? strerror(errno) : "ok"); })
#define CHILD(...) ({ pid_t child = fork(); if (!child) { __VA_ARGS__; _exit(0); } child; })

static int set, queue;
static sigjmp_buf escape;
static struct { long type; char text[9000]; } message;

static int change(int number, int amount, int flags) { return semop(set, &(struct sembuf){number, amount, flags}, 1); }
static int value(int number) { return semctl(set, number, GETVAL); }
static void await(int number, int command, int wanted) { while (semctl(set, number, command) != wanted) usleep(1000); }
static int reap(pid_t child) { int status; waitpid(child, &status, 0); return status; }
static void ignore(int number) {}
static void jump(int number) { siglongjmp(escape, 1); }
static void *take(void *unused) { change(0, -1, SEM_UNDO); return NULL; }
static void *receive(void *unused) { msgrcv(queue, &message, 10, 0, 0); return NULL; }
static int post(long type, size_t size, int flags) { message.type = type; return msgsnd(queue, &message, size, flags); }

static int draw(int limit) {
    static unsigned state;
    state = state * 1103515245 + 12345;
    return (state >> 16) % limit;
}

static void check_keys(void) {
    key_t key = 0x4B500000;
    while ((set = semget(key, 3, IPC_CREAT | IPC_EXCL | 0600)) < 0 && errno == EEXIST) key++;
    SHOW(semget(key, 0, 0) == set), SHOW(semget(key, 4, 0)), SHOW(semget(key, 1, IPC_CREAT | IPC_EXCL)), SHOW(semget(IPC_PRIVATE, 0, 0));
    struct semid_ds status;
    SHOW(semctl(set, 0, IPC_STAT, &status)), SHOW(status.sem_nsems), SHOW(status.sem_otime), SHOW(status.sem_perm.mode);
    status.sem_perm.mode = 0604;
    SHOW(semctl(set, 0, IPC_SET, &status)), change(0, 0, 0), semctl(set, 0, IPC_STAT, &status), SHOW(status.sem_otime > 0);
    if (!geteuid()) reap(CHILD(setuid(65534), SHOW(value(0)), SHOW(change(0, 1, 0)), SHOW(semctl(set, 0, IPC_RMID))));
    SHOW(value(3)), SHOW(change(3, 1, 0)), SHOW(semctl(set, 0, SETVAL, 40000)), SHOW(semctl(set, 0, GETALL, NULL));
}

static void check_random_operations(void) {
    for (int round = 0; round < 8; round++) {
        unsigned short values[] = {draw(3), draw(3), 32767 - draw(3)};
        semctl(set, 0, SETALL, values);
        struct sembuf steps[24];
        for (int index = 0; index < 24; index++) steps[index] = (struct sembuf){draw(3), draw(5) - 2, IPC_NOWAIT | draw(2) * SEM_UNDO};
        reap(CHILD(for (int index = 0; index < 22; index++) SHOW(semop(set, steps + index, 1 + index % 3))));
        semctl(set, 0, GETALL, values), SHOW(values[0]), SHOW(values[1]), SHOW(values[2]);
    }
    semctl(set, 0, SETALL, (unsigned short[3]){0});
}

static void check_waits(void) {
    SHOW(semtimedop(set, &(struct sembuf){0, -1}, 1, &(struct timespec){0, 1000000})), SHOW(semctl(set, 0, GETNCNT));
    SHOW(semtimedop(set, &(struct sembuf){0, -1}, 1, &(struct timespec){0}));
    pid_t first = CHILD(change(0, -1, SEM_UNDO), pause());
    await(0, GETNCNT, 1);
    pid_t second = CHILD(change(0, -1, 0));
    await(0, GETNCNT, 2);
    change(0, 1, 0), SHOW(change(0, -1, IPC_NOWAIT)), SHOW(semctl(set, 0, GETPID) == first);
    kill(first, SIGKILL), SHOW(reap(second)), reap(first), SHOW(value(0));

    first = CHILD(change(0, -1, 0)); /* a dead waiter takes nothing */
    await(0, GETNCNT, 1), kill(first, SIGKILL), reap(first), change(0, 1, 0), SHOW(value(0));
    first = CHILD(_exit(change(0, 0, 0))); /* a brief zero is enough */
    await(0, GETZCNT, 1), change(0, -1, 0), change(0, 1, 0), SHOW(reap(first));
    reap(CHILD(change(0, -1, SEM_UNDO), reap(CHILD()), SHOW(value(0)), execl("/bin/true", "true", NULL))), SHOW(value(0));
    reap(CHILD(change(0, -1, SEM_UNDO), semctl(set, 0, SETVAL, 0))), SHOW(value(0));

    pthread_t other;
    pthread_create(&other, NULL, take, NULL), await(0, GETNCNT, 1), change(0, 1, 0), pthread_join(other, NULL), SHOW(value(0));
    for (int jumps = 0; jumps < 2; jumps++) {
        signal(SIGUSR1, jumps ? jump : ignore);
        CHILD(await(0, GETNCNT, 1), kill(getppid(), SIGUSR1));
        if (!sigsetjmp(escape, 1)) SHOW(change(0, -1, 0));
        reap(-1), SHOW(semctl(set, 0, GETNCNT));
    }
    first = CHILD(SHOW(change(0, -1, 0)));
    await(0, GETNCNT, 1), semctl(set, 0, IPC_RMID), reap(first), SHOW(value(0));
}

static void check_queues(void) {
    queue = msgget(IPC_PRIVATE, 0600);
    pthread_t other;
    pthread_create(&other, NULL, receive, NULL), usleep(1000), pthread_cancel(other), pthread_join(other, NULL);
    pid_t child = CHILD(for (int type = 1; type < 6; type++) post(type, 8192, 0));
    for (int count = 0; count < 5; count++) SHOW(msgrcv(queue, &message, 9000, 0, 0)), SHOW(message.type);
    reap(child);
    for (int round = 0; round < 150; round++) {
        memset(message.text, round % 100, sizeof message.text);
        SHOW(post(draw(5), draw(9000), IPC_NOWAIT));
        SHOW(msgrcv(queue, &message, draw(9000), draw(9) - 4, IPC_NOWAIT | draw(2) * MSG_NOERROR | draw(2) * MSG_EXCEPT));
        SHOW(message.type * 100 + message.text[500]);
    }
    struct msqid_ds status;
    msgctl(queue, IPC_STAT, &status), SHOW(status.msg_qnum), SHOW(status.msg_cbytes), SHOW(status.msg_lrpid == getpid());
    status.msg_qbytes = 1;
    SHOW(msgctl(queue, IPC_SET, &status)), SHOW(post(1, 2, IPC_NOWAIT)), SHOW(msgctl(queue, IPC_RMID, NULL)), SHOW(post(1, 0, 0));
}

int main(void) {
    setlinebuf(stdout);
    check_keys(), check_random_operations(), check_waits(), check_queues();
}
