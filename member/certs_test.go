package member

import (
	"bufio"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Certificates are renewed under a protected guest, which does not notice, at the host that has the CA's key and at one
// that has not; a restart goes on with the new ones. One that has ended is replaced with a token.
func TestRenewal(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	term := b.sees("protected", protectedBy("a", "b")).Term
	serials := func(m *machine) map[string]string {
		t.Helper()
		all := map[string]string{}
		m.eventually("all three report their certificates", func() bool {
			c, err := m.client.Certificates(ctx)
			if err != nil {
				return false
			}
			for _, m := range c.Members {
				all[m.Name] = m.Serial
			}
			return len(c.Members) == 3
		})
		return all
	}
	before := serials(a)
	for _, m := range []*machine{a, b, w} {
		if c, err := m.client.RenewCertificate(ctx, console.RenewRequest{DryRun: true}); err != nil || c.Serial != before[m.cfg.Name] {
			t.Errorf("dry run: %+v %v", c, err)
		}
		m.eventually("renewed", func() bool {
			c, err := m.client.RenewCertificate(ctx, console.RenewRequest{Operator: "op"})
			return err == nil && c.Name == m.cfg.Name && c.Serial != before[m.cfg.Name]
		})
	}
	after := serials(w)
	for name, serial := range before {
		if after[name] == serial || after[name] == "" {
			t.Errorf("%s: %q, then %q", name, serial, after[name])
		}
	}
	if g := a.sees("the guest as it was", protectedBy("a", "b")); g.Term != term {
		t.Errorf("the guest noticed: term %d, then %d", term, g.Term)
	}
	// Each has to come back with what it has now.
	for _, m := range []*machine{a, b, w} {
		m.stop()
		m.start()
	}
	var raftID string
	for _, m := range []*machine{a, b, w} {
		m.eventually("all three answer", func() bool {
			s, err := m.client.Status(ctx)
			if err != nil || !s.Quorum.Healthy || s.Quorum.Reachable != 3 {
				return false
			}
			raftID = s.Members[1].RaftID // b's: they come by name
			return true
		})
	}
	if got := serials(b); got["a"] != after["a"] || got["b"] != after["b"] {
		t.Errorf("after a restart %v, before it %v", got, after)
	}
	events, err := a.client.Events(ctx, 1000, "")
	if err != nil || !slices.ContainsFunc(events, func(e console.Event) bool {
		return e.Kind == "membership" && e.Detail["state"] == "certificate renewed" && e.Detail["member"] == "b" && e.Detail["replaces"] == before["b"]
	}) {
		t.Errorf("b's renewal is not in the issuer's event log: %v", err)
	}

	// b was off until its certificate had ended. With a token it gets another one, and has all else as before.
	b.stop()
	ends(t, a, b)
	b.start()
	s, err := b.client.Status(ctx)
	if err != nil || !strings.Contains(s.Apart, "certificate has expired") || !strings.Contains(s.Apart, "`pollux token b --role host`") || !slices.Contains(s.Alarms, s.Apart) {
		t.Errorf("b does not report what is wrong: %+v %v", s, err)
	}
	if _, err := Recover(ctx, b.cfg, RecoverOrder{Lost: []string{"a", "w"}, Loss: "all"}); !errors.Is(err, pki.ErrExpired) {
		t.Errorf("recover: %v", err)
	}
	tok, err := a.client.Token(ctx, console.TokenRequest{Name: "b", Role: "host"})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := Join(ctx, b.cfg, tok.Token); err != nil || r.Former != "" {
		t.Fatalf("%+v %v", r, err)
	}
	b.catchesUp()
	is, err := b.client.Status(ctx)
	if err != nil || !slices.ContainsFunc(is.Members, func(m console.Member) bool { return m.Name == "b" && m.RaftID == raftID }) {
		t.Errorf("b is another member now: %+v %v", is, err)
	}
	a.sees("protected again", protectedBy("a", "b"))

	// A member that holds the CA's key needs no other member for that.
	a.stop()
	ends(t, a, a)
	a.start()
	a.catchesUp()
	b.sees("protected once more", protectedBy("a", "b"))
}

// ends gives a machine that is off a certificate that ended yesterday, signed with the CA's key on another one.
func ends(t *testing.T, issuer, m *machine) {
	t.Helper()
	ca, err := tls.LoadX509KeyPair(filepath.Join(issuer.cfg.PKIDir(), "ca.crt"), filepath.Join(issuer.cfg.PKIDir(), pki.CAKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(m.cfg.PKIDir(), "host.crt")
	now, err := tls.LoadX509KeyPair(path, filepath.Join(m.cfg.PKIDir(), "host.key"))
	if err != nil {
		t.Fatal(err)
	}
	old := *now.Leaf
	old.NotAfter = time.Now().Add(-24 * time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, &old, ca.Leaf, now.Leaf.PublicKey, ca.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A revoked host is excluded at once, whatever it runs: no member accepts its calls. It learns of the revocation, ends
// its guests and reports what to do, even when it reaches no member. The cluster can't be recovered from it, and it
// rejoins with a new token.
func TestARevokedHost(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	b.stop()
	notifications := b.underSystemd()
	b.start()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	for _, m := range []*machine{a, b} { // each goes by its own log
		m.sees("protected", protectedBy("a", "b"))
	}
	if _, err := a.client.RemoveMember(ctx, "b", console.RemoveMemberRequest{Confirm: "b"}); !isCode(err, console.CodeRefused) {
		t.Errorf("removed with a replica: %v", err)
	}
	if _, err := b.client.RemoveMember(ctx, "b", console.RemoveMemberRequest{Confirm: "b", Revoke: true}); !isCode(err, console.CodeRefused) {
		t.Errorf("it has revoked itself: %v", err)
	}
	if _, err := a.client.RemoveMember(ctx, "b", console.RemoveMemberRequest{Revoke: true}); !isCode(err, console.CodeNeedsConfirmation) {
		t.Errorf("unconfirmed: %v", err)
	}
	stolen, err := pki.Load(b.cfg.PKIDir())
	if err != nil {
		t.Fatal(err)
	}
	open, err := tls.DialWithDialer(&net.Dialer{Timeout: limit}, "tcp", w.cfg.ClusterAddress, stolen.ClientConfig("w", pki.ALPNRaft)) // which is not closed for being idle
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	// If it is unknown whether the removal was committed, the checks below show it.
	if m, err := a.client.RemoveMember(ctx, "b", console.RemoveMemberRequest{Confirm: "b", Revoke: true, Operator: "op"}); err != nil && !isCode(err, console.CodeUnknown) {
		t.Fatalf("%+v %v", m, err)
	}
	for _, m := range []*machine{a, w} {
		m.eventually("b is out, and its certificate is refused", func() bool {
			s, err := m.client.Status(ctx)
			if err != nil || slices.ContainsFunc(s.Members, func(o console.Member) bool { return o.Name == "b" }) {
				return false
			}
			return !reaches(m, stolen)
		})
	}
	if err := open.SetDeadline(time.Now().Add(limit)); err != nil {
		t.Fatal(err)
	}
	if _, err := open.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a connection of b's is open still: %v", err)
	}
	b.eventually("b can change nothing", func() bool {
		_, err := b.client.Stop(ctx, "g", console.StopRequest{Wait: console.Wait{WaitSeconds: -1}})
		return err != nil
	})
	if g := a.sees("a still has it", func(*console.Guest) bool { return true }); g.Primary != "a" {
		t.Errorf("%+v", g)
	}

	// The others have another key for gossip soon, and see each other by it.
	a.eventually("the key of gossip changes", func() bool { return gossipKey(t, a) != gossipKey(t, b) && gossipKey(t, a) == gossipKey(t, w) })
	a.eventually("a and w see each other", func() bool {
		s, err := a.client.Status(ctx)
		return err == nil && alive(s) == 2
	})

	reportsRevoked := func() {
		t.Helper()
		b.eventually("b reports that it was revoked, and what to do", func() bool {
			s, err := b.client.Status(ctx)
			return err == nil && !s.Quorum.Healthy && len(s.Alarms) == 1 && strings.Contains(s.Alarms[0], "b was removed or revoked") && strings.Contains(s.Alarms[0], "`pollux token b --role host`")
		})
	}
	reportsRevoked()
	b.waitForNotification(notifications, "b was removed or revoked")
	if left := runningGuests(b); left != 0 {
		t.Errorf("%d processes of guests run on b still", left)
	}
	recovers := func(what string) {
		t.Helper()
		if _, err := Recover(ctx, b.cfg, RecoverOrder{Lost: []string{"a", "w"}, Loss: "all"}); !errors.Is(err, errdefs.ErrRefused) || !errors.Is(err, consensus.ErrRemoved) {
			t.Errorf("%s: the cluster can go on from b: %v", what, err)
		}
	}
	b.stop()
	marker := filepath.Join(b.cfg.RaftDir(), "given-up")
	if err := os.Remove(marker); err != nil { // as in a state directory that was restored from before
		t.Fatal(err)
	}
	recovers("a reports that it was revoked")
	a.stop()
	w.stop()
	recovers("nobody answers")
	b.start()
	reportsRevoked()
	a.start()
	w.start()
	a.eventually("of two members one votes, and can't be taken out", func() bool {
		s, err := a.client.Status(ctx)
		if err != nil || s.Quorum.Voters != 1 || s.Leader == "" {
			return false
		}
		// The leader keeps its vote. That is the witness, unless there has just been an election.
		_, err = a.client.RemoveMember(ctx, s.Leader, console.RemoveMemberRequest{DryRun: true})
		return isCode(err, console.CodeRefused) && strings.Contains(err.Error(), map[string]string{"w": "w is the only voter", "a": "a holds a copy"}[s.Leader])
	})
	tok, err := a.client.Token(ctx, console.TokenRequest{Name: "b", Role: "host"})
	if err != nil {
		t.Fatal(err)
	}
	r, err := Join(ctx, b.cfg, tok.Token)
	if err != nil {
		t.Fatal(err)
	}
	for _, old := range []string{"pki/host.crt", "raft/given-up", "guests/g"} {
		if _, err := os.Stat(filepath.Join(r.Former, old)); err != nil {
			t.Errorf("the old %s of b was not put aside: %v", old, err)
		}
	}
	a.sees("b is back, and has its copy", protectedBy("a", "b"))

	// A token for a member that is off is valid until that member is back: a live member can't be replaced.
	b.stop()
	a.eventually("a token for its name is to be had", func() bool {
		tok, err = a.client.Token(ctx, console.TokenRequest{Name: "b", Role: "host"})
		return err == nil && tok.Replaces
	})
	b.start()
	a.sees("b is back once more", protectedBy("a", "b"))
	if _, err := Join(ctx, newMachine(t, "b").cfg, tok.Token); err == nil || !strings.Contains(err.Error(), pki.ErrTaken.Error()) {
		t.Errorf("another machine takes the place of a living member: %v", err)
	}
	for _, role := range []string{"host", "witness"} {
		if _, err := a.client.Token(ctx, console.TokenRequest{Name: "b", Role: role}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "member remove b") {
			t.Errorf("a token for a living member's name, as a %s: %v", role, err)
		}
	}
}

// runningGuests counts the processes that m's daemon has started and that live.
func runningGuests(m *machine) (n int) {
	files, _ := filepath.Glob(filepath.Join(m.cfg.ProcessDir(), "*.json"))
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, c := range commands {
		b, _ := os.ReadFile(c)
		if slices.ContainsFunc(files, func(f string) bool { return strings.Contains(string(b), f) }) {
			n++
		}
	}
	return n
}

// reaches reports whether a member accepts a connection with an identity.
func reaches(m *machine, id *pki.Identity) bool {
	return dialMember(m.cfg.ClusterAddress, id.ClientConfig(m.cfg.Name, pki.ALPNRPC)) == nil
}

// dialMember makes a call. Any answer other than a rejection of the caller counts as success. With TLS 1.3 a client
// learns of a rejection only when it reads.
func dialMember(address string, c *tls.Config) error {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: limit}, "tcp", address, c)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	if _, err := conn.Write([]byte("POST /nothing HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")); err != nil {
		return err
	}
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusForbidden {
		return errors.New(answer.Status)
	}
	return nil
}

// The CA's key exists only once until a copy is made. That raises an alarm until the copy is confirmed, and the copy
// can be used if the key is lost.
func TestTheKeyAndItsCopy(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	key := filepath.Join(a.cfg.PKIDir(), pki.CAKeyFile)
	text, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	const once, nowhere = "the CA's key exists only on a", "no member has the CA's key"
	for _, m := range []*machine{a, b, w} {
		m.eventually("an alarm", func() bool { return strings.Contains(m.alarms(), once) })
	}
	if _, err := b.client.RemoveMember(ctx, "a", console.RemoveMemberRequest{Confirm: "a"}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "CA's key") {
		t.Errorf("the machine with the only key is removed: %v", err)
	}
	a.stop()
	w.eventually("the alarm outlasts its host", func() bool {
		all, _ := w.client.Alarms(ctx)
		has := func(code string) bool {
			return slices.ContainsFunc(all, func(o console.Alarm) bool { return o.Code == code && o.Host == "a" })
		}
		return has(alarms.VoterSilent) && has(alarms.KeyNotCopied)
	})
	a.start()
	a.catchesUp()
	b.eventually("a is back", func() bool { s, err := b.client.Status(ctx); return err == nil && s.Quorum.Reachable == 3 })
	proof, err := pki.ProveCopy(text, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.client.ConfirmCopy(ctx, console.ConfirmCopyRequest{Proof: proof, Path: key}); !isCode(err, console.CodeRefused) {
		t.Errorf("the key is its own copy: %v", err)
	}
	if _, err := b.client.ConfirmCopy(ctx, console.ConfirmCopyRequest{Proof: pki.CopyProof{At: proof.At}}); !isCode(err, console.CodeRefused) {
		t.Errorf("a copy that does not exist: %v", err)
	}
	if _, err := b.client.ConfirmCopy(ctx, console.ConfirmCopyRequest{Proof: proof, DryRun: true}); err != nil {
		t.Errorf("a dry run: %v", err)
	}
	b.eventually("the alarm is still there after a dry run", func() bool { return strings.Contains(b.alarms(), once) })
	if _, err := b.client.ConfirmCopy(ctx, console.ConfirmCopyRequest{Proof: proof, Operator: "op"}); err != nil {
		t.Fatal(err)
	}
	for _, m := range []*machine{a, b, w} {
		m.eventually("the alarm is over", func() bool { return !strings.Contains(m.alarms(), once) })
	}
	b.stop() // members that have learned of it still know it
	if alarms := w.alarms(); strings.Contains(alarms, once) {
		t.Errorf("without b: %s", alarms)
	}
	b.start()
	b.catchesUp()

	// a has lost the key. The copy serves on b, at once.
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	w.eventually("an alarm", func() bool { return strings.Contains(w.alarms(), nowhere) })
	if _, err := b.client.Token(ctx, console.TokenRequest{Name: "c", Role: "host"}); !isCode(err, console.CodeRefused) {
		t.Errorf("a token without the key: %v", err)
	}
	if err := os.WriteFile(filepath.Join(b.cfg.PKIDir(), pki.CAKeyFile), text, 0o600); err != nil {
		t.Fatal(err)
	}
	c := joinAs(t, b, "c", "host")
	if _, err := w.client.RenewCertificate(ctx, console.RenewRequest{}); err != nil {
		t.Errorf("renew: %v", err)
	}
	w.eventually("the alarm is over", func() bool { return !strings.Contains(w.alarms(), nowhere) })

	// The founder is removed, and another machine takes its name.
	first := gossipKey(t, c)
	a.stop()
	if _, err := w.client.RemoveMember(ctx, "a", console.RemoveMemberRequest{Confirm: "a"}); err != nil {
		t.Fatal(err)
	}
	anew := joinAs(t, b, "a", "host")
	anew.catchesUp()
	w.eventually("it is found", func() bool {
		s, err := w.client.Status(ctx)
		return err == nil && slices.ContainsFunc(s.Members, func(m console.Member) bool {
			return m.Name == "a" && m.State == "alive" && m.Address == anew.cfg.ClusterAddress
		})
	})

	// It is revoked while another member is off: that one begins with the old key of gossip, and is seen by the others all the same.
	c.eventually("the removal has given all a new key of gossip", func() bool {
		key := gossipKey(t, c)
		return key != first && key == gossipKey(t, b) && key == gossipKey(t, w)
	})
	old := gossipKey(t, c)
	c.stop()
	if _, err := w.client.RemoveMember(ctx, "a", console.RemoveMemberRequest{Confirm: "a", Revoke: true}); err != nil {
		t.Fatal(err)
	}
	w.eventually("b and w have another key of gossip", func() bool { return gossipKey(t, b) != old && gossipKey(t, b) == gossipKey(t, w) })
	if gossipKey(t, c) != old {
		t.Error("c was off, and has another key")
	}
	c.start()
	for _, m := range []*machine{b, c, w} {
		m.eventually("all three see each other", func() bool {
			s, err := m.client.Status(ctx)
			return err == nil && len(s.Members) == 3 && alive(s) == 3
		})
	}
}

// gossipKey is the one with which a machine's daemon begins.
func gossipKey(t *testing.T, m *machine) string {
	t.Helper()
	c, err := pki.LoadCluster(m.cfg.PKIDir())
	if err != nil {
		t.Fatal(err)
	}
	return string(c.GossipKey)
}
