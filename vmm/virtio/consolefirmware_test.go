package virtio

import (
	"testing"

	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

func TestConsoleIgnoresUEFIDriver(t *testing.T) {
	for name, c := range map[string]struct {
		uefi, msix, shown bool
		features          uint64
	}{
		"OVMF":                      {uefi: true},
		"Linux":                     {uefi: true, msix: true, features: virtiotest.EventIdx, shown: true},
		"Linux with pci=nomsi":      {uefi: true, features: virtiotest.EventIdx, shown: true},
		"a driver with only MSI-X":  {uefi: true, msix: true, shown: true},
		"a simple driver, not UEFI": {shown: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			if c.uefi {
				r.console.IgnoreUEFI()
			}
			r.activate(t)
			d := virtiotest.Find(t, r.Machine, r.console.Slot(), freeRAM)
			if c.msix {
				d.EnableMSIX()
			}
			d.Start(t, consoleMultiport|c.features)
			q := d.Queues[consoleTX]
			q.Add(virtiotest.Desc{Addr: d.Put([]byte("BdsDxe")), Len: 6})
			q.Kick()
			q.Wait(t, 1)
			r.Do(func() {
				if shown := r.Text.Len() > 0; shown != c.shown || r.console.Written() != c.shown {
					t.Errorf("output is shown: %v, keys go there: %v; want %v", shown, r.console.Written(), c.shown)
				}
			})
		})
	}
}
