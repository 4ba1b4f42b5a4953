package consensus

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

func TestRenameIsAtomic(t *testing.T) {
	f, index := newFSM(), uint64(0)
	f.membership.Members["a"] = Member{Name: "a", Version: withLevel("test", Level)}
	apply := func(e entry) raftstate.Verdict {
		index++
		data, err := json.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		return f.Apply(&raft.Log{Index: index, Data: data}).(raftstate.Verdict)
	}
	must := func(e entry) raftstate.Assignment {
		t.Helper()
		v := apply(e)
		if !v.Applied {
			t.Fatal(v.Reason)
		}
		return v.Assignment
	}
	create := func(name string, after ...string) raftstate.Assignment {
		return must(entry{Command: &raftstate.Command{Kind: raftstate.Create, ID: NewID(), Guest: name, Spec: &raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1, StartAfter: after}}})
	}
	rename := func(a raftstate.Assignment, to string) entry {
		references := []docstore.Reference{{Kind: "plan"}, {Kind: "site", Path: []string{"to", "guests"}}}
		return entry{Command: &raftstate.Command{Kind: raftstate.Rename, ID: NewID(), Guest: a.Guest, Renaming: &raftstate.Renaming{To: to, Created: a.Created, UnixMS: int64(index), References: references}}}
	}
	body := func(kind, name string) string { d, _ := f.documents.Get(kind, name); return string(d.Body) }

	db, app := create("db"), create("app", "db")
	must(entry{Post: &docstore.Change{Kind: "plan", Name: "db", Body: []byte(`1`)}})
	must(entry{Post: &docstore.Change{Kind: "site", Name: "s", Body: []byte(`{"pad":"` + strings.Repeat("x", docstore.MaxBodyBytes-50) + `","to":{"guests":["db"]}}`)}})
	for _, to := range []string{"app", "db", "No", strings.Repeat("long", 15)} {
		if v := apply(rename(db, to)); v.Applied || body("plan", "db") != "1" || f.guests()[1].Guest != "db" {
			t.Errorf("to %s: %+v", to, v)
		}
	}

	first := rename(db, "sql")
	before := int64(index)
	sql := must(first)
	successor := create("db")
	must(entry{Post: &docstore.Change{Kind: "plan", Name: "db", Seen: index, Body: []byte(`2`)}})
	must(first) // a duplicate
	app, _ = f.guest(app.Guest)
	if body("plan", "sql") != "1" || body("plan", "db") != "2" || !strings.HasSuffix(body("site", "s"), `["sql"]}}`) || !slices.Equal(app.Spec.StartAfter, []string{"sql"}) {
		t.Errorf("the documents are %+v, and app starts after %v", f.documents.List("plan"), app.Spec.StartAfter)
	}
	if sql.IdentitySeed() != db.IdentitySeed() || successor.IdentitySeed() == db.IdentitySeed() || apply(rename(db, "x")).Applied {
		t.Errorf("%+v is taken for %+v", successor, sql)
	}
	if all := raftstate.AliasesOf(f.guests()); all.Current("db", before) != "sql" || all.Current("db", before+1) != "db" {
		t.Errorf("the aliases are %+v", all)
	}

	must(entry{Command: &raftstate.Command{Kind: raftstate.Delete, ID: NewID(), Guest: "sql"}})
	snapshot, err := f.Snapshot()
	restored := newFSM()
	if err == nil {
		err = restored.Restore(io.NopCloser(bytes.NewReader(snapshot.(snapshotBytes))))
	}
	if err != nil || !reflect.DeepEqual(restored.guests(), f.guests()) || !reflect.DeepEqual(restored.documents, f.documents) ||
		raftstate.AliasesOf(restored.state.DeletedRenamed()).Current("db", before) != "sql" {
		t.Errorf("a snapshot gives another state: %v", err)
	}
}
