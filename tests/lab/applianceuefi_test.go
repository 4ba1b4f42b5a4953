package lab

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
)

// bootUEFIGuest boots Debian's signed kernel with Secure Boot and a TPM, using the appliance's own OVMF and swtpm. No guest may be running.
func (s *site) bootUEFIGuest(ctx context.Context, m *server) {
	s.Helper()
	packed, err := s.sshCommand(ctx, m, `cat "$(modinfo -n kvm_amd)"`).Output()
	s.must("kvm-amd is read", errors.Join(err, os.WriteFile(m.file("ko.xz"), packed, 0o600)))
	module, err := artifacts.CalmKVM([]byte(s.here(ctx, "xz", "-dc", m.file("ko.xz"))))
	s.must("it is patched for the emulator", err)
	s.insists(ctx, m, "rmmod kvm_amd")
	s.types(ctx, m, "cat >/run/kvm-amd.ko && insmod /run/kvm-amd.ko", string(module))

	const dir = "/var/lib/pollux/guests/uefi/"
	disks := signedDisks(ctx, s.T)
	for _, name := range []string{"disk0.raw", "disk1.raw"} {
		s.types(ctx, m, "mkdir -p "+dir+" && cat >"+dir+name, s.here(ctx, "cat", disks[name]))
	}
	s.types(ctx, m, "pollux guest create uefi --firmware uefi --secure-boot --tpm --memory 256M --cpus 1 --disk size=8M --disk size=40M --net bridge=lan --hosts "+m.name, "")
	s.insists(ctx, m, "pollux guest start uefi")
	var consoleText []byte
	s.until(ctx, "the UEFI guest seals a secret", 10*time.Second, func() (bool, error) {
		consoleText, err = s.sshCommand(ctx, m, "cat "+dir+"console.log").Output()
		return sealerLine.Match(consoleText) || strings.Contains(string(consoleText), "L2: FAILED"), errors.Join(err, errors.New(end(string(consoleText), 1000)))
	})
	bootedSecurely(s.T, string(consoleText))
}
