// Work in the background, for measurements: dirtying memory at a given rate, burning CPU.
#ifndef LEDGER_LOAD_H
#define LEDGER_LOAD_H

#include "base.h"

struct load {
	u64 pages_per_second, bytes_per_page;
	u64 pages, pages_max; // of the arena in use, and of what there is
	u64 dirtied, count;   // pages written and loop iterations since boot
	bool burning;
	u32 sync_bytes; // of each write to the disk; 0: none are made
	bool sync_random;
	u64 synced;     // writes since boot that are durable
};
extern struct load load;

void load_init(void *arena, u64 bytes);
// pages 0: the whole arena. False: a figure is out of range.
bool load_dirty(u64 pages_per_second, u64 bytes_per_page, u64 pages);
// Writes so many bytes to the disk and makes them durable, again and again, one write after the other. 0 ends it. False: there is
// no disk for it, or it can't write so many.
bool load_sync(u64 bytes, bool random);
// The same for a number of aligned blocks of 64 KiB, anywhere in the spare half of the disk.
bool load_scatter(u64 blocks);
void load_synced(bool ok); // a write has ended
// A short piece of work, some tens of microseconds at most.
void load_run(u64 now);
// When there is work again: 0 now, NEVER when none is requested.
u64 load_deadline(void);

#endif
