package admission

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// MediaNeeds is Needs for the CD images in a guest's drives. It is a separate key because members of all versions must
// agree on Needs.
func MediaNeeds(a *raftstate.Assignment) string {
	var text []byte
	for _, d := range a.Spec.CDROM.Discs() {
		if d.Medium == "" {
			continue
		}
		text = fmt.Appendf(text, "medium %q", d.Medium)
		if d.UserFile { // access depends on the guest
			text = fmt.Appendf(text, "guest %q", a.Guest)
		}
	}
	return needsKey(text)
}

// missingLocalMedia returns why this host can't open a guest's CD images or fetch them from the library, or "" if it
// can.
func (h *Hosts) missingLocalMedia(guest string, drives raftstate.CDROM) string {
	var reasons []string
	for _, d := range drives.Discs() {
		if d.Medium == "" {
			continue
		}
		if name, inLibrary := strings.CutPrefix(d.Medium, images.Prefix); inLibrary {
			if err := h.deps.Library.Obtainable(name); err != nil {
				reasons = append(reasons, err.Error())
			}
		} else if f, err := supervisor.OpenMedium(h.deps.Config, guest, d); err != nil {
			reasons = append(reasons, err.Error())
		} else {
			f.Close()
		}
	}
	return strings.Join(reasons, "; ")
}

// missingMedia asks any host the same, and adds the remedy.
func (h *Hosts) missingMedia(ctx context.Context, host string, a raftstate.Assignment) string {
	if MediaNeeds(&a) == "" {
		return ""
	}
	there, _ := h.images(ctx, host, imageRequest{Guest: a.Guest, Spec: a.Spec, Created: a.Created}) // no answer is no objection
	if there.NoMedium == "" {
		return ""
	}
	if len(images.InDrives(a.Spec.CDROM)) > 0 {
		return fmt.Sprintf("%s. To do without it, run `pollux guest cdrom %s --eject`", there.NoMedium, textfmt.Shell(a.Guest))
	}
	return fmt.Sprintf("%s: copy the ISO image there, or run `pollux guest cdrom %s --eject`", there.NoMedium, textfmt.Shell(a.Guest))
}

// FetchesMedia reports whether a library image of a guest is still on its way to a host.
func (h *Hosts) FetchesMedia(ctx context.Context, host string, a raftstate.Assignment) bool {
	return slices.ContainsFunc(images.InDrives(a.Spec.CDROM), func(name string) bool { return h.deps.Library.Fetches(ctx, host, name) })
}
