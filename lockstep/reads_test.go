package lockstep

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

const readDisk = 1 << 20

// read is what a disk's worker does with a range that can't be read.
func (b *bench) read(offset, n int64) (got []byte, done chan error) {
	got, done = make([]byte, n), make(chan error, 1)
	go func() { done <- b.e.FetchBlocks(0, got, offset) }()
	return got, done
}

// A range fetched from the replica matches the local data, even if it was just written or is larger than one message.
func TestFetchBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, readDisk)
		b.protect()
		fresh := bytes.Repeat([]byte("fresh"), 1000)
		b.m.writeDisk(0, 70_000, fresh)
		captured := b.status().EpochCaptured
		got, done := b.read(65_536, 200_000)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if want := b.m.disks[0].data[65_536:265_536]; !bytes.Equal(got, want) || !bytes.Contains(got, fresh) {
			t.Error("the replica's copy is another one")
		}
		if now := b.status().EpochCaptured; now == captured {
			t.Errorf("read in epoch %d, which does not have the last write", now)
		}
		// What has been captured and is on its way is waited for.
		b.r.setKeep(true)
		b.m.writeDisk(0, 4096, fresh)
		b.m.send("someone waits")
		b.until("captured, and not acknowledged", func() bool { s := b.status(); return s.EpochCaptured > s.EpochAcked })
		got, done = b.read(4096, 4096)
		if err := <-done; err != nil || !bytes.Equal(got, fresh[:4096]) {
			t.Errorf("%v, %q", err, got[:10])
		}
		b.r.setKeep(false)
		b.close()
	})
}

// While it is undecided which side continues, a read waits. The guest gets the result once it is solo.
func TestFetchBlocksWithoutAReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, readDisk)
		b.begin()
		if _, done := b.read(0, 4096); <-done == nil {
			t.Error("read from nowhere")
		}
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1"})
		b.untilMode("protected")
		b.h.setSilent(true)
		b.r.get(func() { b.r.deaf, b.r.gone = true, true })
		_, done := b.read(0, 4096)
		synctest.Wait()
		b.r.cut()
		b.untilMode("deciding")
		time.Sleep(time.Second)
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("over before a decision: %v", err)
		default:
		}
		b.h.setSilent(false)
		if err := <-done; err == nil || !strings.Contains(err.Error(), "no replica") {
			t.Errorf("read: %v", err)
		}
		if b.h.now().Mode != "solo" || b.status().Mode == "deciding" {
			t.Errorf("the guest gets the result in %+v", b.h.now())
		}
		b.close()
	})
}

// A replica that can't read it, either, or never answers, ends the wait; and so does the end of this primary.
func TestFetchBlocksFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, readDisk)
		b.protect()
		b.r.get(func() { b.r.unreadable = true })
		if _, done := b.read(0, 4096); <-done == nil {
			t.Error("read although the replica can't")
		}
		b.r.get(func() { b.r.deaf = true })
		if _, done := b.read(0, 4096); <-done == nil {
			t.Error("read although the replica does not answer")
		}
		if s := b.status(); s.Mode != "protected" {
			t.Errorf("%+v", s)
		}
		_, done := b.read(0, 4096)
		synctest.Wait()
		b.e.Switchover()
		if err := <-done; !errors.Is(err, ErrNotPrimary) {
			t.Errorf("read without a primary: %v", err)
		}
		if o := <-b.h.ended; o != primaryfsm.Exchanged {
			t.Errorf("ended: %v", o)
		}
		b.close()
	})
}

// A replica that lives and takes nothing, because its disk hangs, costs the guest its protection and no more.
func TestReplicaThatAcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, readDisk)
		b.protect()
		b.r.setKeep(true)
		b.m.send("someone waits")
		b.until("it has left", func() bool { return len(b.m.left()) == 1 })
		if a := b.h.now(); a.Mode != "solo" || a.Primary != processA {
			t.Errorf("%+v", a)
		}
		for range 200 { // whether or not the guest sends output from now on
			b.m.writeDisk(0, 4096, make([]byte, 100_000))
			time.Sleep(100 * time.Millisecond)
		}
		if !b.m.send("and again") {
			t.Error("the guest stands still")
		}
		b.until("it has left", func() bool { return len(b.m.left()) == 2 })
		b.close()
	})
}
