/* The functions of the C library that look up a path without the calls in files.c. */
#include "lockstep.h"

#include <spawn.h>
#include <sys/inotify.h>

int inotify_add_watch(int watcher, const char *path, uint32_t events) { return sys(SYS_inotify_add_watch, watcher, LOCATED(path), events); }

int euidaccess(const char *path, int mode) { return faccessat(AT_FDCWD, path, mode, AT_EACCESS); }
ALIAS(eaccess, euidaccess);

long pathconf(const char *path, int name) { return REAL(pathconf)(LOCATED(path), name); }

char *canonicalize_file_name(const char *path) { return realpath(path, NULL); }

char *get_current_dir_name(void) { return getcwd(NULL, 0); }

/* The real function resets the stream on /dev/null.  The file that the replaced fopen has opened then takes that descriptor. */
FILE *freopen(const char *path, const char *mode, FILE *stream) {
    if (!path || !is_app()) return REAL(freopen)(path, mode, stream);
    fflush(stream);
    FILE *opened = fopen(path, mode);
    if (!opened) return NULL;
    stream = REAL(freopen)("/dev/null", (char[]){*mode, strchr(mode, '+') ? '+' : 0, 0}, stream);
    if (stream) dup3(fileno(opened), fileno(stream), strchr(mode, 'e') ? O_CLOEXEC : 0);
    fclose(opened);
    return stream;
}
ALIAS(freopen64, freopen);

int posix_spawn_file_actions_addopen(posix_spawn_file_actions_t *actions, int file, const char *path, int flags, mode_t mode) {
    return REAL(posix_spawn_file_actions_addopen)(actions, file, LOCATED(path), flags, mode);
}

int posix_spawn_file_actions_addchdir_np(posix_spawn_file_actions_t *actions, const char *path) {
    return REAL(posix_spawn_file_actions_addchdir_np)(actions, LOCATED(path));
}
