package lockstep

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

func TestCompressing(t *testing.T) {
	const much, little, epochs = 4 * minProbeBytes, minProbeBytes / 2, 10000
	var c compressionPolicy
	for _, test := range []struct {
		link             string
		bytes            int
		lags             bool
		all, bulk, plain int // of the epochs
	}{
		{"unknown, with little to send", little, false, 0, epochs, 0},
		{"fast", much, false, 0, 0, epochs},
		{"fast, with little to send", little, false, 0, 0, epochs},
		{"slow", much, true, 0, epochs - 11, 11},
		{"slow, with little to send", little, false, 0, epochs, 0},
		{"too slow for the little that there is", little, true, epochs - 3*sampleEpochs, 3 * sampleEpochs, 0},
		{"fast again", much, false, 3*maxProbeEpochs + 3*sampleEpochs - epochs, 0, 2*epochs - 3*maxProbeEpochs - 3*sampleEpochs},
	} {
		var of [3]int
		for range epochs {
			what := c.choose(test.bytes)
			of[what]++
			c.sent(uint64(test.bytes), what, func(uint64) bool { return test.lags })
		}
		if want := [3]int{test.all, test.bulk, test.plain}; of != want {
			t.Errorf("%s: %v epochs are compressed as a whole, in bulk and not at all, want %v", test.link, of, want)
		}
	}
}

// A connection whose other end reads nothing lags behind, however much was written to it before.
func TestLags(t *testing.T) {
	c := unread(t)
	s := &stream{conn: c}
	if s.lags(minProbeBytes) {
		t.Error("a connection lags to which nothing was written")
	}
	full := make([]byte, 1<<20)
	written := uint64(0)
	var err error
	for err == nil {
		var n int
		_ = c.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
		n, err = c.Write(full)
		written += uint64(n)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	if !s.lags(written) || !s.lags(100*written) {
		t.Errorf("a connection that took %d bytes and no more does not lag", written)
	}
	if p, _ := net.Pipe(); !(&stream{conn: p}).lags(minProbeBytes) {
		t.Error("of a connection that the kernel does not know it is known that it is fast")
	}
}

func TestAHighDeliveryRateEndsCompression(t *testing.T) {
	var c compressionPolicy
	after := func(bitsPerSecond uint64, replicaLags bool) checkpoint.Compression {
		const bytes = minProbeBytes / 8
		for range fastRateValidEpochs {
			c.sent(bytes, c.choose(bytes), func(uint64) bool { return replicaLags })
			c.sample(func() uint64 { return bitsPerSecond / 8 })
		}
		return c.choose(bytes)
	}
	if fast, slow := after(10e9, true), after(1e9, false); fast != checkpoint.CompressNever || slow != checkpoint.CompressBulk {
		t.Errorf("compression %d at 10 Gbit/s, and %d at 1 Gbit/s", fast, slow)
	}
}
