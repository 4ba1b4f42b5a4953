package lockstep

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/logging"
)

type counted struct{ lines, bytes int }

func (c *counted) Write(p []byte) (int, error) { c.lines++; c.bytes += len(p); return len(p), nil }
func (c *counted) Sync() error                 { return nil }

// The replication network is down for long. A guest's process writes its log to /run, which is memory: changes, and not attempts.
func TestLogOfALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		c := &counted{}
		b.e.log = logging.Thin(zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), c, zap.InfoLevel))).
			With(zap.String("guest", "ehr"), zap.Stringer("party", processA))
		attempts := 0
		b.r.called = func(context.Context, Route) (net.Conn, error) {
			attempts++
			return nil, fmt.Errorf("dial tcp 10.78.2.1:41881: connect: network is unreachable (after %v)", time.Duration(attempts))
		}
		b.h.apply(raftstate.Command{Kind: raftstate.Mark, Guest: "g", Term: b.h.now().Term, By: processA})
		b.begin()
		b.e.MarkerDurable(b.h.now().Term)
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "10.78.2.1:41881"})
		time.Sleep(20 * time.Minute)
		synctest.Wait()
		b.close()
		t.Logf("%d attempts, %d lines, %d bytes", attempts, c.lines, c.bytes)
		if attempts < 100 || c.lines == 0 || c.lines > 100 || c.bytes > 40000 {
			t.Errorf("%d attempts have left %d lines, %d bytes", attempts, c.lines, c.bytes)
		}
	})
}
