package hostcheck

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/fencing/fenceagent"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// power inspects the watchdogs without opening them, which would arm them, and queries the fence devices for their
// hosts' power state.
func (s system) power(ctx context.Context, cfg *config.Config, armed bool) hostrules.Power {
	p := hostrules.Power{PanicSeconds: int(s.number("proc/sys/kernel/panic"))}
	if cfg != nil {
		p.Watchdog = cfg.Fencing.Watchdog
		p.Fences = fences(ctx, cfg.Fencing.Hosts)
	}
	const dir = "sys/class/watchdog"
	for _, name := range s.names(dir) {
		p.Devices = append(p.Devices, hostrules.WatchdogDevice{Device: "/dev/" + name, Identity: s.text(dir, name, "identity"), Armed: s.text(dir, name, "state") == "active"})
	}
	// A driver may provide the device without an entry in sysfs.
	if name := p.Watchdog; name != "" && p.Devices == nil && s.exists(name) {
		p.Devices = append(p.Devices, hostrules.WatchdogDevice{Device: name, Identity: "unidentified driver"})
	}
	for i := range p.Devices {
		p.Devices[i].Ours = armed
	}
	return p
}

func fences(ctx context.Context, hosts map[string]config.FenceDevice) []hostrules.Fence {
	names := slices.Sorted(maps.Keys(hosts))
	all := make([]hostrules.Fence, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			levels, err := hosts[name].Open(fenceagent.ReadSecrets)
			all[i] = hostrules.Fence{Host: name, Agent: levels.Name()}
			var power fenceagent.Power
			if err == nil {
				err = levels.Check()
			}
			if err == nil {
				power, err = levels.Status(ctx)
			}
			if err != nil {
				all[i].Error = err.Error()
			}
			all[i].Power = string(power)
		})
	}
	wg.Wait()
	return all
}
