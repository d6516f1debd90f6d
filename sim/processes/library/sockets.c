/* TCP and UDP.  Such a socket is really one end of a pair of Unix sockets, so that it can be polled, duplicated and inherited.
 * relay.py has the other end and a simulated socket, which it finds by the inode.  Calls that transfer no data are questions to it. */
#include "lockstep.h"

#include <netinet/in.h>
#include <stddef.h>
#include <sys/un.h>

#define TYPE_MASK 0xF
#define BUFFER (FILLER * 3 / 2) /* the kernel doubles it, and a socket is writable while it is at most a quarter full */

static int64_t find_inode(int descriptor) {
    struct stat status;
    return sys(SYS_fstat, descriptor, &status) == 0 && S_ISSOCK(status.st_mode) ? (int64_t)status.st_ino : 0;
}

/* Copy the payload of an answer as getsockname does. */
static void copy_answer(const struct message *answer, void *data, socklen_t *size) {
    if (!data || !size || answer->first < 0) return;
    memcpy(data, answer->payload, *size < answer->second ? *size : answer->second);
    *size = answer->second;
}

/* Return the relay's answer: NOT_SIMULATED, a negative errno, or a result.
 * With `size`, `data` gets the answer's payload.  Without it, `data` is sent, and the low half of `value` is its size. */
int64_t ask_socket(enum report kind, int descriptor, int64_t value, void *data, socklen_t *size) {
    int64_t inode = is_scheduled() ? find_inode(descriptor) : 0;
    if (!inode) return NOT_SIMULATED;
    struct message message = {.kind = kind, .first = inode, .second = value};
    size_t sent = data && !size ? (uint32_t)value : 0;
    if (sent > MAX_PAYLOAD) sent = MAX_PAYLOAD;
    if (sent) memcpy(message.payload, data, sent);
    if (is_netlink(descriptor)) message.first = ask_netlink(descriptor, &message);
    else exchange(&message, sent, NULL, 0);
    copy_answer(&message, data, size);
    return message.first;
}

#define ANSWER_OR(question, otherwise) ({ int64_t answer = (question); answer == NOT_SIMULATED ? (otherwise) : answer < 0 ? fail(-answer) : 0; })

/* Return a new simulated socket.  `origin` is the family for OPEN, and the listener for ACCEPT. */
int open_simulated(enum report kind, int64_t origin, int type, void *address, socklen_t *size) {
    int ends[2], is_stream = (type & TYPE_MASK) == SOCK_STREAM;
    if (!can_open_file()) return -1;
    if (sys_own(SYS_socketpair, AF_UNIX, (type & ~TYPE_MASK) | (is_stream ? SOCK_STREAM : SOCK_SEQPACKET), 0, ends)) return -1;
    for (int end = 0; end < 2; end++) sys(SYS_setsockopt, ends[end], SOL_SOCKET, SO_SNDBUF, &(int){BUFFER}, sizeof(int));
    struct message message = {.kind = kind, .first = kind == ACCEPT ? find_inode(origin) : origin, .second = type & TYPE_MASK};
    message.third = find_inode(ends[0]);
    exclude_socket_from_points(ends[0]);
    int64_t answer = exchange(&message, 0, &ends[1], 1);
    sys(SYS_close, ends[1]);
    copy_answer(&message, address, size);
    if (kind == OPEN) mark_socket(ends[0], 1);
    if (answer >= 0) return ends[0];
    sys(SYS_close, ends[0]);
    return fail(answer == NOT_SIMULATED ? EINVAL : -answer);
}

int socket(int family, int type, int protocol) {
    touches++;
    if (family == AF_UNIX) return sys(SYS_socket, family, type, protocol);
    if (family == AF_NETLINK && is_scheduled()) return open_netlink(type, protocol);
    if (family != AF_INET && family != AF_INET6 && is_app()) note("missing", "a socket of another family than IP and Unix");
    if (!is_scheduled() || (family != AF_INET && family != AF_INET6)) return fail(EAFNOSUPPORT);
    if ((type & TYPE_MASK) != SOCK_STREAM && (type & TYPE_MASK) != SOCK_DGRAM) return fail(EPERM);
    return open_simulated(OPEN, family, type, NULL, NULL);
}

/* Replace /proc/self by /dev at the start of a path, because an address has little room.  Return the new start. */
static char *shorten_root(char *path) { return memcpy(path + strlen("/proc/self") - strlen("/dev"), "/dev", strlen("/dev")); }

/* Write what the host's abstract addresses begin with, and return its size. */
static size_t write_prefix(char *name) { return sprintf(name, "%c%08x", 0, (unsigned)sys(SYS_getpgid, 0)); }

/* Turn the address of a Unix socket into one that only this host has.  Fail as if the real machine's sockets did not exist. */
int locate_socket(const struct sockaddr **address, socklen_t *size, struct sockaddr_storage *buffer) {
    size_t offset = offsetof(struct sockaddr_un, sun_path);
    struct sockaddr_un given = {0}, *located = (struct sockaddr_un *)buffer;
    if (is_zygote() && *size > offset) {
        touches++;
        return fail(ENOENT);
    }
    if (!is_attached() || *size <= offset || *size > sizeof given || (*address)->sa_family != AF_UNIX) return 0;
    memcpy(&given, *address, *size);
    char name[sizeof given.sun_path + 16] = "", room[PATH_MAX];
    size_t length = *size - offset;
    const char *path = name;
    if (given.sun_path[0]) {
        memcpy(name, given.sun_path, length);
        path = locate(name, room);
        if (!is_own(AT_FDCWD, path, CREATES | CHANGES | FOLLOWS)) {
            note("socket", name);
            return fail(ENOENT);
        }
        if (strlen(path) >= sizeof given.sun_path && starts_with(path, IN_ROOT("/"))) path = shorten_root((char *)path);
        length = strlen(path) + 1;
    } else {
        size_t prefix = write_prefix(name);
        memcpy(name + prefix, given.sun_path, length);
        length += prefix;
    }
    if (length > sizeof located->sun_path) return fail(ENAMETOOLONG);
    located->sun_family = AF_UNIX;
    memcpy(located->sun_path, path, length);
    *address = (struct sockaddr *)located;
    *size = offset + length;
    return 0;
}

/* Undo `locate_socket` in an address that a call has written into `room` bytes, and return the call's result. */
int restore_address(int result, struct sockaddr *address, socklen_t *size, socklen_t room) {
    size_t offset = offsetof(struct sockaddr_un, sun_path);
    if (result < 0 || !address || *size <= offset || *size > room || address->sa_family != AF_UNIX) return result;
    char *name = (char *)address + offset, root[32], *prefix = strcpy(root, ROOT_PATH);
    if (*size > offset + strlen("/dev") && starts_with(name, "/dev")) prefix = shorten_root(root);
    size_t length = *name ? strlen(prefix) : write_prefix(prefix);
    if (*size < offset + length || memcmp(name, prefix, length)) return result;
    *size -= length;
    memmove(name, name + length, *size - offset);
    return result;
}

static int get_real_address(long number, int file, struct sockaddr *address, socklen_t *size) {
    socklen_t room = *size;
    return restore_address(sys(number, file, address, size), address, size, room);
}

static int call_with_address(long number, int file, const struct sockaddr *address, socklen_t size) {
    struct sockaddr_storage located;
    return locate_socket(&address, &size, &located) ? -1 : sys(number, file, address, size);
}

int bind(int file, __CONST_SOCKADDR_ARG address, socklen_t size) {
    return ANSWER_OR(ask_socket(BIND, file, size, (void *)address.__sockaddr__, NULL), call_with_address(SYS_bind, file, address.__sockaddr__, size));
}

int listen(int file, int backlog) {
    if (ANSWER_OR(ask_socket(LISTEN, file, backlog, NULL, NULL), sys(SYS_listen, file, backlog))) return -1;
    if (is_marked(file)) discard_token(file);
    mark_socket(file, 0);
    return 0;
}

/* The filler makes the socket unwritable.  The relay reads it when the simulated handshake has ended. */
int connect(int file, __CONST_SOCKADDR_ARG address, socklen_t size) {
    static char filler[FILLER];
    int64_t answer = ask_socket(CONNECT, file, size, (void *)address.__sockaddr__, NULL);
    if (answer == NOT_SIMULATED) return call_with_address(SYS_connect, file, address.__sockaddr__, size);
    if (answer != -EINPROGRESS) return answer ? fail(-answer) : 0;
    discard_token(file);
    sys(SYS_write, file, filler, sizeof filler);
    if (sys(SYS_fcntl, file, F_GETFL) & O_NONBLOCK) return fail(EINPROGRESS);
    struct pollfd entry = {.fd = file, .events = POLLOUT};
    if (poll(&entry, 1, -1) < 0) return -1;
    return connect(file, address, size);
}

int getsockname(int file, __SOCKADDR_ARG address, socklen_t *size) {
    return ANSWER_OR(ask_socket(LOCAL, file, 0, address.__sockaddr__, size), get_real_address(SYS_getsockname, file, address.__sockaddr__, size));
}

int getpeername(int file, __SOCKADDR_ARG address, socklen_t *size) {
    return ANSWER_OR(ask_socket(PEER, file, 0, address.__sockaddr__, size), get_real_address(SYS_getpeername, file, address.__sockaddr__, size));
}

static int64_t pack_option(int level, int name) { return (int64_t)((level & 0x7FFF) << 16 | (name & 0xFFFF)) << 32; }

/* transfers.c reads the timeouts from the real socket. */
static int is_timeout(int level, int name) { return level == SOL_SOCKET && (name == SO_RCVTIMEO || name == SO_SNDTIMEO); }

int setsockopt(int file, int level, int name, const void *value, socklen_t size) {
    int64_t result = is_timeout(level, name) ? NOT_SIMULATED : ask_socket(SET_OPTION, file, pack_option(level, name) | size, (void *)value, NULL);
    return ANSWER_OR(result, sys(SYS_setsockopt, file, level, name, value, size));
}

static int get_real_option(int file, int level, int name, void *value, socklen_t *size) {
    if (sys(SYS_getsockopt, file, level, name, value, size)) return -1;
    struct ucred *peer = value;
    if (is_attached() && level == SOL_SOCKET && name == SO_PEERCRED && *size >= sizeof peer->pid) peer->pid = find_logical_id(peer->pid);
    return 0;
}

int getsockopt(int file, int level, int name, void *value, socklen_t *size) {
    int64_t result = is_timeout(level, name) ? NOT_SIMULATED : ask_socket(GET_OPTION, file, pack_option(level, name), value, size);
    return ANSWER_OR(result, get_real_option(file, level, name, value, size));
}
