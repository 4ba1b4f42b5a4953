package addressbook

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/pki/pkitest"
)

// members are the identities of a cluster of three.
func members(t *testing.T) (ids [3]*pki.Identity) {
	t.Helper()
	a := pkitest.Found(t, "a")
	port, err := rpc.Listen("127.0.0.1:0", a.Identity, a.Issuer, nil, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	ids[0] = a.Identity
	for i, name := range []string{"b", "c"} {
		ids[i+1] = a.Join(t, port.Addr().String(), name, pki.RoleHost)
	}
	return ids
}

// address is the nth that a member has.
func address(n int) string { return fmt.Sprintf("10.0.%d.1:7700", n) }

// at opens a member's address table, with the nth of its addresses.
func at(t *testing.T, path string, id *pki.Identity, n int) *Table {
	t.Helper()
	b, err := Open(path, id, address(n), address(n))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// meets has one member ask another.
func (b *Table) meets(t *testing.T, o *Table) {
	t.Helper()
	q, err := b.NewQuery()
	if err != nil {
		t.Fatal(err)
	}
	a, err := o.Reply(q)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Learn(a); err != nil {
		t.Fatal(err)
	}
}

func (b *Table) knows(t *testing.T, name string, n int) {
	t.Helper()
	if got := b.ClusterAddress(name); got != address(n) {
		t.Errorf("%s looks for %s at %q, want %s", b.own.Name, name, got, address(n))
	}
}

func TestNewestRecordCounts(t *testing.T) {
	ids, dir := members(t), t.TempDir()
	path := func(i int) string { return filepath.Join(dir, ids[i].Name()) }
	a, b, c := at(t, path(0), ids[0], 1), at(t, path(1), ids[1], 2), at(t, path(2), ids[2], 3)
	a.meets(t, b)
	a.meets(t, c)
	b.knows(t, "a", 1)
	c.meets(t, a)
	c.knows(t, "b", 2) // as reported by a
	b.meets(t, a)
	b.knows(t, "c", 3)

	// b moves, and contacts only a. Its old address record, which others still have, is not taken for an update.
	b = at(t, path(1), ids[1], 4)
	b.knows(t, "c", 3)
	b.meets(t, a)
	a.knows(t, "b", 4)
	c.meets(t, a)
	c.knows(t, "b", 4)
	c.meets(t, a)
	a.knows(t, "b", 4)

	// It moves back: that is newer, too.
	b = at(t, path(1), ids[1], 2)
	b.meets(t, a)
	a.knows(t, "b", 2)

	// It has lost all its state, moves, and counts from the beginning. It learns its last number from the others.
	if err := os.Remove(path(1)); err != nil {
		t.Fatal(err)
	}
	b = at(t, path(1), ids[1], 5)
	b.meets(t, a)
	b.meets(t, a)
	a.knows(t, "b", 5)

	// A restart without a change is not an update, and a damaged table is not fatal.
	if n := b.Number(); at(t, path(1), ids[1], 5).Number() != n {
		t.Error("a restart raises the number")
	}
	if err := os.WriteFile(path(1), []byte(`{"own":`), 0o600); err != nil {
		t.Fatal(err)
	}
	at(t, path(1), ids[1], 6).meets(t, a)
}

func TestInvalidAddressRecords(t *testing.T) {
	ids, dir := members(t), t.TempDir()
	a := at(t, filepath.Join(dir, "a"), ids[0], 1)
	sign := func(id *pki.Identity, purpose string, c Contact) pki.Signed {
		body, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		s, err := id.Sign(purpose, body)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	good := Contact{Name: "b", Number: 7, ClusterAddress: address(2), GossipAddress: address(2)}
	changed := sign(ids[1], purpose, good)
	changed.Body = []byte(strings.Replace(string(changed.Body), "10.0.2.1", "10.0.9.1", 1))
	nowhere, long := good, good
	nowhere.ClusterAddress, long.GossipAddress = "b", strings.Repeat("x", maxContactBytes)+":1"
	for what, s := range map[string]pki.Signed{
		"changed on its way":        changed,
		"c speaks for b":            sign(ids[2], purpose, good),
		"signed for something else": sign(ids[1], "pollux propose 1", good),
		"no address":                sign(ids[1], purpose, nowhere),
		"too long":                  sign(ids[1], purpose, long),
		"nothing":                   {},
	} {
		if news, err := a.Add(s); err == nil || news {
			t.Errorf("%s: taken", what)
		}
	}
	if news, err := a.Add(sign(ids[1], purpose, good)); err != nil || !news {
		t.Errorf("a good one: %v %v", news, err)
	}
	// A member that is out is forgotten.
	if err := a.Retain([]string{"c"}); err != nil || a.ClusterAddress("b") != "" {
		t.Errorf("%v, b at %q", err, a.ClusterAddress("b"))
	}
}

// A disk that hangs blocks neither looking up a member nor learning its address.
func TestTableWhoseDiskHangs(t *testing.T) {
	ids, dir := members(t), t.TempDir()
	a, b := at(t, filepath.Join(dir, "a"), ids[0], 1), at(t, filepath.Join(dir, "b"), ids[1], 2)
	q, err := b.NewQuery()
	if err != nil {
		t.Fatal(err)
	}
	a.saving.Lock() // as a write does that does not end
	taken := make(chan error, 1)
	go func() {
		_, err := a.Add(q.Contact)
		taken <- err
	}()
	for a.ClusterAddress("b") == "" { // or the test's time is over
		time.Sleep(time.Millisecond)
	}
	a.knows(t, "b", 2)
	a.saving.Unlock()
	if err := <-taken; err != nil {
		t.Error(err)
	}
	if again, err := Read(filepath.Join(dir, "a"), ids[0]); err != nil || again.ClusterAddress("b") != address(2) {
		t.Errorf("what was received is not kept: %v", err)
	}
}
