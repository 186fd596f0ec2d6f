// Delays or blocks a store node's log syncs while the file at $DISK_FAULT contains "slow" or "hang".
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

// The first letter of "slow" or "hang", or 0.
static char fault(void) {
    char letter = 0;
    int file = open(getenv("DISK_FAULT"), O_RDONLY);
    if (file < 0) return 0;
    if (read(file, &letter, 1) != 1) letter = 0;
    close(file);
    return letter;
}

int fdatasync(int fd) {
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path);
    if (length > 4 && !memcmp(path + length - 4, ".log", 4)) {
        if (fault() == 's') usleep(100000);
        for (int tenths = 0; tenths < 3000 && fault() == 'h'; tenths++) usleep(100000);
    }
    return syscall(SYS_fdatasync, fd);
}
