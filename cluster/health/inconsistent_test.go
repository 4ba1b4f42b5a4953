package health

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestInconsistentSecondCopy(t *testing.T) {
	at := ipc.At(time.Unix(1700000000, 0))
	for _, c := range []struct {
		previous       ipc.Timestamp
		detail, remedy string
	}{
		{at, "b keeps its disk copy of " + at.String(), "wrote after " + at.String()},
		{ipc.Timestamp{}, "no usable second copy on b", "the disk copy on b is inconsistent"},
	} {
		resync := func(f *Facts) { f.Hosts["b"] = Host{Inconsistent: &Inconsistent{Previous: c.previous}} }
		if got := Evaluate(facts(assigned(solo), resync)).Detail; !strings.Contains(got, c.detail) {
			t.Errorf("during the resync: %s", got)
		}
		got := Evaluate(facts(assigned(solo), resync, silence("a"))).Sentence()
		if !strings.Contains(got, c.remedy) || strings.Contains(got, "pollux guest start") == c.previous.IsZero() {
			t.Errorf("without the primary: %s", got)
		}
	}
}
