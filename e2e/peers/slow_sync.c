// Adds SYNC_US microseconds to every sync call, to emulate a cloud network volume.
// `cargo xtask bench --redis` compiles this library and preloads it into all servers.

#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int file) {
    usleep(SYNC_US);
    return syscall(call, file);
}

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
int fsync(int file) { return delayed(SYS_fsync, file); }
