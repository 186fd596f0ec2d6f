// Computes RocksDB's write-ahead log checksum with the CRC32 instruction if the CPU has it. RocksDB itself does so
// only if all of it is compiled for SSE 4.2, which some virtual machines lack. Compiled by rocksdb-compile.sh.
#include "util/crc32c.h"

#ifndef __x86_64__
#include "util/crc32c.cc"
#else
#include <nmmintrin.h>

#define Extend ExtendByTables
#include "util/crc32c.cc"
#undef Extend

namespace ROCKSDB_NAMESPACE::crc32c {

__attribute__((target("sse4.2"))) static uint32_t ExtendByInstruction(uint32_t crc, const char* data, size_t size) {
    uint64_t sum = ~crc;
    for (; size >= 8; data += 8, size -= 8) sum = _mm_crc32_u64(sum, DecodeFixed64(data));
    for (; size > 0; data++, size--) sum = _mm_crc32_u8(sum, *data);
    return ~static_cast<uint32_t>(sum);
}

uint32_t Extend(uint32_t crc, const char* data, size_t size) {
    return (__builtin_cpu_supports("sse4.2") ? ExtendByInstruction : ExtendByTables)(crc, data, size);
}

}
#endif
