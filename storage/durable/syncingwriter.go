package durable

import "os"

// maxUnsyncedBytes limits a large file's dirty data in the page cache, behind which guests' flushes would wait.
const maxUnsyncedBytes = 32 << 20

// SyncingWriter writes a large file, and syncs it periodically. The caller must sync the end.
type SyncingWriter struct {
	File            *os.File
	Written, synced int64
	writeback       Writeback
}

func (s *SyncingWriter) Write(p []byte) (int, error) {
	n, err := s.File.Write(p)
	if err == nil {
		err = s.writeback.Wrote(s.File, n)
	}
	if s.Written += int64(n); err == nil && s.Written-s.synced >= maxUnsyncedBytes {
		s.synced, err = s.Written, s.File.Sync()
	}
	return n, err
}
