package audit

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"
)

func TestFieldsAgreeWithJSON(t *testing.T) {
	for _, object := range []string{`{}`, `{"a":1}`, `{"before":{"what":"x","l":[{},"]"]},"what":"a \"b\", c:\\","z":[1,2]}`, `{ "a" : null , "b":"}" }`} {
		got, want := map[string]json.RawMessage{}, map[string]json.RawMessage{}
		for key, value := range fields([]byte(object)) {
			got[string(key[1:len(key)-1])] = value
		}
		if err := json.Unmarshal([]byte(object), &want); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %s, %v", object, got, err)
		}
	}
}

// A query for a rare operation reads little of a log that is full of operations, even if each stretch has one.
func TestIndexKnowsOperations(t *testing.T) {
	path := logPath(t)
	var rare []uint64
	writeChain(t, segmentPath(path, 1), 10000, 0, func(seq int) *Event {
		e := &Event{Time: noon, Host: "a", Kind: Operator, Detail: map[string]any{"what": "backup", "order_id": fmt.Sprint(seq)}}
		if seq%800 == 0 {
			e.Detail["what"], rare = "add a user", append(rare, uint64(seq))
		}
		return e
	})
	log, err := os.Stat(segmentPath(path, 1))
	if err != nil {
		t.Fatal(err)
	}
	isRare := func(e Event) bool { return e.Detail["what"] == "add a user" }
	for q, want := range map[*Query][]uint64{{Keep: isRare, MayKeep: isRare}: rare, {Order: "4711"}: {4711}} {
		h := OpenHistory(path) // the second one loads the index
		if got := numbers(t, h, *q); !slices.Equal(got, want) {
			t.Errorf("found %v, want %v", got, want)
		}
		pieces, _, err := h.choose(t.Context(), []logFile{{path: segmentPath(path, 1), first: 1, closed: true}}, q)
		var read int64
		for _, p := range pieces {
			read += p.to - p.from
		}
		if err != nil || read > log.Size()/8 {
			t.Errorf("%d events take %d of %d bytes: %v", len(want), read, log.Size(), err)
		}
	}
}
