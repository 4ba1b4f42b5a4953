package netcompare

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// outcome is what an Agreement makes of a frame of the guest.
func outcome(a *Agreement, nic uint8, frame []byte) string {
	switch matched, differs := a.Match(nic, frame); {
	case matched:
		return "leaves"
	case differs != nil:
		return differs.String()
	}
	return "waits"
}

func TestWhatMayLeaveByAgreement(t *testing.T) {
	data := func(at uint32, s string) wire { return wire{sequence: at, flags: ack, data: s} }
	control := func(at uint32, f byte) wire { return wire{sequence: at, flags: ack | f} }
	has := func(upTo uint32) wire { return wire{sequence: 7, answers: upTo, flags: ack} }
	const content, ending = "port 5432: the content of a response", "port 5432: where a connection ends"
	long := strings.Repeat("x", 1500)
	for name, c := range map[string]struct {
		copied, sent []wire
		want         string
	}{
		"the same":                                 {[]wire{data(7, "ab")}, []wire{data(7, "ab")}, "leaves"},
		"nothing yet":                              {nil, []wire{data(7, "ab")}, "waits"},
		"a part of it":                             {[]wire{data(7, "a")}, []wire{data(7, "ab")}, "waits"},
		"all but the middle":                       {[]wire{data(7, "a"), data(9, "c")}, []wire{data(7, "abc")}, "waits"},
		"cut differently":                          {[]wire{data(7, "a"), data(8, "bcd")}, []wire{data(7, "ab"), data(9, "cd")}, "leaves leaves"},
		"in another order":                         {[]wire{data(8, "b"), data(7, "a")}, []wire{data(7, "ab")}, "leaves"},
		"repeated by the guest":                    {[]wire{data(7, "ab")}, []wire{data(7, "ab"), data(7, "ab"), data(8, "bc")}, "leaves leaves waits"},
		"numbers that wrap around":                 {[]wire{data(1<<32-1, "a"), data(0, "bc")}, []wire{data(1<<32-1, "abc")}, "leaves"},
		"another last byte":                        {[]wire{data(7, "aX")}, []wire{data(7, "ab")}, content},
		"the same at another position":             {[]wire{data(9, "ab")}, []wire{data(7, "ab")}, "waits"},
		"on another connection":                    {[]wire{{here: 5432, farther: 40001, sequence: 7, flags: ack, data: "a"}}, []wire{data(7, "a")}, "waits"},
		"in another VLAN":                          {[]wire{{tagged: true, sequence: 7, flags: ack, data: "a"}}, []wire{data(7, "a")}, "waits"},
		"IPv6":                                     {[]wire{{v6: true, data: "a"}}, []wire{{v6: true, data: "a"}}, "leaves"},
		"an acknowledgement of both":               {[]wire{has(100)}, []wire{has(90), has(100)}, "leaves leaves"},
		"one of what the replica has not received": {[]wire{has(99)}, []wire{has(100)}, "waits"},
		"acknowledgements that wrap around":        {[]wire{has(1<<32 - 2), has(3), has(1<<32 - 1)}, []wire{has(1<<32 - 1), has(3), has(4)}, "leaves leaves waits"},
		"an answer that acknowledges more":         {[]wire{data(7, "a")}, []wire{{sequence: 7, answers: 1, flags: ack, data: "a"}}, "waits"},
		"a new connection":                         {[]wire{control(7, syn)}, []wire{control(7, syn)}, "port 5432: a new connection"},
		"both close":                               {[]wire{data(7, "a"), control(8, fin)}, []wire{{sequence: 7, flags: ack | fin, data: "a"}}, "leaves"},
		"only the guest closes":                    {[]wire{data(7, "a")}, []wire{{sequence: 7, flags: ack | fin, data: "a"}}, "waits"},
		"the copy goes on instead":                 {[]wire{data(7, "ab")}, []wire{data(7, "a"), control(8, fin)}, "leaves " + ending},
		"the copy closes instead":                  {[]wire{control(7, fin)}, []wire{data(7, "a")}, ending},
		"the copy resets instead":                  {[]wire{control(7, rst)}, []wire{data(7, "a")}, ending},
		"both reset":                               {[]wire{control(7, rst)}, []wire{control(7, rst)}, "leaves"},
		"only the guest resets":                    {[]wire{has(0)}, []wire{control(7, rst)}, "waits"},
		"the copy resets elsewhere":                {[]wire{control(8, rst)}, []wire{control(7, rst)}, "waits"},
		"too much is sent in advance":              {[]wire{data(0, long), data(1500, long), data(3000, long)}, []wire{data(0, long), data(3000, long)}, "leaves " + kindText[TooMuch]},
	} {
		a := NewAgreement(1 << 12)
		for _, w := range c.copied {
			a.AddCopyFrame(0, w.frame())
		}
		var got []string
		for _, w := range c.sent {
			got = append(got, outcome(a, 0, w.frame()))
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: %s; want %s", name, got, c.want)
		}
	}
}

func TestADatagramIsAgreedUponOnce(t *testing.T) {
	datagram := func(data string, id byte) []byte {
		f := wire{udp: true, data: data}.frame()
		f = f[:len(f)-1]
		f[len(f)-len(data)-8-16] = id
		return f
	}
	a := NewAgreement(1 << 12)
	a.AddCopyFrame(0, datagram("b", 1))
	a.AddCopyFrame(0, datagram("a", 2))
	got := []string{outcome(a, 1, datagram("a", 3)), outcome(a, 0, datagram("c", 3)), outcome(a, 0, datagram("a", 3)), outcome(a, 0, datagram("a", 4))}
	a.Reset()
	got = append(got, outcome(a, 0, datagram("b", 1)))
	if want := []string{"waits", "waits", "leaves", "waits", "waits"}; !slices.Equal(got, want) {
		t.Errorf("on another NIC, another one, the same, that again, and after a checkpoint: %q; want %q", got, want)
	}
}

// However the two cut and repeat a stream, all of it leaves up to the segment with the first byte that differs, and nothing before the copy has sent it.
func TestOnlyWhatBothHaveSentLeaves(t *testing.T) {
	const size = 200
	for seed := range uint64(300) {
		chance, a := rand.New(rand.NewPCG(seed, 0)), NewAgreement(1<<20)
		text := [2][]byte{make([]byte, size)}
		for i := range text[Guest] {
			text[Guest][i] = byte(chance.Uint32())
		}
		text[Copy] = slices.Clone(text[Guest])
		wrong := chance.IntN(2 * size)
		if wrong < size {
			text[Copy][wrong]++
		}
		var held [][2]int
		first, sent, left, differs := -chance.Uint32N(size), [2]int{}, 0, false
		frame := func(who Side, from, to int) []byte {
			return wire{sequence: first + uint32(from), data: string(text[who][from:to])}.frame()
		}
		for sent != [2]int{size, size} && !differs {
			who := Side(chance.IntN(2))
			from := max(sent[who]-chance.IntN(2)*chance.IntN(30), 0)
			to := min(from+1+chance.IntN(30), size)
			if sent[who] = max(sent[who], to); who == Copy {
				a.AddCopyFrame(0, frame(Copy, from, to))
			} else {
				held = append(held, [2]int{from, to})
			}
			for len(held) > 0 {
				matched, v := a.Match(0, frame(Guest, held[0][0], held[0][1]))
				if differs = v != nil; !matched {
					break
				}
				left, held = max(left, held[0][1]), held[1:]
			}
			if left > sent[Copy] || !bytes.Equal(text[Guest][:left], text[Copy][:left]) {
				t.Fatalf("seed %d: %d bytes have left; the copy has sent %d, and byte %d differs", seed, left, sent[Copy], wrong)
			}
		}
		if differs != (wrong < size) || !differs && left != size {
			t.Errorf("seed %d, byte %d differs: %d bytes have left, difference: %t", seed, wrong, left, differs)
		}
	}
}

// Whatever a replica sends, an Agreement stays within its limit, and releases nothing before it has received anything.
func FuzzAgreement(f *testing.F) {
	f.Add(wire{flags: syn}.frame(), wire{sequence: 1, flags: ack | fin, data: "ab"}.frame(), []byte{1, 3, 3, 0, 2})
	f.Add(wire{v6: true, tagged: true, udp: true, data: "a"}.frame(), wire{flags: rst}.frame(), []byte{0, 2, 1, 3, 3})
	f.Fuzz(func(t *testing.T, x, y, script []byte) {
		const limit = 1 << 12
		a, received := NewAgreement(limit), false
		for _, n := range script[:min(len(script), 200)] {
			frame := [][]byte{x, y}[n%2]
			if n&2 == 0 {
				a.AddCopyFrame(0, frame)
				received = true
			} else if matched, _ := a.Match(0, frame); matched && !received {
				t.Fatal("a frame is released that the copy has not sent")
			}
			if a.held < 0 || a.held > limit+4*pieceBytes {
				t.Fatalf("%d bytes are held", a.held)
			}
		}
	})
}

func TestDescriptionOfALateFrame(t *testing.T) {
	for want, frame := range map[string][]byte{"port 5432": wire{data: "a"}.frame(), "UDP port 5432": wire{udp: true}.frame(), "neither TCP nor UDP": make([]byte, 72)} {
		if got := Unmatched(0, frame).String(); got != want+": only the guest has sent something" {
			t.Errorf("%s: %s", want, got)
		}
	}
}
