package windows

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFaultyViostor(t *testing.T) {
	need(t)
	const sys285 = "MZ\xbd\x04\xef\xfe\x00\x00\x01\x00\x65\x00\x64\x00\x54\x6f\x68\x00" // VS_FIXEDFILEINFO of 100.101.104.28500
	t.Run("on the ISO", func(t *testing.T) {
		t.Parallel()
		tree, medium := t.TempDir(), filepath.Join(t.TempDir(), "virtio-win.iso")
		for _, driver := range []string{"/viostor/2k22/amd64/viostor.", "/NetKVM/2k22/amd64/netkvm."} {
			for _, kind := range []string{"inf", "cat", "sys"} {
				put(t, tree+driver+kind, "DriverVer=10/01/2025,100.101.104.29200\r\n")
			}
		}
		run(t, "", "xorriso", "-as", "mkisofs", "-quiet", "-J", "-r", "-o", medium, tree)
		target, printed, code := importDisk(t, medium, phony{loaders: bothLoaders}.disk(t))
		if _, err := os.Stat(target); code != 1 || err == nil || !strings.Contains(printed, "0.1.292") || !strings.Contains(printed, "use virtio-win 0.1.271") {
			t.Errorf("exit code %d, the disk: %v: %s", code, err, printed)
		}
	})
	t.Run("in Windows", func(t *testing.T) {
		t.Parallel()
		p := phony{loaders: bothLoaders, files: map[string]string{"Windows/System32/drivers/viostor.sys": sys285}}
		if _, printed, code := importDisk(t, iso(t, "2k22"), p.disk(t)); code != 0 || !strings.Contains(printed, "Windows has the viostor of virtio-win 0.1.285") {
			t.Errorf("exit code %d: %s", code, printed)
		}
	})
}
