package consensus

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/pki/pkitest"
)

// The owner of each certificate that is no longer valid is notified, in a way that it can distinguish from its own
// renewal.
func TestOutcomes(t *testing.T) {
	r := newMembership()
	enter := func(name, serial, nonce, replaces string) {
		t.Helper()
		m := Member{Name: name, Role: pki.RoleHost, RaftID: raftID(pki.RoleHost, name, nonce), Serial: serial, ClusterAddress: "1.1.1.1:1", GossipAddress: "1.1.1.1:2", Replaces: replaces}
		if refused := r.register(m); refused != "" {
			t.Fatal(refused)
		}
	}
	for _, name := range []string{"member", "renewed", "fears", "replaced", "removed", "burnt"} {
		enter(name, name+"1", "1", "")
	}
	enter("renewed", "renewed2", "1", "renewed1")
	enter("fears", "fears2", "1", "")
	enter("replaced", "replaced2", "2", "")
	if refused := r.remove("removed"); refused != "" {
		t.Fatal(refused)
	}
	r.abandon("burnt")
	for serial, want := range map[string]string{
		"member1": "", "renewed1": "", "renewed2": "", "fears2": "", "replaced2": "", "unknown1": "",
		"fears1": rpc.CodeRevoked, "replaced1": rpc.CodeRevoked, "removed1": codeGivenUp, "burnt1": codeGivenUp,
	} {
		err := r.checkCertificate(pki.Peer{Name: strings.TrimRight(serial, "12"), Role: pki.RoleHost, Serial: serial})
		var rpcErr *rpc.RPCError
		if !errors.As(err, &rpcErr) {
			rpcErr = &rpc.RPCError{Serial: serial}
		}
		if rpcErr.Code != want || rpcErr.Serial != serial {
			t.Errorf("%s: %v, want %q", serial, err, want)
		}
		f := newFSM()
		f.membership = r
		if slices.Contains(f.revokedSerials(), serial) != (want != "") {
			t.Errorf("%s: guest processes receive %v", serial, f.revokedSerials())
		}
	}
}

// What others answer to a member, and what it makes of that.
func TestRemovalNoticeOfAMember(t *testing.T) {
	b := pkitest.Found(t, "b")
	port, err := rpc.Listen("127.0.0.1:0", b.Identity, b.Issuer, nil, testLog())
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	a := b.Join(t, port.Addr().String(), "a", pki.RoleHost)
	for _, c := range []struct {
		what string
		err  error
		out  bool
	}{
		{"nothing", nil, false},
		{"it is silent", io.EOF, false},
		{"another error", &rpc.RPCError{Code: codeForbidden}, false},
		{"it is out", &rpc.RPCError{Code: codeGivenUp, Serial: a.Serial()}, true},
		{"it is out, by a member of the released version", &rpc.RPCError{Code: codeGivenUp}, true},
		{"its certificate is revoked", &rpc.RPCError{Code: rpc.CodeRevoked, Serial: a.Serial()}, true},
		{"a certificate that it had before is revoked", &rpc.RPCError{Code: rpc.CodeRevoked, Serial: "1"}, false},
	} {
		if got := RemovalNotice(a, "b@1.1.1.1:1", c.err); (got != nil) != c.out || got != nil && (!errors.Is(got, ErrRemoved) || !strings.Contains(got.Error(), "b reports")) {
			t.Errorf("%s: %v", c.what, got)
		}
	}

	// Anyone at a member's address can send a TLS alert, so an alert is not a removal notice.
	client := rpc.NewClient(a)
	defer client.Close()
	outsider, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer outsider.Close()
	go func() {
		if c, err := outsider.Accept(); err == nil {
			_, _ = c.Read(make([]byte, 1<<14))
			_, _ = c.Write([]byte{21, 3, 3, 0, 2, 2, 42}) // fatal, bad certificate
			c.Close()
		}
	}()
	at := rpc.At("b", outsider.Addr().String())
	err = client.Call(t.Context(), at, "raft", nil, &Status{})
	if err == nil || !strings.Contains(err.Error(), "bad certificate") || RemovalNotice(a, at, err) != nil {
		t.Errorf("an alert from a non-member: %v, taken for %v", err, RemovalNotice(a, at, err))
	}
}

// A member is revoked while it is cut off. It learns that from the first member that it reaches, and remembers it.
func TestRevokedWhileCutOff(t *testing.T) {
	t.Parallel()
	w, a, b, _ := trio(t)
	w.isolate("b", true)
	eventually(t, "b is taken out", func() bool {
		v, err := a.node.Remove(t.Context(), "b", "op")
		return err == nil && (v.Applied || strings.Contains(v.Reason, "no member"))
	})
	eventually(t, "a knows", func() bool { _, member := a.node.Member("b"); return !member })
	w.set("b", "a", false)
	awaitRemoval := func() {
		t.Helper()
		select {
		case err := <-b.removal:
			if !errors.Is(err, ErrRemoved) || !strings.Contains(err.Error(), "a reports that b was removed or revoked") {
				t.Errorf("b receives: %v", err)
			}
		case <-time.After(limit):
			t.Fatal("b never learns that it was removed")
		}
	}
	awaitRemoval()
	b.stop()
	w.isolate("b", true)
	b.start()
	awaitRemoval()
	if b.node != nil {
		t.Error("b takes part")
	}
}
