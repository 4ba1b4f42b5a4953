package member

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ulikunitz/xz/lzma"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/ovmf"
)

// An import asks by a dry run before it copies a disk.
func TestSecureBootNeedsSuitableFirmware(t *testing.T) {
	t.Parallel()
	code := filepath.Join(t.TempDir(), "code.fd")
	install := func(drivers string) {
		b := bytes.NewBufferString(ovmf.CompressedSection + "\x18\x00\x01\x00")
		w, _ := lzma.NewWriter(b)
		w.Write([]byte(drivers))
		w.Close()
		if err := os.WriteFile(code, b.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	a := newMachine(t, "a")
	a.cfg.Firmware = config.Firmware{Code: code, Vars: code}
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	create := func(name string, secure, dry bool) error {
		s := spec()
		s.Hosts, s.Kernel, s.Firmware, s.Nets, s.Trust.SecureBoot = []string{"a"}, "", raftstate.FirmwareUEFI, nil, secure
		_, err := a.client.Create(t.Context(), console.CreateRequest{Name: name, Spec: s, DryRun: dry})
		return err
	}
	for drivers, wantText := range map[string]string{"others": "built without", ovmf.SecureBootDriver + ovmf.SMMDriver: "system management mode"} {
		install(drivers)
		for _, dry := range []bool{true, false} {
			if err := create("secure", true, dry); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), wantText) || !strings.Contains(err.Error(), "a: "+code) {
				t.Errorf("dry run %v, want %q: %v", dry, wantText, err)
			}
		}
	}
	if err := create("plain", false, false); err != nil {
		t.Fatal(err)
	}
	g, err := a.client.SetHardware(t.Context(), "plain", console.SetHardwareRequest{Hardware: raftstate.Hardware{Trust: &raftstate.Trust{SecureBoot: true}}})
	if err != nil || !strings.Contains(strings.Join(g.Warnings, "\n"), "can't do Secure Boot") {
		t.Errorf("enabling Secure Boot later gives no warning: %+v, %v", g, err)
	}
	if _, err := a.client.Start(t.Context(), "plain", console.StartRequest{DryRun: true}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "can't do Secure Boot") {
		t.Errorf("the first start: %v", err)
	}
	install(ovmf.SecureBootDriver)
	if err := create("secure", true, false); err != nil {
		t.Errorf("with suitable firmware: %v", err)
	}
}
