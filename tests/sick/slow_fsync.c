// An LD_PRELOAD library that delays each fsync by two seconds while the file $SLOW_FSYNC_FILE exists.
// If the file is not empty, each fsync hangs until the file is removed.
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int fd) {
    const char *file = getenv("SLOW_FSYNC_FILE");
    struct stat status;
    if (file && access(file, F_OK) == 0) {
        do {
            sleep(2);
        } while (stat(file, &status) == 0 && status.st_size > 0);
    }
    return syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }
int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
