package docstore

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// step is a change, and what becomes of it.
type step struct {
	index   uint64
	change  Change
	refused string // a part of the reason; empty: it is applied
}

func post(body string, replaces, seen uint64) Change {
	return Change{Kind: "note", Name: "n", Body: json.RawMessage(body), Replaces: replaces, Seen: seen, By: "ann"}
}

func TestChanges(t *testing.T) {
	first, remove := post(`1`, 0, 0), post("", 3, 3)
	for name, c := range map[string]struct {
		steps []step
		want  string // the document's body in the end
	}{
		"posted and replaced":                   {[]step{{3, first, ""}, {4, post(`2`, 3, 3), ""}}, "2"},
		"a copy changes nothing":                {[]step{{3, first, ""}, {4, first, ""}, {5, post(`2`, 3, 4), ""}}, "2"},
		"two at once":                           {[]step{{3, first, ""}, {4, post(`2`, 0, 0), "somebody else"}}, "1"},
		"two replace the same":                  {[]step{{3, first, ""}, {4, post(`2`, 3, 3), ""}, {5, post(`3`, 3, 3), "somebody else"}}, "2"},
		"a copy comes after the removal":        {[]step{{3, first, ""}, {4, remove, ""}, {5, first, "removed at the same moment"}}, ""},
		"a removal twice":                       {[]step{{3, first, ""}, {4, remove, ""}, {5, remove, ""}}, ""},
		"posted anew after the removal":         {[]step{{3, first, ""}, {4, remove, ""}, {5, post(`2`, 0, 4), ""}}, "2"},
		"a late removal spares what is posted":  {[]step{{3, first, ""}, {4, remove, ""}, {5, post(`2`, 0, 4), ""}, {6, remove, "somebody else"}}, "2"},
		"a removal of what was never there":     {[]step{{3, post("", 0, 2), "there is no note"}}, ""},
		"no JSON":                               {[]step{{3, post(`{`, 0, 0), "no JSON"}}, ""},
		"too long":                              {[]step{{3, post(`"`+strings.Repeat("x", MaxBodyBytes)+`"`, 0, 0), "at most"}}, ""},
		"a kind that is none":                   {[]step{{3, Change{Kind: "A b", Name: "n", Body: json.RawMessage("1")}, "can't be a kind"}}, ""},
		"a name that is none":                   {[]step{{3, Change{Kind: "note", Body: json.RawMessage("1")}, "1 to 200"}}, ""},
		"spaces and signs are as in a snapshot": {[]step{{3, post(`{ "a" : "<" }`, 0, 0), ""}}, `{"a":"\u003c"}`},
	} {
		var table Table
		for i, s := range c.steps {
			got := table.Apply(s.change, s.index)
			if (got == "") != (s.refused == "") || !strings.Contains(got, s.refused) {
				t.Errorf("%s, step %d: %q, want %q", name, i, got, s.refused)
			}
			// Who comes from a snapshot goes on with the same table.
			b, err := json.Marshal(table)
			if err != nil {
				t.Fatal(err)
			}
			var back Table
			if err := json.Unmarshal(b, &back); err != nil || back.Check() != nil || !reflect.DeepEqual(back, table) {
				t.Fatalf("%s, step %d: %s comes back as %+v (%v, %v)", name, i, b, back, err, back.Check())
			}
			table = back
		}
		if d, _ := table.Get("note", "n"); string(d.Body) != c.want {
			t.Errorf("%s: %s, want %s", name, d.Body, c.want)
		}
	}
}

func TestStoreLimits(t *testing.T) {
	var table Table
	for i := range maxDocuments + 1 {
		refused := table.Apply(Change{Kind: "note", Name: fmt.Sprint(i), Body: json.RawMessage("1")}, uint64(i+1))
		if (refused == "") != (i < maxDocuments) {
			t.Fatalf("document %d: %q", i, refused)
		}
	}
	table = Table{}
	for i := range maxKinds + 1 {
		c := Change{Kind: fmt.Sprintf("k%d", i), Name: "n", Body: json.RawMessage("1")}
		if refused := table.Apply(c, uint64(i+1)); (refused == "") != (i < maxKinds) {
			t.Fatalf("kind %d: %q", i, refused)
		}
	}
	table = Table{}
	body := json.RawMessage(`"` + strings.Repeat("x", MaxBodyBytes-2) + `"`)
	for i := range maxTotalBytes/MaxBodyBytes + 1 {
		refused := table.Apply(Change{Kind: "note", Name: fmt.Sprint(i), Body: body}, uint64(i+1))
		if (refused == "") != (i < maxTotalBytes/MaxBodyBytes) {
			t.Fatalf("document %d of %d bytes: %q", i, len(body), refused)
		}
	}
}

// A snapshot encodes some characters in six bytes. The contents of the document store must fit in it, or no member
// could read it.
func TestADocumentFitsInASnapshot(t *testing.T) {
	var table Table
	for i, n := range []int{10, MaxBodyBytes/6 - 1, MaxBodyBytes/6 + 1, MaxBodyBytes - 2} {
		refused := table.Apply(Change{Kind: "note", Name: fmt.Sprint(i), Body: json.RawMessage(`"` + strings.Repeat("<", n) + `"`)}, uint64(i+1))
		if err := table.Check(); (refused == "") != (i < 2) || err != nil {
			t.Errorf("%d characters: %q, %v", n, refused, err)
		}
	}
}

func TestCheckFindsWhatCannotBe(t *testing.T) {
	good := Document{Kind: "note", Name: "n", Version: 1, Body: json.RawMessage("1")}
	filed := func(kind, name string, d Document) Table {
		return Table{Documents: map[string]map[string]Document{kind: {name: d}}}
	}
	empty := good
	empty.Body = nil
	for name, table := range map[string]Table{"another kind": filed("k", "n", good), "another name": filed("note", "m", good), "empty": filed("note", "n", empty)} {
		if table.Check() == nil {
			t.Errorf("%s: nothing is wrong with it", name)
		}
	}
	if ok := filed("note", "n", good); ok.Check() != nil {
		t.Error(ok.Check())
	}
}
