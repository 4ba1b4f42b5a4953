package lab

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"
)

// A host with an encrypted state_dir is installed, boots unattended, gets another TPM, and is recovered over SSH.
func TestApplianceEncrypted(t *testing.T) {
	needEmulation(t)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Minute)
	defer cancel()
	s, public, deb := newSite(ctx, t)
	a := &server{trial: s.trial, name: "a", number: 1, cables: []Network{LAN, Replication}, tpm: true}
	disk := a.disk("nvme,bootindex=2", "SYSTEM-a")
	a.attach(s.image(ctx, deb, "image.iso", ""), "ide-cd,bootindex=1", true)
	a.powerOn(ctx)
	key := s.installByHand(ctx, a, public)
	a.restarts(ctx)
	a.eject()

	const record, hostKey = "PATIENT-4711-DIAGNOSIS", "BEGIN OPENSSH PRIVATE KEY"
	a.powerOn(ctx)
	a.reads(ctx, "a login: ")
	s.insists(ctx, a, "mountpoint /var/lib/pollux")
	s.expect(ctx, a, "xfs_info /var/lib/pollux", "", true, `(?s)/dev/mapper/pollux.*reflink=1`)
	s.types(ctx, a, "pollux setup --yes --admit b=host --check=false >/dev/null", "")
	s.types(ctx, a, "cat >/var/lib/pollux/record && sync", record)
	a.powerCut()

	s.must("the TPM is replaced", os.RemoveAll(a.file("tpm")))
	a.powerOn(ctx)
	a.reads(ctx, "run pollux-unlock")
	s.insists(ctx, a, "true")
	s.expect(ctx, a, "bash -lc true", "", true, "pollux-unlock")
	s.expect(ctx, a, "systemctl start pollux", "", false, "dependency")
	s.expect(ctx, a, "pollux daemon", "", false, "/var/lib/pollux")
	s.expect(ctx, a, "mkdir /var/lib/pollux/guests", "", false, "not permitted")
	s.expect(ctx, a, "pollux-unlock", "0"+key, false, "nothing was changed")
	s.expect(ctx, a, "ls -A /var/lib/pollux", "", true, "^$")
	s.expect(ctx, a, "pollux-unlock && sync", key+"\r\n", true, "The TPM will unlock it")
	s.insists(ctx, a, "systemctl is-active pollux")
	a.powerCut()

	a.powerOn(ctx)
	a.reads(ctx, "a login: ")
	s.insists(ctx, a, "systemctl is-active pollux")
	s.expect(ctx, a, "cat /var/lib/pollux/record", "", true, record)
	s.expect(ctx, a, "pollux qualify --run-for 0 -o json | grep -A5 -E 'disk.(encryption|reflink)'", "", true, `(?s)encrypted with LUKS2.*supports reflinks`)
	a.powerCut()

	// The SSH key, on the system partition, shows that the search finds what is not encrypted.
	found := s.here(ctx, "sh", "-c", `tar -cSPf - "$0" | LC_ALL=C grep -aoF -e "$1" -e "$2" -e "$3" | sort -u`, disk, hostKey, record, key)
	if strings.TrimSpace(found) != hostKey {
		t.Errorf("readable on the disk: %q", found)
	}
}
