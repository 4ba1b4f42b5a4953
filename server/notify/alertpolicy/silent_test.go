package alertpolicy

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// Only its host reports that the CA's key has no copy. That alarm is not over when the host loses power.
func TestNoAllClearFromASilentHost(t *testing.T) {
	key, silent := alarms.New(alarms.Alarm{Code: alarms.KeyNotCopied, Host: "a"}), alarms.New(alarms.Alarm{Code: alarms.VoterSilent, Host: "a"})
	sub := Subscription{Open: true, AtOnce: true, Wants: func(*alarms.Alarm) bool { return true }}
	var watch Watch
	var record Record
	at := origin
	over := func(active ...alarms.Alarm) (codes []string) {
		for end := at.Add(2 * time.Hour); at.Before(end); at = at.Add(step) {
			watch.Observe(at, active)
			var m Message
			m, record = watch.Decide(at, sub, record)
			for _, a := range m.Over {
				codes = append(codes, a.Code)
			}
		}
		return codes
	}
	got := over(key)
	got = append(got, over(silent)...)
	watch = Watch{} // another member takes over
	got = append(got, over(silent)...)
	got = append(got, over(key)...)
	if !slices.Equal(got, []string{alarms.VoterSilent}) {
		t.Errorf("while the key has no copy, these were cleared: %v", got)
	}
	if got := over(); !slices.Equal(got, []string{alarms.KeyNotCopied}) {
		t.Errorf("once it has one, these were cleared: %v", got)
	}
}
