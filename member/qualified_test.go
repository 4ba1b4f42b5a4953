package member

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

func TestTheEventLogKeepsAQualification(t *testing.T) {
	t.Parallel()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	q := console.Qualification{Verdict: "fit", Summary: "a is fit", Machines: []string{"a"}, Version: "1.2", SHA256: strings.Repeat("ab", 32)}
	if err := a.client.Qualified(t.Context(), console.QualifiedRequest{Qualification: q, Operator: "ann"}); err != nil {
		t.Fatal(err)
	}
	if err := a.client.Qualified(t.Context(), console.QualifiedRequest{Operator: "ann"}); !isCode(err, console.CodeRefused) {
		t.Errorf("one without a digest: %v", err)
	}
	events, err := a.client.Events(t.Context(), 100, "")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, e := range events {
		if e.Kind == "qualification" && e.Actor == "ann" && e.Detail["sha256"] == q.SHA256 && e.Detail["verdict"] == "fit" {
			found++
		}
	}
	if found != 1 {
		t.Errorf("%d such events in %+v", found, events)
	}
}
