package demo

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Only the requests that are sent in the middle of an outage wait for a retransmission.
func TestOccasionalClientsAskDuringTheOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const retransmission = 200 * time.Millisecond
		fault := time.Now().Add(time.Second)
		var o occasional
		err := o.connect(t.Context(), func(context.Context) (net.Conn, error) {
			client, server := net.Pipe()
			go func() {
				for request := make([]byte, 64); ; server.Write([]byte("+PONG\r\n")) {
					if _, err := server.Read(request); err != nil {
						return
					}
					if since := time.Since(fault); since > 50*time.Millisecond && since < 80*time.Millisecond {
						time.Sleep(retransmission)
					}
				}
			}()
			return client, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Until(fault))
		if wait, err := o.ask()(); wait != retransmission || err != nil {
			t.Errorf("the longest wait is %v (%v)", wait, err)
		}
	})
}
