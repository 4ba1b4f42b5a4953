package checkpoint

import (
	"io"
	"testing"
	"testing/synctest"
)

func TestTryWriteNeverBlocksAndLeavesNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := io.Pipe()
		w, always := NewWriter(to), func(int) bool { return true }
		go func() { _ = w.Write(&Heartbeat{Sequence: 1}) }() // the reader reports any failure
		synctest.Wait()
		if w.TryWrite(&Heartbeat{Sequence: 8}, always) {
			t.Error("it has written beside another")
		}
		var got []uint64
		go func() {
			r := NewReader(from, nil, DefaultLimits())
			for m, err := r.Next(); err == nil; m, err = r.Next() {
				got = append(got, m.(*Heartbeat).Sequence)
			}
		}()
		synctest.Wait()
		asked, before := 0, w.bytes
		if w.TryWrite(&Heartbeat{Sequence: 9}, func(bytes int) bool { asked = bytes; return false }) {
			t.Error("it wrote although there is no space")
		}
		if !w.TryWrite(&Heartbeat{Sequence: 2}, always) || w.bytes-before != uint64(asked) {
			t.Errorf("it asks for %d bytes, and has written %d", asked, w.bytes-before)
		}
		synctest.Wait()
		if len(got) != 2 || got[0] != 1 || got[1] != 2 {
			t.Errorf("heartbeats %v have arrived", got)
		}
		from.Close()
		if w.TryWrite(&Heartbeat{Sequence: 3}, always) || w.Write(&Heartbeat{Sequence: 3}) == nil {
			t.Error("a broken connection takes a message")
		}
	})
}
