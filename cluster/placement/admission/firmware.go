package admission

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/ovmf"
)

// missingFirmware returns an error if this host lacks the files of a guest's firmware.
func missingFirmware(f config.Firmware, s raftstate.Spec) error {
	switch s.Firmware {
	case "":
		return nil
	case raftstate.FirmwareBIOS:
		return f.MissingBIOS()
	}
	return f.Missing()
}

// lastSecureBoot caches the verdict on the firmware that was checked last, by its digest: unpacking it takes a second.
var lastSecureBoot struct {
	sync.Mutex
	digest [sha256.Size]byte
	err    error
}

// missingSecureBoot returns an error if a guest uses Secure Boot and this host's firmware can't enforce it. A missing
// file is left to missingFirmware.
func missingSecureBoot(f config.Firmware, s raftstate.Spec) error {
	if !s.Trust.SecureBoot {
		return nil
	}
	path := cmp.Or(f.Code, config.DefaultFirmwareCode)
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	code, err := io.ReadAll(io.LimitReader(file, raftstate.FirmwareBytes))
	if err != nil {
		return fmt.Errorf("read the firmware: %w", err)
	}
	last := &lastSecureBoot
	last.Lock()
	defer last.Unlock()
	if digest := sha256.Sum256(code); digest != last.digest {
		last.digest, last.err = digest, ovmf.CheckSecureBoot(code)
	}
	if last.err != nil {
		return fmt.Errorf("%s: %w", path, last.err)
	}
	return nil
}

// CheckSecureBoot asks the hosts of a guest with Secure Boot whether their firmware can enforce it. Hosts that don't
// answer, and those of release 0.3.0, raise no objection.
func (h *Hosts) CheckSecureBoot(ctx context.Context, guest string, s raftstate.Spec) error {
	if !s.Trust.SecureBoot {
		return nil
	}
	if err := h.objections(ctx, guest, s, func(a imageResponse) string { return a.NoSecureBoot }); err != nil {
		return errdefs.At("trust", fmt.Errorf("%w. To do without Secure Boot, use --secure-boot=false", err))
	}
	return nil
}
