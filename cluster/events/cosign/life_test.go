package cosign

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
)

func (m *machine) copyOf(o *machine, kind seal.Kind) string {
	return m.path("sealed", o.key.Log(kind, 1).Dir(), seal.RecordsFile)
}

func (m *machine) add(path, text string) {
	m.edit(path, func(l [][]byte) [][]byte { return append(l, []byte(text)) })
}

// Nothing of this is anybody's fault, and none is an alarm.
func TestNoFalseAlarm(t *testing.T) {
	t.Parallel()
	for name, happens := range map[string]func(a, b *machine){
		"a crash in the middle of lines": func(a, b *machine) {
			heads := strings.Replace(b.copyOf(a, seal.Events), seal.RecordsFile, seal.HeadsFile, 1)
			b.c.eventually("b has stored a head of a", func() bool { _, err := os.Stat(heads); return err == nil })
			a.stop()
			b.stop()
			a.add(a.log(), fmt.Sprintf(`{"seq":%d,"time":"20`, bytes.Count(a.read(a.log()), []byte("\n"))+1))
			a.add(a.copyOf(a, seal.Events), "a record without its head\nand half")
			b.add(b.copyOf(a, seal.Events), "\x00\x00\x00")
			b.add(heads, "pollux/c1/")
			a.add(a.path("chronicle", "2026-01.jsonl"), `{"look":`)
			a.start().recordOperation("x")
			b.start()
			a.c.settle()
			a.edit(a.path("chronicle", "2026-01.jsonl"), func(l [][]byte) [][]byte { return l[:len(l)-1] }) // as its writer does
			a.saw("2026-01", "down")
		},
		"events while the daemon is down": func(a, _ *machine) {
			a.stop()
			l, err := audit.Open(a.log(), "a")
			a.must(err, l.Append(context.Background(), audit.Event{Kind: audit.Takeover, Guest: "ehr"}), l.Close())
			a.start()
		},
		"old segments and months are deleted": func(a, _ *machine) {
			a.stop()
			a.limits = audit.Limits{SegmentBytes: 1000, KeepSegments: 1}
			a.start()
			for i := range 16 {
				a.recordOperation(fmt.Sprint(i))
				if i < 8 { // and then so fast that some may be deleted unsealed
					a.c.settle()
				}
			}
			for _, month := range []string{"2026-02", "2026-03", "2026-04"} {
				a.saw(month, "protected")
			}
			a.remove("chronicle/2026-01.jsonl")
			a.c.settle()
			a.stop()
			a.start()
		},
		"logrotate": func(a, _ *machine) {
			a.stop()
			a.limits.SegmentBytes = 1 << 20
			a.start().c.settle()
			a.must(os.Rename(a.log(), a.log()+".1"))
			a.recordOperation("x")
			a.c.settle()
			a.must(os.WriteFile(a.log()+".2", a.read(a.log()), 0o600), os.Truncate(a.log(), 0)) // copytruncate
			a.recordOperation("y")
			a.c.settle()
			a.stop()
			a.start()
		},
		"counts are summed up while a member is away": func(a, b *machine) {
			a.wrongPasswords(5)
			a.c.settle()
			b.stop()
			a.wrongPasswords(2)
			a.must(a.Events.Record(context.Background(), audit.Event{Kind: audit.Fault, Time: time.Now().Add(2 * time.Minute)}))
			if !bytes.Contains(a.read(a.log()), []byte(`"count":6`)) {
				a.c.t.Errorf("there is no sum: %s", a.read(a.log()))
			}
			b.start()
		},
		"the sealed logs are deleted": func(a, b *machine) {
			a.stop()
			a.remove("sealed")
			a.start().c.settle()
			b.remove("sealed/a.*")
			a.recordOperation("x")
		},
		"a bad block in copies": func(a, b *machine) {
			b.stop()
			b.edit(b.copyOf(a, seal.Events), replaced("mallory", "malfoys"))
			b.start().c.settle()
			a.edit(a.copyOf(a, seal.Events), replaced("mallory", "malfoys"))
			a.c.eventually("a has made its own again", func() bool {
				_ = a.feed(a.ctx, a.feeds[0], true)
				text, _ := os.ReadFile(a.copyOf(a, seal.Events))
				return bytes.Contains(text, []byte("mallory"))
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, w := trio(t)
			happens(a, b)
			a.recordOperation("the last one")
			a.c.calm()
			if _, events := b.proven(keysOf(a, b, w)); !strings.Contains(events, "name:mallory ") || !strings.Contains(events, "name:the last one what:add-user] true") {
				t.Errorf("the archive has\n%s", events)
			}
		})
	}
}

// Existing logs are sealed as they are, whatever their length, and the archive reports what was wrong with them before.
func TestALogThatExists(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	a := c.add("a")
	line := `{"seq":1,"time":"2020-01-01T00:00:00Z","host":"a","kind":"fault","detail":{"what":"` + strings.Repeat("x", 2000) + `"},"prev":""}`
	lines := rechain(slices.Repeat([][]byte{[]byte(line)}, 600)) // more than one answer has
	lines[6] = bytes.Replace(lines[6], []byte("xx"), []byte("yy"), 1)
	a.must(os.WriteFile(a.log(), bytes.Join(lines, nil), 0o600))
	b := c.add("b").start()
	a.start()
	c.calm()
	if !bytes.Equal(b.read(b.copyOf(a, seal.Events)), a.read(a.log())) {
		t.Error("the copy differs")
	}
	if r, _ := b.proven(keysOf(a, b)); len(r.Notes) != 1 || !strings.HasPrefix(r.Notes[0], "line 7 of a.") || time.Since(r.Logs[0].Since) > limit {
		t.Errorf("%+v", r)
	}
}

// All machines are replaced, one after the other. The first three keys still prove all that has happened.
func TestAllMachinesAreReplaced(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	c, keys := a.c, keysOf(a, b, w)
	for _, old := range []*machine{a, b, w} {
		old.stop()
		c.add(old.name).start().recordOperation("at the new " + old.name)
		c.calm()
	}
	w = c.machines["w"]
	if r, events := w.proven(keys); len(r.Logs) != 12 || len(r.Notes) != 0 || !strings.Contains(events, "name:mallory what:add-user] true") || !strings.Contains(events, "name:at the new w what:add-user] true") {
		t.Errorf("%+v\n%s", r, events)
	}

	// What a member has written can be read while it is away, and the archive notes its absence.
	c.machines["a"].stop()
	var copied []string
	copies := w.Copies(seal.Events)
	current := slices.IndexFunc(copies, func(c seal.Copy) bool { return c.Member == "a" && c.Current })
	for e, err := range audit.OpenHistory(copies[current].Path).Events(w.ctx, audit.Query{Filter: audit.Filter{Kinds: []audit.Kind{audit.Operator}}}) {
		w.must(err)
		copied = append(copied, fmt.Sprint(e.Detail["name"]))
	}
	if !slices.Equal(copied, []string{"at the new a"}) || len(copies) != 6 {
		t.Errorf("%q of %v", copied, copies)
	}
	if r, _ := w.proven(keys); len(r.Notes) != 1 || !strings.HasPrefix(r.Notes[0], "a has not confirmed this archive") {
		t.Errorf("%q", r.Notes)
	}
	c.machines["b"].stop()
	if _, err := archive.Verify(os.DirFS(w.export("alone")), archive.Trust{Keys: keys}); err == nil || !strings.Contains(err.Error(), "no second member has confirmed it") {
		t.Errorf("the archive of a member that is alone: %v", err)
	}
}

// A member that briefly seems gone gets a new watch. The answer that its former watch still holds has lower counts than
// were seen since.
func TestALateAnswerIsNoForgery(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	late := a.heads(b.name, false)
	a.wrongPasswords(5)
	a.c.settle()
	ended, end := context.WithCancel(t.Context())
	end()
	for _, s := range late.Own {
		key, head, err := s.open(b.find)
		a.must(err)
		_ = b.syncFromOwner(ended, key, head, head, late.Counts)
	}
	a.c.calm()
}
