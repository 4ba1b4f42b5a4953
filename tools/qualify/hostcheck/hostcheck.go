package hostcheck

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
)

// Options holds what is known about the host before it is checked.
type Options struct {
	Config  *config.Config // nil if the host is not configured yet
	Witness bool           // the member is a witness, and runs no guests
	Version string         // of this binary
	RunFor  time.Duration  // total run time of the test guests; 0 skips them
}

// Qualify checks whether this host is fit to run guests, or to be a witness, and adds the results to r.
func Qualify(ctx context.Context, o Options, run *steps.Runner, r *qualify.Report) error {
	return system("/").qualify(ctx, o, run, r)
}

func (s system) qualify(ctx context.Context, o Options, run *steps.Runner, r *qualify.Report) error {
	cfg, name := config.Config{}.WithDefaults(), ""
	if o.Config != nil {
		cfg, name = *o.Config, o.Config.Name
	}
	p := s.cpuInfo()
	hypervisor := s.hypervisor(p, signature())
	r.AddMachine(s.identity(name, o.Version, p))
	d := s.daemon(ctx, cfg.Socket())

	step := func(id, area string, limit time.Duration, f func(ctx context.Context) ([]qualify.Check, error)) {
		run.Do(ctx, steps.Step{Question: qualify.Question{ID: id, Area: area, Title: area}, Limit: limit, Run: func(ctx context.Context) ([]qualify.Check, error) {
			checks, err := f(ctx)
			if o.Witness {
				checks = slices.DeleteFunc(checks, func(c qualify.Check) bool { return !hostrules.MattersToWitness(c) })
			}
			return checks, err
		}})
	}
	k, probed := hostrules.KVM{State: hostrules.KVMFails, Detail: "not responding"}, make(chan hostrules.KVM, 1)
	if o.Witness {
		run.Add(hostrules.Witness(hypervisor))
	} else {
		step("machine", hostrules.AreaMachine, checkTimeout, func(context.Context) ([]qualify.Check, error) {
			return s.machine(hypervisor).Checks(), nil
		})
		step("kvm", hostrules.AreaKVM, checkTimeout, func(context.Context) ([]qualify.Check, error) {
			found := s.kvm(p, hypervisor)
			probed <- found
			return found.Checks(), nil
		})
		select {
		case k = <-probed:
		default: // the probe hangs; a late result is ignored
		}
		step("processor", hostrules.AreaCPU, checkTimeout, func(context.Context) ([]qualify.Check, error) {
			return append(s.cpu(p, hypervisor, k).Checks(), s.latency(hypervisor, k.Module).Checks()...), nil
		})
	}
	step("memory", hostrules.AreaMemory, checkTimeout, func(context.Context) ([]qualify.Check, error) {
		m, err := s.memory(p, hypervisor, d.group)
		return m.Checks(), err
	})
	step("clock", hostrules.AreaClock, checkTimeout, func(context.Context) ([]qualify.Check, error) {
		c, err := s.clock(p, hypervisor, k, cfg.PKIDir()+"/host.crt")
		return c.Checks(), err
	})
	for _, dir := range directories(cfg) {
		step("disk", hostrules.AreaDisks, diskTimeout, func(ctx context.Context) ([]qualify.Check, error) {
			return s.disk(ctx, dir.path, dir.what).Checks(), nil
		})
	}
	for _, name := range cfg.StorageNames()[1:] { // skip the default storage
		step("disk", hostrules.AreaDisks, diskTimeout, func(ctx context.Context) ([]qualify.Check, error) {
			dir, err := cfg.StorageDir(name)
			if err != nil {
				return nil, err
			}
			return s.disk(ctx, dir, "storage "+name).Checks(), nil
		})
	}
	step("network", hostrules.AreaNetwork, checkTimeout, func(context.Context) ([]qualify.Check, error) {
		a, err := addresses()
		if err != nil {
			return nil, err
		}
		return s.network(o.Config, a, nicFeatures).Checks(), nil
	})
	if !o.Witness {
		step("power", hostrules.AreaPower, fenceTimeout, func(ctx context.Context) ([]qualify.Check, error) {
			return s.power(ctx, o.Config, d.armed).Checks(), nil
		})
	}
	step("limits", hostrules.AreaLimits, checkTimeout, func(context.Context) ([]qualify.Check, error) {
		return s.limits(d.pid).Checks(), nil
	})
	if !o.Witness {
		s.runGuests(ctx, run, o.RunFor, k, p.count)
	}
	return nil
}

type directory struct{ path, what string }

// directories returns the daemon's directories, one for each distinct file system.
func directories(cfg config.Config) []directory {
	state, guests := directory{cfg.StateDir, "state_dir"}, directory{cfg.GuestsDir(), "the guests' disks"}
	var a, b unix.Stat_t
	if unix.Stat(nearestExisting(state.path), &a) == nil && unix.Stat(nearestExisting(guests.path), &b) == nil && a.Dev == b.Dev {
		return []directory{state}
	}
	return []directory{state, guests}
}

// Timeouts of the steps. They are generous, because a host may be checked while it is busy with guests.
const (
	checkTimeout = 30 * time.Second
	diskTimeout  = time.Minute
	fenceTimeout = 2 * time.Minute
)
