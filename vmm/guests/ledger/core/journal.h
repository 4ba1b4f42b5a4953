// The journal: what makes a mutation durable. See README.md for the format on disk.
#ifndef LEDGER_JOURNAL_H
#define LEDGER_JOURNAL_H

#include "base.h"

enum journal_op { JOURNAL_SET = 1, JOURNAL_APPEND, JOURNAL_DELETE, JOURNAL_CLEAR };

enum journal_space {
	SPACE_OK,      // go ahead
	SPACE_WAIT, // not now: the batch is full, or the journal is being compacted
	SPACE_NONE, // the disk is too small for so much data
	SPACE_DEAD, // no disk, or it has failed
};

#define RECORD_HEAD 8u // operation, key and value length
static inline u32 journal_record_size(u32 key, u32 value) { return (RECORD_HEAD + key + value + 7) & ~7u; }

// Reads the journal back into the store. Returns false, and has logged why, where there is no usable
// disk; Ledger then serves reads only. volatile_: no disk is wanted, memory is all there is.
bool journal_mount(bool volatile_);

// Is there space for records of so many bytes in all (journal_record_size), growth of which is new?
enum journal_space journal_space(u32 bytes, s64 growth);
// Adds to the open batch. There must be space.
void journal_add(enum journal_op op, struct slice key, struct slice value);

u64 journal_open(void);    // the number of the batch that takes records now
u64 journal_flying(void);  // of the one being written, 0 if none
u64 journal_durable(void); // of the last one that is safe; batches are numbered from 1
bool journal_dead(void);
bool journal_idle(void); // nothing waits to become durable

// Starts a batch on its way if one waits and the disk is idle.
void journal_step(u64 now);
u64 journal_deadline(void); // of a retry
void journal_disk_done(bool ok);

// The half of the disk that is not in use has space for writes that mean nothing, for measurements. What it holds is never taken
// for a journal: that would need the salt of the next one.
u64 journal_spare_bytes(void); // 0: there is no disk
u64 journal_spare_start(void); // in bytes
u32 journal_unit(void);        // writes are multiples of it
// Writes noise there and makes it durable with a FLUSH; load_synced is called at the end. Does nothing while the journal needs the disk.
void journal_spare_write(u64 offset, u32 bytes, u64 noise);

struct journal_counters {
	u64 batches, records, bytes, compactions, replayed, generation, errors;
};
extern struct journal_counters journal_counters;
const char *journal_state(void);

#endif
