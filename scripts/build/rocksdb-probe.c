// Creates a database with LZ4 compression in the given directory, so that rocksdb.sh can check a library.
// The functions are declared here because a prebuilt library may come without headers.
#include <stdio.h>

void *rocksdb_options_create(void);
void rocksdb_options_set_create_if_missing(void *options, unsigned char create);
void rocksdb_options_set_compression(void *options, int type);
void *rocksdb_open(const void *options, const char *path, char **error);
void rocksdb_close(void *db);

enum { LZ4 = 4 };

int main(int argc, char **argv) {
    if (argc != 2) return 2;
    void *options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_set_compression(options, LZ4);
    char *error = NULL;
    void *db = rocksdb_open(options, argv[1], &error);
    if (error) {
        puts(error);
        return 1;
    }
    rocksdb_close(db);
    return 0;
}
