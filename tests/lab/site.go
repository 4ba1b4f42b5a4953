package lab

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// SecondSite creates one more host on the lab's networks, as a cluster of its own, and powers it on. It is not in
// Hosts. api is where the other hosts reach its API. Its PowerOn returns once it accepts commands.
func (l *Lab) SecondSite(ctx context.Context, o HostOptions) (h *Host, api string, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.Long(10*time.Minute))
	defer cancel()
	if h, err = l.newHost(ctx, firstMachine-2, o); err != nil { // the last number that is neither a machine's nor the router's
		return nil, "", err
	}
	l.onClose(func() { _ = h.PowerCut() }) // it may be off
	api = Control.Address(h.Number).String() + ":7702"
	c := &Cluster{lab: l, own: map[string]any{"api_address": api}, daemons: make(map[string]*emulator.Process)}
	if err := h.PowerOn(ctx); err != nil {
		return nil, "", err
	}
	if err := c.configure(ctx, h); err != nil {
		return nil, "", err
	}
	h.OnBoot(c.boot)
	h.OnBoot(c.leads)
	return h, api, c.found(ctx, h)
}
