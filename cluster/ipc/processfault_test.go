package ipc

import (
	"math"
	"testing"
)

func TestProcessFaultCheck(t *testing.T) {
	for _, tc := range []struct {
		f  ProcessFault
		ok bool
	}{
		{ProcessFault{Kind: ProcessKilled}, true},
		{ProcessFault{Kind: ProcessKilled, Seconds: 1}, false},
		{ProcessFault{Kind: ProcessHangs, Seconds: 60}, true},
		{ProcessFault{Kind: ProcessHangs, Seconds: 60.1}, false},
		{ProcessFault{Kind: ProcessHangs}, false},
		{ProcessFault{Kind: ProcessHangs, Seconds: -1}, false},
		{ProcessFault{Kind: ProcessHangs, Seconds: math.NaN()}, false},
		{ProcessFault{Kind: "sleep", Seconds: 1}, false},
		{ProcessFault{}, false},
	} {
		if err := tc.f.Check(); (err == nil) != tc.ok {
			t.Errorf("%+v: %v", tc.f, err)
		}
	}
}
