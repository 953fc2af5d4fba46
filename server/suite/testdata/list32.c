/* Built for 32 bits and without large-file support, this lists a directory and prints the number of entries. It checks that a listing goes on in
   the right place from what telldir has told, on the same stream and on a new one. */
#include <dirent.h>
#include <err.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#define MOST 4096

static char names[MOST][256];
static long behind[MOST];

static void expect(DIR *d, long at, const char *name)
{
	seekdir(d, at);
	struct dirent *e = readdir(d);
	if (!e || strcmp(e->d_name, name))
		errx(1, "behind %ld comes %s, want %s", at, e ? e->d_name : "nothing", name);
}

int main(int argc, char **argv)
{
	if (argc < 2)
		return 0;
	DIR *d = opendir(argv[1]);
	if (!d)
		err(1, "opendir");
	int n = 0;
	for (struct dirent *e; errno = 0, n < MOST && (e = readdir(d)); n++) {
		strcpy(names[n], e->d_name);
		behind[n] = telldir(d);
	}
	if (errno)
		err(1, "readdir after %d entries", n);
	for (int i = 0; i + 1 < n; i += i < 3 ? 1 : 97) {
		DIR *other = opendir(argv[1]);
		expect(d, behind[i], names[i + 1]);
		expect(other, behind[i], names[i + 1]);
		closedir(other);
	}
	printf("%d\n", n);
	return 0;
}
