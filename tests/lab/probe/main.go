// Command probe runs in a guest of the lab and lets a client outside see whether the guest goes on as if nothing had
// happened: it answers each line that a TCP connection sends on port 7 with the line and a report (JSON, Report),
// watches the guest's clocks on every CPU, and keeps dirtying memory and a disk, if there is one.
package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Report is what the probe sends with each echoed line.
type Report struct {
	Line string
	// Boot is different after each start of the probe.
	Boot string
	// Uptime is CLOCK_BOOTTIME in nanoseconds.
	Uptime int64
	CPUs   int
	// Backwards counts, over all CPUs, readings of CLOCK_MONOTONIC or CLOCK_REALTIME that were smaller than one
	// before; JumpNS is the largest step between two readings on one CPU.
	Backwards, JumpNS int64
	// Churned counts rewritten memory pages; Wrong those that did not hold what was written into them.
	Churned, Wrong int64
	// Blocks counts disk blocks that were written, flushed and read back, over all starts. Found is how many of them were on the disk when
	// the probe started. DiskError is the first error there.
	Blocks, Found int64
	DiskError     string
	// DiskBytes is the size of the disk. Its last block is written and read as well.
	DiskBytes int64
}

// state is the report in the making.
type state struct {
	mu sync.Mutex
	r  Report
}

func (s *state) change(f func(r *Report)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.r)
}

// pause is the delay between two page rewrites; between two checks and between two writes it is several times as long.
// For guests on slow hosts, the argument gives a multiplier.
var pause = time.Millisecond

func main() {
	if len(os.Args) > 1 {
		n, err := strconv.Atoi(os.Args[1])
		if err != nil || n < 1 {
			fmt.Println("usage: probe [how many times as long it pauses]")
			os.Exit(2)
		}
		pause *= time.Duration(n)
	}
	s := &state{}
	var id [8]byte
	if _, err := unix.Getrandom(id[:], unix.GRND_INSECURE); err != nil {
		fmt.Println("probe: random:", err)
	}
	s.r.Boot, s.r.CPUs = hex.EncodeToString(id[:]), runtime.NumCPU()
	for cpu := range runtime.NumCPU() {
		go s.watch(cpu)
	}
	go s.churn()
	// O_EXCL: not a disk that is in use, should anybody start this elsewhere than in such a guest.
	if f, err := os.OpenFile("/dev/vda", os.O_RDWR|os.O_EXCL|unix.O_DIRECT, 0); err == nil {
		go s.write(f)
	}
	l, err := net.Listen("tcp4", ":7")
	if err != nil {
		fmt.Println("probe:", err)
		os.Exit(1)
	}
	fmt.Println("probe: listening")
	for {
		c, err := l.Accept()
		if err != nil {
			fmt.Println("probe:", err)
			os.Exit(1)
		}
		go s.answer(c)
	}
}

func (s *state) answer(c net.Conn) {
	defer c.Close()
	in, out := bufio.NewScanner(c), json.NewEncoder(c)
	for in.Scan() {
		s.mu.Lock()
		r := s.r
		s.mu.Unlock()
		r.Line, r.Uptime = in.Text(), now(unix.CLOCK_BOOTTIME)
		if out.Encode(r) != nil {
			return
		}
	}
}

func now(clock int32) int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		panic(err)
	}
	return t.Nano()
}

// clocks are the last readings, of any CPU.
var clocks struct {
	sync.Mutex
	last [2]int64
}

// watch reads the clocks on one CPU, again and again.
func (s *state) watch(cpu int) {
	runtime.LockOSThread()
	var set unix.CPUSet
	set.Set(cpu)
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		fmt.Println("probe: affinity:", err)
	}
	var before [2]int64
	for ; ; time.Sleep(2 * pause) {
		clocks.Lock()
		var read [2]int64
		back := int64(0)
		for i, c := range []int32{unix.CLOCK_MONOTONIC, unix.CLOCK_REALTIME} {
			read[i] = now(c)
			if read[i] < clocks.last[i] {
				back++
			}
			clocks.last[i] = read[i]
		}
		clocks.Unlock()
		jump := int64(0)
		for i := range read {
			if before[i] != 0 {
				jump = max(jump, read[i]-before[i])
			}
		}
		before = read
		s.change(func(r *Report) { r.Backwards, r.JumpNS = r.Backwards+back, max(r.JumpNS, jump) })
	}
}

// churn rewrites pages and checks that they still hold what they should.
func (s *state) churn() {
	const pages, size = 512, 4096
	memory := make([]byte, pages*size)
	sums := make([][sha256.Size]byte, pages)
	for round := 1; ; round++ {
		n := round * 7 % pages
		page := memory[n*size : (n+1)*size]
		wrong := int64(0)
		if round > pages && sha256.Sum256(page) != sums[n] {
			wrong = 1
		}
		for i := range page {
			page[i] = byte(i*round + n)
		}
		sums[n] = sha256.Sum256(page)
		s.change(func(r *Report) { r.Churned, r.Wrong = r.Churned+1, r.Wrong+wrong })
		time.Sleep(pause)
	}
}

const (
	blockSize = 4096
	blocks    = 1024 // that are written in turn
)

// fill generates block n, whose contents identify it.
func fill(block []byte, n int64) {
	for i := range block {
		block[i] = byte(int64(i) + n*31)
	}
	binary.LittleEndian.PutUint64(block, uint64(n))
}

// found is the newest block on the disk. Of those before it none may be missing.
func found(f *os.File, all []byte) (newest int64, err error) {
	if _, err := f.ReadAt(all, 0); err != nil {
		return 0, err
	}
	want, whole := make([]byte, blockSize), map[int64]bool{}
	for b := all; len(b) > 0; b = b[blockSize:] {
		n := int64(binary.LittleEndian.Uint64(b))
		if fill(want, n); n > 0 && bytes.Equal(b[:blockSize], want) {
			whole[n] = true
			newest = max(newest, n)
		}
	}
	for n := newest; n > max(0, newest-blocks+1); n-- { // the one that a power cut interrupts replaces the oldest
		if !whole[n] {
			return newest, fmt.Errorf("block %d is gone, and block %d is there", n, newest)
		}
	}
	return newest, nil
}

// write writes blocks, flushes them and reads them back.
func (s *state) write(f *os.File) {
	// O_DIRECT wants whole pages, and mmap gives such.
	all, err := unix.Mmap(-1, 0, blocks*blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	n := int64(0)
	if err == nil {
		n, err = found(f, all)
	}
	s.change(func(r *Report) {
		r.Blocks, r.Found = n, n
		if err != nil {
			r.DiskError = err.Error()
		}
	})
	if err != nil {
		return
	}
	block := all[:blockSize]
	var end, last int64 // where the disk has ended the last time, and what is in the block before
	for n++; ; n++ {
		var err error
		if last != 0 {
			err = holds(f, block, last, end-blockSize)
		}
		if err == nil {
			err = put(f, block, n, n%blocks*blockSize)
		}
		if err == nil {
			end, err = f.Seek(0, io.SeekEnd)
		}
		if err == nil {
			last, err = n, put(f, block, n, end-blockSize)
		}
		s.change(func(r *Report) {
			r.Blocks, r.DiskBytes = n, end
			if err != nil && r.DiskError == "" {
				r.DiskError = err.Error()
			}
		})
		time.Sleep(20 * pause)
	}
}

// put writes a block, makes it durable and reads it back.
func put(f *os.File, block []byte, n, at int64) error {
	fill(block, n)
	if _, err := f.WriteAt(block, at); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return holds(f, block, n, at)
}

// holds reports what is wrong with a block that was written; block is the buffer to read it into.
func holds(f *os.File, block []byte, n, at int64) error {
	clear(block)
	if _, err := f.ReadAt(block, at); err != nil {
		return err
	}
	want := make([]byte, blockSize)
	if fill(want, n); !bytes.Equal(block, want) {
		return fmt.Errorf("block %d at %d: not what was written", n, at)
	}
	return nil
}
