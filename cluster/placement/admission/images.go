package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// A guest that was never started starts on the host that has its image, so hosts are asked whether they have one.
//
// A guest's boot files are also stored on its hosts, and each host's configuration decides whether the guest may use
// them (hostfile.Rules). The guest's process checks the file that it reads. The host is asked in advance, so that the
// error reaches a user who can fix it.

// imageTimeout is how long other hosts have to report their images.
const imageTimeout = 3 * time.Second

// imageRequest asks a host whether it has images for a guest that is about to be created.
type imageRequest struct {
	Guest string         `json:"guest"`
	Spec  raftstate.Spec `json:"spec"`
	// Created distinguishes the guest from an earlier one of the same name, if it already exists.
	Created uint64 `json:"created,omitempty"`
}

type imageResponse struct {
	Has bool `json:"has"`
	// Forbidden is why the guest may not use its boot files there.
	Forbidden string `json:"forbidden,omitempty"`
	// NoMedium is why the host can't put the medium into the guest's drive.
	NoMedium string `json:"no_medium,omitempty"`
	// NoFirmware is why the guest can't get its firmware there.
	NoFirmware string `json:"no_firmware,omitempty"`
	// NoSecureBoot is why that firmware can't enforce the guest's Secure Boot.
	NoSecureBoot string `json:"no_secure_boot,omitempty"`
	// Devices are the host-independent IDs of the block devices under the guest's disks. An entry is "" for a file, or
	// a device that other hosts can't see.
	Devices []string `json:"devices,omitempty"`
}

// AnswerImages reports to another member whether this host has images for a guest.
func (h *Hosts) AnswerImages(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var q imageRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	return h.localImages(q)
}

func (h *Hosts) localImages(q imageRequest) (imageResponse, error) {
	if !raftstate.ValidGuestName(q.Guest) {
		return imageResponse{}, badName(q.Guest)
	}
	var answer imageResponse
	if err := supervisor.CheckBootFiles(h.deps.Config, q.Guest, q.Spec); err != nil {
		answer.Forbidden = err.Error()
	}
	if err := missingFirmware(h.deps.Config.Firmware, q.Spec); err != nil {
		answer.NoFirmware = err.Error()
	}
	if err := missingSecureBoot(h.deps.Config.Firmware, q.Spec); err != nil {
		answer.NoSecureBoot = err.Error()
	}
	answer.NoMedium = h.missingLocalMedia(q.Guest, q.Spec.CDROM)
	// Files left by an earlier guest of this name are not images: they are moved away before the new one starts.
	if created, err := disks.Created(h.deps.Config.GuestDir(q.Guest)); err != nil || created != 0 && created != q.Created {
		return answer, err
	}
	answer.Devices = localDeviceIDs(h.deps.Config, q.Guest, q.Spec)
	list, err := disks.Images(h.deps.Config, q.Guest, q.Spec)
	answer.Has = len(list) > 0
	return answer, err
}

// images asks a host whether it has images for a guest that was never started.
func (h *Hosts) images(ctx context.Context, host string, q imageRequest) (a imageResponse, err error) {
	if host == h.deps.Config.Name {
		return h.localImages(q)
	}
	ctx, cancel := context.WithTimeout(ctx, imageTimeout)
	defer cancel()
	err = h.deps.Peers.Ask(ctx, host, "images", q, &a)
	return a, err
}

// StartAtImage moves the host that has the guest's images to the front of its list, so that the guest starts there,
// unless the first host has some. Hosts that do not respond, or are too old for the request, are skipped. created is 0
// for a guest that does not exist yet.
func (h *Hosts) StartAtImage(ctx context.Context, guest string, created uint64, s *raftstate.Spec) {
	q := imageRequest{Guest: guest, Spec: *s, Created: created}
	has := make([]bool, len(s.Hosts))
	var wg sync.WaitGroup
	for i, host := range s.Hosts { // in parallel, so that an unresponsive host delays no other
		wg.Go(func() {
			there, err := h.images(ctx, host, q)
			if err != nil {
				h.deps.Log.Warn("can't check whether a host has an image for a new guest", zap.String("guest", guest), zap.String("host", host), zap.Error(err))
			}
			has[i] = there.Has
		})
	}
	wg.Wait()
	if i := slices.Index(has, true); i > 0 {
		s.Hosts = moveToFront(s.Hosts[i], s.Hosts)
	}
}

// HasImage reports whether a guest in term 0 has an image on the host where it would start.
func (h *Hosts) HasImage(ctx context.Context, a raftstate.Assignment) (bool, error) {
	there, err := h.images(ctx, a.CurrentDisk.Host, imageRequest{Guest: a.Guest, Spec: a.Spec, Created: a.Created})
	return there.Has, err
}

// moveToFront returns hosts with host first.
func moveToFront(host string, hosts []string) []string {
	return append([]string{host}, slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == host })...)
}

// OnlyImage returns a leaving host that may have the only image of a guest that was never started, or "" if there is
// none.
func (h *Hosts) OnlyImage(ctx context.Context, a raftstate.Assignment, leaves func(host string) bool) string {
	if a.Term > 0 || !a.Spec.HasWritableDisk() {
		return ""
	}
	var only string
	for _, host := range a.Spec.Hosts {
		var there imageResponse
		err := errdefs.ErrUnreachable
		if h.reachable(host) {
			there, err = h.images(ctx, host, imageRequest{Guest: a.Guest, Created: a.Created, Spec: a.Spec})
		}
		switch {
		case !leaves(host):
			if there.Has {
				return ""
			}
		case there.Has, err != nil && host == a.CurrentDisk.Host: // the host with the image was put first when the guest was created
			only = host
		}
	}
	return only
}

// HasBootFiles reports whether a guest boots from files on its hosts.
func HasBootFiles(s raftstate.Spec) bool { return len(supervisor.BootFiles(s)) > 0 }

// CheckBootFiles asks the hosts of a new guest whether it may use its boot files there. Unresponsive hosts check that
// when they need the files.
func (h *Hosts) CheckBootFiles(ctx context.Context, guest string, s raftstate.Spec) error {
	if !HasBootFiles(s) {
		return nil
	}
	return errdefs.At("kernel", h.objections(ctx, guest, s, func(a imageResponse) string { return a.Forbidden }))
}

// CheckFirmware returns an error if a guest was never started, and the host that would start it has no firmware for it.
// After the first boot the guest has its own copy, and any of its hosts can start it.
func (h *Hosts) CheckFirmware(ctx context.Context, a raftstate.Assignment) error {
	host := a.CurrentDisk.Host
	if a.Spec.Firmware == "" || !a.NeverRan() || !h.reachable(host) {
		return nil
	}
	there, err := h.images(ctx, host, imageRequest{Guest: a.Guest, Spec: a.Spec, Created: a.Created})
	if why := cmp.Or(there.NoFirmware, there.NoSecureBoot); err == nil && why != "" { // an unresponsive host is no objection
		return errdefs.At("firmware", fmt.Errorf("%w: %s would start the guest: %s", errdefs.ErrRefused, host, why))
	}
	return nil
}

// CheckImage returns an error if a guest that was never started would start without its image, because that was put on
// another host after the guest was created, or if its copy would overwrite its disk (checkDevices).
func (h *Hosts) CheckImage(ctx context.Context, a raftstate.Assignment) error {
	first := a.CurrentDisk.Host
	if a.Term > 0 || !a.Spec.HasWritableDisk() || !h.reachable(first) {
		return nil
	}
	q := imageRequest{Guest: a.Guest, Spec: a.Spec, Created: a.Created}
	if err := h.checkDevices(ctx, q); err != nil {
		return err
	}
	if there, err := h.images(ctx, first, q); err != nil || there.Has {
		return nil //nolint:nilerr // a host that does not respond is no reason to refuse
	}
	for _, host := range a.Spec.Hosts {
		if host == first || !h.reachable(host) {
			continue
		}
		if there, err := h.images(ctx, host, q); err == nil && there.Has {
			return fmt.Errorf("%w: the guest would start on %s with empty disks, but %s has an image for it: run `pollux guest hosts %s %s` to start it there, or remove the image to start without it",
				errdefs.ErrRefused, first, host, textfmt.Shell(a.Guest), textfmt.Shell(strings.Join(moveToFront(host, a.Spec.Hosts), ",")))
		}
	}
	return nil
}

// CheckMedium asks the hosts of a guest whether they have the media for its drives. Unresponsive hosts are skipped.
func (h *Hosts) CheckMedium(ctx context.Context, guest string, s raftstate.Spec) error {
	if s.CDROM.Medium == "" && s.CDROM.Second.Medium == "" {
		return nil
	}
	for _, name := range images.InDrives(s.CDROM) {
		if err := h.deps.Library.CheckISO(name); err != nil {
			return errdefs.At("cdrom", err)
		}
	}
	return errdefs.At("cdrom", h.objections(ctx, guest, s, func(a imageResponse) string { return a.NoMedium }))
}

// objections queries the guest's reachable hosts in parallel, and returns their objections as one error.
func (h *Hosts) objections(ctx context.Context, guest string, s raftstate.Spec, of func(imageResponse) string) error {
	why := make([]string, len(s.Hosts))
	var wg sync.WaitGroup
	for i, host := range s.Hosts {
		if !h.reachable(host) {
			continue
		}
		wg.Go(func() {
			if a, err := h.images(ctx, host, imageRequest{Guest: guest, Spec: s}); err == nil && of(a) != "" {
				why[i] = host + ": " + of(a)
			}
		})
	}
	wg.Wait()
	why = slices.DeleteFunc(why, func(text string) bool { return text == "" })
	if len(why) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", errdefs.ErrRefused, strings.Join(why, "; "))
}
