/* The messages between a thread and lockstep.py. */
#include "lockstep.h"

#include <stddef.h>

#define MAX_DESCRIPTORS 8
#define HEADER offsetof(struct message, payload)

union control { struct cmsghdr header; char bytes[CMSG_SPACE(MAX_DESCRIPTORS * sizeof(int))]; };

int send_message(int socket, const void *data, size_t size, const int *descriptors, int count) {
    union control control = {0};
    struct iovec part = {(void *)data, size};
    struct msghdr header = {.msg_iov = &part, .msg_iovlen = 1};
    if (count) {
        control.header = (struct cmsghdr){.cmsg_len = CMSG_LEN(count * sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        memcpy(control.bytes + CMSG_LEN(0), descriptors, count * sizeof(int));
        header.msg_control = &control;
        header.msg_controllen = CMSG_SPACE(count * sizeof(int));
    }
    long sent;
    while ((sent = sys(SYS_sendmsg, socket, &header, MSG_NOSIGNAL)) < 0 && errno == EINTR) {}
    return sent < 0 ? -1 : 0;
}

ssize_t receive_message(int socket, void *data, size_t size, int *descriptors, int count) {
    union control control = {0};
    struct iovec part = {data, size};
    struct msghdr header = {.msg_iov = &part, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    ssize_t received;
    while ((received = sys(SYS_recvmsg, socket, &header, 0)) < 0 && errno == EINTR) {}
    if (count) memcpy(descriptors, control.bytes + CMSG_LEN(0), count * sizeof(int));
    return received;
}

/* Send a report that gets no answer. */
void report(enum report kind, int64_t first, int64_t second) {
    int error = errno;
    int64_t header[4] = {kind, first, second, 0};
    send_message(thread.channel, header, sizeof header, NULL, 0);
    errno = error;
}

/* Send a message with `size` bytes of payload, and replace it with the answer.  Return the answer's first number.
 *
 * The end of the channel means that the run is over.  The host has a process group of its own, which then ends without any cleanup. */
int64_t exchange(struct message *message, size_t size, const int *descriptors, int count) {
    int error = errno;
    send_message(thread.channel, message, HEADER + size, descriptors, count);
    if (receive_message(thread.channel, message, sizeof *message, NULL, 0) <= 0) sys(SYS_kill, 0, SIGKILL);
    errno = error;
    return message->first;
}

int64_t ask(enum report kind, int64_t first, int64_t second) {
    struct message message = {.kind = kind, .first = first, .second = second};
    return exchange(&message, 0, NULL, 0);
}

/* Write a record for notes.py. */
void note(const char *kind, const char *text) {
    touches++;
    if (!is_attached()) return;
    int error = errno;
    char record[PATH_MAX];
    int size = snprintf(record, sizeof record, "%.16s %.4000s", kind, text);
    ssize_t written UNUSED = write(NOTES_FD, record, size + 1);
    errno = error;
}
