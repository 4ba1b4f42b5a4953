package evidence

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestARestartIsNeverLossless(t *testing.T) {
	for _, away := range []string{"", "a", "w"} {
		c := newScene()
		c.s.Restarted, c.witness["restarted"], c.away = true, true, away
		page := printed(Join("ehr", c.logs()))
		if claim := regexp.MustCompile(`nothing lost|kept its connections|None, by|resumed|protected`).FindString(page); claim != "" || !strings.Contains(page, "memory and connections lost") {
			t.Errorf("without the log of %q: %q in %s", away, claim, page)
		}
	}
}

func TestARequestIsFoundAcrossAModeChange(t *testing.T) {
	for _, mirrored := range []bool{true, false} {
		c := newScene()
		c.s.Mode, c.witness["mode"], c.witness["change"] = raftstate.Protected, "protected", "switchover"
		request := Request{From: "a", To: "b", Term: 3, Drill: "quarterly", Mirrored: mirrored}.Detail()
		request["what"] = "switchover"
		c.more = append(c.more, line("w", audit.Operator, 0, -time.Minute, request))
		if e := Join("ehr", c.logs()).Of(5); e.Passed != mirrored {
			t.Errorf("mirrored %v: %+v", mirrored, e)
		}
	}
}
