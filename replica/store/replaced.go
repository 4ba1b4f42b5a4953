package store

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/cbt"
)

const (
	// replacedEntryBytes is a tar header and a block. A fixed size lets the next entry overwrite a torn one.
	replacedEntryBytes = 512 + cbt.BlockBytes
	maxReplaced        = 1024
)

// replacedBlocks archives what repairs overwrite, because another program's deliberate write looks like corruption too.
// It is best effort: a repair matters more.
type replacedBlocks struct {
	file *os.File // nil if it could not be opened

	mu   sync.Mutex
	last string // a repair that fails is retried with the same data
}

func (r *replacedBlocks) open(dir string) {
	r.file, _ = os.OpenFile(filepath.Join(dir, cbt.ReplacedFile), os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
}

func (r *replacedBlocks) add(disk string, offset int64, data []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := fmt.Sprintf("%s.%d.%016x", filepath.Base(disk), offset, xxh3.Hash(data))
	info, err := r.file.Stat()
	if err != nil || data == nil || name == r.last || info.Size() >= maxReplaced*replacedEntryBytes {
		return
	}
	var header bytes.Buffer
	if tar.NewWriter(&header).WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: cbt.BlockBytes, ModTime: time.Now()}) != nil {
		return
	}
	entry := make([]byte, replacedEntryBytes)
	copy(entry, append(header.Bytes(), data...))
	if _, err := r.file.WriteAt(entry, info.Size()-info.Size()%replacedEntryBytes); err == nil && r.file.Sync() == nil {
		r.last = name
	}
}
