package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/loads"
	"github.com/pollux-ha/pollux/tests/lab/peers/qmp"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// Under COLO both hosts run the guest. The primary hands the secondary each frame that the guest gets, compares what both copies answer,
// and takes a checkpoint where that differs, or after 20 s. What follows is QEMU's docs/COLO-FT.txt for a guest that runs already
// ("Primary resume replication", "Secondary Failover"), without disks, and with the headers of virtio's frames.

// Ports of the primary: there the secondary gets the guest's frames, and brings its own copy's.
const (
	mirrorPort  = 9003
	comparePort = 9004
)

// colo measures the guest under COLO, and when the primary's host loses its power.
func colo(ctx context.Context, t *trial) (err error) {
	s := t.system("COLO")
	t.noDisk = true
	p, err := t.newPair()
	if err != nil {
		return err
	}
	defer func() { err = t.close(p, err) }()
	primary, err := t.boot(ctx, p)
	if err != nil {
		return err
	}
	defer primary.Close()

	var secondary *qmp.Conn
	err = t.watch(ctx, s, becomesProtected, false, func(ctx context.Context) (err error) {
		secondary, err = t.protect(ctx, p, primary)
		return err
	})
	if secondary != nil {
		defer secondary.Close()
	}
	if err != nil {
		return fmt.Errorf("become protected: %w", err)
	}

	t.clients = loads.Protected(t.clients)
	since := time.Now()
	err = t.serve(ctx, s, func(context.Context) error {
		if why, ended := primary.Happened("COLO_EXIT"); ended {
			return fmt.Errorf("COLO has ended: %s", why)
		}
		return nil
	}, p.a, p.b)
	s.Pauses = summarize(primary.Pauses(since), time.Since(since))
	if err != nil || t.calm {
		return err
	}
	return t.watch(ctx, s, powerCut, true, func(ctx context.Context) error { return takeOver(ctx, p, secondary) })
}

// protect starts a secondary on host b and has the primary mirror its guest there.
func (t *trial) protect(ctx context.Context, p *pair, primary *qmp.Conn) (*qmp.Conn, error) {
	// What the secondary connects to must be there first.
	address := testbed.Replication.Address(p.a.Number).String()
	inet := func(port int) qmp.Args {
		return qmp.Args{"type": "inet", "data": qmp.Args{"host": address, "port": strconv.Itoa(port)}}
	}
	local := func(name string) qmp.Args {
		return qmp.Args{"type": "unix", "data": qmp.Args{"path": filepath.Join(p.a.Dir, name)}}
	}
	if err := give(ctx, primary,
		listen("mirror0", inet(mirrorPort)), listen("compare1", inet(comparePort)),
		listen("compare0", local("compare")), connect("compare0-0", local("compare")),
		listen("compare_out", local("out")), connect("compare_out0", local("out")),
	); err != nil {
		return nil, err
	}
	const header = ",vnet_hdr_support=on"
	secondary, err := t.start(ctx, p.b,
		"-chardev", fmt.Sprintf("socket,id=red0,host=%s,port=%d", address, mirrorPort),
		"-chardev", fmt.Sprintf("socket,id=red1,host=%s,port=%d", address, comparePort),
		"-object", "filter-redirector,id=f1,netdev=lan,queue=tx,indev=red0"+header,
		"-object", "filter-redirector,id=f2,netdev=lan,queue=rx,outdev=red1"+header,
		"-object", "filter-rewriter,id=rew0,netdev=lan,queue=all"+header,
		"-incoming", "defer")
	if err != nil {
		return nil, fmt.Errorf("start the secondary: %w", err)
	}
	if err := give(ctx, secondary, mirroring,
		qmpCommand{"migrate-incoming", qmp.Args{"uri": fmt.Sprintf("tcp:0.0.0.0:%d", migrationPort)}}); err != nil {
		return secondary, err
	}
	// The guest is paused until COLO resumes it: until then there would be nothing to compare its answers with.
	if err := give(ctx, primary, qmpCommand{"stop", nil},
		filter("filter-mirror", "m0", qmp.Args{"netdev": "lan", "queue": "tx", "outdev": "mirror0"}),
		filter("filter-redirector", "redire0", qmp.Args{"netdev": "lan", "queue": "rx", "indev": "compare_out"}),
		filter("filter-redirector", "redire1", qmp.Args{"netdev": "lan", "queue": "rx", "outdev": "compare0"}),
		qmpCommand{"object-add", qmp.Args{"qom-type": "iothread", "id": "iothread1"}},
		filter("colo-compare", "comp0", qmp.Args{"primary_in": "compare0-0", "secondary_in": "compare1", "outdev": "compare_out0", "iothread": "iothread1"}),
		mirroring, unlimited, migrateTo(p.b),
	); err != nil {
		return secondary, err
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return secondary, primary.AwaitMigration(ctx, "colo")
}

// takeOver cuts the power of the primary's host and has the secondary continue. COLO itself does not detect a loss: it
// is notified at once.
func takeOver(ctx context.Context, p *pair, secondary *qmp.Conn) error {
	off, err := cutPower(p.a)
	if err != nil {
		return err
	}
	// What the guest sends goes to the dead host until the filters are gone.
	err = give(ctx, secondary, qmpCommand{"x-colo-lost-heartbeat", nil},
		qmpCommand{"object-del", qmp.Args{"id": "f2"}}, qmpCommand{"object-del", qmp.Args{"id": "f1"}})
	return errors.Join(err, <-off)
}

// mirroring makes COLO of a migration.
var mirroring = qmpCommand{"migrate-set-capabilities", qmp.Args{"capabilities": []qmp.Args{{"capability": "x-colo", "state": true}}}}

func listen(id string, address qmp.Args) qmpCommand {
	return socket(id, qmp.Args{"addr": address, "server": true, "wait": false})
}

func connect(id string, address qmp.Args) qmpCommand {
	return socket(id, qmp.Args{"addr": address, "server": false})
}

func socket(id string, data qmp.Args) qmpCommand {
	return qmpCommand{"chardev-add", qmp.Args{"id": id, "backend": qmp.Args{"type": "socket", "data": data}}}
}

// filter adds a part of what mirrors and compares frames.
func filter(kind, id string, properties qmp.Args) qmpCommand {
	arguments := qmp.Args{"qom-type": kind, "id": id, "vnet_hdr_support": true}
	maps.Copy(arguments, properties)
	return qmpCommand{"object-add", arguments}
}

// summarize makes figures of pauses, nil included: then there were none.
func summarize(took []time.Duration, in time.Duration) *pauses {
	if len(took) == 0 {
		return &pauses{}
	}
	slices.Sort(took)
	return &pauses{
		PerSecond: float64(len(took)) / in.Seconds(),
		MedianMs:  milliseconds(took[len(took)/2]), LongestMs: milliseconds(took[len(took)-1]),
	}
}
