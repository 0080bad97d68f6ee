// An LD_PRELOAD library that delays each fsync by two seconds while the file $SLOW_FSYNC_FILE exists.
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int fd) {
    const char *file = getenv("SLOW_FSYNC_FILE");
    if (file && access(file, F_OK) == 0) {
        sleep(2);
    }
    return syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }
int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
