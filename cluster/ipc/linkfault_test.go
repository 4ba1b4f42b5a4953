package ipc

import (
	"math"
	"testing"
)

func TestLinkFaultCheck(t *testing.T) {
	for _, tc := range []struct {
		f  LinkFault
		ok bool
	}{
		{LinkFault{Link: AllLinks, Kind: LinkCut, Seconds: 3600}, true},
		{LinkFault{Link: 1, Kind: LinkCut, Seconds: 1}, true},
		{LinkFault{Link: 2, Kind: LinkCut, Seconds: 1}, false},
		{LinkFault{Link: -2, Kind: LinkCut, Seconds: 1}, false},
		{LinkFault{Link: 0, Kind: "melt", Seconds: 1}, false},
		{LinkFault{Link: 0, Kind: LinkCut}, false},
		{LinkFault{Link: 0, Kind: LinkCut, Seconds: -1}, false},
		{LinkFault{Link: 0, Kind: LinkCut, Seconds: 3601}, false},
		{LinkFault{Link: 0, Kind: LinkCut, Seconds: math.NaN()}, false},
	} {
		if err := tc.f.Check(2); (err == nil) != tc.ok {
			t.Errorf("%+v: %v", tc.f, err)
		}
	}
}
