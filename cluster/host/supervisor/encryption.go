package supervisor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func (h *Host) keys() encryption.Keys {
	if h.Keys == nil {
		return encryption.Keys{}
	}
	return h.Keys()
}

// Encrypts reports whether memory files must be encrypted.
func (h *Host) Encrypts() bool { return h.keys().Enabled() }

// memoryKey returns the key of the one file that a process resumes from: a process never gets a key of the cluster. It
// is nil if the file is plaintext, absent or damaged, which the process finds out itself. A missing key is an error
// here, so that the file is not given up.
func (h *Host) memoryKey(guest string, resumes raftstate.Term) ([]byte, error) {
	if resumes == 0 {
		return nil, nil
	}
	f, err := os.OpenFile(ipc.MemoryFile(h.Config.GuestDir(guest), resumes), os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ELOOP) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	key, _, err := h.keys().FileKey(f)
	if encryption.Missing(err) != "" {
		return nil, fmt.Errorf("read the saved memory: %w", err)
	}
	return key, nil
}
