package linkspeed

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// Result holds the measurements of a link.
type Result struct {
	RoundTrips []time.Duration
	// Packet is the size of the largest IP packet that passes, up to the requested size.
	Packet int
	// Out and In are in bytes per second.
	Out, In float64
}

// Dial connects to the other host's Serve. segment limits the TCP segment size in both directions; 0 leaves it to the
// interfaces.
type Dial func(ctx context.Context, segment int) (net.Conn, error)

const (
	// headers is the size of the IPv4 and TCP headers. TCP options count as part of the segment.
	headers = 40
	// minPacket is a size that every modern network carries, even through tunnels.
	minPacket = 576
	// mtuPrecision is the precision of the MTU search, in bytes.
	mtuPrecision = 8
	// probeTimeout is how long to wait for a response before its packets count as lost. The kernel retransmits
	// meanwhile.
	probeTimeout = 1500 * time.Millisecond

	maxRoundTrips   = 200
	roundTripBudget = 2 * time.Second

	bursts        = 10
	burstTime     = 20 * time.Millisecond
	burstPause    = 80 * time.Millisecond
	minBurstBytes = 64 << 10
)

// ErrUnreachable means that no packet arrives at all.
var ErrUnreachable = errors.New("nothing arrives")

// Measure measures a link that is expected to carry packets of the given size in bytes.
func Measure(ctx context.Context, packet int, dial Dial) (r Result, err error) {
	conn, err := probe(ctx, packet, 0, dial)
	r.Packet = packet
	if err != nil {
		if ctx.Err() != nil {
			return r, ctx.Err()
		}
		var small error
		if r.Packet, small = searchMTU(ctx, packet, dial); small != nil {
			return r, fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		if conn, err = probe(ctx, r.Packet, r.Packet-headers, dial); err != nil {
			return r, err
		}
	}
	defer func() {
		conn.Close()
		if err != nil {
			err = fmt.Errorf("small and full-size packets arrived, and then the connection failed: %w", err)
		}
	}()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	// extendDeadline sets the deadline for the next request.
	extendDeadline := func() error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return conn.SetDeadline(time.Now().Add(idleTimeout))
	}
	for begun := time.Now(); len(r.RoundTrips) < maxRoundTrips && (time.Since(begun) < roundTripBudget || len(r.RoundTrips) == 0); {
		if err := extendDeadline(); err != nil {
			return r, err
		}
		begin := time.Now()
		if err := echo(conn, 1); err != nil {
			return r, err
		}
		r.RoundTrips = append(r.RoundTrips, time.Since(begin))
	}
	trip := slices.Min(r.RoundTrips)
	if r.Out, err = rate(trip, extendDeadline, func(n int) error {
		if err := sendRequest(conn, opUpload, n, make([]byte, chunk)); err != nil {
			return err
		}
		_, err := io.ReadFull(conn, make([]byte, 1))
		return err
	}); err != nil {
		return r, err
	}
	r.In, err = rate(trip, extendDeadline, func(n int) error {
		if err := sendRequest(conn, opDownload, n, nil); err != nil {
			return err
		}
		_, err := io.CopyN(io.Discard, conn, int64(n))
		return err
	})
	if err == nil {
		err = sendRequest(conn, opEnd, 0, nil)
	}
	return r, err
}

// searchMTU finds the largest IP packet that passes, after one of the given size has failed.
func searchMTU(ctx context.Context, packet int, dial Dial) (int, error) {
	return LargestPacket(ctx, packet, mtuPrecision, func(size int) error {
		conn, err := probe(ctx, size, size-headers, dial)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// LargestPacket finds the largest size that passes, to within near bytes. It returns packet if that passes after all.
// It fails if even minPacket, which every path must carry, does not pass.
func LargestPacket(ctx context.Context, packet, near int, passes func(size int) error) (int, error) {
	if err := passes(minPacket); err != nil {
		return 0, err
	}
	good, bad := minPacket, packet
	for bad-good > near && ctx.Err() == nil {
		if middle := (good + bad) / 2; passes(middle) == nil {
			good = middle
		} else {
			bad = middle
		}
	}
	if bad == packet && passes(packet) == nil {
		good = packet // the first response was only late, not lost
	}
	return good, ctx.Err()
}

// probe opens a connection and verifies that packets of the given size are echoed.
func probe(ctx context.Context, packet, segment int, dial Dial) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := dial(ctx, segment)
	if err != nil {
		return nil, err
	}
	if err = conn.SetDeadline(time.Now().Add(probeTimeout)); err == nil {
		err = echo(conn, 4*packet)
	}
	if err != nil {
		go conn.Close() // the TLS close alert may block on a dead link
		return nil, err
	}
	return conn, nil
}

func echo(conn net.Conn, n int) error {
	if err := sendRequest(conn, opEcho, n, make([]byte, n)); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, conn, int64(n))
	return err
}

// sendRequest sends a request, followed by n bytes if bytes is not nil.
func sendRequest(conn net.Conn, letter byte, n int, bytes []byte) error {
	if _, err := conn.Write(binary.LittleEndian.AppendUint32([]byte{letter}, uint32(n))); err != nil || bytes == nil {
		return err
	}
	return send(conn, bytes, n)
}

// rate runs bursts of about burstTime each, and returns the median rate of the second half.
func rate(trip time.Duration, extendDeadline func() error, burst func(n int) error) (float64, error) {
	n := minBurstBytes
	var rates []float64
	for range bursts {
		if err := extendDeadline(); err != nil {
			return 0, err
		}
		begin := time.Now()
		if err := burst(n); err != nil {
			return 0, err
		}
		took := max(time.Since(begin)-trip, time.Microsecond)
		now := float64(n) / took.Seconds()
		rates = append(rates, now)
		n = min(max(int(now*burstTime.Seconds()), minBurstBytes), maxBurstBytes)
		time.Sleep(burstPause)
	}
	rates = rates[bursts/2:]
	slices.Sort(rates)
	return rates[len(rates)/2], nil
}
