/* Start other programs, with this library preloaded again.  start.c continues there. */
#include "lockstep.h"

#include <spawn.h>
#include <sys/wait.h>

#define STATE_SIZE 96
#define OUTPUT_BYTES (1 << 20)

static size_t count_entries(char *const *list) {
    size_t count = 0;
    while (list && list[count]) count++;
    return count;
}

/* Fill `variables`, which has room for three more entries than `given`. */
static void extend(char **variables, char *const *given, char *state, int process, const struct thread *next) {
    snprintf(state, STATE_SIZE, "LOCKSTEP_THREAD=%d %d %d %d %d", process, next->number, next->channel, next->poller, next != &thread);
    *variables++ = state;
    *variables++ = "LD_PRELOAD=" LIBRARY_PATH;
    for (; given && *given; given++) {
        if (!starts_with(*given, "LD_PRELOAD=")) *variables++ = *given;
    }
    *variables = NULL;
}

static void set_inheritable(const struct thread *next, int is_inheritable) {
    int error = errno;
    sys(SYS_fcntl, next->channel, F_SETFD, is_inheritable ? 0 : FD_CLOEXEC);
    sys(SYS_fcntl, next->poller, F_SETFD, is_inheritable ? 0 : FD_CLOEXEC);
    errno = error;
}

/* A static executable keeps the turn until it ends, so its output must fit into the pipe.  ctypes runs ldconfig, which is one. */
static void enlarge_output(int file) {
    int error = errno;
    sys(SYS_fcntl, file, F_SETPIPE_SZ, OUTPUT_BYTES);
    errno = error;
}

int posix_spawn_file_actions_adddup2(posix_spawn_file_actions_t *actions, int file, int target) {
    if (target == STDOUT_FILENO) enlarge_output(file);
    return REAL(posix_spawn_file_actions_adddup2)(actions, file, target);
}

typedef int executor(const char *, char *const[], char *const[]);

static int execute(executor *real, const char *path, char *const arguments[], char *const given[]) {
    if (!is_scheduled()) return real(path, arguments, given);
    char *variables[count_entries(given) + 3], state[STATE_SIZE], room[PATH_MAX];
    extend(variables, given, state, self, &thread);
    set_inheritable(&thread, 1);
    enlarge_output(STDOUT_FILENO);
    real(locate(path, room), arguments, variables);
    set_inheritable(&thread, 0);
    return -1;
}

int execve(const char *path, char *const arguments[], char *const variables[]) { return execute(REAL(execve), path, arguments, variables); }
int execvpe(const char *name, char *const arguments[], char *const variables[]) { return execute(REAL(execvpe), name, arguments, variables); }
int execv(const char *path, char *const arguments[]) { return execve(path, arguments, environ); }
int execvp(const char *name, char *const arguments[]) { return execvpe(name, arguments, environ); }

#define RETURN_EXECUTED(function, path, first)                                                   \
    char *arguments[256] = {(char *)(first)};                                                    \
    va_list rest;                                                                                \
    va_start(rest, first);                                                                       \
    for (size_t index = 1; index < COUNT(arguments) - 1 && arguments[index - 1]; index++) {      \
        arguments[index] = va_arg(rest, char *);                                                 \
    }                                                                                            \
    va_end(rest);                                                                                \
    return function(path, arguments)

int execl(const char *path, const char *first, ...) { RETURN_EXECUTED(execv, path, first); }
int execlp(const char *name, const char *first, ...) { RETURN_EXECUTED(execvp, name, first); }

/* The child stays in the host's real session and process group. */
static int spawn(__typeof__(posix_spawn) *real, pid_t *pid, const char *path, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *given_attributes, char *const arguments[], char *const given[]) {
    touches++;
    if (!is_scheduled()) return is_app() ? EAGAIN : real(pid, path, actions, given_attributes, arguments, given);
    struct thread child;
    int scheduler_end;
    if (create_thread(&child, &scheduler_end)) return errno;
    posix_spawnattr_t attributes = given_attributes ? *given_attributes : (posix_spawnattr_t){0};
    short flags, leaving = POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSID;
    posix_spawnattr_getflags(&attributes, &flags);
    posix_spawnattr_setflags(&attributes, flags & ~leaving);
    if (flags & leaving) shared->processes[child.number].group = child.number;
    char *variables[count_entries(given) + 3], state[STATE_SIZE], room[PATH_MAX];
    extend(variables, given, state, child.number, &child);
    set_inheritable(&child, 1);
    pid_t started;
    int error = real(&started, locate(path, room), actions, &attributes, arguments, variables);
    release(child.channel);
    if (!error) announce(&child, scheduler_end, child.number, started);
    release(scheduler_end);
    release(child.poller);
    if (!error && pid) *pid = shared->first_pid + child.number;
    return error;
}

int posix_spawn(pid_t *pid, const char *path, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
                char *const arguments[], char *const variables[]) {
    return spawn(REAL(posix_spawn), pid, path, actions, attributes, arguments, variables);
}

int posix_spawnp(pid_t *pid, const char *name, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
                 char *const arguments[], char *const variables[]) {
    return spawn(REAL(posix_spawnp), pid, name, actions, attributes, arguments, variables);
}

int system(const char *command) {
    if (!is_scheduled() && !is_app()) return REAL(system)(command);
    if (!command) return 1;
    pid_t child;
    int status = -1, error = posix_spawn(&child, "/bin/sh", NULL, NULL, (char *[]){"sh", "-c", (char *)command, NULL}, environ);
    if (error) return fail(error);
    while (waitpid(child, &status, 0) < 0 && errno == EINTR) {}
    return status;
}

/* The child would run in real time, beside the host.  Python's os.popen does not use this function. */
FILE *popen(const char *command, const char *mode) {
    if (!is_attached() && !is_app()) return REAL(popen)(command, mode);
    note("missing", "popen");
    errno = ENOSYS;
    return NULL;
}
