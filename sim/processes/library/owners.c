/* The owners of descriptors, which Linux sends SIGIO and SIGURG.  The kernel never learns of one: a logical id would name a real process,
 * and the signals would arrive outside any turn.  nginx sets an owner, but does not need the signals. */
#include "lockstep.h"

/* The file's identity shows whether a descriptor has been reused. */
static struct ownership { int file; dev_t device; ino_t inode; struct f_owner_ex owner; struct ownership *next; } *ownerships;

static struct ownership *find_ownership(int file) {
    struct ownership *entry = ownerships;
    while (entry && entry->file != file) entry = entry->next;
    return entry;
}

static int is_caller(struct f_owner_ex owner) {
    if (owner.type == F_OWNER_TID) return owner.pid == gettid();
    return owner.pid == (owner.type == F_OWNER_PGRP ? getpgrp() : getpid());
}

/* These functions copy their arguments, because Python passes unaligned buffers. */
int set_owner(int file, const void *given) {
    struct f_owner_ex owner;
    memcpy(&owner, given, sizeof owner);
    struct stat status;
    if (sys(SYS_fstat, file, &status)) return -1;
    if (owner.pid && !is_caller(owner)) {
        note("missing", "F_SETOWN for another process");
        return fail(EPERM);
    }
    if (owner.pid) note("differs", "SIGIO and SIGURG are never sent");
    struct ownership *entry = find_ownership(file);
    if (!entry) {
        entry = malloc(sizeof *entry);
        if (!entry) return -1;
        entry->next = ownerships;
        ownerships = entry;
    }
    *entry = (struct ownership){file, status.st_dev, status.st_ino, owner, entry->next};
    return 0;
}

int get_owner(int file, void *result) {
    struct stat status;
    if (sys(SYS_fstat, file, &status)) return -1;
    const struct ownership *entry = find_ownership(file);
    int is_current = entry && entry->device == status.st_dev && entry->inode == status.st_ino;
    memcpy(result, is_current ? &entry->owner : &(struct f_owner_ex){0}, sizeof entry->owner);
    return 0;
}

/* In the older calls, a negative id names a process group. */
int set_owner_id(int file, const void *given) {
    pid_t id;
    memcpy(&id, given, sizeof id);
    return set_owner(file, &(struct f_owner_ex){id < 0 ? F_OWNER_PGRP : F_OWNER_PID, labs(id)});
}

int get_owner_id(int file, void *result) {
    struct f_owner_ex owner;
    if (get_owner(file, &owner)) return -1;
    pid_t id = owner.type == F_OWNER_PGRP ? -owner.pid : owner.pid;
    memcpy(result, &id, sizeof id);
    return 0;
}
