package guests

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// A copy that reads or sends anything gets somewhere, however slowly. One that is refused again and again does not.
func TestHeadway(t *testing.T) {
	var h moveProgress
	for minute, c := range []struct {
		version uint64
		copy    *ipc.Preseed
		stuck   int // minutes
	}{
		{1, nil, 0}, {1, nil, 1}, {1, &ipc.Preseed{}, 2},
		{1, &ipc.Preseed{Round: 1, Bytes: 1}, 0}, {1, &ipc.Preseed{Round: 1, Bytes: 2}, 0}, {1, &ipc.Preseed{Round: 1, Bytes: 2}, 1},
		{1, &ipc.Preseed{Round: 1, Bytes: 3, Error: "refused"}, 2}, {1, &ipc.Preseed{Round: 1, Bytes: 1}, 0}, {1, nil, 1}, {2, nil, 0},
	} {
		if stuck := h.stalledFor(time.Unix(int64(60*minute), 0), c.version, c.copy); stuck != time.Duration(c.stuck)*time.Minute {
			t.Errorf("minute %d: for %v", minute, stuck)
		}
	}
}
