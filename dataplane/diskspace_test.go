package dataplane

import (
	"testing"
	"time"
)

func TestShortage(t *testing.T) {
	var s shortage
	for i, c := range []struct {
		at                  time.Duration
		why                 string
		began, over, recent bool
	}{
		{1 * time.Second, "", false, false, false},
		{2 * time.Second, "full", true, false, true},
		{3 * time.Second, "full", false, false, true},
		{4 * time.Second, "", false, false, true},
		{5 * time.Second, "full", false, false, true}, // the same one
		{6 * time.Second, "", false, false, true},
		{65 * time.Second, "", false, false, true},
		{66 * time.Second, "", false, true, true},
		{67 * time.Second, "", false, false, true},
		{68 * time.Second, "full", true, false, true},
		{69 * time.Second, "", false, false, true},
		{11 * time.Minute, "", false, true, true},
		{12 * time.Minute, "", false, false, false},
	} {
		began, over := s.update(c.at, c.why)
		if began != c.began || over != c.over || s.recent(c.at) != c.recent {
			t.Errorf("step %d: began %v, over %v, recent %v", i, began, over, s.recent(c.at))
		}
	}
}
