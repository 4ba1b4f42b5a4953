package eventtext

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestTopics(t *testing.T) {
	for _, c := range []struct {
		kind                audit.Kind
		actor, detail, want string
	}{
		{audit.Operator, "ada", `"what":"switchover"`, "orders routine"},
		{audit.Operator, "ada", `"what":"stop","force":true`, "orders exceptions"},
		{audit.Operator, "dataplane", `"order":"power-button"`, "routine"},
		{audit.Operator, "ada", `"what":"dump"`, "orders data exceptions"},
		{audit.Operator, "ada", `"what":"add a user"`, "orders users exceptions"},
		{audit.OrderOutcome, "ada", `"what":"add a user","outcome":"done"`, "orders users routine"},
		{audit.OrderOutcome, "ada", `"what":"start","outcome":"unknown"`, "orders refused exceptions"},
		{audit.Operator, "ada", `"what":"restore"`, "orders data exceptions"},
		{audit.Access, "stranger", ``, "refused exceptions"},
		{audit.GuestViewed, "ada", ``, "data exceptions"},
		{audit.SiteCopy, "daemon", `"outcome":"sent"`, "data routine"},
		{audit.BackupPlan, "daemon", `"outcome":"failed","error":"no room"`, "exceptions"},
		{audit.Drill, "daemon", `"outcome":"passed"`, "routine"},
		{audit.LogUsed, "eve", `"what":"read"`, "log routine"},
		{audit.LogSeal, "daemon", `"what":"rewritten","reason":"it is shorter"`, "log exceptions"},
		{audit.LogSeal, "daemon", `"what":"key"`, "routine"},
		{audit.Operator, "ada", `"what":"type on the screen"`, "orders data exceptions"},
		{audit.LogBreak, "audit", ``, "log exceptions"},
	} {
		path := filepath.Join(shim.Scratch(t), "events")
		log, err := audit.Open(path, "a")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(log.Append(t.Context(), logged(t, c.kind, "ehr", c.actor, c.detail)), log.Close()); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, topic := range Topics() {
			for range audit.OpenHistory(path).Lines(t.Context(), audit.Query{Keep: topic.Has, MayKeep: topic.MayHave}) {
				got = append(got, topic.Name)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s {%s} is of %v, want %s", c.kind, c.detail, got, c.want)
		}
	}
}
