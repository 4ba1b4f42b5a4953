package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"os"
	"runtime"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// pageBytes is what one digest stands for.
const pageBytes = 4096

// writePages writes a digest of each page of a file, 8 bytes little-endian, to another. If selection has page numbers, it reads only those.
// Other pages get the digest 0, as do pages of zeros.
func writePages(path, out string, selection io.Reader) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	var only []int64
	if err := json.NewDecoder(selection).Decode(&only); err != nil {
		return err
	}
	runtime.LockOSThread()
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, -15) // a busy guest would leave it a fraction of the host's one CPU
	sums, buf := make([]byte, size/pageBytes*8), make([]byte, 256*pageBytes)
	zero := xxh3.Hash(buf[:pageBytes])
	digest := func(at, n int64) error {
		_, err := f.ReadAt(buf[:n], at)
		for i := int64(0); i < n; i += pageBytes {
			binary.LittleEndian.PutUint64(sums[(at+i)/pageBytes*8:], xxh3.Hash(buf[i:i+pageBytes])^zero)
		}
		return err
	}
	for _, page := range only {
		err = errors.Join(err, digest(page*pageBytes, pageBytes))
	}
	for at := int64(0); len(only) == 0 && at < size && err == nil; at += int64(len(buf)) {
		n := min(int64(len(buf)), size-at)
		if data, errSeek := f.Seek(at, unix.SEEK_DATA); data < at+n && !errors.Is(errSeek, unix.ENXIO) {
			err = digest(at, n)
		}
	}
	return errors.Join(err, os.WriteFile(out, sums, 0o600))
}
