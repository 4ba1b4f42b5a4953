package outbox

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func names(items []Item) (s []string) {
	for _, it := range items {
		s = append(s, string(it.Data))
	}
	return s
}

func frameNames(frames []checkpoint.Frame) (s []string) {
	for _, f := range frames {
		s = append(s, string(f.Data))
	}
	return s
}

func TestOutputLeavesInOrder(t *testing.T) {
	o := New(10)
	put := func(s string) bool { return o.Put(Item{Data: []byte(s)}) }
	if put("a") {
		t.Fatal("it begins open")
	}
	o.Seal(1)
	put("b")
	o.Seal(2)
	put("c")
	o.Release(1)
	if got := names(o.Next(10)); !slices.Equal(got, []string{"a"}) {
		t.Fatalf("released %q", got)
	}
	if o.Next(10) != nil {
		t.Fatal("two emitters at once")
	}
	o.Open()
	if put("d") {
		t.Fatal("a frame overtakes those that are being emitted")
	}
	o.Done()
	if put("e") {
		t.Fatal("a frame overtakes those that wait for an emitter")
	}
	var got []string
	for items := o.Next(2); items != nil; items = o.Next(2) {
		got = append(got, names(items)...)
		o.Done()
	}
	if !slices.Equal(got, []string{"b", "c", "d", "e"}) {
		t.Fatalf("left %q", got)
	}
	if !put("f") {
		t.Fatal("open, and nothing is before it")
	}
	o.Hold()
	put("g")
	o.Open()
	if o.Next(10); put("h") {
		t.Fatal("a frame overtakes the last ones that are being emitted")
	}
	o.Done()
	if got := names(o.Next(10)); !slices.Equal(got, []string{"h"}) {
		t.Fatalf("left at last %q", got)
	}
	o.Done()
	if o.Emitting() {
		t.Error("something is on its way though all has left")
	}
}

func TestHeldOutputHasALimit(t *testing.T) {
	o := New(10)
	for range 4 {
		o.Put(Item{Data: []byte("1234")})
	}
	if n := o.Held(); n != 2 || o.held != 8 {
		t.Errorf("%d frames of %d bytes are held", n, o.held)
	}
	o.Seal(1)
	o.Release(1)
	if o.Put(Item{Data: []byte("123456789")}); o.Held() != 1 {
		t.Error("what was released still counts")
	}
	o.Drop()
	if o.Held() != 0 || o.held != 0 || o.Next(1) != nil {
		t.Error("something is left after Drop")
	}
}

func TestTextDoesNotTravel(t *testing.T) {
	o := New(100)
	o.Put(Item{Data: []byte("a")})
	o.Put(Item{Channel: Console, Data: []byte("console")})
	o.Put(Item{NIC: 3, Data: []byte("b")})
	frames := o.Seal(7)
	if got := frameNames(frames); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("travels: %q", got)
	}
	if frames[1].NIC != 3 || frames[1].Epoch != 7 {
		t.Errorf("travels as %+v", frames[1])
	}
	o.Release(7)
	items := o.Next(10)
	if got := names(items); !slices.Equal(got, []string{"a", "console", "b"}) {
		t.Errorf("released: %q", got)
	}
	if items[1].Channel != Console || items[2].NIC != 3 {
		t.Errorf("released: %+v", items)
	}
}

// What a guest writes byte by byte takes no more memory than it has bytes, by and large, and stays in order with
// everything else.
func TestTextIsHeldTogether(t *testing.T) {
	o := New(1 << 20)
	var want []byte
	for i := range 3 * textBytes {
		o.Put(Item{Channel: Console, Data: []byte{byte(i)}})
		want = append(want, byte(i))
	}
	o.Put(Item{Channel: Agent, Data: []byte("agent")})
	o.Put(Item{Data: []byte("frame")})
	o.Put(Item{Data: []byte("frame")})
	o.Put(Item{Channel: Console, Data: []byte("more")})
	if n := o.Held(); n > 8 || o.held != 3*textBytes+19 {
		t.Errorf("%d items of %d bytes are held", n, o.held)
	}
	if frames := o.Seal(1); len(frames) != 2 {
		t.Errorf("%d frames travel", len(frames))
	}
	o.Put(Item{Channel: Console, Data: []byte("of the next epoch")})
	o.Release(1)
	var console []byte
	for _, it := range o.Next(100) {
		if it.Channel == Console {
			console = append(console, it.Data...)
		}
	}
	if string(console) != string(want)+"more" {
		t.Errorf("the console has got %d bytes", len(console))
	}
	if n := o.Held(); n != 1 || o.held != 17 {
		t.Errorf("%d items of %d bytes are left", n, o.held)
	}
}

// Whatever happens, output leaves once, in order, and none before its epoch was released or everything let out.
func TestRandomSchedules(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		o := New(1 << 30)
		var emitted []byte           // all that has left
		var epochs []raftstate.Epoch // of each item, by its number
		var inHand []byte            // what Next has returned
		running, released := raftstate.Epoch(1), raftstate.Epoch(0)
		open, mayLeave := false, 0 // items below that number may
		number := func(n int) []byte { return fmt.Appendf(nil, "%06d ", n) }
		for range 400 {
			switch rng.IntN(8) {
			case 0, 1, 2:
				data := number(len(epochs))
				epochs = append(epochs, running)
				if open {
					mayLeave = len(epochs)
				}
				if o.Put(Item{Channel: Channel(rng.IntN(3)), Data: data}) {
					if !open {
						t.Fatalf("seed %d: output leaves at once, and has to wait", seed)
					}
					emitted = append(emitted, data...)
				}
				clear(data) // the Outbox has its own copy
			case 3:
				o.Seal(running)
				running++
			case 4:
				released = min(running-1, released+raftstate.Epoch(rng.IntN(3)))
				o.Release(released)
				for mayLeave < len(epochs) && epochs[mayLeave] <= released {
					mayLeave++
				}
			case 5:
				if open = rng.IntN(3) == 0; open {
					o.Open()
					mayLeave = len(epochs)
				} else {
					o.Hold()
				}
			case 6:
				for _, it := range o.Next(1 + rng.IntN(5)) {
					inHand = append(inHand, it.Data...)
				}
			case 7:
				if inHand != nil {
					emitted, inHand = append(emitted, inHand...), nil
					o.Done()
				}
			}
			if n := (len(emitted) + len(inHand)) / 7; n > mayLeave {
				t.Fatalf("seed %d: %d items have left, %d may", seed, n, mayLeave)
			}
		}
		if inHand != nil {
			emitted = append(emitted, inHand...)
			o.Done()
		}
		o.Open()
		for items := o.Next(3); items != nil; items = o.Next(3) {
			for _, it := range items {
				emitted = append(emitted, it.Data...)
			}
			o.Done()
		}
		var want []byte
		for n := range epochs {
			want = append(want, number(n)...)
		}
		if !bytes.Equal(emitted, want) {
			t.Fatalf("seed %d: of %d items %d have left, or in another order", seed, len(epochs), len(emitted)/7)
		}
		if o.held != 0 {
			t.Fatalf("seed %d: %d bytes count as held", seed, o.held)
		}
	}
}

func TestOnlyFramesLeaveByAgreement(t *testing.T) {
	o := New(10)
	for _, it := range []Item{{Data: []byte("a")}, {Channel: Console, Data: []byte("text")}, {Data: []byte("b")}, {Data: []byte("c")}} {
		o.Put(it)
	}
	o.Agree(2)
	if got := names(o.Next(10)); !slices.Equal(got, []string{"a", "b"}) || o.Agreed() != 1 || o.Released() != 0 {
		t.Fatalf("%q have left, of epoch %d by agreement and of %d otherwise", got, o.Agreed(), o.Released())
	}
	o.Done()
	if got := frameNames(o.Unsealed()); !slices.Equal(got, []string{"c"}) {
		t.Fatalf("%q are held", got)
	}
	o.Seal(1)
	o.Release(1)
	if got := names(o.Next(10)); !slices.Equal(got, []string{"text", "c"}) {
		t.Fatalf("%q leave with the epoch", got)
	}
}
