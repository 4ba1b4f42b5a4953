package admission

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/space"
)

// A forecast covers all guests on all hosts, which would be too many calls of Ineligible. So each host computes the
// answers in advance, once for all guests with the same needs, and includes them in its report.

// Offers maintains the resources that this host advertises.
type Offers struct {
	h    *Hosts
	last atomic.Pointer[hostinfo.Offer]
}

// NewOffers returns an Offers that has not checked disks and files yet.
func NewOffers(h *Hosts) *Offers {
	o := &Offers{h: h}
	o.last.Store(o.baseOffer())
	return o
}

// Own returns the last offer. It does not wait for any file system.
func (o *Offers) Own() *hostinfo.Offer { return o.last.Load() }

func (o *Offers) baseOffer() *hostinfo.Offer {
	c := o.h.deps.Config.Placement
	return &hostinfo.Offer{Room: c.Room, Labels: c.Labels, MemoryBytes: c.Memory(sensors.ReadMemory("/proc").Total << 10), CPUs: runtime.NumCPU()}
}

// Run refreshes the offer until ctx ends, whenever wanted returns true. A hung file system blocks only this loop.
func (o *Offers) Run(ctx context.Context, wanted func() bool) {
	for more := true; more; more = throttle.Sleep(ctx, o.h.deps.Config.Timeouts.Standby.D()) {
		if wanted() {
			next := o.baseOffer()
			next.Copies, next.NamedCopies = o.copies()
			next.Lacks = o.lacks()
			o.last.Store(next)
		}
	}
}

func (o *Offers) copies() (map[string]uint64, map[string]map[string]uint64) {
	cfg, all, named := o.h.deps.Config, map[string]uint64{}, map[string]map[string]uint64{}
	entries, _ := os.ReadDir(cfg.GuestsDir()) // a new host has no such directory
	for _, e := range entries {
		a, exists := o.h.deps.Node.Guest(e.Name())
		if !exists {
			continue
		}
		for i, d := range a.Spec.AllDisks() {
			if o.h.deps.Storage.Hung(d.Storage) != nil {
				continue
			}
			info, err := os.Stat(disks.Path(cfg.GuestDir(a.Guest), a.Spec, i))
			switch {
			case err != nil || !info.Mode().IsRegular():
			case !d.OnNamedStorage():
				all[a.Guest] += space.Allocated(info)
			case named[a.Guest] == nil:
				all[a.Guest] += 0 // it lists every copy
				named[a.Guest] = map[string]uint64{d.Storage: space.Allocated(info)}
			default:
				named[a.Guest][d.Storage] += space.Allocated(info)
			}
		}
	}
	return all, named
}

func (o *Offers) lacks() (all []string) {
	asked := map[string]bool{"": true}
	for a := range o.h.deps.Node.EachGuest() {
		if media := MediaNeeds(a); !asked[media] {
			asked[media] = true
			if o.h.missingLocalMedia(a.Guest, a.Spec.CDROM) != "" {
				all = append(all, media)
			}
		}
		needs := Needs(a)
		if asked[needs] {
			continue
		}
		asked[needs] = true
		if here, err := o.h.localCapacity(capacityRequest{Guest: a.Guest, Created: a.Created, Spec: a.Spec}); err == nil && len(here.Lacks) > len(here.Large) {
			all = append(all, needs)
		}
	}
	slices.Sort(all)
	return all
}

// Needs returns a key that is equal for all guests that need the same files, networks and binaries of a host, or "" if
// a guest needs none.
func Needs(a *raftstate.Assignment) string {
	s := &a.Spec
	var text []byte
	for _, file := range supervisor.BootFiles(*s) {
		text = fmt.Appendf(text, "file %q", file)
	}
	for _, n := range s.Nets {
		text = fmt.Appendf(text, "net %q %d", n.Bridge, n.MTU)
	}
	for _, d := range s.Disks {
		if d.OnNamedStorage() {
			text = fmt.Appendf(text, "storage %q", d.Storage)
		}
	}
	if s.Firmware != "" {
		text = fmt.Appendf(text, "firmware %v", s.Trust.TPM)
	}
	if s.Firmware == raftstate.FirmwareBIOS {
		text = append(text, " bios"...)
	}
	if s.Trust.SecureBoot {
		text = append(text, " secure boot"...)
	}
	if s.UserFiles || slices.ContainsFunc(s.Disks, func(d raftstate.DiskSpec) bool { return d.ReadOnly }) { // these are the guest's own
		text = fmt.Appendf(text, "guest %q", a.Guest)
	}
	return needsKey(text)
}

func needsKey(text []byte) string {
	if text == nil {
		return ""
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}

// WithImage returns the first of hosts that has an image for a guest that does not exist yet, or "" if none reports
// one.
func (h *Hosts) WithImage(ctx context.Context, guest string, s raftstate.Spec, hosts []string) string {
	has := make([]bool, len(hosts))
	var wg sync.WaitGroup
	for i, host := range hosts {
		wg.Go(func() {
			there, _ := h.images(ctx, host, imageRequest{Guest: guest, Spec: s}) // an unresponsive host counts as having none
			has[i] = there.Has
		})
	}
	wg.Wait()
	if i := slices.Index(has, true); i >= 0 {
		return hosts[i]
	}
	return ""
}
