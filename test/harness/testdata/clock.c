// Shifts the wall clock of a dynamically linked Go program, which reads the time
// through the vDSO. Built as it is, this file is a preload library that points the Go
// runtime to the replacement in $SHIFTED_VDSO. Built with -DVDSO, it is that replacement.
// The shift, in nanoseconds, is at byte SHIFT_AT of the replacement's file.
#define _GNU_SOURCE
#include <elf.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#ifndef __x86_64__
#error "shifted clocks need x86-64"
#endif

#ifdef VDSO
extern const char __ehdr_start[] __attribute__((visibility("hidden")));

int __vdso_clock_gettime(long id, struct timespec *t) {
	long r;
	__asm__ volatile("syscall" : "=a"(r) : "a"((long)SYS_clock_gettime), "D"(id), "S"(t) : "rcx", "r11", "memory");
	if (r == 0 && (int)id == CLOCK_REALTIME) {
		long ns = t->tv_sec * 1000000000L + t->tv_nsec + *(const volatile long *)(__ehdr_start + SHIFT_AT);
		t->tv_sec = ns / 1000000000L;
		t->tv_nsec = ns % 1000000000L;
	}
	return r;
}
#else
__attribute__((constructor)) static void replace_vdso(int argc, char **argv, char **env) {
	int fd = open(getenv("SHIFTED_VDSO"), O_RDONLY);
	void *vdso = mmap(0, SHIFT_AT + sizeof(long), PROT_READ | PROT_EXEC, MAP_SHARED, fd, 0);
	if (vdso == MAP_FAILED) abort();
	close(fd);
	while (*env) env++;
	for (Elf64_auxv_t *a = (void *)(env + 1); a->a_type != AT_NULL; a++)
		if (a->a_type == AT_SYSINFO_EHDR) a->a_un.a_val = (unsigned long)vdso;
}
#endif
