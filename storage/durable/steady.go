package durable

import "os"

// steadyBytes is how much of a large file waits in the host's cache at most: guests' flushes would wait behind it.
const steadyBytes = 32 << 20

// Steady writes a large file, and makes it durable as it goes. The end of it is left to the caller.
type Steady struct {
	File            *os.File
	Written, synced int64
	writeback       Writeback
}

func (s *Steady) Write(p []byte) (int, error) {
	n, err := s.File.Write(p)
	if err == nil {
		err = s.writeback.Wrote(s.File, n)
	}
	if s.Written += int64(n); err == nil && s.Written-s.synced >= steadyBytes {
		s.synced, err = s.Written, s.File.Sync()
	}
	return n, err
}
