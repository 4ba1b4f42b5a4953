package versions

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"
)

// Entry is a command in the cluster's log, as testdata/replay.go.txt writes it.
type Entry struct {
	Index uint64
	Data  []byte
}

// level is the cluster level that the entry needs.
func (e Entry) level() int {
	head := struct{ Level int }{1}
	_ = json.Unmarshal(e.Data, &head) // every version refuses what is not JSON
	return head.Level
}

// State is what the version makes of a log: the bytes of a snapshot.
func (v *Version) State(t testing.TB, log []Entry) []byte {
	t.Helper()
	var b bytes.Buffer
	for _, e := range log {
		if err := json.NewEncoder(&b).Encode(e); err != nil {
			t.Fatal(err)
		}
	}
	return Run(t, b.Bytes(), v.Binary(t, "replay"), "state")
}

// Log is the log of a member that does not run.
type Log struct {
	Member, Role string
	Dir          string // state_dir/raft
}

func (v *Version) read(t testing.TB, l Log) (log []Entry) {
	t.Helper()
	for d := json.NewDecoder(bytes.NewReader(Run(t, nil, v.Binary(t, "replay"), "log", l.Dir, l.Role, l.Member))); d.More(); {
		var e Entry
		if err := d.Decode(&e); err != nil {
			t.Fatal(err)
		}
		log = append(log, e)
	}
	return log
}

// SameStates compares, byte by byte, the states to which the logs of all members lead, and what each version makes of them. The logs must have
// an entry of this version's level. If the version before has a lower level, that proves that the cluster was upgraded as a whole.
func SameStates(t testing.TB, before, now *Version, members []Log) {
	t.Helper()
	logs := make([][]Entry, len(members))
	var shortest []Entry
	for i, m := range members {
		logs[i] = now.read(t, m)
		if i == 0 || len(logs[i]) < len(shortest) {
			shortest = logs[i]
		}
	}
	if !slices.ContainsFunc(shortest, func(e Entry) bool { return e.level() == now.Level }) {
		t.Fatalf("the shortest log has no entry of level %d", now.Level)
	}
	want := now.State(t, shortest)
	for i, m := range members {
		if got := now.State(t, logs[i][:len(shortest)]); !bytes.Equal(got, want) {
			t.Errorf("%s has come to another state:\n%s\nwant\n%s", m.Member, got, want)
		}
	}
	// The version before must agree on the whole log, or up to the first entry above its level.
	first := slices.IndexFunc(shortest, func(e Entry) bool { return e.level() > before.Level })
	if first < 0 {
		first = len(shortest)
	}
	if is, was := now.State(t, shortest[:first]), before.State(t, shortest[:first]); !bytes.Equal(is, was) {
		t.Errorf("this version makes of the log\n%s\nthe one before made\n%s", is, was)
	}
}
