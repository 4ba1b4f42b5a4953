package rotation

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/pki/pkitest"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

// alone returns the Certificates of a cluster's only member, and the path of its event log.
func alone(t *testing.T) (*Certificates, string) {
	a, log, path := pkitest.Found(t, "a"), zap.NewNop(), filepath.Join(t.TempDir(), "events.jsonl")
	events := audit.OpenPatient(path, "a", audit.Limits{})
	t.Cleanup(func() { events.Close() })
	client := rpc.NewClient(a.Identity)
	t.Cleanup(client.Close)
	node := consensustest.SingleNode(t, "a")
	p := peers.New(node, client)
	reports := peers.NewReports(p, peers.Deps{Name: "a", Identity: a.Identity, Log: log, Own: func() peers.HostInfo { return peers.HostInfo{Name: "a"} }})
	return NewCertificates(Deps{
		Dir: a.Dir, Identity: a.Identity, Issuer: a.Issuer, Log: log, Events: events, Operators: operations.NewLog("a", events, eventqueue.New(log), log),
		Node: node, Peers: p, Reports: reports,
	}), path
}

// awaitCertificate waits until ok accepts c's description of the certificate. What c has to read from files may arrive
// late.
func awaitCertificate(t *testing.T, c *Certificates, what string, ok func(peers.Certificate) bool) {
	t.Helper()
	for begun := time.Now(); !ok(c.Own()); time.Sleep(5 * time.Millisecond) { // a poll, not a wait
		if time.Since(begun) > time.Minute {
			t.Fatalf("%s: the member reports %+v", what, c.Own())
		}
	}
}

// A member renews its certificate itself while it has the CA's key. Without the key, it reports who has to help.
func TestRenewal(t *testing.T) {
	c, path := alone(t)
	before := c.Identity.Serial()
	awaitCertificate(t, c, "before", func(o peers.Certificate) bool { return o.Issuer && o.Serial == before })
	if err := c.Renew(t.Context(), false, "ann"); err != nil {
		t.Fatal(err)
	}
	after := c.Identity.Serial()
	if after == before {
		t.Error("the certificate is still the same")
	}
	awaitCertificate(t, c, "after", func(o peers.Certificate) bool { return o.Issuer && o.Serial == after })
	var events []audit.Event
	for e, err := range audit.Read(path, audit.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}
	if len(events) != 2 || events[0].Actor != "ann" || events[0].Detail["serial"] != before || events[1].Detail["replaces"] != before || events[1].Detail["serial"] != after {
		t.Errorf("the event log has %+v", events)
	}

	if err := os.Remove(filepath.Join(c.Dir, pki.CAKeyFile)); err != nil {
		t.Fatal(err)
	}
	if err := c.Renew(t.Context(), false, "ann"); !errors.Is(err, errdefs.ErrUnreachable) {
		t.Errorf("without the CA's key: %v", err)
	}
	if _, err := c.AnswerRenew(t.Context(), pki.Peer{Name: "b", Role: pki.RoleHost}, []byte(`{}`)); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("another member asks who has no key: %v", err)
	}
	awaitCertificate(t, c, "after a renewal that failed", func(o peers.Certificate) bool { return !o.Issuer && o.Serial == after })
}

// A copy of the CA's key is confirmed by a proof that was made with it, and the key itself is no copy.
func TestConfirmedCopy(t *testing.T) {
	c, _ := alone(t)
	key := filepath.Join(c.Dir, pki.CAKeyFile)
	text, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	proof, err := pki.ProveCopy(text, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{
		"the key itself":        c.ConfirmCopy(t.Context(), proof, key, "ann"),
		"a proof that is empty": c.ConfirmCopy(t.Context(), pki.CopyProof{At: proof.At}, "", "ann"),
	} {
		if !errors.Is(err, errdefs.ErrRefused) || c.Identity.CopyProof() != nil {
			t.Errorf("%s: %v, and %+v is remembered", what, err, c.Identity.CopyProof())
		}
	}
	if err := c.ConfirmCopy(t.Context(), proof, "", "ann"); err != nil {
		t.Errorf("a good proof: %v", err)
	}
	awaitCertificate(t, c, "after a good proof", func(o peers.Certificate) bool { return o.Copy != nil })
}

func TestClockThatNoOtherMemberShares(t *testing.T) {
	at := func(offset time.Duration) peers.HostInfo { return peers.HostInfo{Wall: 1, ClockOffset: offset} }
	for _, c := range []struct {
		what  string
		hosts map[string]peers.HostInfo
		want  time.Duration
	}{
		{"alone", map[string]peers.HostInfo{"a": at(0)}, 0},
		{"the others don't report", map[string]peers.HostInfo{"a": at(0), "b": {}}, 0},
		{"a year ahead of all others", map[string]peers.HostInfo{"a": at(0), "b": at(-8760 * time.Hour), "w": at(-8761 * time.Hour)}, 8760 * time.Hour},
		{"one agrees: the other is wrong", map[string]peers.HostInfo{"a": at(0), "b": at(time.Second), "w": at(-8760 * time.Hour)}, 0},
	} {
		if got := clockSkew("a", c.hosts); got != c.want {
			t.Errorf("%s: %v, want %v", c.what, got, c.want)
		}
	}
}
