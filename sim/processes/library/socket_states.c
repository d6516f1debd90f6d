/* The states of a simulated socket that its pair of Unix sockets cannot show: not connected, refused, and the errors of UDP.
 *
 * A socket that may be in such a state is "marked", and the relay is asked before each use.  The mark is an option that has no effect on
 * a Unix socket, so all copies of the descriptor share it.  Listeners and established connections lose it. */
#include "lockstep.h"

#include <sys/epoll.h>

#define MARK SO_DONTROUTE
#define LARGEST_DATAGRAM 65507

void mark_socket(int file, int is_set) { sys(SYS_setsockopt, file, SOL_SOCKET, MARK, &is_set, sizeof is_set); }

int is_marked(int file) {
    int error = errno, is_set = 0;
    sys(SYS_getsockopt, file, SOL_SOCKET, MARK, &is_set, &(socklen_t){sizeof is_set});
    errno = error;
    return is_set;
}

/* Return -1 if Linux would refuse a call, and else 0.  `events` is POLLIN to receive, POLLOUT to send, and 0 to shut down. */
int check_socket(int file, short events) {
    int64_t answer = is_marked(file) ? ask_socket(CHECK, file, events, NULL, NULL) : NOT_SIMULATED;
    if (answer < 0) return 0;
    if (answer & IS_ESTABLISHED) mark_socket(file, 0);
    if (answer & HAS_TOKEN) discard_token(file);
    return answer & ERROR_MASK ? fail(answer & ERROR_MASK) : 0;
}

/* Return whether a socket is for UDP, and `size` bytes do not fit into a datagram. */
int is_too_long(int file, size_t size) {
    int type = 0;
    if (size > LARGEST_DATAGRAM && is_marked(file)) sys(SYS_getsockopt, file, SOL_SOCKET, SO_TYPE, &type, &(socklen_t){sizeof type});
    return type == SOCK_SEQPACKET;
}

/* Read the byte with which the relay has made a socket readable to show an error, or that it is not connected. */
void discard_token(int file) { sys(SYS_recvfrom, file, &(char){0}, 1, MSG_DONTWAIT, NULL, NULL); }

/* Let the relay forget the sender of a datagram that was read without its address. */
void discard_source(int file) {
    if (is_marked(file)) ask_socket(SOURCE, file, 0, NULL, NULL);
}

int shutdown(int file, int how) { return check_socket(file, 0) ? -1 : sys(SYS_shutdown, file, how); }

/* Return those of POLLERR and POLLHUP that the real socket lacks. */
short find_failures(int file) {
    int64_t answer = is_marked(file) ? ask_socket(FAILURES, file, 0, NULL, NULL) : 0;
    return answer > 0 ? answer : 0;
}

/* -- epoll, whose events do not name their descriptor -------------------------------------------- */

static struct interest { int poller, file; uint64_t data; struct interest *next; } *interests;

static void forget_interest(int poller, int file) {
    struct interest **link = &interests;
    while (*link && ((*link)->poller != poller || (*link)->file != file)) link = &(*link)->next;
    struct interest *found = *link;
    if (found) *link = found->next;
    free(found);
}

int epoll_ctl(int poller, int operation, int file, struct epoll_event *event) {
    int result = sys(SYS_epoll_ctl, poller, operation, file, event);
    if (result || !is_scheduled()) return result;
    forget_interest(poller, file);
    if (operation == EPOLL_CTL_DEL || !is_marked(file)) return 0;
    struct interest *added = malloc(sizeof *added);
    if (!added) return fail(ENOMEM);
    *added = (struct interest){poller, file, event->data.u64, interests};
    interests = added;
    return 0;
}

/* Return `find_failures` for the descriptor that was added to an epoll object with `data`. */
short find_failures_in(int poller, uint64_t data) {
    for (const struct interest *each = interests; each; each = each->next) {
        if (each->poller == poller && each->data == data) return find_failures(each->file);
    }
    return 0;
}
