// Makes reads of a node fail without changing its files. The test loads it with LD_PRELOAD.
//
// The file $FAULT says what fails while it exists:
//   "tables"    every read of a table file, with EIO
//   "listing"   every listing of the log's directory, with ENFILE
//   a path      reads of that file that cover the byte at offset 4096, with EIO
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { BAD_OFFSET = 4096, PATH_BYTES = 4096 };

static int read_fault(char *fault) {
  int file = open(getenv("FAULT"), O_RDONLY);
  if (file < 0) return 0;

  ssize_t length = read(file, fault, PATH_BYTES - 1);
  close(file);
  fault[length > 0 ? length : 0] = '\0';
  return length > 0;
}

static int ends_with(const char *text, const char *end) {
  size_t text_length = strlen(text), end_length = strlen(end);
  return text_length >= end_length && strcmp(text + text_length - end_length, end) == 0;
}

ssize_t pread64(int file, void *buffer, size_t count, off64_t offset) {
  char fault[PATH_BYTES], link[64], path[PATH_BYTES] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);

  if (read_fault(fault) && readlink(link, path, sizeof path - 1) > 0) {
    int covers_bad_byte = offset <= BAD_OFFSET && BAD_OFFSET < offset + (off64_t)count;
    if ((strcmp(fault, "tables") == 0 && ends_with(path, ".sst")) ||
        (strcmp(fault, path) == 0 && covers_bad_byte)) {
      errno = EIO;
      return -1;
    }
  }
  return syscall(SYS_pread64, file, buffer, count, offset);
}

ssize_t pread(int file, void *buffer, size_t count, off_t offset) {
  return pread64(file, buffer, count, offset);
}

DIR *opendir(const char *path) {
  char fault[PATH_BYTES];
  if (ends_with(path, "/log") && read_fault(fault) && strcmp(fault, "listing") == 0) {
    errno = ENFILE;
    return NULL;
  }

  DIR *(*real)(const char *) = dlsym(RTLD_NEXT, "opendir");
  return real(path);
}
