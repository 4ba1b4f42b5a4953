package portrange

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
)

func TestParse(t *testing.T) {
	for _, text := range []string{"28500-28999", "1024-65535", "2000-2000"} {
		if r, err := Parse(text); err != nil || r.String() != text {
			t.Errorf("%q: %v, %v", text, r, err)
		}
	}
	for _, text := range []string{"", "2000", "2000:3000", "2000-", "-2000", "0-0", "80-2000", "2000-65536", "2000-3000-4000", "2000 - 3000", "+2000-3000"} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), "between 1024 and 65535") {
			t.Errorf("%q: %v", text, err)
		}
	}
	if _, err := Parse("3000-2000"); err == nil || !strings.Contains(err.Error(), `"2000-3000"`) {
		t.Errorf("a reversed range: %v", err)
	}
}

// ownAddress returns a loopback address that no other test uses.
func ownAddress() string {
	return fmt.Sprintf("127.%d.%d.%d", 100+rand.IntN(100), rand.IntN(256), 1+rand.IntN(250))
}

func port(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }

// Guests start together after a boot. bind can then succeed for two of them on one port, and listen fail.
func TestListenersThatStartTogether(t *testing.T) {
	r, host := Range{28500, 28999}, ownAddress()
	var wg sync.WaitGroup
	var ports sync.Map
	for range 400 {
		wg.Go(func() {
			l, err := r.Listen(net.ListenConfig{}, host)
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { l.Close() })
			if _, twice := ports.LoadOrStore(port(l), true); twice || !r.Overlaps(Range{port(l), port(l)}) {
				t.Errorf("got port %d", port(l))
			}
		})
	}
	wg.Wait()
}

func TestTakenPortsAreSkipped(t *testing.T) {
	r, host := Range{28500, 28504}, ownAddress()
	ends := func(want ...int) []net.Listener {
		t.Helper()
		all, err := r.ListenAtEnds(net.ListenConfig{}, host)
		if err != nil || len(all) != len(want) {
			t.Fatalf("%d listeners, want %v: %v", len(all), want, err)
		}
		for i, l := range all {
			t.Cleanup(func() { l.Close() })
			if port(l) != want[i] {
				t.Errorf("port %d, want %d", port(l), want[i])
			}
		}
		return all
	}
	ends(28500, 28504)
	ends(28501, 28503)
	last := ends(28502)[0]
	if _, err := r.Listen(net.ListenConfig{}, host); !errors.Is(err, ErrExhausted) || !strings.Contains(err.Error(), "28500-28504") {
		t.Errorf("a full range: %v", err)
	}

	// A port is free again although a connection of its last owner lingers.
	client, err := net.Dial("tcp", last.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	served, err := last.Accept()
	if err != nil {
		t.Fatal(err)
	}
	served.Close()
	last.Close()
	l, err := r.Listen(net.ListenConfig{}, host)
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}

func TestOtherErrorsEndTheSearch(t *testing.T) {
	if _, err := (Range{28500, 28999}).Listen(net.ListenConfig{}, "192.0.2.77"); err == nil || errors.Is(err, ErrExhausted) {
		t.Errorf("an address that this host lacks: %v", err)
	}
}
