package raftstate

import "testing"

func TestStartWithoutMirror(t *testing.T) {
	mirror, gone, promote := Command{Kind: DropMemory, By: stopA}, Command{Kind: Disclaim, By: stopA}, Command{Kind: Promote, By: stopB, Epoch: 1}
	start := Command{Kind: Start, By: ProcessID{"a", 2}, MarkerTerm: 1, WithoutMirror: true}
	old, stale, elsewhere := start, start, start
	old.WithoutMirror, elsewhere.By.Host = false, "b"
	stale.MarkerTerm, stale.AcceptLoss, stale.Operator = 0, "all", "eve"
	for name, script := range map[string][]Command{ // the last command is refused
		"the start wins":           {mirror, gone, start, promote},
		"the mirror wins":          {mirror, gone, promote, start},
		"the replica has memory":   {gone, start},
		"the primary may be alive": {mirror, start},
		"an entry of level 4":      {mirror, gone, old},
		"a stale disk":             {mirror, gone, stale},
		"another host":             {mirror, gone, elsewhere},
	} {
		t.Run(name, func(t *testing.T) {
			r, last := newStopRig(t), len(script)-1
			r.must(script[:last]...)
			if v := r.try(script[last]); v.Applied || v.Assignment.Rewound != 0 {
				t.Errorf("%+v", v)
			}
		})
	}
}
