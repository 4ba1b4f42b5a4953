// Command records keeps a guest's disk and CD drive busy, and prints on the console what it has made durable. On a host
// it checks that against the disk's file.
//
//	records write DISK DRIVE        each block of the medium has its number in its last four bytes
//	records check FILE N N N N      the numbers of a line "durable:"
package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Each writer has a ring of records on the disk. One is checked before it is replaced, so a lost write is found either by the guest or in the file.
const (
	writers    = 4
	ring       = 64
	recordSize = 20 << 10 // more than two pages, so that NVMe needs a list of them
	cdBlock    = 2048
)

func main() {
	switch {
	case len(os.Args) == 4 && os.Args[1] == "write":
		write(os.Args[2], os.Args[3])
	case len(os.Args) == 3+writers && os.Args[1] == "check":
		check(os.Args[2], os.Args[3:])
	default:
		must(fmt.Errorf("usage: records write DISK DRIVE, or records check FILE and %d numbers", writers))
	}
}

func must(err error) {
	if err != nil {
		fmt.Println("records: FAILED:", err)
		os.Exit(1)
	}
}

func record(writer int, n uint64) []byte {
	return bytes.Repeat(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, n), uint64(writer)), recordSize/16)
}

func place(writer int, n uint64) int64 { return (int64(writer)*ring + int64(n%ring)) * recordSize }

// pages is memory that O_DIRECT takes.
func pages() []byte {
	b, err := unix.Mmap(-1, 0, recordSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	must(err)
	return b
}

func holds(f *os.File, b []byte, writer int, n uint64) {
	_, err := f.ReadAt(b, place(writer, n))
	must(err)
	if !bytes.Equal(b, record(writer, n)) {
		must(fmt.Errorf("record %d of writer %d is not on the disk, but %x…", n, writer, b[:16]))
	}
}

func write(disk, drive string) {
	f, err := os.OpenFile(disk, os.O_RDWR|os.O_EXCL|unix.O_DIRECT, 0)
	must(err)
	var durable [writers]atomic.Uint64
	var read atomic.Uint64
	for w := range writers {
		go func() {
			b := pages()
			for n := uint64(1); ; n++ {
				if n > ring {
					holds(f, b, w, n-ring)
				}
				copy(b, record(w, n))
				_, err := f.WriteAt(b, place(w, n))
				must(err)
				must(f.Sync())
				durable[w].Store(n)
			}
		}()
	}
	go readMedium(drive, &read)
	for range time.Tick(200 * time.Millisecond) {
		fmt.Printf("durable: %d %d %d %d read %d;\n", durable[0].Load(), durable[1].Load(), durable[2].Load(), durable[3].Load(), read.Load())
	}
}

func readMedium(drive string, read *atomic.Uint64) {
	f, err := os.OpenFile(drive, os.O_RDONLY|unix.O_DIRECT, 0)
	must(err)
	size, err := f.Seek(0, 2)
	must(err)
	for b := pages(); ; read.Add(1) {
		at := int64(read.Load()) % (size / recordSize) * recordSize
		_, err := f.ReadAt(b, at)
		must(err)
		for end := int64(cdBlock); end <= recordSize; end += cdBlock {
			if got, want := binary.LittleEndian.Uint32(b[end-4:]), (at+end)/cdBlock-1; int64(got) != want {
				must(fmt.Errorf("block %d of the medium has the number %d", want, got))
			}
		}
	}
}

// check wants each ring to end at its number or later, and to have no gap. The oldest record may be half replaced.
func check(file string, durable []string) {
	f, err := os.Open(file)
	must(err)
	b := pages()
	for w, text := range durable {
		least, err := strconv.ParseUint(text, 10, 64)
		must(err)
		var newest uint64
		for i := range uint64(ring) {
			_, err := f.ReadAt(b, place(w, i))
			must(err)
			if n := binary.LittleEndian.Uint64(b); bytes.Equal(b, record(w, n)) {
				newest = max(newest, n)
			}
		}
		if newest < least {
			must(fmt.Errorf("writer %d has made record %d durable, and the disk ends at %d", w, least, newest))
		}
		for n := newest; n > 0 && newest-n < ring-1; n-- {
			holds(f, b, w, n)
		}
		fmt.Printf("writer %d: whole up to record %d\n", w, newest)
	}
}
