package parts

import (
	"fmt"
	"net"
	"sync/atomic"
	"testing"
)

// Tests get ports below those from which Linux opens connections: none of these takes a port before its server listens.
const firstPort, lastPort = 20000, 32767

// given counts the ports that were tried.
var given atomic.Int32

// Address is a free one of this machine, for TCP and for UDP. No other call returns it again: a server may listen there later.
func Address(t testing.TB) string {
	t.Helper()
	for {
		port := firstPort + given.Add(1)
		if port > lastPort {
			t.Fatalf("there is no free port between %d and %d", firstPort, lastPort)
		}
		address := fmt.Sprintf("127.0.0.1:%d", port)
		l, err := net.Listen("tcp", address)
		if err != nil {
			continue
		}
		l.Close()
		if p, err := net.ListenPacket("udp", address); err == nil {
			p.Close()
			return address
		}
	}
}
