package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// A client with a revoked certificate gets only that notice, whatever it asks. However many connect and send nothing,
// members get through, and so does the next client that needs the notice.
func TestARevokedMemberIsNotified(t *testing.T) {
	s := open(t, "a")
	b, c := s.member(t, "b"), s.member(t, "c")
	server := s.port.Serve(map[string]Handler{"who": func(_ context.Context, p pki.Peer, _ []byte) (any, error) {
		if p.Name == "b" {
			t.Error("a handler was called for b")
		}
		return p.Name, nil
	}})
	defer server.Close()
	if err := pki.StoreRevoked(s.Dir, []string{b.Serial()}); err != nil {
		t.Fatal(err)
	}
	at := At("a", s.port.Addr().String())
	for range 2 * maxRejected {
		conn, err := tls.Dial("tcp", s.port.Addr().String(), b.ClientConfig("a", pki.ALPNRPC))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	revoked, member := NewClient(b), NewClient(c)
	defer revoked.Close()
	defer member.Close()
	for _, question := range []string{"who", "nothing"} {
		for {
			var got string
			err := revoked.Call(ctx, at, question, "x", &got)
			if rpcErr, ok := errors.AsType[*RPCError](err); ok {
				if rpcErr.Code != CodeRevoked || rpcErr.Serial != b.Serial() {
					t.Errorf("%s: %+v", question, rpcErr)
				}
				break
			}
			if err == nil || ctx.Err() != nil { // it may have been evicted for a later connection
				t.Fatalf("%s: %q %v", question, got, err)
			}
		}
	}
	var got string
	if err := member.Call(ctx, at, "who", nil, &got); err != nil || got != "c" {
		t.Errorf("a member: %q %v", got, err)
	}
	streams := (&Port{id: b}).Raft(limit)
	conn, err := streams.Dial(raft.ServerAddress(at), limit)
	if err == nil {
		_, err = conn.Read(make([]byte, 1)) // with TLS 1.3 a refusal comes after the handshake
		conn.Close()
	}
	if _, ok := errors.AsType[*net.OpError](err); !ok {
		t.Errorf("a revoked member takes part in Raft: %v", err)
	}
}
