package lockstep

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhatIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		answers := make(chan error, 3)
		ask := func() {
			go func() { answers <- b.e.Committed(t.Context()) }()
			synctest.Wait()
		}
		b.r.setKeep(true)
		b.m.writePage(3, 'x')
		ask()
		b.r.get(func() {
			if b.r.ram.Page(3)[0] != 'x' {
				t.Error("the question has not ended the epoch")
			}
		})
		ask()
		ask() // which joins the one before it
		time.Sleep(50 * time.Millisecond)
		if len(answers) > 0 {
			t.Fatal("an answer without an acknowledgement")
		}
		b.r.setKeep(false)
		if err := errors.Join(<-answers, <-answers, <-answers); err != nil {
			t.Fatal(err)
		}
		b.r.setKeep(true)
		ask()
		b.close()
		if err := <-answers; !errors.Is(err, ErrNotPrimary) {
			t.Errorf("of an epoch that is never acknowledged: %v", err)
		}
	})
}
