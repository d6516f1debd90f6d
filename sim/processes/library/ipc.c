/* System V semaphores and message queues.  Real ones would outlive the run, so the package `ipc` keeps them.
 * The arrays and texts of a call are too long for a message, and pass through the host's shared memory. */
#include "lockstep.h"

#include <stddef.h>
#include <sys/msg.h>
#include <sys/sem.h>

#define MAX_OPERATIONS 500 /* Linux's SEMOPM */
#define MAX_TEXT 8192      /* its MSGMAX */
#define IPC_64 0x100       /* some C libraries add it to each command */

/* These must match the package. */
enum kind { SEMGET, SEMCTL, SEMOP, MSGGET, MSGCTL, MSGSND, MSGRCV, RESUME, WITHDRAW };
enum { COUNT_SEMAPHORES = -1, WAITS = -EINPROGRESS };
struct request { int64_t thread, pid, user, arguments[4]; gid_t groups[48]; };
struct reply { int64_t result, size; };

struct call { struct wait wait; int64_t arguments[4], result; const void *input; size_t size; void *output; };

static void send_call(enum kind kind, struct call *call) {
    struct request request = {.thread = thread.number, .pid = getpid(), .user = geteuid()};
    memcpy(request.arguments, call->arguments, sizeof request.arguments);
    for (size_t index = 0, group = getegid(); index < COUNT(request.groups); index++) request.groups[index] = group;
    sys(SYS_getgroups, COUNT(request.groups) - 1, request.groups);
    struct message message = {.kind = IPC, .first = kind, .second = HOST_OFFSET + offsetof(struct host, ipc_data), .third = call->size};
    memcpy(message.payload, &request, sizeof request);
    if (call->size) memcpy(shared->ipc_data, call->input, call->size);
    call->size = 0;
    exchange(&message, sizeof request, &(int){MEMORY_FD}, 1);
    struct reply reply;
    memcpy(&reply, message.payload, sizeof reply);
    call->result = reply.result;
    if (reply.size && call->output) memcpy(call->output, shared->ipc_data, reply.size);
    else if (reply.size) call->result = -EFAULT;
}

/* End a waiting call with EINTR, unless another thread has completed it. */
static void withdraw(void *given) {
    struct call *call = given;
    if (call->result == WAITS) send_call(WITHDRAW, call);
}

/* Linux restarts none of these calls after a handler. */
static void await_result(struct call *call) {
    call->wait.withdraw = withdraw;
    pthread_cleanup_push(withdraw, call);
    while (call->result == WAITS) {
        int error = shared->monotonic < call->wait.deadline ? wait_once(&call->wait) : ETIMEDOUT;
        if (call->result == WAITS) send_call(error ? WITHDRAW : RESUME, call);
        if (call->result == -EINTR && error == ETIMEDOUT) call->result = -EAGAIN;
    }
    pthread_cleanup_pop(0);
}

static int refuse(const char *name) {
    note("missing", name);
    return fail(ENOSYS);
}

static long make_call(const char *name, enum kind kind, enum point_kind point, struct call call) {
    if (!is_scheduled()) return refuse(name);
    if (call.size && !call.input) return fail(EFAULT);
    count_spin(); /* any of these calls can poll */
    reach_point(point, kind < MSGGET ? "a semaphore" : "a message queue");
    send_call(kind, &call);
    if (call.result == WAITS) await_result(&call);
    if (call.result == -ENOSYS) return refuse(name);
    return call.result < 0 ? fail(-call.result) : call.result;
}

/* glibc's function would not find the host's own files by an absolute path. */
key_t ftok(const char *path, int project) {
    struct stat status;
    if (sys(SYS_newfstatat, AT_FDCWD, LOCATED(path), &status, 0)) return -1;
    return (status.st_ino & 0xFFFF) | (status.st_dev & 0xFF) << 16 | (project & 0xFFU) << 24;
}

int semget(key_t key, int count, int flags) { return make_call("semget", SEMGET, POINT_OPEN, (struct call){.arguments = {key, flags, count}}); }

int semctl(int id, int number, int command, ...) {
    va_list rest;
    va_start(rest, command);
    void *argument = va_arg(rest, void *);
    va_end(rest);
    command &= ~IPC_64;
    struct call call = {.arguments = {id, command, number, (int)(intptr_t)argument}, .input = argument, .output = argument};
    if (command == IPC_SET) call.size = sizeof(struct semid_ds);
    if (command == SETALL && is_scheduled()) {
        struct call count = {.arguments = {id, COUNT_SEMAPHORES}};
        send_call(SEMCTL, &count);
        if (count.result < 0) return fail(-count.result);
        call.size = count.result * sizeof(short);
    }
    int changes = call.size || command == SETVAL || command == IPC_RMID;
    return make_call("semctl", SEMCTL, changes ? POINT_WRITE : POINT_READ, call);
}

int semtimedop(int id, struct sembuf *operations, size_t count, const struct timespec *timeout) {
    count = (unsigned)count; /* as in the kernel */
    if (count > MAX_OPERATIONS) return fail(E2BIG);
    if (!count || (timeout && !is_valid_time(*timeout))) return fail(EINVAL);
    struct call call = {.arguments = {id}, .input = operations, .size = count * sizeof *operations};
    call.wait = (struct wait){.deadline = timeout ? deadline_after(nanoseconds_of(timeout)) : NEVER, .is_queued = 1};
    enum point_kind point = call.input && operations->sem_op > 0 ? POINT_UNLOCK : POINT_LOCK;
    return make_call(timeout ? "semtimedop" : "semop", SEMOP, point, call);
}

int semop(int id, struct sembuf *operations, size_t count) { return semtimedop(id, operations, count, NULL); }

int msgget(key_t key, int flags) { return make_call("msgget", MSGGET, POINT_OPEN, (struct call){.arguments = {key, flags}}); }

int msgctl(int id, int command, struct msqid_ds *status) {
    command &= ~IPC_64;
    struct call call = {.arguments = {id, command}, .input = status, .size = command == IPC_SET ? sizeof *status : 0, .output = status};
    return make_call("msgctl", MSGCTL, command == IPC_STAT ? POINT_READ : POINT_WRITE, call);
}

int msgsnd(int id, const void *message, size_t size, int flags) {
    pthread_testcancel();
    if (size > MAX_TEXT) return fail(EINVAL);
    struct call call = {.wait.deadline = NEVER, .arguments = {id, flags}, .input = message, .size = sizeof(long) + size};
    return make_call("msgsnd", MSGSND, POINT_WRITE, call);
}

ssize_t msgrcv(int id, void *message, size_t size, long type, int flags) {
    pthread_testcancel();
    if ((ssize_t)size < 0) return fail(EINVAL);
    return make_call("msgrcv", MSGRCV, POINT_READ, (struct call){.wait.deadline = NEVER, .arguments = {id, flags, size, type}, .output = message});
}
