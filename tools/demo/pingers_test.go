package demo

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Only the requests that are sent in the middle of an outage wait for a retransmission, and no longer in later outages than in the first.
func TestPingersAskDuringTheOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const retransmission = 200 * time.Millisecond
		fault := time.Now().Add(time.Second)
		p, err := NewPingers(t.Context(), func(context.Context) (net.Conn, error) {
			client, server := net.Pipe()
			go func() {
				timeout := retransmission
				for request := make([]byte, 64); ; server.Write([]byte("+PONG\r\n")) {
					if _, err := server.Read(request); err != nil {
						return
					}
					// A fault strikes every second. TCP keeps its backoff until a segment gets through at the first attempt.
					if since := time.Since(fault) % time.Second; since > 50*time.Millisecond && since < 52*time.Millisecond {
						time.Sleep(timeout)
						timeout *= 2
					} else {
						timeout = retransmission
					}
				}
			}()
			return client, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for round := range 3 {
			time.Sleep(time.Until(fault.Add(time.Duration(round) * time.Second)))
			outage, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if wait, err := p.Start(outage)(); wait != retransmission || err != nil {
				t.Errorf("round %d: the longest wait is %v (%v)", round+1, wait, err)
			}
		}
	})
}
