package linkspeed

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"testing"
	"time"
)

// wire is a connection on which writes of more than most bytes go nowhere, as packets do that a switch on the way does not take.
type wire struct {
	net.Conn
	most int
}

func (w wire) Write(b []byte) (int, error) {
	if len(b) > w.most {
		return len(b), nil
	}
	return w.Conn.Write(b)
}

func serve(t *testing.T) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = Serve(c)
				c.Close()
			}()
		}
	}()
	return l.Addr().String()
}

func TestMeasure(t *testing.T) {
	address := serve(t)
	r, err := Measure(t.Context(), 1500, func(ctx context.Context, segment int) (net.Conn, error) {
		if segment != 0 {
			t.Errorf("segments of %d bytes are tried on a good link", segment)
		}
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	})
	if err != nil {
		t.Fatal(err)
	}
	if r.Packet != 1500 || len(r.RoundTrips) != maxRoundTrips || r.Out < 1e6 || r.In < 1e6 {
		t.Errorf("%d bytes, %d round trips, %.0f and %.0f bytes a second", r.Packet, len(r.RoundTrips), r.Out, r.In)
	}
}

// The largest packet that passes is found, and a link that passes none is distinguished from one that passes small
// ones.
func TestLargest(t *testing.T) {
	address := serve(t)
	passing := func(most int) Dial {
		return func(ctx context.Context, segment int) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
			if err != nil || segment != 0 && segment+headers <= most {
				return c, err
			}
			return wire{c, 10}, nil // commands arrive, their payload does not
		}
	}
	found, err := searchMTU(t.Context(), 1500, passing(1450))
	if err != nil || found > 1450 || found <= 1450-mtuPrecision {
		t.Errorf("%d bytes, %v; 1450 pass", found, err)
	}
	if _, err := Measure(t.Context(), 600, passing(0)); !errors.Is(err, ErrUnreachable) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a link that takes nothing: %v", err)
	}
}

// Who asks for too much, or for what there is not, gets nothing.
func TestServeRefuses(t *testing.T) {
	for _, command := range [][]byte{
		binary.LittleEndian.AppendUint32([]byte{opEcho}, maxEchoBytes+1),
		binary.LittleEndian.AppendUint32([]byte{opDownload}, maxBurstBytes+1),
		binary.LittleEndian.AppendUint32([]byte{'?'}, 1),
	} {
		a, b := net.Pipe()
		ended := make(chan error, 1)
		go func() {
			_, err := Serve(b)
			ended <- err
		}()
		if _, err := a.Write(command); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-ended:
			if err == nil {
				t.Errorf("%q is no error", command)
			}
		case <-time.After(30 * time.Second):
			t.Errorf("%q is waited for", command)
		}
		a.Close()
	}
}
