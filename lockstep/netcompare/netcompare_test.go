package netcompare

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

var limits = Limits{Timeout: 10 * time.Second, Bytes: 1 << 12, Repeats: 1 << 12, Flows: 4}

// wire is a frame between the guest's port 5432 and a client's 40000, unless specified otherwise.
type wire struct {
	in, udp, v6, tagged bool
	here, farther       uint16
	sequence, answers   uint32
	flags               byte
	options             []byte
	data                string
}

func (w wire) frame() []byte {
	from, to, ports := bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 16), []uint16{5432, 40000}
	if w.here != 0 {
		ports = []uint16{w.here, w.farther}
	}
	if w.in {
		from, to = to, from
		slices.Reverse(ports)
	}
	body, protocol := be.AppendUint16(be.AppendUint16(nil, ports[0]), ports[1]), byte(protocolTCP)
	if w.udp {
		body, protocol = append(body, 0, 0, 0, 0), protocolUDP
	} else {
		body = be.AppendUint32(be.AppendUint32(body, w.sequence), w.answers)
		body = append(append(body, byte(5+len(w.options)/4)<<4, w.flags, byte(rand.Uint32()), 0, 0, 0, 0, 0), w.options...) // any window
	}
	if body = append(body, w.data...); !w.udp {
		be.PutUint16(body[16:], ^sum(append(slices.Clone(body), 0)))
	}
	f := make([]byte, platform.FrameHeaderBytes+12)
	if w.tagged {
		f = append(f, 0x81, 0, 0, 7)
	}
	if w.v6 {
		f = slices.Concat(be.AppendUint16(append(f, 0x86, 0xdd, 0x60, 0, 0, 0), uint16(len(body))), []byte{protocol, 64}, from, to)
	} else {
		f = slices.Concat(be.AppendUint16(append(f, 8, 0, 0x45, 0), uint16(20+len(body))), []byte{byte(rand.Uint32()), 0, 0x40, 0, 64, protocol, 0, 0}, from[:4], to[:4])
	}
	return append(append(f, body...), byte(rand.Uint32())) // padding is no data
}

type step func(*Comparer)

func sends(who Side, w wire) step {
	return func(c *Comparer) { c.Sent(who, 0, w.frame(), c.Tally().Until) }
}
func both(w wire) step { return func(c *Comparer) { sends(Copy, w)(c); sends(Guest, w)(c) } }
func guest(at uint32, data string) step {
	return sends(Guest, wire{sequence: at, flags: ack | psh, data: data})
}

func other(at uint32, data string) step {
	return sends(Copy, wire{sequence: at, flags: ack | psh, data: data})
}
func flag(who Side, at uint32, f byte) step { return sends(who, wire{sequence: at, flags: f | ack}) }
func pass(d time.Duration) step             { return func(c *Comparer) { c.Advance(d) } }
func has(upTo uint32) step {
	return func(c *Comparer) { c.Receive(0, wire{in: true, flags: ack, answers: upTo}.frame()) }
}

func asks(at uint32, data string) step {
	return func(c *Comparer) { c.Receive(0, wire{in: true, flags: ack, sequence: at, data: data}.frame()) }
}

func TestWhatIsADifference(t *testing.T) {
	giveUp, long := step((*Comparer).GiveUp), strings.Repeat("x", 1500)
	opened := func(c *Comparer) { flag(Guest, 1000, syn)(c); flag(Copy, 5000, syn)(c) }
	peer := func(port uint16) step { return both(wire{here: 80, farther: port, flags: psh, data: "a"}) }
	for name, c := range map[string]struct {
		steps []step
		want  string // answers, bytes, connections, time; owed; verdict
	}{
		"the same":                            {[]step{guest(7, "ab"), other(7, "ab"), other(9, "c"), guest(9, "c"), pass(time.Second)}, "2 3 0 1s"},
		"cut differently":                     {[]step{guest(7, "abcd"), other(7, "a"), other(8, "bcde"), guest(11, "e")}, "2 5 0 0s"},
		"repeated":                            {[]step{guest(7, "ab"), guest(7, "ab"), other(7, "ab"), other(7, "abc"), guest(8, "bc"), guest(7, "a")}, "2 3 0 0s"},
		"in another order":                    {[]step{guest(7, "a"), other(7, "a"), other(9, "c"), guest(8, "bc"), other(8, "b")}, "2 3 0 0s"},
		"numbers that wrap around":            {[]step{guest(1<<32-1, "abc"), other(1<<32-1, "a"), other(0, "bc")}, "1 3 0 0s"},
		"an answer in two segments":           {[]step{both(wire{sequence: 7, flags: ack, data: "a"}), both(wire{sequence: 8, flags: psh, data: "b"})}, "1 2 0 0s"},
		"acknowledgements do not count":       {[]step{flag(Guest, 7, 0), flag(Copy, 9, 0), giveUp, pass(time.Hour)}, "0 0 0 1h0m0s"},
		"the copy is behind":                  {[]step{guest(7, "ab"), other(7, "a"), pass(time.Second)}, "0 1 0 0s owed"},
		"the guest has lost a segment":        {[]step{guest(7, "a"), other(7, "abc"), guest(9, "c")}, "1 1 0 0s"},
		"the copy repeats what is settled":    {[]step{other(3, "old!"), has(7), pass(time.Hour), guest(7, "a"), other(7, "a")}, "1 1 0 1h0m0s"},
		"the copy repeats before an answer":   {[]step{other(3, "old!"), guest(7, "a"), other(7, "a")}, "1 1 0 0s"},
		"the copy repeats an earlier SYN":     {[]step{has(7), flag(Copy, 6, syn), guest(7, "a"), other(7, "a"), pass(time.Hour)}, "1 1 0 1h0m0s"},
		"other content":                       {[]step{both(wire{sequence: 6, flags: psh, data: "a"}), pass(time.Second), guest(7, "ab"), other(7, "aX"), pass(time.Minute), peer(1)}, "1 1 0 1s port 5432: the content of a response"},
		"no answer":                           {[]step{guest(7, "a"), giveUp, other(7, "a")}, "0 0 0 0s owed port 5432: only the guest has sent something"},
		"no answer to what it has not taken":  {[]step{asks(0, "q"), sends(Guest, wire{answers: 1, flags: ack, data: "a"}), giveUp}, "0 0 0 0s limit: the replica has not received all of the guest's input"},
		"no answer to what it has taken":      {[]step{asks(0, "q"), sends(Guest, wire{answers: 1, flags: ack, data: "a"}), sends(Copy, wire{answers: 1, flags: ack}), giveUp}, "0 0 0 0s owed port 5432: only the guest has sent something"},
		"an answer too many, in time":         {[]step{other(7, "a"), giveUp, pass(10 * time.Second)}, "0 0 0 10s"},
		"an answer too many":                  {[]step{pass(time.Second), other(7, "a"), peer(1), pass(5 * time.Second), pass(12 * time.Second)}, "0 0 0 1s port 5432: only its replica has sent something"},
		"a new connection":                    {[]step{opened, flag(Guest, 1000, syn), guest(1001, "ab"), other(5001, "ab"), flag(Guest, 1003, fin), flag(Copy, 5003, fin)}, "1 2 1 0s"},
		"a new connection, other content":     {[]step{opened, has(1002), guest(1001, "a"), other(5001, "b")}, "0 0 1 0s port 5432: the content of a response"},
		"its ports are used again":            {[]step{opened, both(wire{flags: rst}), flag(Copy, 90, syn), guest(1001, "x"), flag(Guest, 20, syn), guest(21, "a"), other(91, "a")}, "1 1 2 0s"},
		"one side closes":                     {[]step{has(7), guest(7, "a"), flag(Copy, 7, fin)}, "0 0 0 0s port 5432: where a connection ends"},
		"one side refuses":                    {[]step{flag(Copy, 0, rst), flag(Guest, 1000, syn), giveUp}, "0 0 0 0s owed port 5432: only the guest has sent something"},
		"one side resets":                     {[]step{flag(Guest, 7, rst), other(7, "a")}, "0 0 0 0s port 5432: where a connection ends"},
		"both reset, one of them twice":       {[]step{other(7, "a"), flag(Copy, 8, rst), guest(7, "a"), flag(Guest, 8, rst), flag(Guest, 8, rst)}, "1 1 0 0s"},
		"IPv6 in a VLAN":                      {[]step{sends(Guest, wire{v6: true, tagged: true, data: "a"}), sends(Copy, wire{v6: true, tagged: true, data: "b"})}, "0 0 0 0s port 5432: the content of a response"},
		"another VLAN is another connection":  {[]step{sends(Guest, wire{tagged: true, data: "a"}), sends(Copy, wire{data: "a"})}, "0 0 0 0s owed"},
		"UDP":                                 {[]step{both(wire{udp: true, data: "a"}), sends(Guest, wire{udp: true, data: "b"}), sends(Copy, wire{udp: true, data: "c"})}, "1 1 0 0s UDP port 5432: the content of a response"},
		"the guest is the client":             {[]step{sends(Guest, wire{udp: true, here: 50000, farther: 123, data: "a"}), giveUp}, "0 0 0 0s owed UDP port 123: only the guest has sent something"},
		"what is compared is not kept":        {[]step{guest(0, long), other(0, long), other(1500, long), guest(1500, long), guest(3000, long), other(3000, long)}, "3 4500 0 0s"},
		"too much to keep is no difference":   {[]step{other(0, long), other(1500, long), other(3000, long)}, "0 0 0 0s limit: one side is too far ahead of the other to buffer its output"},
		"too many to follow is no difference": {[]step{peer(1), peer(2), peer(3), peer(4), peer(5)}, "4 4 0 0s limit: the guest has had more connections than can be tracked"},
	} {
		comparer := New(limits)
		for _, s := range c.steps {
			s(comparer)
		}
		n, v := comparer.Tally(), comparer.Verdict()
		got := fmt.Sprint(n.Answers, n.Bytes, n.Connections, n.Until)
		if comparer.Owed() && (v == nil || v.Kind == OnlyGuest) {
			got += " owed"
		}
		if v != nil && !v.Differs() {
			got += " limit:"
		}
		if v != nil {
			got += " " + v.String()
		}
		if got != c.want {
			t.Errorf("%s: %s; want %s", name, got, c.want)
		}
	}
}

func TestAFrameGetsTheNumbersOfTheCopy(t *testing.T) {
	stamps := func(own, echo uint32) []byte {
		return be.AppendUint32(be.AppendUint32([]byte{1, 1, optionStamps, 10}, own), echo)
	}
	in := func(first, stamp uint32) []byte { // its SACK block lies at an odd offset
		sack := append(be.AppendUint32(be.AppendUint32([]byte{1, optionSACK, 10}, first+5), first+9), 0)
		return wire{in: true, flags: ack, sequence: 77, answers: first + 1, options: append(stamps(42, stamp), sack...), data: "ab"}.frame()
	}
	c := New(limits)
	sends(Guest, wire{flags: syn | ack, sequence: 1<<32 - 3, options: stamps(100, 41)})(c)
	sends(Copy, wire{flags: syn | ack, sequence: 5000, options: stamps(103, 41)})(c)
	for _, unsummed := range []byte{0, 1} {
		frame := in(1<<32-3, 100)
		frame[0] = unsummed
		got, _ := parse(0, frame, false)
		want, _ := parse(0, in(5000, 103), false)
		checksum := be.Uint16(got.header[16:])
		c.Receive(0, frame)
		if !bytes.Equal(got.header[:14], want.header[:14]) || !bytes.Equal(got.header[tcpHeader:], want.header[tcpHeader:]) {
			t.Errorf("the copy gets % x; want % x", got.header, want.header)
		}
		if unsummed == 0 && sum(slices.Concat(got.header, got.data)) != 0xffff || unsummed == 1 && be.Uint16(got.header[16:]) != checksum {
			t.Errorf("with header flags %d the checksum %x becomes %x", unsummed, checksum, got.header[16:18])
		}
	}
}

func TestACopyIsGivenAgainWhatOnlyTheGuestHasTaken(t *testing.T) {
	c, long := New(limits), strings.Repeat("x", 3000)
	again := func() (all []string) {
		for _, f := range c.Prompt(0, nil) {
			s, _ := parse(f.NIC, f.Data, false)
			all = append(all, string(s.data))
		}
		return all
	}
	for i, data := range []string{"a", "b", "c", "d"} {
		asks(uint32(i), data)(c)
	}
	sends(Guest, wire{flags: ack, answers: 3})(c)
	sends(Copy, wire{flags: ack, answers: 1})(c)
	if got := again(); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("%q", got)
	}
	asks(4, long)(c)
	asks(3004, long)(c)
	sends(Guest, wire{flags: ack, answers: 6004})(c)
	if got := again(); len(got) != 1 {
		t.Errorf("%d frames are kept where there is space for one", len(got))
	}
}

func TestWhatACopyHasSentIsAcknowledged(t *testing.T) {
	stamps := []byte{1, 1, optionStamps, 10, 0, 0, 0, 100, 0, 0, 0, 41}
	for _, v6 := range []bool{false, true} {
		c := New(limits)
		on := func(w wire) []byte { w.v6, w.tagged = v6, v6; return w.frame() }
		c.Sent(Guest, 0, on(wire{flags: syn | ack, sequence: 1000, answers: 77}), 0)
		c.Sent(Copy, 0, on(wire{flags: syn | ack, sequence: 5000, answers: 77}), 0)
		c.Receive(0, on(wire{in: true, flags: ack, answers: 1001}))
		sent := on(wire{flags: ack, sequence: 1001, answers: 77, options: stamps, data: "abcd"})
		copy(sent[10:], "\x03\x00clientguests")
		if c.Sent(Guest, 0, sent, 0); c.Prompt(0, sent) != nil {
			t.Error("an acknowledgement of nothing new")
		}
		c.Sent(Copy, 0, on(wire{flags: ack, sequence: 5001, answers: 77, data: "ab"}), 0)
		frames := c.Prompt(0, sent)
		if len(frames) != 1 {
			t.Fatalf("%d frames", len(frames))
		}
		frame := frames[0].Data
		s, _ := parse(0, frame, false)
		if c.flows[s.key] == nil || s.flags != ack || s.sequence != 77 || s.ackNumber != 5003 || len(s.data) != 0 || string(frame[10:24]) != "\x03\x00guestsclient" ||
			!bytes.Equal(s.stamps(), []byte{0, 0, 0, 41, 0, 0, 0, 100}) {
			t.Errorf("% x", frame)
		}
		_, p := untagged(frame)
		if _, from, to, tcp := packet(p); sum(slices.Concat(from, to, []byte{0, protocolTCP, 0, 32}, tcp)) != 0xffff || !v6 && sum(p[2:22]) != 0xffff {
			t.Errorf("wrong checksums in % x", frame)
		}
	}
}

func TestTheCopyAsksForNeighboursAsTheGuestDoes(t *testing.T) {
	head := make([]byte, platform.FrameHeaderBytes+12)
	arp := func(operation, target byte) []byte {
		return slices.Concat(head, []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, operation}, make([]byte, 19), []byte{target})
	}
	solicitation := slices.Concat(head, []byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, 24, 58, 255}, make([]byte, 32), []byte{135}, make([]byte, 23))
	c := New(limits)
	for i, s := range []struct {
		who     Side
		frame   []byte
		unasked bool
	}{
		{Guest, arp(1, 1), true}, {Copy, arp(1, 2), true}, {Copy, arp(1, 1), false}, {Guest, arp(1, 2), false}, {Guest, arp(1, 2), true},
		{Guest, arp(2, 3), false}, {Guest, solicitation, true}, {Copy, solicitation, false},
	} {
		if c.Sent(s.who, 0, s.frame, 0); c.NeighbourRequestPending() != s.unasked || c.Owed() {
			t.Errorf("step %d: unasked %v, owed %v", i, c.NeighbourRequestPending(), c.Owed())
		}
	}
}

// However two sides cut and repeat a stream, they differ exactly if a byte does.
func TestStreamsCutAtRandom(t *testing.T) {
	for seed := range uint64(300) {
		chance, c := rand.New(rand.NewPCG(seed, 0)), New(Limits{Bytes: 1 << 20, Flows: 1})
		text := [2][]byte{make([]byte, 200)}
		for i := range text[Guest] {
			text[Guest][i] = byte(chance.Uint32())
		}
		text[Copy] = slices.Clone(text[Guest])
		wrong := chance.IntN(400)
		if wrong < 200 {
			text[Copy][wrong]++
		}
		first, sent := [2]uint32{chance.Uint32(), -chance.Uint32N(200)}, [2]int{}
		flag(Guest, first[Guest], syn)(c)
		flag(Copy, first[Copy], syn)(c)
		for sent != [2]int{200, 200} {
			who := Side(chance.IntN(2))
			from := max(sent[who]-chance.IntN(2)*chance.IntN(30), 0)
			to := min(from+1+chance.IntN(30), 200)
			sends(who, wire{sequence: first[who] + 1 + uint32(from), data: string(text[who][from:to])})(c)
			sent[who] = max(sent[who], to)
		}
		if v, n := c.Verdict(), c.Tally().Bytes; wrong < 200 && (v == nil || v.Kind != Content || n > int64(wrong)) || wrong >= 200 && (v != nil || n != 200 || c.held != 0) {
			t.Errorf("seed %d, byte %d differs: %v after %d bytes, %d held", seed, wrong, v, n, c.held)
		}
	}
}

// Whatever guests and untrusted clients send, the comparer stays within its limits, and two sides that send the same
// never differ.
func FuzzComparer(f *testing.F) {
	options := []byte{1, 1, optionSACK, 10, 0, 0, 0, 1, 0, 0, 0, 2}
	f.Add(wire{flags: syn}.frame(), wire{sequence: 1, flags: psh | fin, data: "ab"}.frame(), wire{in: true, flags: ack, options: options}.frame(), []byte{0, 3, 8, 1, 4, 9})
	f.Add(wire{v6: true, tagged: true, udp: true, data: "a"}.frame(), wire{flags: rst}.frame(), wire{sequence: 1 << 31, data: "a"}.frame(), []byte{0, 4, 2, 5, 1, 3})
	f.Fuzz(func(t *testing.T, a, b, c []byte, script []byte) {
		frames, loose, identical := [][]byte{a, b, c}, New(limits), New(limits)
		for i, n := range script[:min(len(script), 200)] {
			frame, at := frames[n%3], time.Duration(i)*time.Second
			if who := Side(n / 3 % 3); who <= Copy {
				loose.Sent(who, 0, frame, at)
			} else {
				loose.Receive(0, slices.Clone(frame))
				loose.Advance(at)
				loose.Prompt(0, frame)
			}
			held := 0
			for _, f := range loose.flows {
				for _, p := range slices.Concat(f.sides[Guest].pending, f.sides[Copy].pending) {
					held += p.cost()
				}
			}
			if held > limits.Bytes || loose.deliveredBytes > limits.Repeats || len(loose.flows) > limits.Flows || loose.Verdict() == nil && held != loose.held {
				t.Fatalf("%d bytes are held and %d counted, of %d flows", held, loose.held, len(loose.flows))
			}
			identical.Sent(Guest, 0, frame, at)
			identical.Sent(Copy, 0, frame, at)
			if v := identical.Verdict(); v != nil && v.Differs() || v == nil && identical.Owed() {
				t.Fatalf("identical sides: %v, owed %v", v, identical.Owed())
			}
		}
		loose.GiveUp()
	})
}
