package eventtext

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func logged(t testing.TB, kind audit.Kind, guest, actor, detail string) audit.Event {
	t.Helper()
	e := audit.Event{Host: "a", Kind: kind, Guest: guest, Actor: actor}
	if err := json.Unmarshal([]byte("{"+detail+"}"), &e.Detail); err != nil {
		t.Fatal(err)
	}
	return e
}

func TestEveryKindHasASentence(t *testing.T) {
	for _, k := range audit.Kinds() {
		if kinds[k] == nil {
			t.Errorf("events of kind %s have no sentence: add a line to kinds", k)
		}
	}
}

func TestSentences(t *testing.T) {
	const moves = `"what":"switchover","from":"a","to":"b","address":"10.0.0.7"`
	for _, c := range []struct {
		kind                       audit.Kind
		guest, actor, detail, want string
	}{
		{audit.Operator, "ehr", "user:ada", moves, "ada requested to switch over ehr from a to b, from 10.0.0.7"},
		{audit.Operator, "ehr", "root", `"what":"set-slow","drop_replica_ms":10000,"before":0`,
			"root requested to set the slow replica timeout of ehr to 10s (it was the default)"},
		{audit.Operator, "ehr", "root", `"what":"set-stop","stop_ms":"not a number"`, `root requested to set the shutdown timeout of ehr to "not a number"`},
		{audit.Membership, "", "daemon", `"member":"b","state":"kept out: flapping"`, "state of b according to a: quarantined: flapping"},
		{audit.Membership, "", "daemon", `"member":"b","state":"not kept out any more: flapping"`, "state of b according to a: released from quarantine: flapping"},
		{audit.OrderOutcome, "", "user:ada", `"what":"remove a member","name":"b","outcome":"done"`, "ada removed the member b"},
		{audit.OrderOutcome, "", "user:ada", `"what":"revoke a member","name":"b","outcome":"done"`, "ada revoked the member b"},
		{audit.OrderOutcome, "", "user:ada", `"what":"reset a member that is kept out","name":"b","outcome":"done"`, "ada released b from quarantine"},
		{audit.OrderOutcome, "ehr", "user:ada", moves + `,"outcome":"done"`, "ada switched over ehr from a to b, from 10.0.0.7"},
		{audit.OrderOutcome, "ehr", "user:ada", moves + `,"outcome":"begun"`, "ada started to switch over ehr from a to b without waiting, from 10.0.0.7"},
		{audit.OrderOutcome, "ehr", "user:ada", moves + `,"outcome":"unknown","reason":"no answer"`,
			"ada tried to switch over ehr from a to b, from 10.0.0.7, and the outcome is unknown: no answer"},
		{audit.OrderOutcome, "ehr", "bob", `"what":"delete","outcome":"refused","reason":"it runs.","address":"socket","uid":0,"login_uid":1001`,
			"bob tried to delete ehr, on the local socket of a (logged in as user ID 1001), and was refused: it runs"},
		{audit.Operator, "ehr", "member:w", `"what":"stop","force":true,"member":"w","operator":"bob","address":"socket"`, "bob (according to w) requested to stop ehr by force, on the local socket of w"},
		{audit.Operator, "ehr", "user:ada", `"what":"set-hosts","hosts":["a","c"],"before":["a","b"],"address":"10.0.0.1","forwarded_for":"10.9.9.9"`,
			"ada requested to set the hosts of ehr to a,c (it was a,b), from 10.0.0.1 (forwarded for 10.9.9.9)"},
		{audit.Operator, "", "x, from 10.0.0.7", `"what":"fly to the moon"`, `"x, from 10.0.0.7" requested to run "fly to the moon"`},
		{audit.Operator, "", "user:ada", `"what":"log in","from":"10.0.0.7","role":"auditor"`, "ada logged in at a as auditor, from 10.0.0.7"},
		{audit.Operator, "ehr", "dataplane", `"order":"power-button"`, "the process of ehr on a received a request, power-button"},
		{audit.RoleChange, "ehr", "daemon", `"mode":"solo","primary":"b/01","replica":"nobody","from_mode":"protected","from_term":3`,
			"a learned that b runs ehr, which can't fail over"},
		{audit.Assignment, "ehr", "daemon", `"change":"promote","mode":"solo","primary":"b/01","from_primary":"c/02","index":4200000000`,
			"the cluster approved the failover of ehr from c to b: b runs ehr, which can't fail over (entry 4200000000)"},
		{audit.GuestDump, "ehr", "dataplane", `"path":"/d","error":"no room"`, "the memory of ehr could not be written to /d on a: no room"},
		{audit.Access, "", "stranger", `"from":"10.0.0.9","what":"POST /login","reason":"a wrong password","count":4,"first":"2026-01-01T10:00:00Z","last":"2026-01-01T10:01:00Z"`,
			`an unauthenticated client was denied access by a, from 10.0.0.9, requesting "POST /login": a wrong password (4 times from 2026-01-01 10:00:00 UTC to 2026-01-01 10:01:00 UTC)`},
		{audit.LogUsed, "", "user:eve", `"what":"export","of_guest":"ehr","for":"visit 4711","address":"10.0.0.8"`, `eve exported the events of ehr, from 10.0.0.8, for "visit 4711"`},
		{"of-tomorrow", "ehr", "daemon", `"reason":"{actor}"`, "a recorded an event of kind of-tomorrow about ehr: {actor}"},
	} {
		if got := Sentence(logged(t, c.kind, c.guest, c.actor, c.detail)); got != c.want {
			t.Errorf("%s {%s}:\n got %s\nwant %s", c.kind, c.detail, got, c.want)
		}
	}
}

// A form with a bracket or a brace too few would show itself.
func TestFormsAreFilled(t *testing.T) {
	for what := range undeclared {
		if got := Sentence(logged(t, audit.Operator, "ehr", "ada", `"what":"`+what+`"`)); strings.ContainsAny(got, "[]{}") {
			t.Errorf("%s: %s", what, got)
		}
	}
	for k := range kinds {
		if got := Sentence(logged(t, k, "ehr", "ada", "")); got == "" || strings.ContainsAny(got, "[]{}") {
			t.Errorf("%s: %q", k, got)
		}
	}
}

// Whatever an event holds, its sentence is one line that does nothing to a terminal.
func FuzzSentence(f *testing.F) {
	f.Add("what", "x\n\x1b[2J\u202e")
	f.Add("reason", "\r{guest}[")
	f.Fuzz(func(t *testing.T, key, text string) {
		for _, k := range append(audit.Kinds(), audit.Kind(text)) {
			e := audit.Event{Host: text, Kind: k, Guest: text, Actor: memberPrefix + text, Detail: map[string]any{key: text, "operator": text, "count": text}}
			if got := Sentence(e); textfmt.Text(got) != got {
				t.Errorf("%s: %q", k, got)
			}
		}
	})
}
