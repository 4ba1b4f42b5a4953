package consensus

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

func member(name, nonce, serial string) Member {
	return Member{
		Name: name, Role: pki.RoleHost, RaftID: raftID(pki.RoleHost, name, nonce), Serial: serial,
		ClusterAddress: "10.0.0.1:1", GossipAddress: "10.0.0.1:2",
	}
}

func TestMembershipTable(t *testing.T) {
	r := newMembership()
	ok := func(refused string) {
		t.Helper()
		if refused != "" {
			t.Error(refused)
		}
	}
	ok(r.register(member("a", "1", "s1")))
	ok(r.register(member("a", "1", "s1")))
	// A lost log: another Raft id under the same certificate.
	ok(r.register(member("a", "2", "s1")))
	if len(r.Removed) != 1 || r.Removed[0] != "host:a:1" || len(r.Revoked) != 0 {
		t.Errorf("%+v", r)
	}
	ok(r.remove("a"))
	if refused := r.register(member("a", "3", "s1")); !strings.Contains(refused, "removed") {
		t.Errorf("a removed member came back with its old certificate: %q", refused)
	}
	ok(r.register(member("a", "3", "s2")))
	if refused := r.remove("b"); refused == "" {
		t.Error("an unknown member was removed")
	}
	bad := member("b", "1", "s3")
	bad.RaftID = "witness:b:1"
	if refused := r.register(bad); refused == "" {
		t.Error("a host registered as a witness")
	}
}

// A renewal keeps the old certificate good until the member leaves, joins anew or fears for its key; who comes with an
// old one can't make it the member's again.
func TestMembershipRenewals(t *testing.T) {
	renewed := func(serial, replaces string) Member {
		m := member("a", "1", serial)
		m.Replaces = replaces
		return m
	}
	r := newMembership()
	enter := func(m Member, want bool) {
		t.Helper()
		if why := r.register(m); (why == "") != want {
			t.Errorf("%s: %q", m.Serial, why)
		}
	}
	has := func(serials ...string) {
		t.Helper()
		if !slices.Equal(r.Revoked, serials) {
			t.Errorf("revoked %v, want %v", r.Revoked, serials)
		}
	}
	enter(renewed("s1", ""), true)
	enter(renewed("s2", "s1"), true)
	enter(renewed("s2", "s1"), true)
	has()
	enter(renewed("s1", ""), false)
	enter(renewed("s1", "s2"), false)
	if r.Members["a"].Serial != "s2" {
		t.Errorf("%+v", r.Members["a"])
	}
	enter(renewed("s3", "s2"), true)
	enter(renewed("s4", ""), true)
	has("s3", "s1", "s2")
	enter(renewed("s3", "s4"), false)
	for i := range maxReplaced + 2 {
		enter(renewed(fmt.Sprint("s", 5+i), fmt.Sprint("s", 4+i)), true)
	}
	has("s3", "s1", "s2", "s4", "s5")
	if why := r.remove("a"); why != "" || len(r.Replaced) != 0 || len(r.Revoked) != 3+maxReplaced+3 {
		t.Errorf("%q %+v", why, r)
	}
}

// What a thief has had issued with a member's key dies with the member's certificates, registered or not.
func TestMembershipIssuedCertificates(t *testing.T) {
	r := newMembership()
	for _, m := range []Member{member("a", "1", "s1"), member("b", "1", "t1")} {
		if why := r.register(m); why != "" {
			t.Fatal(why)
		}
	}
	for c, want := range map[certificate]bool{
		{"a", "s2"}: true, {"b", "t2"}: true, {"nobody", "u1"}: false, {"a", ""}: false, {"a", "s1"}: false, {"a", strings.Repeat("7", 65)}: false,
	} {
		for range 2 {
			if why := r.issue(c); (why == "") != want {
				t.Errorf("%v: %q", c, why)
			}
		}
	}
	if why := r.issue(certificate{"a", "s3"}); why != "" {
		t.Error(why)
	}
	// a registers with one of the two; the other one goes with the first when a fears for its key.
	m := member("a", "1", "s2")
	m.Replaces = "s1"
	if why := r.register(m); why != "" || !slices.Equal(r.Issued, []certificate{{"b", "t2"}, {"a", "s3"}}) && !slices.Equal(r.Issued, []certificate{{"a", "s3"}, {"b", "t2"}}) {
		t.Errorf("%q %v", why, r.Issued)
	}
	if why := r.remove("a"); why != "" {
		t.Error(why)
	}
	slices.Sort(r.Revoked)
	if !slices.Equal(r.Revoked, []string{"s1", "s2", "s3"}) || !slices.Equal(r.Issued, []certificate{{"b", "t2"}}) {
		t.Errorf("revoked %v, issued %v", r.Revoked, r.Issued)
	}
	if r.issue(certificate{"a", "s4"}) == "" || r.issue(certificate{"b", "s1"}) == "" {
		t.Error("a certificate for who has left, or one that was taken back")
	}
	for i := range 2 * maxReplaced {
		if why := r.issue(certificate{"b", fmt.Sprint("t", 10+i)}); why != "" {
			t.Error(why)
		}
	}
	if len(r.Issued) != maxReplaced || !slices.Contains(r.Revoked, "t2") {
		t.Errorf("issued %v, revoked %v", r.Issued, r.Revoked)
	}
}

func apply(f *fsm, index uint64, b []byte) raftstate.Verdict {
	return f.Apply(&raft.Log{Index: index, Data: b}).(raftstate.Verdict)
}

// A caller that waits for a guest's term sends the guest's process a command next, so that process has to know its role
// by then.
func TestATermIsKnownOnceItWasDelivered(t *testing.T) {
	f, notified := newFSM(), false
	f.onChange = func(a raftstate.Assignment, _ bool) {
		if notified = true; f.reachedTerm("g", a.Term) {
			t.Error("it is known before the guest's process can know of it")
		}
	}
	if !f.reachedTerm("g", 1) {
		t.Error("a guest that there is not is waited for")
	}
	v := apply(f, 1, mustEncode(t, entry{Command: &raftstate.Command{Kind: raftstate.Create, Guest: "g", ID: "c", Spec: &raftstate.Spec{Hosts: []string{"a"}}}}))
	if term := v.Assignment.Term; !v.Applied || !notified || !f.reachedTerm("g", term) || f.reachedTerm("g", term+1) {
		t.Errorf("%+v, notified: %t", v, notified)
	}
}

func TestSnapshotOfAll(t *testing.T) {
	f := newFSM()
	m := member("a", "1", "s1")
	token, user := auth.NewToken(strings.Repeat("ab", 32), "jane", auth.Operator, 7)
	user.Key = "" // of level 2
	for i, e := range []entry{{Enter: &m}, {Access: &auth.Change{Add: &user}}, {Command: &raftstate.Command{Kind: raftstate.Create, Guest: "g", ID: "c", Spec: &raftstate.Spec{Hosts: []string{"a"}}}}} {
		if v := apply(f, uint64(i+1), mustEncode(t, e)); !v.Applied {
			t.Fatal(v.Reason)
		}
	}
	s, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	o := newFSM()
	var notified []string
	o.onChange = func(a raftstate.Assignment, exists bool) { notified = append(notified, a.Guest) }
	if v := apply(o, 1, mustEncode(t, entry{Command: &raftstate.Command{Kind: raftstate.Create, Guest: "old", ID: "c", Spec: &raftstate.Spec{Hosts: []string{"a"}}}})); !v.Applied {
		t.Fatal(v.Reason)
	}
	if !o.hasApplied(1) || o.hasApplied(2) {
		t.Errorf("one entry, and %d are in it", o.lastApplied())
	}
	notified = nil
	b := s.(snapshotBytes)
	if err := o.Restore(io.NopCloser(bytes.NewReader(b))); err != nil {
		t.Fatal(err)
	}
	if len(notified) != 2 || notified[0] != "old" || notified[1] != "g" {
		t.Errorf("notified of %v", notified)
	}
	if got, ok := o.member("a"); !ok || got != m.withSplitVersion() {
		t.Errorf("the membership table: %+v", o.members())
	}
	if got, err := o.access.Who(token, time.Now()); err != nil || !reflect.DeepEqual(got, user) {
		t.Errorf("the users: %+v", o.access)
	}
	if !o.hasApplied(3) || o.hasApplied(4) {
		t.Errorf("three entries, and %d are in it", o.lastApplied())
	}
	// A snapshot from a version that did not store the index leaves no caller waiting for entries that it may contain.
	if err := o.Restore(io.NopCloser(strings.NewReader(strings.TrimSuffix(string(b), `,"index":3}`) + "}"))); err != nil || !o.hasApplied(3) || o.lastApplied() != 0 {
		t.Errorf("without an index: %v, %d", err, o.lastApplied())
	}
	for _, bad := range []string{"", "{}", `{"version":2}`, strings.Replace(string(b), `"roster"`, `"rooster"`, 1), strings.Replace(string(b), `"operator"`, `"god"`, 1)} {
		if err := o.Restore(io.NopCloser(strings.NewReader(bad))); err == nil {
			t.Errorf("restored from %.20q", bad)
		}
	}
}

// FuzzEntry: whatever is in the log is applied alike everywhere, and survives a snapshot.
func FuzzEntry(f *testing.F) {
	m := member("a", "1", "s1")
	_, user := auth.NewToken(strings.Repeat("ab", 32), "jane", auth.Viewer, 7)
	for _, e := range []entry{{Enter: &m}, {Leave: &leaveRequest{Name: "a"}}, {Leave: &leaveRequest{Name: "a", ChangeKey: true}}, {Gossip: &gossipKey{Key: make([]byte, gossipKeyBytes)}}, {Access: &auth.Change{Add: &user}}, {Access: &auth.Change{Remove: &user}}, {Issue: &certificate{"a", "s2"}}, {Post: &docstore.Change{Kind: "note", Name: "n", Body: []byte(`{"a": "<"}`)}}, {Post: &docstore.Change{Kind: "note", Name: "n"}}, {Command: &raftstate.Command{Kind: raftstate.NoOp}}} {
		b, err := encodeEntry(e)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		x, y := newFSM(), newFSM()
		v, w := apply(x, 7, b), apply(y, 7, b)
		if v.Applied != w.Applied || v.Reason != w.Reason {
			t.Fatalf("%+v %+v", v, w)
		}
		s, err := x.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if err := y.Restore(io.NopCloser(bytes.NewReader(s.(snapshotBytes)))); err != nil {
			t.Fatal(err)
		}
	})
}
