package exports

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestWhenAnExportIsRefused(t *testing.T) {
	type exportRequest struct {
		raftstate.Assignment
		capacity, seconds int64
		memory            diagnosis.Memory
	}
	for want, change := range map[string]func(*exportRequest){
		"<nil>":                   func(*exportRequest) {},
		"buffer must be between":  func(o *exportRequest) { o.capacity = minBuffer - 1 },
		"not -1 bytes":            func(o *exportRequest) { o.capacity = -1 },
		"and 1 TiB":               func(o *exportRequest) { o.capacity = maxBuffer + 1 },
		"between 1 second":        func(o *exportRequest) { o.seconds = -1 },
		"and 7 days":              func(o *exportRequest) { o.seconds = 1 << 55 }, // which are 0 as nanoseconds
		"no writable disk":        func(o *exportRequest) { o.Spec.Disks[0].ReadOnly = true },
		"it is solo":              func(o *exportRequest) { o.Mode = raftstate.Solo },
		"replica is on a":         func(o *exportRequest) { o.Replica.Host = "a" },
		"1024 MiB of memory, but": func(o *exportRequest) { o.memory.Available = 1 << 20 },
	} {
		o := exportRequest{memory: diagnosis.Memory{Total: 8 << 20, Available: 6 << 20}}
		o.Mode, o.Replica.Host, o.Spec.Disks = raftstate.Protected, "b", []raftstate.DiskSpec{{SizeBytes: 4096}}
		change(&o)
		l, err := Limits(o.capacity, o.seconds)
		if err == nil {
			err = check("b", o.Assignment, l, o.memory)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestOutcomeOfAnExport(t *testing.T) {
	for _, want := range []string{operations.Done, operations.Failed, operations.Stopped} {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		log, replica := operations.NewLog("b", nil, eventqueue.New(zap.NewNop()), zap.NewNop()), os.NewFile(uintptr(fds[0]), "replica")
		x := &Export{socket: os.NewFile(uintptr(fds[1]), "daemon"), task: log.Start(t.Context(), tasks.Export.Task(ipc.CommandExport, "g", ""))}
		reader, conn := net.Pipe()
		if want == operations.Stopped {
			log.Stopping(t.Context(), "g", "ada", ipc.CommandExport)
		}
		if want == operations.Failed {
			replica.Close()
		} else {
			reader.Close()
		}
		x.Relay(t.Context(), conn)
		replica.Close()
		if got := log.Tasks()[0]; got.Outcome != want {
			t.Errorf("%+v, want %s", got, want)
		}
	}
}
