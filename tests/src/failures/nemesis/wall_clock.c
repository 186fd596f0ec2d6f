// Sets the wall clock of one process off by the seconds in the file that WALL_CLOCK names.
// libfaketime would leave the kernel's receive times as they are, which a real step of the clock does not.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *offset;
static int (*real_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void begin(void) {
    real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    offset = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, open(getenv("WALL_CLOCK"), O_RDONLY), 0);
    if (offset == MAP_FAILED) abort();
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!offset) return syscall(SYS_clock_gettime, clock, time);
    int result = real_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += *offset;
    return result;
}

int recvmmsg(int socket, struct mmsghdr *messages, unsigned room, int flags, struct timespec *timeout) {
    int count = syscall(SYS_recvmmsg, socket, messages, room, flags, timeout);
    for (int at = 0; at < count; at++) {
        struct msghdr *message = &messages[at].msg_hdr;
        for (struct cmsghdr *part = CMSG_FIRSTHDR(message); part; part = CMSG_NXTHDR(message, part))
            if (part->cmsg_level == SOL_SOCKET && part->cmsg_type == SCM_TIMESTAMPNS)
                ((struct timespec *)CMSG_DATA(part))->tv_sec += *offset;
    }
    return count;
}
