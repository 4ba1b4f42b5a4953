package released

import (
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
	"github.com/pollux-ha/pollux/vmm/tpm"
	"github.com/pollux-ha/pollux/vmm/tpm/swtpm"
	"github.com/pollux-ha/pollux/vmm/tpm/tpmtest"
)

func TestFixtureTPM(t *testing.T) {
	swtpmPath, err := ipc.FindSWTPM("")
	if err != nil {
		t.Skip("needs swtpm")
	}
	ours, theirs, err := swtpm.Sockets()
	noError(t, err)
	served := make(chan error, 1)
	go func() { served <- swtpm.Serve(theirs, swtpmPath, func() error { return nil }) }()
	engine, err := swtpm.Open(ours, swtpm.CommandTimeout, func(error) {})
	noError(t, err)
	defer func() { engine.Close(); noError(t, <-served) }()

	eachFixture(t, func(t *testing.T, tarball string) {
		dir := t.TempDir()
		unpack(t, tarball, dir)
		for _, host := range []string{"a", "b"} {
			secret, err := bootTPM(t, engine, dir+"/"+host+"/state/guests/vault/vars.raw").Unseal()
			if err != nil || string(secret) != sealedSecret {
				t.Errorf("the secret on %s is %q: %v", host, secret, err)
			}
		}
	})
}

type flashFile struct{ *os.File }

func (flashFile) Size() int64 { return platform.FlashSize + tpm.StateBytes }

// bootTPM powers the device on with a guest's flash file, and drives its registers as the guest would.
func bootTPM(t *testing.T, engine tpm.Engine, path string) tpmtest.TPM {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	noError(t, err)
	m := platformtest.New(t, memory.MinSize)
	var device *tpm.CRB
	m.Do(func() {
		device, err = tpm.New(m, tpm.Config{Engine: engine, File: flashFile{f}, Offset: platform.FlashSize})
	})
	noError(t, err)
	t.Cleanup(func() { m.Do(func() { device.Close() }); f.Close() })
	m.Do(func() { _, err = device.PowerOn() })
	noError(t, err)
	m.Activate(t, device)
	driver := tpmtest.TPM(func(command []byte) ([]byte, error) {
		for i, b := range command {
			m.Store(crbBuffer+uint64(i), 1, uint64(b))
		}
		m.Store(crbStart, 4, 1)
		busy, response := make([]byte, 4), make([]byte, tpm.BufferBytes)
		m.Wait(t, "the TPM's response", func() bool { m.MMIO().Read(crbStart, busy); return busy[0] == 0 })
		m.Do(func() { m.MMIO().Read(crbBuffer, response) })
		return response, nil
	})
	_, err = driver.Run(tpmtest.Startup())
	noError(t, err)
	return driver
}
