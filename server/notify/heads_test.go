package notify

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/deliver"
)

// Heads leave once a day, also over restarts, and soon again after a failure.
func TestHeadsLeaveOnceADay(t *testing.T) {
	h := openHall()
	d := h.notifier("a")
	wants := receiver("auditor")
	wants.Heads = true
	if err := errors.Join(d.Add(t.Context(), wants, false, ""), d.Add(t.Context(), receiver("night"), false, "")); err != nil {
		t.Fatal(err)
	}
	var refusal, failing error
	h.send = func(_ context.Context, r alert.Receiver, l deliver.Letter) error {
		h.arrived = append(h.arrived, fmt.Sprint("to ", r.Name, l.Heads))
		return refusal
	}
	now, last := time.Now(), time.Now().Add(-23*time.Hour)
	heads := Heads{
		All:     func() []string { return []string{"head"} },
		Last:    func(context.Context, string) time.Time { return last },
		Note:    func(_ string, err error) { h.arrived = append(h.arrived, fmt.Sprint("noted ", err)) },
		Failing: func(_ string, err error) { failing = err },
	}
	var errands map[string]*headsDelivery
	after := func(passed time.Duration, want ...string) {
		t.Helper()
		now = now.Add(passed)
		errands = d.sendHeads(t.Context(), heads, errands, now)
		h.expect(t, passed.String(), want...)
	}
	after(0)
	after(time.Hour+time.Minute, "to auditor[head]", "noted <nil>")
	after(23 * time.Hour)
	refusal = errors.New("no")
	after(time.Hour, "to auditor[head]", "noted no")
	after(time.Minute)
	after(headsRetry, "to auditor[head]")
	if failing == nil {
		t.Error("no alarm reports that they don't arrive")
	}
	if err := d.Remove(t.Context(), "auditor", ""); err != nil {
		t.Fatal(err)
	}
	if after(headsRetry); failing != nil {
		t.Error("a receiver that is gone stays an alarm")
	}
}
