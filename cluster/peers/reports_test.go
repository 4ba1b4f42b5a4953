package peers

import (
	"testing"
	"time"
)

func TestAMemberThatWasNeverAskedIsNotUnresponsive(t *testing.T) {
	r := NewReports(nil, Deps{Standby: time.Hour})
	r.cache.store(HostInfo{Name: "b"}, time.Now().Add(-2*time.Hour))
	if r.Unresponsive("b") {
		t.Error("b has answered every question")
	}
	if r.cache.failed["b"] = time.Now(); !r.Unresponsive("b") {
		t.Error("b has not answered the last question")
	}
}
