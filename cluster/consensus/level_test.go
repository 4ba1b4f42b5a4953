package consensus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// forms lists the fields of an entry, wherever they lie, by their names in the log, with their levels.
func forms(v reflect.Type, path, level string, each func(path, level string)) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Slice:
		forms(v.Elem(), path, level, each)
	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Field(i)
			name, left, _ := strings.Cut(f.Tag.Get("json"), ",")
			if name == "-" {
				continue
			}
			if f.Anonymous && name == "" { // its fields are those of the struct around it
				forms(f.Type, path, level, each)
				continue
			}
			at := level
			if tag := f.Tag.Get("level"); tag != "" {
				at = tag
				if left == "" {
					at = "" // it would be in every entry
				}
			}
			each(path+name, at)
			forms(f.Type, path+name+".", at, each)
		}
	}
}

// Every field that a level 1 voter would reject declares its level. testdata/level1.txt lists the fields that such a
// voter knows, and never changes.
func TestEveryNewFieldHasALevel(t *testing.T) {
	b, err := os.ReadFile("testdata/level1.txt")
	if err != nil {
		t.Fatal(err)
	}
	known := strings.Fields(string(b))
	var have []string
	forms(reflect.TypeFor[entry](), "", "", func(path, level string) {
		have = append(have, path)
		if level == "" && !slices.Contains(known, path) && path != "level" {
			t.Errorf("%s has no level: members of earlier versions refuse an entry that has it. Raise Level, tag the field with that, and leave it out where it is zero", path)
		}
		if level != "" && slices.Contains(known, path) {
			t.Errorf("%s has level %s, and has always been there", path, level)
		}
	})
	for _, path := range known {
		if !slices.Contains(have, path) {
			t.Errorf("%s is gone: logs have it", path)
		}
	}
}

func TestLevelOfAVersion(t *testing.T) {
	for text, want := range map[string]int{"": 1, "dev": 1, "v1.2.3-4-gabc": 1, withLevel("v1.2", 2): 2, withLevel("", 3): 3, "a level x": 1, "v1 level 0": 1, "v1 level -4": 1} {
		if _, level := splitVersion(text); level != want {
			t.Errorf("%q: level %d, want %d", text, level, want)
		}
	}
	if version, _ := splitVersion(withLevel("v1 level 7", 2)); version != "v1 level 7" {
		t.Errorf("the version became %q", version)
	}
}

// testLogWriter applies entries as a log would bring them.
type testLogWriter struct {
	t *testing.T
	*fsm
	index uint64
}

func (b *testLogWriter) propose(e entry) raftstate.Verdict {
	b.t.Helper()
	text, err := encodeEntry(e)
	if err != nil {
		b.t.Fatal(err)
	}
	return b.write(text)
}

func (b *testLogWriter) write(text []byte) raftstate.Verdict {
	b.index++
	v, _ := b.Apply(&raft.Log{Index: b.index, Data: text}).(raftstate.Verdict)
	return v
}

func (b *testLogWriter) enter(name string, level int) raftstate.Verdict {
	m := member(name, "1", "s-"+name)
	if m.Version = "v1"; level > 1 {
		m.Version = withLevel("v2", level)
	}
	return b.propose(entry{Enter: &m})
}

func (b *testLogWriter) bytes() string {
	b.t.Helper()
	s, err := b.Snapshot()
	if err != nil {
		b.t.Fatal(err)
	}
	return string(s.(snapshotBytes))
}

func command(kind raftstate.Kind, id string) entry {
	c := raftstate.Command{Kind: kind, Guest: "g", ID: id}
	switch kind {
	case raftstate.Create:
		c.Spec = &raftstate.Spec{Hosts: []string{"a", "b"}}
	case raftstate.SetPanic:
		c.OnPanic = raftstate.PanicKeep
	}
	return entry{Command: &c}
}

// No member applies an entry that one member does not understand. Its only effect on the state is that the log
// advances.
func TestNothingBeyondTheLowestLevel(t *testing.T) {
	b := &testLogWriter{t: t, fsm: newFSM()}
	b.enter("a", 2)
	b.enter("b", 1)
	b.propose(command(raftstate.Create, "1"))
	before := b.bytes()
	v := b.propose(command(raftstate.SetPanic, "2"))
	if v.Applied || !strings.Contains(v.Reason, "upgrade b (version v1)") || strings.Contains(v.Reason, "a (") {
		t.Errorf("%+v", v)
	}
	if after := strings.Replace(b.bytes(), `"index":4}`, `"index":3}`, 1); after != before {
		t.Errorf("the state was\n%s\nand is\n%s", before, after)
	}
	// A voter of level 1 refuses an entry for its level alone.
	if v := b.write([]byte(`{"level":1,"command":{"kind":"delete","guest":"g","id":"9"}}`)); v.Applied {
		t.Errorf("%+v", v)
	}
	// Released voters refuse what they can't read: so it must have something that they don't know.
	text, _ := encodeEntry(command(raftstate.SetPanic, "2"))
	if !bytes.Contains(text, []byte(`"level":2`)) {
		t.Errorf("%s", text)
	}

	if v := b.enter("b", 2); !v.Applied {
		t.Fatal(v.Reason)
	}
	if v := b.propose(command(raftstate.SetPanic, "3")); !v.Applied || v.Assignment.Spec.OnPanic != raftstate.PanicKeep {
		t.Errorf("%+v", v)
	}
	// From now on, a member that does not understand it cannot follow the log.
	for _, name := range []string{"b", "c"} {
		if v := b.enter(name, 1); v.Applied || !strings.Contains(v.Reason, "too old") {
			t.Errorf("%s came back with an old version: %+v", name, v)
		}
	}
	if v := b.enter("c", Level+1); !v.Applied {
		t.Error(v.Reason)
	}
}

// A member whose binary was downgraded does not act on half of what was committed.
func TestABinaryThatIsTooOld(t *testing.T) {
	for name, later := range map[string]string{
		"a field that it does not know": `{"level":%d,"command":{"kind":"noop","id":"1","colour":"red"}}`,
		"fields that it knows":          `{"level":%d,"command":{"kind":"delete","guest":"g","id":"1"}}`,
	} {
		t.Run(name, func(t *testing.T) {
			later := fmt.Sprintf(later, Level+1)
			var reported error
			b := &testLogWriter{t: t, fsm: newFSM()}
			b.onOutdated = func(err error) { reported = err }
			b.enter("a", 2)
			b.propose(command(raftstate.Create, "1"))
			if v := b.write([]byte(later)); v.Applied || reported != nil {
				t.Fatalf("written while the cluster was at level 2: %+v, %v", v, reported)
			}
			b.enter("a", Level+1)
			applied := b.lastApplied()
			if v := b.write([]byte(later)); v.Applied || !errors.Is(reported, ErrOutdated) {
				t.Errorf("%+v, %v", v, reported)
			}
			if v := b.propose(command(raftstate.Delete, "2")); v.Applied || len(b.guests()) != 1 || b.lastApplied() != applied {
				t.Errorf("it went on: %+v", v)
			}
			if _, err := b.Snapshot(); !errors.Is(err, ErrOutdated) {
				t.Errorf("its state was kept: %v", err)
			}
		})
	}
}

func TestSnapshotOfALaterLevel(t *testing.T) {
	for _, text := range []string{
		`{"version":1,"pact":{},"roster":{"members":{},"floor":%d}}`,
		`{"version":1,"pact":{},"roster":{"members":{},"floor":%d,"colour":"red"}}`,
		`{"version":2,"roster":{"floor":%d}}`,
	} {
		text = fmt.Sprintf(text, Level+1)
		f := newFSM()
		if err := f.Restore(io.NopCloser(strings.NewReader(text))); !errors.Is(err, ErrOutdated) || !errors.Is(f.haltError(), ErrOutdated) {
			t.Errorf("%s: %v", text, err)
		}
	}
	b := &testLogWriter{t: t, fsm: newFSM()}
	b.enter("a", 2)
	b.propose(command(raftstate.Create, "1"))
	b.propose(command(raftstate.SetPanic, "2"))
	f := newFSM()
	if err := f.Restore(io.NopCloser(strings.NewReader(b.bytes()))); err != nil || f.membership.Floor != 2 {
		t.Errorf("%v: %+v", err, f.membership)
	}
	var i snapshotData
	if err := json.Unmarshal([]byte(b.bytes()), &i); err != nil || i.Membership.Floor != 2 {
		t.Errorf("%v: floor %d", err, i.Membership.Floor)
	}
}

type leveledDocument int

func (d leveledDocument) Level() int { return int(d) }

func TestADocumentsLevelBlocksDowngrades(t *testing.T) {
	n := founder(t, newNetwork(), "a").node
	for _, c := range []struct {
		level           leveledDocument
		posted, blocked bool
	}{{0, true, false}, {Level + 1, false, false}, {Level, true, true}} {
		err := n.Post(t.Context(), n.Document("note", "n"), c.level, "")
		n.fsm.mu.RLock()
		floor := n.fsm.membership.Floor
		n.fsm.mu.RUnlock()
		if (err == nil) != c.posted || (floor == Level) != c.blocked {
			t.Errorf("level %d: floor %d, %v", c.level, floor, err)
		}
	}
}

// A new cluster has no members yet, and its voters reject entries that need a level. An operation submitted then waits
// for the first member.
func TestTheFirstOperationsWaitForAMember(t *testing.T) {
	n := &Node{fsm: newFSM()}
	if level, behind := n.Level(); level != Level || len(behind) > 0 {
		t.Errorf("level %d, behind are %v", level, behind)
	}
	proposal := entry{Post: &docstore.Change{Kind: "note", Name: "n", Body: []byte("1")}}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	n.awaitFirstMember(ended, proposal) // comes back
	m, ready := member("a", "1", "s1"), make(chan struct{})
	m.Version = withLevel("v", Level)
	go func() {
		n.awaitFirstMember(t.Context(), proposal)
		close(ready)
	}()
	if v := apply(n.fsm, 1, mustEncode(t, entry{Enter: &m})); !v.Applied {
		t.Fatal(v.Reason)
	}
	<-ready
	if refused := n.tooNew(proposal); refused != "" {
		t.Error(refused)
	}
}
